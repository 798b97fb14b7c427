/**
 * Encodes the rows that pass between a node and its durable store. Rows are packed into pages so that many can be
 * sent to another thread in one buffer. Numbers are big-endian:
 *
 *     partition u16 | key length u16 | value length u32 | epoch u32 | operation u32 | deadline u48 | key | value
 *
 * A row with operation 0 removes its key. The deadline is the key's expiry time on the partition's log clock, or 0 if
 * the key does not expire.
 */
import { copyBytes, readU16, readU32, readU48, writeU16, writeU32, writeU48 } from '../base/bytes.ts';

export const ROW_HEAD_BYTES = 22;
/** The target size of a page of rows. The main thread encodes or decodes this much in about half a millisecond. */
export const PAGE_BYTES: number = 128 * 1024;
/**
 * The largest average row size at which a store defers rows. Larger rows fill database pages on their own, so deferring
 * them would only write them twice.
 */
export const ROW_BYTES_MAX = 2048;

const NO_BYTES: Uint8Array = new Uint8Array(0);
/** The buffer of the last finished page, which the next page reuses. Discarded buffers hasten V8's full collections. */
let spare: Uint8Array = NO_BYTES;

export class RowWriter {
  /** The partition number that is written into subsequent rows. */
  partition = 0;
  #bytes: Uint8Array = NO_BYTES;
  #length = 0;
  #lastAt = 0;

  get isFull(): boolean {
    return this.#length >= PAGE_BYTES;
  }

  /** Appends a row to the page. Returns false if the page is now full. */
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
  ): boolean {
    const at = this.#length;
    this.#lastAt = at;
    const valueAt = at + ROW_HEAD_BYTES + keyEnd - keyStart;
    this.#length = valueAt + valueEnd - valueStart;
    if (this.#length > this.#bytes.length) this.#grow();
    const bytes = this.#bytes;
    writeU16(bytes, at, this.partition);
    writeU16(bytes, at + 2, keyEnd - keyStart);
    writeU32(bytes, at + 4, valueEnd - valueStart);
    writeU32(bytes, at + 8, epoch);
    writeU32(bytes, at + 12, operation);
    writeU48(bytes, at + 16, deadlineMs);
    copyBytes(key, keyStart, keyEnd, bytes, at + ROW_HEAD_BYTES);
    copyBytes(value, valueStart, valueEnd, bytes, valueAt);
    return !this.isFull;
  }

  /** Appends the current row of `row`. */
  copy({ bytes, start, end }: RowReader): void {
    this.#lastAt = this.#length;
    this.#length += end - start;
    if (this.#length > this.#bytes.length) this.#grow();
    copyBytes(bytes, start, end, this.#bytes, this.#lastAt);
  }

  removal(key: Uint8Array, start: number, end: number): boolean {
    return this.entry(key, start, end, key, 0, 0, 0, 0, 0);
  }

  /** A view of the most recently added row. It is valid until the next row is added or the page is taken. */
  get last(): Uint8Array {
    return this.#bytes.subarray(this.#lastAt, this.#length);
  }

  dropLast(): void {
    this.#length = this.#lastAt;
  }

  #grow(): void {
    const larger =
      spare.length >= this.#length ? spare : new Uint8Array(Math.max(1024, this.#length, this.#bytes.length * 4));
    spare = NO_BYTES;
    larger.set(this.#bytes);
    this.#bytes = larger;
  }

  /** Returns the rows added so far in a new buffer, and starts an empty page. */
  take(): Uint8Array {
    const rows = this.#bytes.slice(0, this.#length);
    this.#length = 0;
    if (this.#bytes.length > spare.length && this.#bytes.length <= 4 * PAGE_BYTES) {
      spare = this.#bytes;
      this.#bytes = NO_BYTES;
    }
    return rows;
  }
}

/**
 * A cursor over a page of encoded rows. After each `next()`, the fields describe the current row: its key is
 * `bytes[keyStart, keyEnd)` and its value is `bytes[keyEnd, end)`.
 */
export class RowReader {
  readonly bytes: Uint8Array;
  partition = 0;
  epoch = 0;
  operation = 0;
  deadlineMs = 0;
  start = 0;
  keyStart = 0;
  keyEnd = 0;
  end = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  get isRemoval(): boolean {
    return this.operation === 0;
  }

  /** Advances to the next row. Returns false at the end of the page. */
  next(): boolean {
    const { bytes, end: at } = this;
    if (at >= bytes.length) return false;
    this.partition = readU16(bytes, at);
    this.epoch = readU32(bytes, at + 8);
    this.operation = readU32(bytes, at + 12);
    this.deadlineMs = readU48(bytes, at + 16);
    this.start = at;
    this.keyStart = at + ROW_HEAD_BYTES;
    this.keyEnd = this.keyStart + readU16(bytes, at + 2);
    this.end = this.keyEnd + readU32(bytes, at + 4);
    return true;
  }
}

/** Returns true if `rows` ends exactly where its last row does. */
export function hasCompleteRows(rows: Uint8Array): boolean {
  const row = new RowReader(rows);
  while (row.end + ROW_HEAD_BYTES <= rows.length) row.next();
  return row.end === rows.length;
}

/** Returns true if the rows have more than `ROW_BYTES_MAX` on average. */
export function hasLargeRows(pages: readonly Uint8Array[]): boolean {
  let excessBytes = 0;
  for (const rows of pages) excessBytes += rows.length;
  for (const rows of pages)
    for (const row = new RowReader(rows); excessBytes > 0 && row.next();) excessBytes -= ROW_BYTES_MAX;
  return excessBytes > 0;
}

/** Splits a page into the runs of rows that belong to one partition. */
export function splitByPartition(rows: Uint8Array): { readonly partition: number; readonly rows: Uint8Array }[] {
  const runs = [];
  const row = new RowReader(rows);
  for (let hasRow = row.next(); hasRow;) {
    const { partition, start } = row;
    do hasRow = row.next();
    while (hasRow && row.partition === partition);
    runs.push({ partition, rows: rows.subarray(start, hasRow ? row.start : row.end) });
  }
  return runs;
}
