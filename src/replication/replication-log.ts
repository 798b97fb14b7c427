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
 * The two buffers form a segment, and double when they are full. Once they are too large to be copied quickly, the log
 * starts another segment instead.
 *
 * An entry has the same layout as on the wire: kind u8 | timeMs u48 | body. On the primary, `owner` and `tag` identify
 * the requester that is waiting for the entry's reply.
 *
 * A short entry can *build* long values when it is applied (Y7). The sizes that limit a backlog include those values.
 */
import { assert } from '../base/assert.ts';
import { COPY_WORDS_BYTES_MAX, copyBytes, copyWords, readU48, viewOf, writeU48 } from '../base/bytes.ts';
import { powerOfTwoAbove } from '../base/column.ts';
import { origins } from '../base/origins.ts';
import { sharedViewOf } from '../base/shared-view.ts';

const ENTRIES_MIN = 16;
const BYTES_MIN = 2048;
/** An empty log gives up a data buffer larger than this in `releaseSpareBytes`. */
const RETAINED_BYTES_MAX: number = 16 * 1024;
/** The number of entries to which `releaseSpareBytes` shrinks the metadata. */
const RETAINED_ENTRIES_MAX = 2048;
/** The sizes at which a segment stops growing. The largest transactions fit. */
const SEGMENT_BYTES: number = 4 * 1024 * 1024;
const SEGMENT_ENTRIES = 65_536;
/** The size of a log entry's header: kind u8 | timeMs u48. */
export const ENTRY_HEAD_BYTES = 7;

/** The columns of an entry's row of metadata. One array for all of them costs fewer cache misses than one each. */
const OFFSET = 0;
const LENGTH = 1;
const EPOCH = 2;
const OPERATION = 3;
const TAG = 4;
/** The value of `#builtEnd` before the entry. */
const BUILT_BEFORE = 5;
const COLUMNS = 6;
const KIB = 1024;
/** The memory of an entry's row and its owner. */
const METADATA_BYTES = 32;

/**
 * The sizes between which a source is copied through a DataView. Such a source is usually a chunk from a socket, whose
 * entries share the cost of finding the view.
 */
const CHUNK_BYTES_MIN = 256;
const CHUNK_BYTES_MAX: number = 64 * 1024;

class Segment {
  /** The position of the first entry that was appended to this segment. */
  start = 0;
  /** The offset just after the last entry's bytes. */
  tail = 0;
  readonly data: Uint8Array;
  readonly view: DataView;
  readonly rows: Int32Array;
  readonly owners: (object | null)[];
  readonly mask: number;
  readonly bytes: number;

  constructor(bytes: number, entries: number) {
    this.data = new Uint8Array(bytes);
    this.view = viewOf(this.data);
    this.rows = new Int32Array(entries * COLUMNS);
    this.owners = new Array(entries).fill(null);
    this.mask = entries - 1;
    this.bytes = bytes + entries * METADATA_BYTES;
  }
}

/** A log entry's revision and its bytes, `data[start, end)`. */
export interface EntryLocation {
  data: Uint8Array;
  view: DataView;
  start: number;
  end: number;
  epoch: number;
  operation: number;
}

export class ReplicationLog {
  /** The position of the oldest retained entry. */
  first: number = origins.logPosition;
  /** The position that the next appended entry will get. It equals `first` if the log is empty. */
  next: number = origins.logPosition;
  /** True if the log has grown for a follower that catches up, and counts against the reserve for slow receivers. */
  isInReserve = false;
  /** The segment to which entries are appended, and the earlier ones that still have entries, oldest first. */
  #last: Segment = new Segment(BYTES_MIN, ENTRIES_MIN);
  readonly #earlier: Segment[] = [];
  /** A drained segment, retained until the log is short so that a constant backlog allocates nothing. */
  #spare: Segment | null = null;
  #used = 0;
  /** The KiB that the entries before `first` and before `next` build, modulo 2^32. */
  #builtStart: number = origins.builtKib;
  #builtEnd: number = origins.builtKib;
  /** True if a large data buffer is to be released as soon as the log is empty. */
  #isReleaseDue = false;

  /** The memory allocated for the log, in bytes. */
  get bytes(): number {
    let bytes = this.#last.bytes + (this.#spare?.bytes ?? 0);
    for (const segment of this.#earlier) bytes += segment.bytes;
    return bytes;
  }

  /** The part of `bytes` that is released once the log is empty. */
  get temporaryBytes(): number {
    const { data, bytes } = this.#last;
    return data.length > RETAINED_BYTES_MAX ? this.bytes - bytes + data.length - BYTES_MIN : 0;
  }

  /** The total size of the retained entries and the values that they build. */
  get usedBytes(): number {
    return this.#used + ((this.#builtEnd - this.#builtStart) | 0) * KIB;
  }

  /** `usedBytes` plus the size of the entries' metadata. */
  get occupiedBytes(): number {
    return this.usedBytes + (this.next - this.first) * METADATA_BYTES;
  }

  /** Records that the last entry builds values of this total length. */
  addBuiltBytes(bytes: number): void {
    this.#builtEnd = (this.#builtEnd + Math.floor(bytes / KIB)) | 0;
  }

  /** Returns the approximate length of the values that the entries from `position` on build. */
  builtBytesFrom(position: number): number {
    return ((this.#builtEnd - this.#builtBefore(position)) | 0) * KIB;
  }

  #builtBefore(position: number): number {
    if (position >= this.next || this.#builtStart === this.#builtEnd) return this.#builtEnd;
    const { rows, mask } = this.#segmentOf(position);
    return rows[(position & mask) * COLUMNS + BUILT_BEFORE] as number;
  }

  /** Returns the approximate part of `usedBytes` that belongs to the entries from `position` on. */
  bytesFrom(position: number): number {
    if (position >= this.next) return 0;
    const { rows, mask, tail, data } = this.#segmentOf(position);
    const offset = rows[(position & mask) * COLUMNS + OFFSET] as number;
    let bytes = tail > offset ? tail - offset : data.length - offset + tail;
    if (this.#builtStart !== this.#builtEnd) bytes += this.builtBytesFrom(position);
    if (position >= this.#last.start) return bytes;
    // Only the oldest segment can have wrapped around.
    for (const segment of this.#earlier) if (segment.start > position) bytes += segment.tail;
    return bytes + this.#last.tail;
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
    this.#last.data[offset] = kind;
    writeU48(this.#last.data, offset + 1, timeMs);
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
      return copyBytes(source, start, end, this.#last.data, offset);
    copyWords(sharedViewOf(source), start, end, this.#last.view, offset);
  }

  #register(epoch: number, operation: number, offset: number, length: number): number {
    const position = this.next;
    const { rows, mask } = this.#last;
    const row = (position & mask) * COLUMNS;
    rows[row + OFFSET] = offset;
    rows[row + LENGTH] = length;
    rows[row + EPOCH] = epoch;
    rows[row + OPERATION] = operation;
    rows[row + BUILT_BEFORE] = this.#builtEnd;
    this.#last.tail = offset + length;
    this.#used += length;
    this.next = position + 1;
    return position;
  }

  /** Finds space for an entry of `length` bytes, growing the buffers if necessary, and returns its offset. */
  #allocate(length: number): number {
    const { start, tail, data, rows, mask } = this.#last;
    const first = Math.max(this.first, start);
    if (first === this.next) {
      if (length <= data.length) return 0;
    } else if (this.next - first <= mask) {
      const head = rows[(first & mask) * COLUMNS + OFFSET] as number;
      const isWrapped = tail <= head;
      if (isWrapped ? tail + length < head : tail + length <= data.length) return tail;
      if (!isWrapped && length < head) return 0;
    }
    this.#grow(first, length);
    return this.#allocate(length);
  }

  /** Doubles the full buffer of the last segment, whose entries start at `first`, or starts another segment. */
  #grow(first: number, length: number): void {
    const { data, mask } = this.#last;
    if (this.next - first > mask) {
      if (mask + 1 < SEGMENT_ENTRIES) return this.#resize(data.length, 2 * (mask + 1));
    } else if (data.length < SEGMENT_BYTES || first === this.next) {
      return this.#resize(Math.max(2 * data.length, powerOfTwoAbove(length - 1)), mask + 1);
    }
    this.#earlier.push(this.#last);
    this.#last = this.#spare ?? new Segment(data.length, mask + 1);
    this.#last.start = this.next;
    this.#spare = null;
  }

  /** Replaces the last segment with one of another size, and copies its entries to the start of the new buffer. */
  #resize(bytes: number, entries: number): void {
    const old = this.#last;
    const segment = new Segment(bytes, entries);
    segment.start = old.start;
    for (let position = Math.max(this.first, old.start); position < this.next; position += 1) {
      const from = (position & old.mask) * COLUMNS;
      const to = (position & segment.mask) * COLUMNS;
      for (let column = 0; column < COLUMNS; column += 1) segment.rows[to + column] = old.rows[from + column] as number;
      const offset = old.rows[from + OFFSET] as number;
      const length = old.rows[from + LENGTH] as number;
      copyBytes(old.data, offset, offset + length, segment.data, segment.tail);
      segment.rows[to + OFFSET] = segment.tail;
      segment.owners[position & segment.mask] = old.owners[position & old.mask] as object | null;
      segment.tail += length;
    }
    this.#last = segment;
  }

  #segmentOf(position: number): Segment {
    return position >= this.#last.start ? this.#last : this.#earlierSegmentOf(position);
  }

  #earlierSegmentOf(position: number): Segment {
    assert(position >= this.first, 'the log entry has been discarded');
    const earlier = this.#earlier;
    let index = 0;
    while (index + 1 < earlier.length && (earlier[index + 1] as Segment).start <= position) index += 1;
    return earlier[index] as Segment;
  }

  /** Returns the buffer that holds the entry at `position`. Any change of the log may move the entry. */
  data(position: number): Uint8Array {
    return (position >= this.#last.start ? this.#last : this.#earlierSegmentOf(position)).data;
  }

  /** Returns a view of `data(position)`. */
  view(position: number): DataView {
    return (position >= this.#last.start ? this.#last : this.#earlierSegmentOf(position)).view;
  }

  /**
   * Fills `entry` with the location and revision of the entry at `position`, which is cheaper than a call per field.
   */
  locate(position: number, entry: EntryLocation): void {
    const { data, view, rows, mask } = this.#segmentOf(position);
    const row = (position & mask) * COLUMNS;
    entry.data = data;
    entry.view = view;
    entry.start = rows[row + OFFSET] as number;
    entry.end = entry.start + (rows[row + LENGTH] as number);
    entry.epoch = (rows[row + EPOCH] as number) >>> 0;
    entry.operation = rows[row + OPERATION] as number;
  }

  /** Returns the offset in `data(position)` at which the entry starts. */
  offset(position: number): number {
    const { rows, mask } = this.#segmentOf(position);
    return rows[(position & mask) * COLUMNS + OFFSET] as number;
  }

  length(position: number): number {
    const { rows, mask } = this.#segmentOf(position);
    return rows[(position & mask) * COLUMNS + LENGTH] as number;
  }

  epoch(position: number): number {
    const { rows, mask } = this.#segmentOf(position);
    return (rows[(position & mask) * COLUMNS + EPOCH] as number) >>> 0;
  }

  operation(position: number): number {
    const { rows, mask } = this.#segmentOf(position);
    return rows[(position & mask) * COLUMNS + OPERATION] as number;
  }

  kind(position: number): number {
    const { data, rows, mask } = this.#segmentOf(position);
    return data[rows[(position & mask) * COLUMNS + OFFSET] as number] as number;
  }

  timeMs(position: number): number {
    const { data, rows, mask } = this.#segmentOf(position);
    return readU48(data, (rows[(position & mask) * COLUMNS + OFFSET] as number) + 1);
  }

  owner(position: number): object | null {
    const { owners, mask } = this.#segmentOf(position);
    return owners[position & mask] as object | null;
  }

  tag(position: number): number {
    const { rows, mask } = this.#segmentOf(position);
    return rows[(position & mask) * COLUMNS + TAG] as number;
  }

  /** Sets the requester that is waiting for the reply to the entry at `position`, or clears it if `owner` is null. */
  setOwner(position: number, owner: object | null, tag: number): void {
    const { owners, rows, mask } = this.#segmentOf(position);
    owners[position & mask] = owner;
    rows[(position & mask) * COLUMNS + TAG] = tag;
  }

  /** Discards all entries and restarts the log at `position`. */
  startAt(position: number): void {
    this.dropBefore(this.next);
    this.#last.start = position;
    this.first = position;
    this.next = position;
  }

  /** Discards the entries before `position`. */
  dropBefore(position: number): void {
    assert(position <= this.next, 'cannot discard entries beyond the end of the log');
    while (this.first < position) {
      const end = this.#earlier.length === 0 ? this.next : (this.#earlier[1] ?? this.#last).start;
      this.#forget(this.first, Math.min(end, position));
      this.first = Math.min(end, position);
      if (this.#earlier.length > 0 && this.first === end) {
        this.#spare = this.#earlier.shift() as Segment;
        this.#isReleaseDue = true;
      }
    }
    if (this.#builtStart !== this.#builtEnd) this.#builtStart = this.#builtBefore(this.first);
    if (this.#isReleaseDue || this.#last.data.length > SEGMENT_BYTES) this.releaseSpareBytes();
  }

  /** Releases the owners and bytes of the entries in `[start, end)`, which must be in one segment. */
  #forget(start: number, end: number): void {
    const { owners, rows, mask } = this.#segmentOf(start);
    for (let position = start; position < end; position += 1) {
      owners[position & mask] = null;
      this.#used -= rows[(position & mask) * COLUMNS + LENGTH] as number;
    }
  }

  /**
   * Releases a large data buffer, either now or when the log is next empty. Call it periodically. Releasing it every
   * time that the log becomes empty would allocate a new buffer for every batch of a bulk write. A log may never
   * be empty under pipelined writes, so one that has held a backlog shrinks as soon as it is short.
   */
  releaseSpareBytes(): void {
    const { data, mask } = this.#last;
    const count = this.next - this.first;
    const isLarge = data.length > RETAINED_BYTES_MAX;
    const hadBacklog = this.isInReserve || this.#spare !== null || data.length >= SEGMENT_BYTES;
    const isShort = hadBacklog && this.#earlier.length === 0 && 4 * this.#used < data.length;
    this.#isReleaseDue = isLarge && count > 0;
    if (this.#isReleaseDue && !isShort) return;
    this.isInReserve = false;
    if (!isLarge) return;
    this.#spare = null;
    const entries = Math.min(mask + 1, Math.max(RETAINED_ENTRIES_MAX, powerOfTwoAbove(count)));
    this.#resize(Math.max(BYTES_MIN, powerOfTwoAbove(this.#used)), entries);
  }

  /** Discards the entry at `position` and all later entries (R15). */
  truncate(position: number): void {
    assert(position >= this.first && position <= this.next, 'truncation position is outside the log');
    if (position === this.next) return;
    this.#builtEnd = this.#builtBefore(position);
    for (let at = this.next - 1; at >= position; at -= 1) {
      if (at < this.#last.start) this.#last = this.#earlier.pop() as Segment;
      this.#forget(at, at + 1);
    }
    this.#last.tail = this.offset(position);
    this.next = position;
  }
}
