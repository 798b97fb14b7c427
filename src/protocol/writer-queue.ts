/**
 * The outgoing queue of one connection. Small frames are encoded into `frames` and sent with one write at the end of
 * the event-loop turn. A chunk of a large value needs several writes, so `sendPieces` sends it under the send mutex.
 * Small frames can be sent between two such chunks, but never inside one.
 */
import type { Channel } from '../base/ports.ts';
import type { Flushable, Turn } from '../base/turn.ts';
import { FrameWriter } from './frame-writer.ts';

export class WriterQueue implements Flushable {
  readonly frames: FrameWriter;
  readonly mutex: SendMutex = new SendMutex();
  /** The size of the chunks of large values that were passed to the channel since the queue's owner reset this field. */
  chunkBytes = 0;
  readonly #channel: Channel;
  #closed = false;
  #pieceBytes = 0;
  #waitingBytes = 0; // The size of the frames that are waiting for the mutex.
  #pieceSent: (() => void) | null = null;
  #transfers = 0;
  readonly #whenEmpty: (() => void)[] = [];
  /**
   * Called when a large value has been sent, and when the channel accepts a flush immediately, in which case no
   * `drained` call follows.
   */
  onTaken: (() => void) | null = null;

  constructor(channel: Channel, turn: Turn) {
    this.#channel = channel;
    this.frames = new FrameWriter(turn, this);
  }

  /** The number of unsent bytes in this queue and in the channel. */
  get queuedBytes(): number {
    return this.frames.queuedBytes + this.#pieceBytes + this.#waitingBytes;
  }

  /** The memory that the queue holds, including unused buffer capacity. */
  get memoryBytes(): number {
    return this.frames.memoryBytes + this.#pieceBytes + this.#waitingBytes;
  }

  /** The number of large values that are currently being sent in chunks. */
  get transfers(): number {
    return this.#transfers;
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** Sends all encoded frames at the end of an event-loop turn, unless a chunk of a large value is being written. */
  flush(): void {
    // The holder of the mutex flushes when it releases the mutex.
    if (this.#closed || this.mutex.held) return;
    this.frames.flush(this.#channel);
    this.#settleEmpty();
    if (!this.frames.sending) this.onTaken?.();
  }

  /** Runs `send`, which sends a large value in chunks. The queue does not count as empty until `send` has finished. */
  async runTransfer(send: () => Promise<void>): Promise<void> {
    this.#transfers += 1;
    try {
      await send();
    } finally {
      this.#transfers -= 1;
      this.#settleEmpty();
      this.onTaken?.();
    }
  }

  /**
   * Sends one frame that consists of several buffers. Resolves to true when the channel has accepted them all, or to
   * false if it closed first.
   */
  async sendPieces(pieces: readonly Uint8Array[]): Promise<boolean> {
    const bytes = pieces.reduce((sum, piece) => sum + piece.length, 0);
    this.#waitingBytes += bytes;
    await this.mutex.acquire();
    this.#waitingBytes -= bytes;
    try {
      if (!(await this.#flushFrames())) return false;
      for (const piece of pieces) if (!(await this.#sendPiece(piece))) return false;
      return true;
    } finally {
      this.mutex.release();
      if (!this.mutex.held) this.flush();
    }
  }

  /**
   * Sends the small frames that are already encoded, and resolves to false if the channel closes. Frames that are
   * encoded in the meantime are left for later, so that a steady stream of small frames cannot starve a large value.
   */
  async #flushFrames(): Promise<boolean> {
    while (this.frames.sending && !this.#closed) await this.#channelDrained();
    if (this.#closed) return false;
    this.frames.flush(this.#channel);
    while (this.frames.sending && !this.#closed) await this.#channelDrained();
    return !this.#closed;
  }

  async #sendPiece(piece: Uint8Array): Promise<boolean> {
    if (this.#closed) return false;
    this.#pieceBytes = piece.length;
    this.chunkBytes += piece.length;
    if (!this.#channel.write(piece)) await this.#channelDrained();
    this.#pieceBytes = 0;
    return !this.#closed;
  }

  #channelDrained(): Promise<void> {
    return new Promise((resolve) => {
      this.#pieceSent = resolve;
    });
  }

  /** Resumes sending. Call it when the channel has drained. */
  drained(): void {
    this.frames.drained(this.#channel);
    const resume = this.#pieceSent;
    this.#pieceSent = null;
    if (resume === null) this.flush();
    else resume();
  }

  /** Marks the queue as closed and wakes any waiting sender. Call it when the channel has closed. */
  close(): void {
    this.#closed = true;
    const resume = this.#pieceSent;
    this.#pieceSent = null;
    resume?.();
    this.#settleEmpty();
  }

  /** Resolves when nothing is left to send, or the channel has closed. */
  whenEmpty(): Promise<void> {
    if (this.#isEmpty) return Promise.resolve();
    return new Promise((resolve) => this.#whenEmpty.push(resolve));
  }

  get #isEmpty(): boolean {
    return this.#closed || (this.#transfers === 0 && this.queuedBytes === 0);
  }

  #settleEmpty(): void {
    if (this.#whenEmpty.length === 0) return;
    if (!this.#isEmpty) return;
    for (const resolve of this.#whenEmpty.splice(0)) resolve();
  }
}

/**
 * A FIFO mutex for sending on a connection. A sender that needs several writes for one frame holds the mutex
 * throughout, so that no other frame is interleaved with it.
 */
export class SendMutex {
  #held = false;
  readonly #waiting: (() => void)[] = [];

  get held(): boolean {
    return this.#held;
  }

  /** Resolves when the caller holds the mutex. */
  acquire(): Promise<void> {
    if (!this.#held) {
      this.#held = true;
      return Promise.resolve();
    }
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Releases the mutex and passes it to the next waiter, if there is one. */
  release(): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#held = false;
    else next();
  }
}
