/** A socket, with TLS or without, as a channel: small packets leave at once, dead peers are noticed, chunks are plain arrays. */
import type { OnReadOpts, Socket } from 'node:net';
import type { Channel, ChannelHandler } from '../../base/ports.ts';
import { paceHangUp, paceResets } from './hang-ups.ts';

/** Idle this long before the kernel probes. */
const KEEP_ALIVE_MS = 15_000;
/**
 * Sockets read into it, past the queues of their streams: nothing is allocated for what comes. It holds one chunk at a time;
 * who is handed it copies what is to stay. It takes as much as the system hands over at once.
 */
const READ_BUFFER: Uint8Array = new Uint8Array(64 * 1024);

/** After so many bytes in large writes the sender waits a round of the event loop: a reader that keeps up would have it to itself. */
export const BURST_BYTES_MAX: number = 512 * 1024;
const LARGE_WRITE_BYTES: number = 64 * 1024;

/** What Node keeps in a socket. */
export interface SocketParts {
  /** `writeQueueSize`: bytes that the kernel has not taken. */
  _handle?: { readonly writeQueueSize?: number } | null;
  _server?: object | null;
  /** Of an accepted TLS socket: the TCP socket below it. */
  _parent?: Socket | null;
}

export class SocketChannel implements Channel {
  readonly remoteAddress: string;
  isTls: boolean;
  certificateName: string | null = null;
  tlsFault: string | null = null;
  /** During a TLS handshake nothing can be written, and there is no orderly end. */
  isInHandshake = false;
  handler: ChannelHandler;
  /** The callback of all writes, so that none is allocated per write. */
  protected readonly onWritten: () => void = () => this.#afterWrite();
  protected failure: Error | null = null;
  #socket: Socket;
  #waiting = false;
  #burstBytes = 0;
  #isReleased = false;

  /** Whoever reads the socket calls `handler.received`. */
  constructor(socket: Socket, handlerOf: (channel: Channel) => ChannelHandler) {
    this.#socket = socket;
    this.remoteAddress = `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
    this.isTls = 'encrypted' in socket;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    this.#listenTo(socket);
    this.handler = handlerOf(this);
  }

  /** The same connection goes on through another socket. */
  moveTo(socket: Socket): void {
    this.#socket = socket;
    this.isTls = 'encrypted' in socket;
    this.#listenTo(socket);
  }

  /** The channel ends for its handler, and goes on for another. */
  handOver(next: ChannelHandler): void {
    const former = this.handler;
    this.handler = next;
    former.ended(null);
  }

  /** The channel ends, and its socket goes on for somebody else. */
  release(): void {
    this.#isReleased = true;
    this.handler.ended(this.failure);
  }

  #listenTo(socket: Socket): void {
    paceResets(socket);
    socket.on('end', () => {
      if (this.#owns(socket)) paceHangUp(() => this.#finished(socket));
    });
    socket.on('error', (error) => {
      this.failure = error;
      socket.destroy(); // an error of TLS leaves it open
    });
    socket.on('close', () => {
      if (this.#owns(socket)) this.release();
    });
  }

  #finished(socket: Socket): void {
    if (!this.#owns(socket)) return;
    if (this.handler.finished === undefined) this.end();
    else this.handler.finished();
  }

  #owns(socket: Socket): boolean {
    return socket === this.#socket && !this.#isReleased;
  }

  write(bytes: Uint8Array): boolean {
    const socket = this.#socket;
    // `ended` follows. A sender that was told to go on would work off all its backlog before it hears that.
    if (socket.destroyed) return false;
    if (socket.writableEnded || this.isInHandshake || this.#isReleased) return true;
    this.send(bytes);
    if (bytes.length >= LARGE_WRITE_BYTES) this.#countBurst(bytes.length);
    // Node tries at once; what the kernel took is no longer counted. With TLS it is counted until the end of the turn.
    if (this.#takesMore) return true;
    this.#waiting = true;
    return false;
  }

  /** Writes `bytes` to the socket. An override must pass `onWritten` as the callback of its last write. */
  protected send(bytes: Uint8Array): void {
    this.#socket.write(bytes, this.onWritten);
  }

  get #takesMore(): boolean {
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
    if (!this.#waiting || !this.#takesMore || this.#socket.destroyed) return;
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
    // A reset frees at once what the other side does not take; an orderly end would have the kernel keep it for minutes.
    if (socket.writableLength > 0) (this.isTls ? cloggedBelow(socket) : socket)?.resetAndDestroy();
    socket.destroy();
  }
}

function cloggedBelow(secured: Socket): Socket | null {
  const below = (secured as SocketParts)._parent ?? null;
  return ((below as SocketParts | null)?._handle?.writeQueueSize ?? 0) > 0 ? below : null;
}

/** The option `onread` of a socket that reads into the common buffer. */
export function readingFor(reader: { readonly handler: ChannelHandler | null }): OnReadOpts {
  return {
    buffer: READ_BUFFER,
    callback: (bytes: number, buffer: Uint8Array): boolean => {
      reader.handler?.received(buffer.subarray(0, bytes));
      return true;
    },
  };
}

/** The listener for `data` of a socket that cannot. */
export function chunksTo(handler: ChannelHandler): (chunk: Buffer) => void {
  return (chunk) => handler.received(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length));
}
