/** UDP and TCP on one port, for a member that has no node to accept its connections. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import type { Address, Channel, ChannelHandler, Transport } from '../../base/ports.ts';
import type { KeyvalError } from '../../errors.ts';
import { type GossipSocket, listenError, openGossipSocket } from './gossip-socket.ts';
import { chunksTo, SocketChannel } from './socket-channel.ts';
import { tcpTransport } from './tcp-transport.ts';

/** A port that is free for TCP may be taken for UDP. */
const FREE_PORT_TRIES = 16;

export interface GossipReceiver {
  received(datagram: Uint8Array, from: string): void;
  accept(channel: Channel): ChannelHandler;
}

export interface GossipPort extends GossipSocket {
  /** Its connections keep no process alive: a call to a dead member must not delay the exit. */
  readonly transport: Transport;
  /** Whatever comes before this is dropped. */
  serve(receiver: GossipReceiver): void;
}

/** A `host` of null: all interfaces, with IPv6 where the machine has it. @throws KeyvalError KV_ADDRESS_IN_USE, KV_USAGE */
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
  // Workers of node:cluster would otherwise share the port, and get each other's connections.
  server.listen({ ...(host !== null && { host }), port, exclusive: true });
  await once(server, 'listening').catch((error) => {
    throw listenError(error, 'TCP', { host: host ?? '0.0.0.0', port });
  });
  server.on('error', () => undefined); // of one connection that could not be accepted: its caller tries again
  const bound = server.address() as AddressInfo;
  return { host: bound.address, port: bound.port };
}
