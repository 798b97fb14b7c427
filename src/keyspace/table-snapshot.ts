/**
 * A copy-on-write snapshot of a key table, which is read page by page while the table continues to change. A key never
 * changes its slot, so a cursor iterates over the slots and skips the entries whose revision is newer than the
 * snapshot.
 *
 * Before the table changes an entry that the cursor has not reached, the snapshot saves a copy. The cursor later skips
 * that slot because its revision is newer. A change of only the deadline keeps the revision, so such slots are marked
 * in a bitmap.
 *
 *     slots   ┌────────────────────────┬─────────────────────────────────┐
 *             │ visited: free to change│ not visited: copied on change   │ ──► copies are emitted first
 *             └────────────────────────┴─────────────────────────────────┘
 *                                      cursor
 *
 * Every key that existed when the snapshot was taken is thus emitted exactly once, with its value, revision and
 * deadline at that time.
 *
 * A snapshot of a key range walks the ordered index instead, and its cursor is the lower bound of the remaining range.
 */
import { assert } from '../base/assert.ts';
import { copyBytes, readU16, readU32, writeU16, writeU32 } from '../base/bytes.ts';
import { KeyRange } from './key-range.ts';
import type { ChangeWatcher, KeyTable } from './key-table.ts';

/**
 * Receives the entries of a snapshot. The arrays are valid only during the call, except for the separate array of a
 * large value, which never changes.
 */
export interface EntrySink {
  /** Processes one entry, whose `deadlineMs` is `EPHEMERAL` for an ephemeral key. Returns false to end the current page. */
  entry(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    epoch: number,
    operation: number,
    deadlineMs: number,
  ): boolean;
}

/** Selects slots without listing them. The result for a slot may change only when its entry changes. */
export interface SlotFilter {
  has(slot: number): boolean;
  /** Called when the snapshot ends. */
  close(): void;
}

/** Some slots of a table. A list is in ascending order. */
export type Slots = Int32Array | SlotFilter;

export const SnapshotState = {
  open: 0,
  /** All entries have been emitted. */
  done: 1,
  /** The snapshot was aborted because there was not enough memory to copy an entry before it changed. */
  noRoom: 2,
  /** The snapshot was aborted because the table was cleared. */
  cleared: 3,
  closed: 4,
} as const;

/** The maximum number of slots scanned per page, since skipping free slots and newer entries also takes time. */
const VISITS_PER_PAGE_MAX = 10_000;
const CHUNK_BYTES = 64 * 1024;
/**
 * The header size of a copied entry: keyLength u16 | isLarge u16 | valueLength u32 | epoch u32 | operation u32 |
 * deadline u64.
 */
const HEADER_BYTES = 24;
const TWO_TO_32 = 0x1_0000_0000;

const PREFETCHED_SLOTS = 64;

const NO_MARKS: Uint8Array = new Uint8Array(0);

interface Chunk {
  readonly bytes: Uint8Array;
  length: number;
}

export class TableSnapshot implements ChangeWatcher {
  readonly epoch: number;
  readonly operation: number;
  /** The number of keys in the table when the snapshot was taken. */
  readonly keys: number;
  state: number = SnapshotState.open;
  /** The number of slots that the last call of `page` scanned. */
  visits = 0;
  readonly #table: KeyTable;
  readonly #reserve: (bytes: number) => boolean;
  readonly #slotsEnd: number;
  #cursor = 0;
  #keysVisited = 0;
  /** The slots to which the snapshot is restricted, in ascending order, or null if they are not listed. */
  readonly #only: Int32Array | null;
  readonly #filter: SlotFilter | null;
  /** The keys that have not been visited yet, or null if the snapshot walks the slots. */
  readonly #range: KeyRange | null;
  /**
   * The entries that were copied before they changed, oldest first. `#large` holds their large values in the same
   * order.
   */
  readonly #chunks: Chunk[] = [];
  readonly #large: Uint8Array[] = [];
  #readAt = 0;
  /** A bitmap of the slots that were copied because only their deadline changed. Allocated on first use. */
  #marks: Uint8Array = NO_MARKS;
  #bytes = 0;
  #skipsEphemeral = false;

  /**
   * Takes a snapshot of the table at revision (epoch, operation). No existing entry may be newer than that revision,
   * and all later writes must be newer.
   * @param reserve Returns true if the snapshot may allocate the given number of bytes.
   * @param only Restricts the snapshot to these slots or to a range of keys. The snapshot takes ownership of the range,
   *   and emits the keys that do not change in byte order.
   */
  constructor(
    table: KeyTable,
    epoch: number,
    operation: number,
    reserve: (bytes: number) => boolean,
    only: Slots | KeyRange | null = null,
  ) {
    this.#only = only instanceof Int32Array ? only : null;
    this.#range = only instanceof KeyRange ? only : null;
    this.#filter = only instanceof Int32Array || only instanceof KeyRange ? null : only;
    this.#table = table;
    this.epoch = epoch;
    this.operation = operation;
    this.keys = table.size;
    this.#reserve = reserve;
    this.#slotsEnd = table.capacity;
    table.watch(this);
  }

  /** Makes the snapshot omit ephemeral keys (C21). Call it before the table changes. */
  withoutEphemeral(): this {
    this.#skipsEphemeral = true;
    return this;
  }

  /** The memory used by copies of changed entries, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  get hasCopies(): boolean {
    return this.#chunks.length > 0;
  }

  /**
   * Passes entries to `sink` until it returns false, the page limit is reached or the snapshot is complete. Returns the
   * resulting `SnapshotState`.
   */
  page(sink: EntrySink): number {
    if (this.state !== SnapshotState.open) return this.state;
    const before = this.#visited;
    this.visits = 0;
    if (this.#emitCopies(sink) && this.#walk(sink)) this.#end(SnapshotState.done);
    this.visits = this.#visited - before;
    return this.state;
  }

  /** The number of slots that have been scanned so far. */
  get #visited(): number {
    if (this.#range !== null) return this.#keysVisited;
    return this.#only === null ? this.#cursor : lowerBound(this.#only, this.#cursor);
  }

  /** Aborts the snapshot if it is still open, and frees its memory. */
  close(): void {
    if (this.state === SnapshotState.open) this.#end(SnapshotState.closed);
  }

  // ---- callbacks from the key table

  beforeChange(slot: number): void {
    if (slot < this.#cursor || !this.#isPending(slot) || !this.#isWanted(slot)) return;
    if (!this.#saveCopy(slot)) this.#end(SnapshotState.noRoom);
  }

  beforeDeadline(slot: number): void {
    if (slot < this.#cursor || !this.#isPending(slot)) return;
    const isWanted = this.#isWanted(slot);
    // A filter may accept the slot after this change, so the slot needs a mark even if it needs no copy.
    if (!isWanted && this.#filter === null) return;
    if (!this.#allocateMarks() || (isWanted && !this.#saveCopy(slot))) return this.#end(SnapshotState.noRoom);
    this.#marks[slot >>> 3] = (this.#marks[slot >>> 3] as number) | (1 << (slot & 7));
  }

  cleared(): void {
    this.#end(SnapshotState.cleared);
  }

  #end(state: number): void {
    this.state = state;
    this.#chunks.length = 0;
    this.#large.length = 0;
    this.#marks = NO_MARKS;
    this.#bytes = 0;
    this.#filter?.close();
    this.#table.unwatch(this);
  }

  /** Returns true if the entry in an unvisited slot belongs to the snapshot and has not been copied yet. */
  #isPending(slot: number): boolean {
    if (this.#skipsEphemeral && this.#table.isEphemeral(slot)) return false;
    const epoch = this.#table.epoch(slot);
    const isNewer = epoch === this.epoch ? this.#table.operation(slot) > this.operation : epoch > this.epoch;
    return !isNewer && ((this.#marks[slot >>> 3] ?? 0) & (1 << (slot & 7))) === 0;
  }

  #isWanted(slot: number): boolean {
    if (this.#range !== null) return this.#range.includes(this.#table, slot);
    if (this.#filter !== null) return this.#filter.has(slot);
    return this.#only === null || this.#only[lowerBound(this.#only, slot)] === slot;
  }

  /** Allocates the bitmap `#marks` if necessary. Returns false if there is not enough memory. */
  #allocateMarks(): boolean {
    if (this.#marks.length > 0) return true;
    const length = (this.#slotsEnd + 7) >>> 3;
    if (!this.#reserve(length)) return false;
    this.#marks = new Uint8Array(length);
    this.#bytes += length;
    return true;
  }

  // ---- scanning the slots

  /** Emits entries from the cursor onwards, up to the page limit. Returns true once all slots have been scanned. */
  #walk(sink: EntrySink): boolean {
    if (this.#range !== null) return this.#walkRange(this.#range, sink);
    if (this.#only !== null) return this.#walkOnly(this.#only, sink);
    const table = this.#table;
    const end = Math.min(this.#slotsEnd, this.#cursor + VISITS_PER_PAGE_MAX);
    while (this.#cursor < end) {
      const slot = table.next(this.#cursor, end);
      this.#cursor = slot < 0 ? end : slot + 1;
      if (slot < 0) break;
      if (this.#filter?.has(slot) === false) continue;
      if (this.#isPending(slot) && !emitSlot(this.#table, slot, sink)) return false;
    }
    return this.#cursor >= this.#slotsEnd;
  }

  #walkRange(range: KeyRange, sink: EntrySink): boolean {
    const table = this.#table;
    const end = this.#keysVisited + VISITS_PER_PAGE_MAX;
    for (let slot = range.first(table, false); slot >= 0; slot = range.next(table, false)) {
      this.#keysVisited += 1;
      if ((this.#isPending(slot) && !emitSlot(table, slot, sink)) || this.#keysVisited === end) {
        range.limitAfter(table, slot);
        return false;
      }
    }
    return true;
  }

  #walkOnly(slots: Int32Array, sink: EntrySink): boolean {
    const from = lowerBound(slots, this.#cursor);
    const end = Math.min(slots.length, from + VISITS_PER_PAGE_MAX);
    for (let index = from; index < end; index += 1) {
      if ((index - from) % PREFETCHED_SLOTS === 0)
        this.#table.prefetch(slots, index, Math.min(end, index + PREFETCHED_SLOTS));
      const slot = slots[index] as number;
      this.#cursor = slot + 1;
      const isInUse = this.#table.next(slot, slot + 1) >= 0;
      if (isInUse && this.#isPending(slot) && !emitSlot(this.#table, slot, sink)) return false;
    }
    return end === slots.length;
  }

  // ---- copies of changed entries

  #saveCopy(slot: number): boolean {
    const table = this.#table;
    const keyLength = table.keyLength(slot);
    const large = table.largeValue(slot);
    const valueLength = table.valueLength(slot);
    const chunk = this.#reserveChunk(HEADER_BYTES + keyLength + (large === null ? valueLength : 0), large?.length ?? 0);
    if (chunk === null) return false;
    const { bytes, length: at } = chunk;
    const deadlineMs = table.lifetime(slot);
    writeU16(bytes, at, keyLength);
    writeU16(bytes, at + 2, large === null ? 0 : 1);
    writeU32(bytes, at + 4, valueLength);
    writeU32(bytes, at + 8, table.epoch(slot));
    writeU32(bytes, at + 12, table.operation(slot));
    writeU32(bytes, at + 16, Math.floor(deadlineMs / TWO_TO_32));
    writeU32(bytes, at + 20, deadlineMs % TWO_TO_32);
    table.copyKey(slot, bytes, at + HEADER_BYTES);
    chunk.length = at + HEADER_BYTES + keyLength;
    if (large !== null) this.#large.push(large);
    else {
      const from = table.valueOffset(slot);
      copyBytes(table.valueChunk(slot), from, from + valueLength, bytes, chunk.length);
      chunk.length += valueLength;
    }
    return true;
  }

  /**
   * Returns a chunk with `needed` free bytes, and accounts for a retained large value of `largeBytes`. Returns null if
   * there is not enough memory.
   */
  #reserveChunk(needed: number, largeBytes: number): Chunk | null {
    const last = this.#chunks.at(-1);
    const fits = last !== undefined && last.length + needed <= last.bytes.length;
    const chunkBytes = fits ? 0 : Math.max(CHUNK_BYTES, needed);
    if (chunkBytes + largeBytes > 0 && !this.#reserve(chunkBytes + largeBytes)) return null;
    this.#bytes += chunkBytes + largeBytes;
    if (fits) return last;
    const chunk = { bytes: new Uint8Array(chunkBytes), length: 0 };
    this.#chunks.push(chunk);
    return chunk;
  }

  /** Emits the copied entries. Returns true if none remain, or false if the sink ended the page. */
  #emitCopies(sink: EntrySink): boolean {
    for (let chunk = this.#chunks[0]; chunk !== undefined; chunk = this.#chunks[0]) {
      while (this.#readAt < chunk.length) if (!this.#emitCopy(chunk, sink)) return false;
      this.#chunks.shift();
      this.#bytes -= chunk.bytes.length;
      this.#readAt = 0;
    }
    return true;
  }

  #emitCopy({ bytes }: Chunk, sink: EntrySink): boolean {
    const at = this.#readAt;
    const keyStart = at + HEADER_BYTES;
    const keyEnd = keyStart + readU16(bytes, at);
    const valueLength = readU32(bytes, at + 4);
    const epoch = readU32(bytes, at + 8);
    const operation = readU32(bytes, at + 12);
    const deadlineMs = readU32(bytes, at + 16) * TWO_TO_32 + readU32(bytes, at + 20);
    if (readU16(bytes, at + 2) === 0) {
      this.#readAt = keyEnd + valueLength;
      return sink.entry(bytes, keyStart, keyEnd, bytes, keyEnd, this.#readAt, epoch, operation, deadlineMs);
    }
    this.#readAt = keyEnd;
    const large = this.#large.shift();
    assert(large !== undefined, 'a copied snapshot entry is missing its large value');
    this.#bytes -= large.length;
    return sink.entry(bytes, keyStart, keyEnd, large, 0, large.length, epoch, operation, deadlineMs);
  }
}

/** Passes the entry in `slot` to `sink`, and returns the sink's result. */
export function emitSlot(table: KeyTable, slot: number, sink: EntrySink): boolean {
  const key = table.keyOffset(slot);
  const value = table.valueOffset(slot);
  return sink.entry(
    table.keyChunk(slot),
    key,
    key + table.keyLength(slot),
    table.valueChunk(slot),
    value,
    value + table.valueLength(slot),
    table.epoch(slot),
    table.operation(slot),
    table.lifetime(slot),
  );
}

/** Returns the index of the first element of the sorted array `slots` that is greater than or equal to `slot`. */
function lowerBound(slots: Int32Array, slot: number): number {
  let low = 0;
  for (let high = slots.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((slots[middle] as number) < slot) low = middle + 1;
    else high = middle;
  }
  return low;
}
