/** The one accept loop of a node: hands every connection to the handler of its protocol. */
import { createServer, type Server } from 'node:net';
import { formatAddress } from '../../base/address.ts';
import type { Address, Channel, ChannelHandler } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import type { TlsServer } from '../tls/tls-server.ts';
import { type OnGossip, type OnHttp, sortAccepted } from './first-byte.ts';

export type { HttpFacts, OnHttp } from './first-byte.ts';

const BACKLOG = 1024;

export interface Acceptor {
  /** Where it listens: the port is the real one when 0 was asked for. */
  readonly address: Address;
  /** Takes no further connection. Those open stay. */
  close(): void;
}

/** How many connections there may be, from clients and nodes alike, and who is told whom that turns away. */
export interface Crowd {
  readonly connectionsMax: number;
  readonly turnedAway: (from: string) => void;
  /** The last place was taken: closes a connection that can be spared, and gives its address. Else silent callers would lock all out. */
  readonly makeRoom: () => string | null;
}

/**
 * Listens on `address`. `accept` gets every connection; its channel ends if `onHttp` takes the socket over.
 * @throws KeyvalError KV_ADDRESS_IN_USE; KV_USAGE when the address is not this machine's
 */
export function listen(
  address: Address,
  accept: (channel: Channel) => ChannelHandler,
  onHttp: OnHttp | null = null,
  crowd: Crowd | null = null,
  tls: TlsServer | null = null,
  onGossip: OnGossip | null = null,
): Promise<Acceptor> {
  return new Promise((resolve, reject) => {
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (socket) =>
      sortAccepted(socket, { accept, onHttp, onGossip, tls }),
    );
    // It may come again later, for one connection that could not be accepted: that must end nobody.
    server.on('error', (error: NodeJS.ErrnoException) => reject(explain(error, address)));
    if (crowd !== null && Number.isFinite(crowd.connectionsMax)) bound(server, crowd);
    server.listen({ host: address.host, port: address.port, backlog: BACKLOG }, () =>
      resolve(running(server, address)),
    );
  });
}

function bound(server: Server, crowd: Crowd): void {
  server.maxConnections = crowd.connectionsMax;
  server.on('drop', (dropped) => crowd.turnedAway(`${dropped?.remoteAddress ?? '?'}:${dropped?.remotePort ?? 0}`));
  const counted = (_: unknown, count: number): void => {
    const from = count >= crowd.connectionsMax ? crowd.makeRoom() : null;
    if (from !== null) crowd.turnedAway(from);
  };
  server.on('connection', () => server.getConnections(counted));
}

/** Whether this machine could listen there, on some port. Nobody who connects meanwhile is answered. */
export function isOwnAddress(host: string): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(false));
    server.listen({ host, port: 0 }, () => server.close(() => resolve(true)));
  });
}

function running(server: Server, asked: Address): Acceptor {
  const bound = server.address();
  const port = typeof bound === 'object' && bound !== null ? bound.port : asked.port;
  return { address: { host: asked.host, port }, close: () => void server.close() };
}

function explain(error: NodeJS.ErrnoException, address: Address): KeyvalError {
  const text = formatAddress(address);
  if (error.code === 'EADDRINUSE') {
    return new KeyvalError(
      'KV_ADDRESS_IN_USE',
      `${text} is in use by another process; stop it or choose another --port`,
      {
        cause: error,
      },
    );
  }
  if (error.code === 'EADDRNOTAVAIL' || error.code === 'ENOTFOUND') {
    return new KeyvalError('KV_USAGE', `${text} is not an address of this machine; give one with --listen`, {
      cause: error,
    });
  }
  return new KeyvalError('KV_USAGE', `cannot listen on ${text}: ${error.message}`, { cause: error });
}
