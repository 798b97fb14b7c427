/** Opens UDP and TCP listeners on the same port for a standalone gossip member, that is, one outside a keyval node. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import type { Address, Channel, ChannelHandler, Transport } from '../../base/ports.ts';
import type { KeyvalError } from '../../errors.ts';
import { type GossipSocket, listenError, openGossipSocket } from './gossip-socket.ts';
import { chunksTo, SocketChannel } from './socket-channel.ts';
import { tcpTransport } from './tcp-transport.ts';

/** How often to try when port 0 is requested. A port that is free for TCP may already be in use for UDP. */
const FREE_PORT_TRIES = 16;

export interface GossipReceiver {
  received(datagram: Uint8Array, from: string): void;
  accept(channel: Channel): ChannelHandler;
}

export interface GossipPort extends GossipSocket {
  /**
   * Opens outgoing TCP connections. They are unref'd, so that connecting to a dead member does not delay process exit.
   */
  readonly transport: Transport;
  /** Starts delivering datagrams and connections to `receiver`. Anything that arrives before this call is dropped. */
  serve(receiver: GossipReceiver): void;
}

/**
 * Listens for gossip on TCP and UDP. If `host` is null, listens on all interfaces, including IPv6 if available.
 * @throws KeyvalError KV_ADDRESS_IN_USE if the port is taken, or KV_USAGE if the address cannot be used.
 */
export async function openGossipPort(host: string | null, port: number): Promise<GossipPort> {
  for (let tries = 1; ; tries += 1) {
    try {
      return await openBoth(host, port);
    } catch (error) {
      if (port !== 0 || tries === FREE_PORT_TRIES || (error as KeyvalError).code !== 'KV_ADDRESS_IN_USE') throw error;
    }
  }
}

async function openBoth(host: string | null, port: number): Promise<GossipPort> {
  let receiver: GossipReceiver | null = null;
  const accepted = new Set<Socket>();
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    if (receiver === null) return void socket.destroy();
    accepted.add(socket.once('close', () => accepted.delete(socket)));
    socket.on('data', chunksTo(new SocketChannel(socket, receiver.accept.bind(receiver)).handler));
  });
  const address = await listen(server, host, port);
  const udp = await openGossipSocket(address, (datagram, from) => receiver?.received(datagram, from)).catch((error) => {
    server.close();
    throw error;
  });
  return {
    ...udp,
    transport: tcpTransport,
    serve(given) {
      receiver = given;
    },
    close() {
      server.close();
      for (const socket of accepted) socket.destroy();
      return udp.close();
    },
  };
}

async function listen(server: Server, host: string | null, port: number): Promise<Address> {
  // Without `exclusive`, node:cluster workers would share the port and receive each other's connections.
  server.listen({ ...(host !== null && { host }), port, exclusive: true });
  await once(server, 'listening').catch((error) => {
    throw listenError(error, 'TCP', { host: host ?? '0.0.0.0', port });
  });
  server.on('error', () => undefined); // A failed accept is harmless, because the peer retries.
  const bound = server.address() as AddressInfo;
  return { host: bound.address, port: bound.port };
}
