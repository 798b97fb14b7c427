/** The UDP socket of a member. Bound to `::` it serves IPv4 too, and names such peers by their IPv4 addresses. */
import { createSocket, type Socket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { isIP } from 'node:net';
import { formatAddress, parseAddress } from '../../base/address.ts';
import type { Address } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';

/** Datagrams that wait for the kernel; further ones are lost. */
const QUEUED_MAX = 1024;
const MAPPED_IPV4 = /^::ffff:(?=\d+\.)/;

export interface GossipSocket {
  /** An IP address, and the real port when 0 was asked for. */
  readonly address: Address;
  /** Never throws: what cannot leave is lost. */
  send(datagram: Uint8Array, to: string): void;
  close(): Promise<void>;
}

/** `received` may keep the bytes. `isShared`: with multicast groups on that port. @throws KeyvalError KV_ADDRESS_IN_USE, KV_USAGE */
export async function openGossipSocket(
  asked: Address,
  received: (datagram: Uint8Array, from: string) => void,
  isShared = false,
): Promise<GossipSocket> {
  const socket = await bind(asked, isShared).catch((error) => {
    throw listenError(error, 'UDP', asked);
  });
  socket.on('error', ignoreLoss);
  socket.on('message', (bytes, { address, port }) => {
    const from = formatAddress({ host: address.replace(MAPPED_IPV4, ''), port });
    received(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length), from);
  });
  const { address: host, port, family } = socket.address();
  let closing: Promise<void> | null = null;
  return {
    address: { host, port },
    send(datagram, to) {
      const target = parseAddress(to, 0);
      if (closing !== null || target === null || target.port === 0 || socket.getSendQueueCount() >= QUEUED_MAX) return;
      const isMapped = family === 'IPv6' && !target.host.includes(':');
      socket.send(datagram, target.port, isMapped ? `::ffff:${target.host}` : target.host);
    },
    close() {
      closing ??= new Promise((resolve) => socket.close(resolve));
      return closing;
    },
  };
}

/** Gossip repeats what matters. */
function ignoreLoss(): void {}

async function bind({ host, port }: Address, reuseAddr: boolean): Promise<Socket> {
  const address = isIP(host) === 0 ? (await lookup(host)).address : host;
  const family = isIP(address);
  // Node's own look-up takes a tick even for an IP address: a good-bye just before `close` would never leave.
  const socket = createSocket({
    type: family === 6 ? 'udp6' : 'udp4',
    reuseAddr,
    lookup: (ip, _, found) => found(null, ip, family),
  });
  try {
    const listening = once(socket, 'listening');
    socket.bind({ address, port, exclusive: true });
    await listening;
    return socket;
  } catch (error) {
    socket.close();
    throw error;
  }
}

export function listenError(cause: NodeJS.ErrnoException, protocol: 'UDP' | 'TCP', address: Address): KeyvalError {
  const start = `gossip cannot listen on ${formatAddress(address)} (${protocol})`;
  if (cause.code === 'EADDRINUSE')
    return new KeyvalError(
      'KV_ADDRESS_IN_USE',
      `${start}: the port is in use; stop what uses it or choose another port`,
      { cause },
    );
  const isForeign = cause.code === 'EADDRNOTAVAIL' || cause.code === 'ENOTFOUND';
  return new KeyvalError(
    'KV_USAGE',
    `${start}: ${isForeign ? 'it is not an address of this machine' : cause.message}`,
    { cause },
  );
}
