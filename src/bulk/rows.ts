/**
 * Reads and writes packed rows: many keys and values in one byte array, so that they can be transferred to or from a
 * worker thread as a single buffer. No object is allocated per row. Each row has this layout, with big-endian numbers:
 *
 *     keyLength u16 | valueLength u32 | ttlMs u48 (0 if none) | slot u16 | line u32 | key | value
 *
 * `slot` is the key's hash slot. `line` is the row's 1-based line number in its NDJSON chunk, or 0 if the row was not
 * parsed from text.
 */
import { assert } from '../base/assert.ts';
import { copyBytes, readU16, readU32, readU48, writeU16, writeU32, writeU48 } from '../base/bytes.ts';
import { hashSlot } from '../base/hash-slot.ts';

export const ROW_VALUE_LENGTH = 2;
export const ROW_TTL = 6;
export const ROW_SLOT = 12;
export const ROW_LINE = 14;
/** The size of the header that precedes a row's key. */
export const ROW_HEAD_BYTES = 18;

/**
 * The exclusive upper limit for a TTL. The wire format has 48 bits, and the resulting deadline must remain exact in a
 * double.
 */
export const TTL_MS_LIMIT: number = 2 ** 47;

const FIRST_CAPACITY_BYTES = 4096;

/**
 * A cursor over packed rows. After each `next()`, the fields describe the current row, with its key and value as
 * offsets into `bytes`.
 */
export class RowReader {
  readonly bytes: Uint8Array;
  keyStart = 0;
  keyEnd = 0;
  valueStart = 0;
  valueEnd = 0;
  /** The row's TTL in milliseconds, or 0 if the key does not expire. */
  ttlMs = 0;
  slot = 0;
  line = 0;
  #at = 0;

  constructor(rows: Uint8Array) {
    this.bytes = rows;
  }

  /** Advances to the next row. Returns false if there are no more rows. */
  next(): boolean {
    const { bytes } = this;
    const at = this.#at;
    if (at === bytes.length) return false;
    assert(at + ROW_HEAD_BYTES <= bytes.length, 'packed rows must end with a complete row');
    this.keyStart = at + ROW_HEAD_BYTES;
    this.keyEnd = this.keyStart + readU16(bytes, at);
    this.valueStart = this.keyEnd;
    this.valueEnd = this.keyEnd + readU32(bytes, at + ROW_VALUE_LENGTH);
    assert(this.valueEnd <= bytes.length, 'packed rows must end with a complete row');
    this.ttlMs = readU48(bytes, at + ROW_TTL);
    this.slot = readU16(bytes, at + ROW_SLOT);
    this.line = readU32(bytes, at + ROW_LINE);
    this.#at = this.valueEnd;
    return true;
  }
}

/** Appends packed rows to a growable buffer. */
export class RowWriter {
  #bytes: Uint8Array<ArrayBuffer>;
  #length = 0;
  #rows = 0;

  /** @param capacityBytes The initial size of the buffer, which grows as needed. */
  constructor(capacityBytes: number = FIRST_CAPACITY_BYTES) {
    this.#bytes = new Uint8Array(capacityBytes);
  }

  /** The number of rows written so far. */
  get rows(): number {
    return this.#rows;
  }

  get length(): number {
    return this.#length;
  }

  /** Appends a row whose key is `key[keyStart, keyEnd)` and whose value is `value[valueStart, valueEnd)`. */
  append(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    ttlMs: number,
    line: number,
  ): void {
    const at = this.begin(keyEnd - keyStart, valueEnd - valueStart, ttlMs, line);
    copyBytes(key, keyStart, keyEnd, this.#bytes, at);
    copyBytes(value, valueStart, valueEnd, this.#bytes, at + keyEnd - keyStart);
    this.end();
  }

  /**
   * Starts a row with the given lengths, and returns the offset in `bytes` at which the caller must write the key,
   * directly followed by the value. The row is added only when `end` is called; otherwise the next `begin` overwrites
   * it.
   */
  begin(keyLength: number, valueLength: number, ttlMs: number, line: number): number {
    const at = this.#length;
    const end = at + ROW_HEAD_BYTES + keyLength + valueLength;
    if (end > this.#bytes.length) this.#grow(end);
    const bytes = this.#bytes;
    writeU16(bytes, at, keyLength);
    writeU32(bytes, at + ROW_VALUE_LENGTH, valueLength);
    writeU48(bytes, at + ROW_TTL, ttlMs);
    writeU32(bytes, at + ROW_LINE, line);
    return at + ROW_HEAD_BYTES;
  }

  /** The output buffer. Each call to `begin` may replace it with a larger one. */
  get bytes(): Uint8Array {
    return this.#bytes;
  }

  /** Completes the row that `begin` started, and computes its hash slot. The key and value must have been written. */
  end(): void {
    const at = this.#length;
    const bytes = this.#bytes;
    const keyAt = at + ROW_HEAD_BYTES;
    const keyEnd = keyAt + readU16(bytes, at);
    writeU16(bytes, at + ROW_SLOT, hashSlot(bytes, keyAt, keyEnd));
    this.#length = keyEnd + readU32(bytes, at + ROW_VALUE_LENGTH);
    this.#rows += 1;
  }

  #grow(least: number): void {
    const grown = new Uint8Array(Math.max(least, this.#bytes.length * 2));
    grown.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = grown;
  }

  /**
   * Returns the packed rows and resets the writer. The caller owns their underlying buffer, which may be longer than
   * the rows.
   */
  take(): Uint8Array<ArrayBuffer> {
    const rows = this.#bytes.subarray(0, this.#length);
    this.#bytes = new Uint8Array(0);
    this.#length = 0;
    this.#rows = 0;
    return rows;
  }
}
