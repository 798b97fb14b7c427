/**
 * Sorts an accepted connection by its first byte, and again inside TLS: 0x16 is TLS, a letter HTTP, 0xd6 gossip, anything else
 * frames. It is a channel from the start, so that the node's bounds on connections without a login hold for silence and handshakes too.
 */
import { Socket } from 'node:net';
import type { Channel, ChannelHandler } from '../../base/ports.ts';
import { GOSSIP_FIRST_BYTE } from '../../gossip/core/limits.ts';
import type { TlsServer } from '../tls/tls-server.ts';
import { chunksTo, readingFor, SocketChannel, type SocketParts } from './socket-channel.ts';

const TLS_HANDSHAKE = 0x16;

const TLS_ONLY =
  'this node takes TLS only (--tls require); connect with keyvals:// and --tls-ca (the option tls), or give the calling node --tls-cert';
const NO_TLS = 'the caller speaks TLS, and this node has no --tls-cert';

export interface HttpFacts {
  readonly isTls: boolean;
  /** Of a verified client certificate. */
  readonly certificateName: string | null;
  /** Why the client's certificate was refused. */
  readonly tlsFault?: string;
  /** Plain text on `--tls require`: only the probes answer. */
  readonly isPlainRefused: boolean;
}

/** Owns the socket from now on, its time limits too. Its bytes are unread, and flow with the first listener for `data`. */
export type OnHttp = (socket: Socket, facts: HttpFacts) => void;

/** Null: the connection is closed. */
export type OnGossip = (channel: Channel) => ChannelHandler | null;

export interface Protocols {
  readonly onGossip: OnGossip | null;
  readonly accept: (channel: Channel) => ChannelHandler;
  readonly onHttp: OnHttp | null;
  readonly tls: TlsServer | null;
}

export function sortAccepted(socket: Socket, protocols: Protocols): void {
  sortNext(socket, new SocketChannel(socket, protocols.accept), protocols);
}

function sortNext(socket: Socket, channel: SocketChannel, protocols: Protocols): void {
  socket.once('data', (first: Buffer) => {
    // Otherwise it was sent off for its silence.
    if (!socket.writableEnded) sort(first, socket, channel, protocols);
  });
}

function sort(first: Buffer, socket: Socket, channel: SocketChannel, protocols: Protocols): void {
  const { onHttp, onGossip, tls } = protocols;
  const { isTls, certificateName, tlsFault } = channel;
  const beginsTls = !isTls && first[0] === TLS_HANDSHAKE;
  const isPlainRefused = !isTls && tls?.isRequired === true;
  if (beginsTls && tls !== null) {
    tls.secure(unread(socket, first), channel, (secured) => sortNext(secured, channel, protocols));
  } else if (onHttp !== null && isLetter(first[0] as number)) {
    channel.release();
    onHttp(unread(socket, first), { isTls, certificateName, isPlainRefused, ...(tlsFault && { tlsFault }) });
  } else if (onGossip !== null && first[0] === GOSSIP_FIRST_BYTE) {
    channel.tlsFault = isPlainRefused ? TLS_ONLY : tlsFault;
    toGossip(first, socket, channel, channel.tlsFault === null ? onGossip(channel) : null);
  } else {
    if (beginsTls) channel.tlsFault = NO_TLS;
    if (isPlainRefused) channel.tlsFault = TLS_ONLY;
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

/** As a method of HTTP begins. Frames begin with the upper byte of a length, which is far smaller. */
function isLetter(byte: number): boolean {
  return byte >= 0x41 && byte <= 0x5a;
}

/** As if nobody had listened yet. */
function unread(socket: Socket, chunk: Buffer): Socket {
  Object.assign(socket, { readableFlowing: null }).unshift(chunk);
  return socket;
}

/**
 * A server of Node makes sockets that allocate for each read, and has no option for it: a connection without TLS goes over to
 * a socket that reads into the common buffer. The server counts that one instead.
 */
function readFrames(accepted: Socket, channel: SocketChannel): void {
  const { _handle: handle, _server: server } = accepted as SocketParts;
  if (channel.isTls || !handle || !server || accepted.readableLength > 0) {
    accepted.on('data', chunksTo(channel.handler));
    return;
  }
  Object.assign(accepted, { _handle: null, _server: null });
  const options = { handle, onread: readingFor(channel), allowHalfOpen: true };
  channel.moveTo(Object.assign(new Socket(options as ConstructorParameters<typeof Socket>[0]), { _server: server }));
}
