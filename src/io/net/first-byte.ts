/**
 * Detects the protocol of an accepted connection from its first byte: 0x16 is TLS, 0xd6 is gossip, `*` and text are
 * Redis, and anything else is keyval's binary protocol. Text that starts like an HTTP request is
 * HTTP. After a TLS handshake, detection runs again on the decrypted stream.
 *
 * The socket is wrapped in a channel before any data arrives, so that the node's limits on unauthenticated connections
 * also cover clients that send nothing or stall in the handshake.
 *
 * This layer only records a TLS problem, as `tlsFault`. The login then rejects the connection with a frame that the
 * client can understand.
 */
import { Socket } from 'node:net';
import type { Channel, ChannelHandler } from '../../base/ports.ts';
import { GOSSIP_FIRST_BYTE } from '../../gossip/core/limits.ts';
import type { TlsServer } from '../tls/tls-server.ts';
import { chunksTo, readingFor, SocketChannel, type SocketParts } from './socket-channel.ts';

const TLS_HANDSHAKE = 0x16;
/**
 * Matches the first byte of a Redis command. A binary frame starts with the high byte of its length, which is smaller
 * than all of these.
 */
const REDIS_START = /[*a-zA-Z"' \t\r\n]/;
const HTTP_REQUEST_LINE = /^[A-Z].* HTTP\/[\d.]+\r?\n/;
/**
 * The prefixes that identify an HTTP request even without its version. The version may arrive much later, and some
 * health checks omit it.
 */
const HTTP_STARTS: readonly string[] = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS'].flatMap(
  (method) => [`${method} /`, `${method} http://`, `${method} https://`],
);

const TLS_ONLY =
  'this node accepts only TLS connections (--tls require); connect with keyvals:// and --tls-ca (the option tls), or start the connecting node with --tls-cert';
const REDIS_TLS_ONLY =
  'this node accepts only TLS connections (--tls require); connect with rediss:// or redis-cli --tls';
const NO_TLS = 'the client started a TLS handshake, but this node has no --tls-cert';

export interface HttpConnectionInfo {
  readonly isTls: boolean;
  /** The common name in the client's verified TLS certificate, or null if there is none. */
  readonly certificateName: string | null;
  /** The reason why the client's TLS certificate was rejected, if it was. */
  readonly tlsFault?: string;
  /**
   * True if the connection is unencrypted although the node runs with `--tls require`. Only health probes are served.
   */
  readonly isPlainRejected: boolean;
}

/**
 * Takes ownership of an HTTP socket, including its timeouts. No bytes have been consumed; they are delivered once a
 * `data` listener is attached.
 */
export type OnHttp = (socket: Socket, info: HttpConnectionInfo) => void;

/** Accepts a gossip connection and returns its handler, or returns null to close the connection. */
export type OnGossip = (channel: Channel) => ChannelHandler | null;

/** Accepts the connection of a Redis client and returns its handler. */
export type OnRedis = (channel: Channel) => ChannelHandler;

export interface Protocols {
  readonly onRedis: OnRedis | null;
  readonly onGossip: OnGossip | null;
  readonly accept: (channel: Channel) => ChannelHandler;
  readonly onHttp: OnHttp | null;
  readonly tls: TlsServer | null;
}

export function dispatchAccepted(socket: Socket, protocols: Protocols): void {
  dispatchOnFirstByte(socket, new SocketChannel(socket, protocols.accept), protocols);
}

function dispatchOnFirstByte(socket: Socket, channel: SocketChannel, protocols: Protocols): void {
  let received: Buffer | null = null;
  socket.on('data', function onData(chunk: Buffer): void {
    received = received === null ? chunk : Buffer.concat([received, chunk]);
    if (mayBecomeHttp(received)) return;
    socket.off('data', onData);
    // Ignore the data if the connection is already closing, for example for being idle.
    if (socket.writable) dispatch(received, socket, channel, protocols);
    received = null;
  });
}

function mayBecomeHttp(first: Buffer): boolean {
  return HTTP_STARTS.some((start) => first.length < start.length && start.startsWith(first.toString('latin1')));
}

/**
 * Tells HTTP from an inline command. A wrong guess runs nothing, because the Redis parser rejects HTTP itself (X17).
 */
function isHttp(first: Buffer): boolean {
  const text = first.toString('latin1');
  return HTTP_STARTS.some((start) => text.startsWith(start)) || HTTP_REQUEST_LINE.test(text);
}

function dispatch(first: Buffer, socket: Socket, channel: SocketChannel, protocols: Protocols): void {
  const { onHttp, onGossip, onRedis, tls } = protocols;
  const { isTls, certificateName, tlsFault } = channel;
  const startsTls = !isTls && first[0] === TLS_HANDSHAKE;
  const isPlainRejected = !isTls && tls?.isRequired === true;
  if (startsTls && tls !== null) {
    tls.secure(unread(socket, first), channel, (secured) => dispatchOnFirstByte(secured, channel, protocols));
  } else if (onHttp !== null && isHttp(first)) {
    channel.release();
    onHttp(unread(socket, first), { isTls, certificateName, isPlainRejected, ...(tlsFault && { tlsFault }) });
  } else if (onGossip !== null && first[0] === GOSSIP_FIRST_BYTE) {
    channel.tlsFault = isPlainRejected ? TLS_ONLY : tlsFault;
    toGossip(first, socket, channel, channel.tlsFault === null ? onGossip(channel) : null);
  } else {
    if (startsTls) channel.tlsFault = NO_TLS;
    const isRedis = onRedis !== null && REDIS_START.test(first.toString('latin1', 0, 1));
    if (isPlainRejected) channel.tlsFault = isRedis ? REDIS_TLS_ONLY : TLS_ONLY;
    if (isRedis) channel.handOver(onRedis(channel));
    readFrames(socket, channel);
    chunksTo(channel.handler)(first);
  }
}

function toGossip(first: Buffer, socket: Socket, channel: SocketChannel, handler: ChannelHandler | null): void {
  if (handler === null) return channel.destroy();
  channel.handOver(handler);
  socket.on('data', chunksTo(handler));
  chunksTo(handler)(first);
}

/** Pushes `chunk` back onto the socket, and pauses the socket until it has a new `data` listener. */
function unread(socket: Socket, chunk: Buffer): Socket {
  socket.pause().unshift(chunk);
  return socket.on('newListener', function onListener(event: string): void {
    if (event === 'data') socket.off('newListener', onListener).resume();
  });
}

/**
 * Starts reading a connection that uses the binary protocol or RESP.
 *
 * Sockets created by `net.Server` allocate a buffer for every read, and the server has no `onread` option. A connection
 * without TLS is therefore moved to a new socket that reads into the shared buffer. The new socket replaces the old one
 * in the server's connection count.
 */
function readFrames(accepted: Socket, channel: SocketChannel): void {
  const { _handle: handle, _server: server } = accepted as SocketParts;
  if (!channel.isTls && handle && server && accepted.readableLength === 0) {
    const options = { handle, onread: readingFor(channel), allowHalfOpen: true };
    const moved = new Socket(options as ConstructorParameters<typeof Socket>[0]);
    if ((moved as SocketParts)._handle === handle) {
      Object.assign(accepted, { _handle: null, _server: null });
      return channel.moveTo(Object.assign(moved, { _server: server }));
    }
  }
  accepted.on('data', chunksTo(channel.handler));
}
