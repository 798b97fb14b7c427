/**
 * Encodes outgoing frames without allocating per frame. All frames of one event-loop turn go into one buffer, which is
 * sent with a single write. To encode a frame, call `begin`, write its fields, and call `end`, which fills in the
 * length.
 *
 * The writer borrows its buffer from a pool only while it has data. While one buffer is being sent, new frames go into
 * another.
 */
import { copyBytes, viewOf, writeU32, writeU48 } from '../base/bytes.ts';
import type { Channel } from '../base/ports.ts';
import type { Flushable, Turn } from '../base/turn.ts';
import { returnBuffer, takeBuffer, viewOfBuffer } from './buffer-pool.ts';

const NONE: Uint8Array = new Uint8Array(0);
const NO_VIEW: DataView = viewOf(NONE);
/** The maximum number of bytes per socket write. The next slice is written after the previous one has drained. */
const SLICE_BYTES: number = 256 * 1024;
/** The largest buffer size that is allocated in advance, based on the size of the previous flush. */
const BYTES_EXPECTED_MAX: number = 256 * 1024;

export class FrameWriter {
  /** Holds the encoded frames that have not been written to the channel yet, in `buffer[0, length)`. */
  buffer: Uint8Array = NONE;
  /** A view of `buffer`. */
  view: DataView = NO_VIEW;
  length = 0;
  #frameAt = 0;
  /** Called at the start of every flush. It may discard the encoded frames. */
  beforeFlush: (() => void) | null = null;
  /** Called with the encoded frames, `bytes[0, length)`, just before they are sent. */
  onFlush: ((bytes: Uint8Array, length: number) => void) | null = null;
  /** The size of the previous flush, used as the initial size of the next buffer. */
  #bytesExpected = 0;
  #sending: Uint8Array | null = null;
  #sendingBytes = 0;
  #drainedBytes = 0; // The number of bytes of #sending that have drained.
  #writtenBytes = 0; // The number of bytes of #sending that were passed to the channel.
  #isFlushScheduled = false;
  readonly #turn: Pick<Turn, 'work' | 'mark'>;
  readonly #owner: Flushable;

  /** Creates a writer that calls `owner.flush()` at the end of each event-loop turn in which a frame was started. */
  constructor(turn: Pick<Turn, 'work' | 'mark'>, owner: Flushable) {
    this.#turn = turn;
    this.#owner = owner;
  }

  /** The total size of the writer's buffers, including unused capacity. */
  get memoryBytes(): number {
    return this.buffer.length + (this.#sending === null ? 0 : this.#sending.length);
  }

  /** The number of encoded bytes that the kernel has not accepted yet. */
  get queuedBytes(): number {
    return this.length + this.#sendingBytes - this.#drainedBytes;
  }

  begin(opcode: number, messageId: number): void {
    this.#turn.work += 1;
    if (!this.#isFlushScheduled) {
      this.#isFlushScheduled = true;
      this.#turn.mark(this.#owner);
    }
    this.reserve(64);
    this.#frameAt = this.length;
    this.view.setUint32(this.length + 4, opcode);
    this.view.setUint32(this.length + 8, messageId);
    this.length += 12;
  }

  end(): void {
    writeU32(this.buffer, this.#frameAt, this.length - this.#frameAt - 4);
  }

  /** Writes a complete frame whose body is `body[start, end)`. */
  write(opcode: number, messageId: number, body: Uint8Array = NONE, start = 0, end: number = body.length): void {
    this.begin(opcode, messageId);
    this.bytes(body, start, end);
    this.end();
  }

  /** Discards the most recently started frame. */
  abandon(): void {
    this.length = this.#frameAt;
  }

  /** The current size of the most recently started frame, including its header. */
  get frameBytes(): number {
    return this.length - this.#frameAt;
  }

  /** Ensures that the buffer has capacity for `bytes` more bytes. The field methods below call this themselves. */
  reserve(bytes: number): void {
    if (this.length + bytes > this.buffer.length) this.#grow(bytes);
  }

  #grow(bytes: number): void {
    const smaller = this.buffer;
    this.buffer = takeBuffer(Math.max(this.length + bytes, smaller.length * 2, this.#bytesExpected));
    this.view = viewOfBuffer(this.buffer);
    if (smaller.length === 0) return;
    this.buffer.set(smaller.subarray(0, this.length));
    returnBuffer(smaller);
  }

  u8(value: number): void {
    this.reserve(1);
    this.buffer[this.length] = value;
    this.length += 1;
  }

  u16(value: number): void {
    this.reserve(2);
    this.view.setUint16(this.length, value);
    this.length += 2;
  }

  u32(value: number): void {
    this.reserve(4);
    this.view.setUint32(this.length, value);
    this.length += 4;
  }

  u48(value: number): void {
    this.reserve(6);
    writeU48(this.buffer, this.length, value);
    this.length += 6;
  }

  bytes(source: Uint8Array, start: number, end: number): void {
    this.reserve(end - start);
    copyBytes(source, start, end, this.buffer, this.length);
    this.length += end - start;
  }

  /** Writes all encoded frames to the channel. Does nothing while the previous buffer is still being sent. */
  flush(channel: Channel): void {
    this.beforeFlush?.();
    this.#isFlushScheduled = false;
    if (this.length === 0 || this.#sending !== null) return;
    const full = this.buffer;
    const bytes = this.length;
    this.onFlush?.(full, bytes);
    this.length = 0;
    this.buffer = NONE;
    this.view = NO_VIEW;
    this.#bytesExpected = Math.min(bytes, BYTES_EXPECTED_MAX);
    if (bytes <= SLICE_BYTES && channel.write(full.subarray(0, bytes))) return returnBuffer(full);
    this.#sending = full;
    this.#sendingBytes = bytes;
    if (bytes > SLICE_BYTES) this.#sendSlices(channel);
    else this.#writtenBytes = bytes;
    // An in-memory channel delivers synchronously, so more frames may have been encoded during the write.
    if (this.#sending === null && this.length > 0) this.flush(channel);
  }

  /** Sends a large buffer in slices, so that each drain event shows that a slow reader is making progress. */
  #sendSlices(channel: Channel): void {
    const full = this.#sending as Uint8Array;
    while (this.#writtenBytes < this.#sendingBytes) {
      const at = this.#writtenBytes;
      this.#writtenBytes = Math.min(at + SLICE_BYTES, this.#sendingBytes);
      this.#drainedBytes = at;
      if (!channel.write(full.subarray(at, this.#writtenBytes))) return;
    }
    this.#finishSending();
  }

  #finishSending(): void {
    returnBuffer(this.#sending as Uint8Array);
    this.#sending = null;
    this.#sendingBytes = 0;
    this.#writtenBytes = 0;
    this.#drainedBytes = 0;
  }

  /** True while the channel is still sending a flushed buffer. */
  get sending(): boolean {
    return this.#sending !== null;
  }

  /** Continues sending after the channel has drained. */
  drained(channel: Channel): void {
    if (this.#sending !== null) this.#sendSlices(channel);
  }
}
