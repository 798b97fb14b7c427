/**
 * Reduces a partition's logged rows to the latest row of each key, in key order. The result is either written to the
 * tables or laid over their rows while they are read (S34, S38).
 */
import { compareBytes } from '../../base/byte-order.ts';
import { readU16 } from '../../base/bytes.ts';
import { ROW_HEAD_BYTES, RowReader, RowWriter } from '../../durable/stored-rows.ts';
import type { TakePage } from './copy-scan.ts';
import { isBefore } from './log-index.ts';
import { type Changes, indexKey, putOf } from './tables.ts';

/** The size of the rows that `next` returns together. */
const GROUP_BYTES = 64 * 1024;
const INSERTION_SORT_MAX = 12;
/** A key's digit at an offset is its byte plus one, or 0 beyond its end. */
const DIGITS = 257;

/** The changes of the keys from `from` on, which are not in memory yet. */
export interface LaterChanges {
  readonly from: Uint8Array;
  read(): Promise<NetChanges>;
}

/** The latest change of each key, in key order. An instance is consumed once, by `next`, `chunks` or `overlay`. */
export class NetChanges {
  #row: RowReader;
  /** The offsets of the rows, in key order. */
  #offsets: Int32Array;
  #index = 0;
  #later: LaterChanges | null;
  /** The number of rows that `overlay` has added, minus those that it has left out. */
  #growth = 0;

  /**
   * @param chunks Encoded rows of one partition, oldest first.
   * @param later The following key ranges, with which `overlay` continues.
   */
  constructor(chunks: readonly Uint8Array[], later: LaterChanges | null = null) {
    this.#later = later;
    const { buffer, byteOffset, length } = Buffer.concat(chunks);
    // Views of a plain Uint8Array are cheaper to create than those of a Buffer.
    this.#row = new RowReader(new Uint8Array(buffer, byteOffset, length));
    const offsets: number[] = [];
    while (this.#row.next()) offsets.push(this.#row.start);
    this.#offsets = sortLatest(this.#row.bytes, new Int32Array(offsets));
  }

  get isDone(): boolean {
    return this.#index === this.#offsets.length;
  }

  /** Returns the next few changes to make to the tables. */
  next(): Changes {
    const changes: Changes = { removals: [], puts: [] };
    for (let bytes = 0; bytes < GROUP_BYTES && !this.isDone;) {
      const row = this.#nextRow();
      bytes += row.end - row.start;
      if (!row.isRemoval) changes.puts.push(putOf(row));
      else
        changes.removals.push({
          partition: row.partition,
          key: indexKey(row.bytes.subarray(row.keyStart, row.keyEnd)),
        });
    }
    return changes;
  }

  /** Yields the encoded changes in chunks of about `chunkBytes`. */
  *chunks(chunkBytes: number): Generator<Uint8Array> {
    for (const chunk = new RowWriter(); !this.isDone;) {
      for (let bytes = 0; bytes < chunkBytes && !this.isDone; bytes += this.#row.end - this.#row.start)
        chunk.copy(this.#nextRow());
      yield chunk.take();
    }
  }

  async #continueWith(later: LaterChanges): Promise<void> {
    const next = await later.read();
    [this.#row, this.#offsets, this.#later, this.#index] = [next.#row, next.#offsets, next.#later, 0];
  }

  #nextRow(): RowReader {
    this.#row.end = this.#offsets[this.#index++] as number;
    this.#row.next();
    return this.#row;
  }

  /**
   * Passes the rows from `scan` to `take` with the changes applied, in the same order. Returns the number of rows by
   * which the changes make the partition larger. If `scan` fails, `take` still receives the changed rows.
   */
  async overlay(scan: (take: TakePage) => Promise<void>, take: TakePage): Promise<number> {
    if (this.isDone && this.#later === null) return scan(take).then(() => 0);
    const page = new RowWriter();
    const unblock = async (): Promise<void> => {
      if (page.isFull) await take(page.take());
      else await this.#continueWith(this.#later as LaterChanges);
    };
    try {
      await scan(async (rows) => {
        const row = new RowReader(rows);
        if (row.next()) while (!this.#addRows(row, page)) await unblock();
      });
    } finally {
      while (!this.#addRemainingChanges(page)) await unblock();
      const rest = page.take();
      if (rest.length > 0) await take(rest);
    }
    return this.#growth;
  }

  /**
   * Adds the stored rows from the current one on to `page`, with the changes up to the last of them. Returns false if
   * it stops early, because the page is full or the next key range is needed. The loop is slower in an async function.
   */
  #addRows(row: RowReader, page: RowWriter): boolean {
    while (!page.isFull) {
      if (this.isDone && this.#later !== null && !isBefore(row, this.#later.from)) return false;
      const order = this.isDone ? 1 : this.#compare(this.#index, row);
      if (order <= 0) this.#addNextChange(page);
      if (order < 0) continue;
      if (order === 0 || this.#hasPassed(row)) this.#growth -= 1;
      else page.copy(row);
      if (!row.next()) return true;
    }
    return false;
  }

  /** Adds the changes that follow the last stored row to `page`. Returns false if it stops early, like `#addRows`. */
  #addRemainingChanges(page: RowWriter): boolean {
    while (!this.isDone && !page.isFull) this.#addNextChange(page);
    return this.isDone && this.#later === null;
  }

  #addNextChange(page: RowWriter): void {
    const change = this.#nextRow();
    if (change.isRemoval) return;
    page.copy(change);
    this.#growth += 1;
  }

  /** Returns true if a consumed change has the key of `row`. It is the last one, unless the tables order the key by its hash. */
  #hasPassed(row: RowReader): boolean {
    for (let low = 0, high = this.#index - 1, at = high; low <= high; at = (low + high) >> 1) {
      const order = this.#compare(at, row);
      if (order === 0) return true;
      if (order < 0) low = at + 1;
      else high = at - 1;
    }
    return false;
  }

  #compare(index: number, { bytes, keyStart, keyEnd }: RowReader): number {
    const own = this.#row.bytes;
    const at = this.#offsets[index] as number;
    return compareBytes(own, at + ROW_HEAD_BYTES, keyEndOf(own, at), bytes, keyStart, keyEnd);
  }
}

function keyEndOf(rows: Uint8Array, at: number): number {
  return at + ROW_HEAD_BYTES + readU16(rows, at + 2);
}

/** Compares the keys of the rows at two offsets, whose first `depth` bytes are equal. */
function compareRows(rows: Uint8Array, one: number, other: number, depth: number): number {
  const skipped = ROW_HEAD_BYTES + depth;
  return compareBytes(rows, one + skipped, keyEndOf(rows, one), rows, other + skipped, keyEndOf(rows, other));
}

/**
 * Sorts the ascending offsets of rows by key, and returns the last one of each key. It is a stable radix sort, which is
 * several times faster than a comparison sort for keys with common prefixes.
 */
function sortLatest(rows: Uint8Array, offsets: Int32Array): Int32Array {
  const spare = new Int32Array(offsets.length);
  const digits = new Uint16Array(offsets.length);
  const ends = new Int32Array(DIGITS);
  let count = 0;
  for (const ranges = [0, offsets.length, 0]; ranges.length > 0;) {
    const known = ranges.pop() as number;
    const end = ranges.pop() as number;
    const start = ranges.pop() as number;
    if (end - start <= INSERTION_SORT_MAX) {
      count = insertLatest(rows, offsets, start, end, known, count);
      continue;
    }
    const depth = commonLength(rows, offsets, start, end, known);
    ends.fill(0);
    for (let index = start; index < end; index += 1) {
      const row = offsets[index] as number;
      const at = row + ROW_HEAD_BYTES + depth;
      const digit = at < keyEndOf(rows, row) ? (rows[at] as number) + 1 : 0;
      digits[index] = digit;
      spare[index] = row;
      ends[digit] = (ends[digit] as number) + 1;
    }
    // The lowest range is pushed last, so the ranges are completed in key order. The keys with digit 0 are all equal.
    for (let digit = DIGITS - 1, until = end; until > start; digit -= 1) {
      const size = ends[digit] as number;
      if (size > 0) ranges.push(digit === 0 ? until - 1 : until - size, until, depth + 1);
      ends[digit] = until;
      until -= size;
    }
    for (let index = end - 1; index >= start; index -= 1) {
      const digit = digits[index] as number;
      ends[digit] = (ends[digit] as number) - 1;
      offsets[ends[digit] as number] = spare[index] as number;
    }
  }
  return offsets.subarray(0, count);
}

/** Returns the length of the common prefix of the keys in `offsets[start, end)`, which is at least `known`. */
function commonLength(rows: Uint8Array, offsets: Int32Array, start: number, end: number, known: number): number {
  const first = (offsets[start] as number) + ROW_HEAD_BYTES;
  let length = readU16(rows, (offsets[start] as number) + 2);
  for (let index = start + 1; index < end && length > known; index += 1) {
    const row = offsets[index] as number;
    const limit = Math.min(length, readU16(rows, row + 2));
    length = known;
    while (length < limit && rows[first + length] === rows[row + ROW_HEAD_BYTES + length]) length += 1;
  }
  return length;
}

/** Sorts `offsets[start, end)` into the same array from `target` on, without superseded rows. Returns the end of the result. */
function insertLatest(
  rows: Uint8Array,
  offsets: Int32Array,
  start: number,
  end: number,
  depth: number,
  target: number,
): number {
  let count = target;
  for (let index = start; index < end; index += 1) {
    const row = offsets[index] as number;
    let at = count;
    let order = 1;
    for (; at > target; at -= 1) {
      order = compareRows(rows, offsets[at - 1] as number, row, depth);
      if (order <= 0) break;
    }
    if (order === 0) at -= 1;
    else for (let moved = count++; moved > at; moved -= 1) offsets[moved] = offsets[moved - 1] as number;
    offsets[at] = row;
  }
  return count;
}
