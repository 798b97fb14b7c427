/**
 * The in-memory log of one partition on one replica. Entries are stored in order and without gaps (R6), until no
 * replica needs them any more. A position numbers the entries across all epochs and indexes a ring buffer of entry
 * metadata. The entries' bytes are stored in a second ring buffer.
 *
 *     positions   first ............ next
 *     metadata    [ offset | length | epoch | operation | owner, tag ]
 *     bytes       ┌──────┬───────────┬───────┐
 *                 │ free │ entries … │ free  │     an entry that does not fit at the end starts at offset 0
 *                 └──────┴───────────┴───────┘
 *
 * An entry has the same layout as on the wire: kind u8 | timeMs u48 | body. On the primary, `owner` and `tag` identify
 * the requester that is waiting for the entry's reply.
 */
import { assert } from '../base/assert.ts';
import { COPY_WORDS_BYTES_MAX, copyBytes, copyWords, readU48, viewOf, writeU48 } from '../base/bytes.ts';

const ENTRIES_MIN = 16;
const BYTES_MIN = 2048;
/** An empty log gives up a data buffer larger than this in `releaseSpareBytes`. */
const RETAINED_BYTES_MAX: number = 16 * 1024;
/** It then also shrinks its metadata to this many entries. */
const RETAINED_ENTRIES_MAX = 2048;
/** A data buffer larger than this is released as soon as the log becomes empty. The largest transactions fit. */
const BYTES_REUSED_MAX: number = 4 * 1024 * 1024;
/** The size of a log entry's header: kind u8 | timeMs u48. */
export const ENTRY_HEAD_BYTES = 7;

/** The columns of an entry's row of metadata. One array for all of them costs fewer cache misses than one each. */
const OFFSET = 0;
const LENGTH = 1;
const EPOCH = 2;
const OPERATION = 3;
const TAG = 4;
const COLUMNS = 5;
/** The memory of an entry's row and its owner. */
const METADATA_BYTES = 32;

/** A source of this size is usually a chunk from a socket with several entries, which pay for creating its view. */
const CHUNK_BYTES_MIN = 256;
const CHUNK_BYTES_MAX: number = 64 * 1024;
/** The latest such chunk and its view. All logs share them, because a chunk has entries of many partitions. */
let chunk: Uint8Array = new Uint8Array(0);
let chunkView: DataView = viewOf(chunk);

export class ReplicationLog {
  /** The position of the oldest retained entry. */
  first = 0;
  /** The position that the next appended entry will get. It equals `first` if the log is empty. */
  next = 0;
  /** The buffer that holds all entries. It is replaced when the log grows, so callers must not cache it. */
  data: Uint8Array = new Uint8Array(BYTES_MIN);
  /** A view of `data`. */
  view: DataView = viewOf(this.data);
  /** True if `data` has grown for a follower that catches up, and counts against the reserve for slow receivers. */
  isInReserve = false;
  #rows: Int32Array = new Int32Array(ENTRIES_MIN * COLUMNS);
  #owners: (object | null)[] = new Array(ENTRIES_MIN).fill(null);
  #mask: number = ENTRIES_MIN - 1;
  #used = 0;
  /** True if a large data buffer is to be released as soon as the log is empty. */
  #isReleaseDue = false;
  #tail = 0; // The offset just after the last entry's bytes.

  /** The memory allocated for the log, in bytes. */
  get bytes(): number {
    return this.data.length + (this.#mask + 1) * METADATA_BYTES;
  }

  /** The part of `bytes` that is released once the log is empty. */
  get temporaryBytes(): number {
    return this.data.length > RETAINED_BYTES_MAX ? this.data.length - BYTES_MIN : 0;
  }

  /** The total size of the retained entries. */
  get usedBytes(): number {
    return this.#used;
  }

  /** The size of the retained entries and their metadata. */
  get occupiedBytes(): number {
    return this.#used + (this.next - this.first) * METADATA_BYTES;
  }

  /** Returns the approximate size in bytes of the entries from `position` to the end of the log. */
  bytesFrom(position: number): number {
    if (position >= this.next) return 0;
    const offset = this.offset(position);
    return this.#tail > offset ? this.#tail - offset : this.data.length - offset + this.#tail;
  }

  /** Appends an entry whose body is a copy of `source[start, end)`, and returns its position. */
  append(
    epoch: number,
    operation: number,
    kind: number,
    timeMs: number,
    source: Uint8Array,
    start: number,
    end: number,
  ): number {
    const offset = this.#allocate(ENTRY_HEAD_BYTES + end - start);
    this.data[offset] = kind;
    writeU48(this.data, offset + 1, timeMs);
    this.#copy(source, start, end, offset + ENTRY_HEAD_BYTES);
    return this.#register(epoch, operation, offset, ENTRY_HEAD_BYTES + end - start);
  }

  /**
   * Appends an entry received from the primary and returns its position. `source[start, end)` includes the entry's
   * header.
   */
  appendRaw(epoch: number, operation: number, source: Uint8Array, start: number, end: number): number {
    const offset = this.#allocate(end - start);
    this.#copy(source, start, end, offset);
    return this.#register(epoch, operation, offset, end - start);
  }

  #copy(source: Uint8Array, start: number, end: number, offset: number): void {
    if (end - start > COPY_WORDS_BYTES_MAX || source.length < CHUNK_BYTES_MIN || source.length > CHUNK_BYTES_MAX)
      return copyBytes(source, start, end, this.data, offset);
    if (source !== chunk) {
      chunk = source;
      chunkView = viewOf(source);
    }
    copyWords(chunkView, start, end, this.view, offset);
  }

  #setData(data: Uint8Array): void {
    this.data = data;
    this.view = viewOf(data);
  }

  #register(epoch: number, operation: number, offset: number, length: number): number {
    const position = this.next;
    const rows = this.#rows;
    const row = this.#rowOf(position);
    rows[row + OFFSET] = offset;
    rows[row + LENGTH] = length;
    rows[row + EPOCH] = epoch;
    rows[row + OPERATION] = operation;
    this.#tail = offset + length;
    this.#used += length;
    this.next = position + 1;
    return position;
  }

  /** Finds space for an entry of `length` bytes, growing the buffers if necessary, and returns its offset. */
  #allocate(length: number): number {
    if (this.next - this.first > this.#mask) this.#growRing();
    if (this.first === this.next) this.#tail = 0;
    const head = this.first === this.next ? 0 : this.offset(this.first);
    const wrapped = this.first !== this.next && this.#tail <= head;
    if (wrapped) {
      if (this.#tail + length < head) return this.#tail;
    } else {
      if (this.#tail + length <= this.data.length) return this.#tail;
      if (length < head) return 0;
    }
    this.#growBytes(length);
    return this.#tail;
  }

  /** Copies all entries to the start of a larger buffer that has space for `length` more bytes. */
  #growBytes(length: number): void {
    let used = 0;
    for (let position = this.first; position < this.next; position += 1) used += this.length(position);
    let size = this.data.length;
    while (size < used + length) size *= 2;
    const larger = new Uint8Array(size === this.data.length ? size * 2 : size);
    let at = 0;
    for (let position = this.first; position < this.next; position += 1) {
      const offset = this.offset(position);
      const bytes = this.length(position);
      larger.set(this.data.subarray(offset, offset + bytes), at);
      this.#rows[this.#rowOf(position) + OFFSET] = at;
      at += bytes;
    }
    this.#setData(larger);
    this.#tail = at;
  }

  #growRing(): void {
    const from = this.#mask;
    const size = (from + 1) * 2;
    // A position's new index is its old index in either the first or the second half, so both halves get a copy.
    const rows = new Int32Array(size * COLUMNS);
    rows.set(this.#rows);
    rows.set(this.#rows, this.#rows.length);
    const owners: (object | null)[] = new Array(size).fill(null);
    for (let position = this.first; position < this.next; position += 1)
      owners[position & (size - 1)] = this.#owners[position & from] as object | null;
    this.#rows = rows;
    this.#owners = owners;
    this.#mask = size - 1;
  }

  #rowOf(position: number): number {
    return (position & this.#mask) * COLUMNS;
  }

  /** Returns the offset in `data` at which the entry at `position` starts. */
  offset(position: number): number {
    return this.#rows[this.#rowOf(position) + OFFSET] as number;
  }

  length(position: number): number {
    return this.#rows[this.#rowOf(position) + LENGTH] as number;
  }

  epoch(position: number): number {
    return (this.#rows[this.#rowOf(position) + EPOCH] as number) >>> 0;
  }

  operation(position: number): number {
    return this.#rows[this.#rowOf(position) + OPERATION] as number;
  }

  kind(position: number): number {
    return this.data[this.offset(position)] as number;
  }

  timeMs(position: number): number {
    return readU48(this.data, this.offset(position) + 1);
  }

  owner(position: number): object | null {
    return this.#owners[position & this.#mask] as object | null;
  }

  tag(position: number): number {
    return this.#rows[this.#rowOf(position) + TAG] as number;
  }

  /** Sets the requester that is waiting for the reply to the entry at `position`, or clears it if `owner` is null. */
  setOwner(position: number, owner: object | null, tag: number): void {
    this.#owners[position & this.#mask] = owner;
    this.#rows[this.#rowOf(position) + TAG] = tag;
  }

  /** Discards all entries and restarts the log at `position`. */
  startAt(position: number): void {
    this.dropBefore(this.next);
    this.first = position;
    this.next = position;
  }

  /** Discards the entries before `position`. */
  dropBefore(position: number): void {
    assert(position <= this.next, 'cannot discard entries beyond the end of the log');
    for (; this.first < position; this.first += 1) {
      this.#owners[this.first & this.#mask] = null;
      this.#used -= this.length(this.first);
    }
    if (this.#isReleaseDue || this.data.length > BYTES_REUSED_MAX) this.releaseSpareBytes();
  }

  /**
   * Releases a large data buffer, either now or when the log is next empty. Call it periodically. Releasing it every
   * time that the log becomes empty would allocate a new buffer for every batch of a bulk write.
   */
  releaseSpareBytes(): void {
    const isLarge = this.data.length > RETAINED_BYTES_MAX;
    this.#isReleaseDue = isLarge && this.first !== this.next;
    this.isInReserve &&= this.#isReleaseDue;
    if (!isLarge || this.#isReleaseDue) return;
    this.#setData(new Uint8Array(BYTES_MIN));
    if (this.#mask < RETAINED_ENTRIES_MAX) return;
    this.#rows = this.#rows.slice(0, RETAINED_ENTRIES_MAX * COLUMNS);
    this.#owners.length = RETAINED_ENTRIES_MAX;
    this.#mask = RETAINED_ENTRIES_MAX - 1;
  }

  /** Discards the entry at `position` and all later entries (R15). */
  truncate(position: number): void {
    assert(position >= this.first && position <= this.next, 'truncation position is outside the log');
    if (position === this.next) return;
    this.#tail = this.offset(position);
    for (let at = position; at < this.next; at += 1) {
      this.#owners[at & this.#mask] = null;
      this.#used -= this.length(at);
    }
    this.next = position;
  }
}
