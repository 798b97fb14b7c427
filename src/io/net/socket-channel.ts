/**
 * Adapts a TCP or TLS socket to the `Channel` interface. It disables Nagle's algorithm, enables TCP keep-alive to
 * detect dead peers, and delivers received data as plain Uint8Arrays.
 *
 * Writes go through the socket's stream. Writing to its private descriptor would save only about 5 % of the CPU time,
 * which does not justify an undocumented API.
 */
import type { OnReadOpts, Socket } from 'node:net';
import type { Channel, ChannelHandler } from '../../base/ports.ts';
import { deliverChunk } from './after-read.ts';
import { paceHangUp, paceResets } from './hang-ups.ts';

/** How long a connection is idle before the kernel sends TCP keep-alive probes. */
const KEEP_ALIVE_MS = 15_000;
/**
 * The read buffer shared by all sockets, which bypasses stream buffering and avoids an allocation per read. Every read
 * overwrites it, so a handler must copy any bytes that it retains.
 */
const READ_BUFFER: Uint8Array = new Uint8Array(64 * 1024);

/**
 * After this many bytes of large writes, the channel applies backpressure for one event-loop turn. Otherwise a transfer
 * to a fast reader would monopolize the event loop.
 */
export const BURST_BYTES_MAX: number = 512 * 1024;
const LARGE_WRITE_BYTES: number = 64 * 1024;
const NO_BYTES: Uint8Array = new Uint8Array(0);

/** The undocumented internal fields of a Node.js socket that keyval uses (docs/internals/decisions.md). */
export interface SocketParts {
  /** The native handle. Its `writeQueueSize` is the number of bytes that the kernel has not accepted yet. */
  _handle?: { readonly writeQueueSize?: number } | null;
  _server?: object | null;
  /** The TCP socket underneath an accepted TLS socket. */
  _parent?: Socket | null;
}

export class SocketChannel implements Channel {
  readonly remoteAddress: string;
  isTls: boolean;
  certificateName: string | null = null;
  tlsFault: string | null = null;
  /** True during the TLS handshake, when writes are dropped and the connection cannot be closed gracefully. */
  isInHandshake = false;
  handler: ChannelHandler;
  /** The completion callback shared by all writes, which avoids allocating a closure per write. */
  protected readonly onWritten: () => void = () => this.#afterWrite();
  protected failure: Error | null = null;
  #socket: Socket;
  #waiting = false;
  #burstBytes = 0;
  #isReleased = false;

  /** Wraps a socket without reading from it. The caller must pass the received data to `handler.received`. */
  constructor(socket: Socket, handlerOf: (channel: Channel) => ChannelHandler) {
    this.#socket = socket;
    this.remoteAddress = `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
    this.isTls = 'encrypted' in socket;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    this.#listenTo(socket);
    this.handler = handlerOf(this);
  }

  /** Switches the channel to another socket object for the same connection, for example after a TLS handshake. */
  moveTo(socket: Socket): void {
    this.#socket = socket;
    this.isTls = 'encrypted' in socket;
    this.#listenTo(socket);
  }

  /** Replaces the channel's handler. The previous handler is notified that the channel has ended. */
  handOver(next: ChannelHandler): void {
    const previous = this.handler;
    this.handler = next;
    previous.ended(null);
  }

  /**
   * Detaches the channel from its socket without closing the socket, and notifies the handler that the channel ended.
   */
  release(): void {
    this.#isReleased = true;
    this.handler.ended(this.failure);
  }

  #listenTo(socket: Socket): void {
    paceResets(socket);
    socket.on('end', () => {
      if (this.#owns(socket)) paceHangUp(() => this.#onPeerEnd(socket));
    });
    socket.on('error', (error) => {
      this.failure = error;
      socket.destroy(); // A TLS error does not close the socket by itself.
    });
    socket.on('close', () => {
      if (this.#owns(socket)) this.release();
    });
  }

  #onPeerEnd(socket: Socket): void {
    if (!this.#owns(socket)) return;
    if (this.handler.finished === undefined) this.end();
    else this.handler.finished();
  }

  #owns(socket: Socket): boolean {
    return socket === this.#socket && !this.#isReleased;
  }

  write(bytes: Uint8Array): boolean {
    const socket = this.#socket;
    // Report backpressure until `ended` is called. Otherwise the sender would write its entire backlog to a dead
    // socket.
    if (socket.destroyed) return false;
    if (socket.writableEnded || this.isInHandshake || this.#isReleased) return true;
    this.send(bytes);
    if (bytes.length >= LARGE_WRITE_BYTES) this.#countBurst(bytes.length);
    // Node.js writes synchronously if it can, so `writableLength` excludes what the kernel accepted. With TLS, the
    // bytes are counted until the end of the event-loop turn.
    if (this.#canWriteMore()) return true;
    this.#waiting = true;
    return false;
  }

  /** Writes `bytes` to the socket. An override must pass `onWritten` as the callback of its last write. */
  protected send(bytes: Uint8Array): void {
    const socket = this.#socket;
    if (this.isTls) return void socket.write(bytes, this.onWritten);
    // A callback costs a `process.nextTick`, so request one only if the kernel has not accepted all of the bytes.
    socket.write(bytes);
    if (socket.writableLength > 0) socket.write(NO_BYTES, this.onWritten);
  }

  #canWriteMore(): boolean {
    return this.#socket.writableLength === 0 && this.#burstBytes < BURST_BYTES_MAX;
  }

  #countBurst(bytes: number): void {
    this.#burstBytes += bytes;
    if (this.#burstBytes >= BURST_BYTES_MAX) setImmediate(SocketChannel.#endBurst, this);
  }

  static #endBurst(channel: SocketChannel): void {
    channel.#burstBytes = 0;
    channel.#afterWrite();
  }

  #afterWrite(): void {
    if (!this.#waiting || !this.#canWriteMore() || this.#socket.destroyed) return;
    this.#waiting = false;
    this.handler.drained();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    if (this.isInHandshake) this.destroy();
    else if (!this.#isReleased) this.#socket.end();
  }

  destroy(): void {
    if (this.#isReleased) return;
    const socket = this.#socket;
    // If data is unsent, reset the connection. After a normal close, the kernel would retain that data for minutes.
    if (socket.writableLength > 0) (this.isTls ? backloggedTcpSocket(socket) : socket)?.resetAndDestroy();
    socket.destroy();
  }
}

function backloggedTcpSocket(secured: Socket): Socket | null {
  const below = (secured as SocketParts)._parent ?? null;
  return ((below as SocketParts | null)?._handle?.writeQueueSize ?? 0) > 0 ? below : null;
}

/**
 * Returns the `onread` option that makes a socket read into the shared buffer and pass the data to `reader.handler`.
 */
export function readingFor(reader: { readonly handler: ChannelHandler | null }): OnReadOpts {
  return {
    buffer: READ_BUFFER,
    callback: (bytes: number, buffer: Uint8Array): boolean => {
      if (reader.handler !== null) deliverChunk(reader.handler, buffer.subarray(0, bytes));
      return true;
    },
  };
}

/** Returns a `data` listener that passes chunks to `handler`, for sockets that cannot use the shared read buffer. */
export function chunksTo(handler: ChannelHandler): (chunk: Buffer) => void {
  return (chunk) => handler.received(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length));
}
