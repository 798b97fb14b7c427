/**
 * The UDP socket of a gossip member. When bound to `::`, it also handles IPv4 and reports IPv4 peers by their plain
 * IPv4 addresses.
 */
import { createSocket, type Socket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { isIP } from 'node:net';
import { formatAddress, parseAddress } from '../../base/address.ts';
import type { Address } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';

/** The maximum number of datagrams in the socket's send queue. Further datagrams are dropped. */
const QUEUED_MAX = 1024;
const MAPPED_IPV4 = /^::ffff:(?=\d+\.)/;

export interface GossipSocket {
  /** The bound IP address and port. If port 0 was requested, this has the port that the operating system assigned. */
  readonly address: Address;
  /** Sends a datagram on a best-effort basis. Never throws; a datagram that cannot be sent is dropped. */
  send(datagram: Uint8Array, to: string): void;
  close(): Promise<void>;
}

/**
 * Binds the UDP socket. The `received` callback may retain the datagram's bytes. `isShared` sets SO_REUSEADDR, so that
 * multicast sockets can use the same port.
 * @throws KeyvalError KV_ADDRESS_IN_USE if the port is taken, or KV_USAGE if the address cannot be used.
 */
export async function openGossipSocket(
  requested: Address,
  received: (datagram: Uint8Array, from: string) => void,
  isShared = false,
): Promise<GossipSocket> {
  const socket = await bind(requested, isShared).catch((error) => {
    throw listenError(error, 'UDP', requested);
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

/** Ignores a UDP socket error. The gossip protocol tolerates lost datagrams. */
function ignoreLoss(): void {}

async function bind({ host, port }: Address, reuseAddr: boolean): Promise<Socket> {
  const address = isIP(host) === 0 ? (await lookup(host)).address : host;
  const family = isIP(address);
  // The default lookup is asynchronous even for IP addresses, so a datagram sent just before `close` would be lost.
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
      `${start}: the port is in use; stop the process that uses it or choose another port`,
      { cause },
    );
  const isForeign = cause.code === 'EADDRNOTAVAIL' || cause.code === 'ENOTFOUND';
  return new KeyvalError(
    'KV_USAGE',
    `${start}: ${isForeign ? 'it is not an address of this machine' : cause.message}`,
    { cause },
  );
}
