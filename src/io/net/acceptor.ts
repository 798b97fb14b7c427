/** Listens on a node's TCP port and passes each accepted connection to the handler for its protocol. */
import { createServer, type Server } from 'node:net';
import { formatAddress } from '../../base/address.ts';
import type { Address, Channel, ChannelHandler } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import type { TlsServer } from '../tls/tls-server.ts';
import { dispatchAccepted, type OnGossip, type OnHttp, type OnRedis } from './first-byte.ts';

export type { HttpConnectionInfo, OnHttp } from './first-byte.ts';

const BACKLOG = 1024;

export interface Acceptor {
  /** The listening address. If port 0 was requested, this has the port that the operating system assigned. */
  readonly address: Address;
  /** Stops accepting connections. Existing connections stay open. */
  close(): void;
}

/** The limit on inbound connections from clients and nodes combined, with callbacks for when it is reached. */
export interface ConnectionLimit {
  readonly connectionsMax: number;
  readonly onRejected: (from: string) => void;
  /**
   * Called when the limit is reached. Closes an expendable connection and returns its address, or returns null if there
   * is none. This keeps idle connections from locking everyone out.
   */
  readonly evictOne: () => string | null;
}

/**
 * Listens on `address` and calls `accept` for every new connection. If the connection turns out to be HTTP, its channel
 * is ended and `onHttp` takes over the socket.
 * @throws KeyvalError KV_ADDRESS_IN_USE if the port is taken, or KV_USAGE if the address does not belong to this
 *   machine.
 */
export function listen(
  address: Address,
  accept: (channel: Channel) => ChannelHandler,
  onHttp: OnHttp | null = null,
  limit: ConnectionLimit | null = null,
  tls: TlsServer | null = null,
  onGossip: OnGossip | null = null,
  onRedis: OnRedis | null = null,
): Promise<Acceptor> {
  return new Promise((resolve, reject) => {
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (socket) =>
      dispatchAccepted(socket, { accept, onHttp, onGossip, onRedis, tls }),
    );
    // Keep this listener after startup: a failed accept also emits 'error', which must not crash the process.
    server.on('error', (error: NodeJS.ErrnoException) => reject(toListenError(error, address)));
    if (limit !== null && Number.isFinite(limit.connectionsMax)) enforceLimit(server, limit);
    server.listen({ host: address.host, port: address.port, backlog: BACKLOG }, () =>
      resolve(toAcceptor(server, address)),
    );
  });
}

function enforceLimit(server: Server, limit: ConnectionLimit): void {
  server.maxConnections = limit.connectionsMax;
  server.on('drop', (dropped) => limit.onRejected(`${dropped?.remoteAddress ?? '?'}:${dropped?.remotePort ?? 0}`));
  const onCount = (_: unknown, count: number): void => {
    const from = count >= limit.connectionsMax ? limit.evictOne() : null;
    if (from !== null) limit.onRejected(from);
  };
  server.on('connection', () => server.getConnections(onCount));
}

/** Returns true if `host` is an address of this machine. The check briefly listens on a random port of that address. */
export function isOwnAddress(host: string): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(false));
    server.listen({ host, port: 0 }, () => server.close(() => resolve(true)));
  });
}

function toAcceptor(server: Server, requested: Address): Acceptor {
  const bound = server.address();
  const port = typeof bound === 'object' && bound !== null ? bound.port : requested.port;
  return { address: { host: requested.host, port }, close: () => void server.close() };
}

function toListenError(cause: NodeJS.ErrnoException, address: Address): KeyvalError {
  const text = formatAddress(address);
  if (cause.code === 'EADDRINUSE') {
    const message = `${text} is in use by another process; stop it or choose another --port`;
    return new KeyvalError('KV_ADDRESS_IN_USE', message, { cause });
  }
  const message =
    cause.code === 'EADDRNOTAVAIL' || cause.code === 'ENOTFOUND'
      ? `${text} is not an address of this machine; specify a local address with --listen`
      : `cannot listen on ${text}: ${cause.message}`;
  return new KeyvalError('KV_USAGE', message, { cause });
}
