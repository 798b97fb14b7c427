/**
 * A feed buffers the recent changes to one key or prefix in one partition (C7). The changes of one log entry form a
 * batch. Batches are stored in chunks, which are evicted oldest first:
 *
 *     batch   offset of the previous batch in the chunk i32 | log position u48 | the batch as in PLLD (poll-codec.ts)
 */
import { copyBytes, readI32, readU32, readU48, writeU32, writeU48 } from '../../base/bytes.ts';
import { NO_USER } from '../../base/shares.ts';
import { BATCH_EVENTS, BATCH_LENGTH } from '../../protocol/poll-codec.ts';

/** A larger batch is not buffered, so its watchers have to list the keys again. */
export const BATCH_BYTES_MAX: number = 8 * 1024 * 1024;
/**
 * The largest step by which the chunk of a growing batch is enlarged. If it kept doubling, its unused part could
 * exhaust a small budget.
 */
const GROWTH_BYTES_MAX: number = 1024 * 1024;
const CHUNK_BYTES_MIN = 128;
export const CHUNK_BYTES_MAX: number = 16 * 1024;
/** A new chunk has this share of its buffer's size, so that evicting a chunk to make room for it retains the rest. */
const CHUNK_SHARE: number = 1 / 4;
/** The JavaScript engine's overhead for a chunk. */
const CHUNK_OVERHEAD_BYTES = 320;
const POSITION = 4;
const BATCH = 10;
const HEAD_BYTES: number = BATCH + BATCH_EVENTS;
const NONE = -1;

export interface Chunk {
  readonly bytes: Uint8Array;
  length: number;
  /** The offset of the chunk's last batch. */
  lastAt: number;
  /** The budget's tick at which the chunk was last written. */
  writtenAt: number;
}

export class Feed {
  /** The ID of the feed's range in its table. */
  readonly id: number;
  /** The user whose poll registered the feed, and against whose share of the limits it counts (C32). */
  readonly owner: number;
  /** For a prefix, the feed with the longest shorter prefix that matches it. */
  parent: Feed | null = null;
  /** True if a poll on this node has examined the feed since its last change, and so may be waiting for the next. */
  isAwaited = false;
  /** The revision of the latest change, or of the feed's registration. It is the same on all replicas (C10). */
  headEpoch: number;
  headOperation: number;
  /** All batches after this revision are buffered (C9). */
  floorEpoch: number;
  floorOperation: number;
  /** When this node last served a poll from the feed, in seconds on the monotonic clock. */
  usedAtSeconds = 0;
  chunks: Chunk[] | null = null;
  /** The memory used by the chunks. */
  bytes = 0;
  /** The neighbours in the budget's list of feeds of a similar size. */
  older: Feed | null = null;
  newer: Feed | null = null;

  constructor(id: number, epoch: number, operation: number, owner: number = NO_USER) {
    this.id = id;
    this.owner = owner;
    this.headEpoch = epoch;
    this.headOperation = operation;
    this.floorEpoch = epoch;
    this.floorOperation = operation;
  }

  /**
   * Adds `eventBytes` to the batch of a revision, and returns the chunk at whose end the caller must write the event.
   * Returns null if the batch has been evicted. `position` is the log position that the store must reach before the
   * event may be delivered in `through` mode.
   */
  append(epoch: number, operation: number, position: number, eventBytes: number): Chunk | null {
    if (epoch === this.floorEpoch && operation === this.floorOperation) return null;
    const isOpen = epoch === this.headEpoch && operation === this.headOperation;
    this.headEpoch = epoch;
    this.headOperation = operation;
    let chunk = this.chunks?.at(-1) ?? null;
    const openBytes = chunk !== null && isOpen ? chunk.length - chunk.lastAt : 0;
    const needed = isOpen ? eventBytes : HEAD_BYTES + eventBytes;
    if (openBytes + needed > BATCH_BYTES_MAX) {
      this.evictAll();
      return null;
    }
    if (chunk === null || chunk.length + needed > chunk.bytes.length) chunk = this.#addChunk(openBytes, needed);
    if (!isOpen) startBatch(chunk, epoch, operation, position);
    else if (position > readU48(chunk.bytes, chunk.lastAt + POSITION))
      writeU48(chunk.bytes, chunk.lastAt + POSITION, position);
    chunk.length += eventBytes;
    writeU32(chunk.bytes, chunk.lastAt + BATCH + BATCH_LENGTH, chunk.length - chunk.lastAt - HEAD_BYTES);
    return chunk;
  }

  /** Records a change without buffering it, so that the watchers have to list the keys again. */
  skip(epoch: number, operation: number): void {
    this.headEpoch = epoch;
    this.headOperation = operation;
    this.evictAll();
  }

  /** Adds a chunk with `needed` free bytes. An unfinished batch of `openBytes` moves to it, so that it stays contiguous. */
  #addChunk(openBytes: number, needed: number): Chunk {
    const defaultBytes = Math.min(CHUNK_BYTES_MAX, Math.max(CHUNK_BYTES_MIN, Math.floor(this.bytes * CHUNK_SHARE)));
    const chunk = {
      bytes: new Uint8Array(Math.max(defaultBytes, openBytes + Math.min(openBytes, GROWTH_BYTES_MAX) + needed)),
      length: openBytes,
      lastAt: NONE,
      writtenAt: 0,
    };
    const previous = this.chunks?.at(-1);
    if (previous !== undefined && openBytes > 0) {
      copyBytes(previous.bytes, previous.lastAt, previous.length, chunk.bytes, 0);
      writeU32(chunk.bytes, 0, NONE);
      chunk.lastAt = 0;
      previous.length = previous.lastAt;
      previous.lastAt = readI32(previous.bytes, previous.lastAt);
      if (previous.length === 0) this.bytes -= sizeOf(this.chunks?.pop() as Chunk);
    }
    if (this.chunks === null) this.chunks = [chunk];
    else this.chunks.push(chunk);
    this.bytes += sizeOf(chunk);
    return chunk;
  }

  /** Evicts the oldest chunk, which raises the floor. The feed must have a chunk. */
  evictOldest(): void {
    const chunks = this.chunks as Chunk[];
    const chunk = chunks.shift() as Chunk;
    this.floorEpoch = readU32(chunk.bytes, chunk.lastAt + BATCH);
    this.floorOperation = readU32(chunk.bytes, chunk.lastAt + BATCH + 4);
    this.bytes -= sizeOf(chunk);
    if (chunks.length === 0) this.chunks = null;
  }

  evictAll(): void {
    this.chunks = null;
    this.bytes = 0;
    this.floorEpoch = this.headEpoch;
    this.floorOperation = this.headOperation;
  }
}

/** Returns whether the first revision is later than the second. */
export function isLater(epoch: number, operation: number, otherEpoch: number, otherOperation: number): boolean {
  return epoch === otherEpoch ? operation > otherOperation : epoch > otherEpoch;
}

/** A cursor over the batches of a feed. It is valid until the feed changes. */
export class FeedReader {
  bytes: Uint8Array = new Uint8Array(0);
  #chunks: readonly Chunk[] = [];
  #index = 0;
  #at = 0;

  /** Moves to the first batch after a revision, which must be at least the feed's floor and earlier than its head. */
  seek(feed: Feed, epoch: number, operation: number): this {
    const chunks = feed.chunks as Chunk[];
    let low = 0;
    for (let high = chunks.length - 1; low < high;) {
      const middle = (low + high) >>> 1;
      const { bytes, lastAt } = chunks[middle] as Chunk;
      if (isBatchLater(bytes, lastAt, epoch, operation)) high = middle;
      else low = middle + 1;
    }
    const { bytes, lastAt } = chunks[low] as Chunk;
    let at = lastAt;
    while (at > 0 && isBatchLater(bytes, readI32(bytes, at), epoch, operation)) at = readI32(bytes, at);
    this.#chunks = chunks;
    this.#index = low;
    this.bytes = bytes;
    this.#at = at;
    return this;
  }

  /** Moves to the next batch. Returns false if there is none. */
  next(): boolean {
    this.#at = this.end;
    if (this.#at < (this.#chunks[this.#index] as Chunk).length) return true;
    this.#index += 1;
    this.#at = 0;
    if (this.#index === this.#chunks.length) return false;
    this.bytes = (this.#chunks[this.#index] as Chunk).bytes;
    return true;
  }

  get position(): number {
    return readU48(this.bytes, this.#at + POSITION);
  }

  /** The current batch is `bytes[start, end)`, in the layout of PLLD. */
  get start(): number {
    return this.#at + BATCH;
  }

  get end(): number {
    return this.#at + HEAD_BYTES + readU32(this.bytes, this.start + BATCH_LENGTH);
  }
}

function isBatchLater(bytes: Uint8Array, at: number, epoch: number, operation: number): boolean {
  return isLater(readU32(bytes, at + BATCH), readU32(bytes, at + BATCH + 4), epoch, operation);
}

function startBatch(chunk: Chunk, epoch: number, operation: number, position: number): void {
  const { bytes, length: at } = chunk;
  writeU32(bytes, at, chunk.lastAt);
  writeU48(bytes, at + POSITION, position);
  writeU32(bytes, at + BATCH, epoch);
  writeU32(bytes, at + BATCH + 4, operation);
  chunk.lastAt = at;
  chunk.length = at + HEAD_BYTES;
}

function sizeOf({ bytes }: Chunk): number {
  return bytes.length + CHUNK_OVERHEAD_BYTES;
}
