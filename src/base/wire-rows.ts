/**
 * The layout in which many keys travel in one byte array: in PUTS requests, in export pages, in the blocks of a backup
 * file and to or from a worker thread. They share it so that rows pass from one to the next without conversion. Numbers
 * are big-endian.
 *
 *     keyLength u16 | valueLength u32 | epoch u32 | operation u32 | ttlMs u48 (0 if none) | key | value
 *
 * The epoch and the operation are the key's revision, or 0 if it is unknown.
 */
import { copyBytes, readU16, readU32, readU48, writeU16, writeU32, writeU48 } from './bytes.ts';

const VALUE_LENGTH = 2;
const EPOCH = 6;
const OPERATION = 10;
const TTL = 14;
/** The size of the header that precedes a row's key. */
export const WIRE_ROW_HEAD_BYTES = 20;

const NO_BYTES = new Uint8Array(0);

/** A cursor over the rows in `bytes[start, end)`. After each `next()`, the fields describe the current row. */
export class WireRowReader {
  bytes: Uint8Array;
  start = 0;
  keyStart = 0;
  /** The end of the key, which is also the start of the value. */
  keyEnd = 0;
  valueEnd: number;
  #end: number;

  constructor(bytes: Uint8Array = NO_BYTES, start = 0, end: number = bytes.length) {
    this.bytes = bytes;
    this.valueEnd = start;
    this.#end = end;
  }

  /** Moves the cursor before the first row of another range, so that a caller need not allocate a reader. */
  reset(bytes: Uint8Array, start: number, end: number): this {
    this.bytes = bytes;
    this.valueEnd = start;
    this.#end = end;
    return this;
  }

  /** Advances to the next row. Returns false at the end, and before a row that is truncated or has an empty key. */
  next(): boolean {
    const { bytes, valueEnd: start } = this;
    const keyStart = start + WIRE_ROW_HEAD_BYTES;
    if (keyStart > this.#end) return false;
    const keyEnd = keyStart + readU16(bytes, start);
    const valueEnd = keyEnd + readU32(bytes, start + VALUE_LENGTH);
    if (keyEnd === keyStart || valueEnd > this.#end) return false;
    this.start = start;
    this.keyStart = keyStart;
    this.keyEnd = keyEnd;
    this.valueEnd = valueEnd;
    return true;
  }

  /** True if all bytes have been read. If it is false after `next` has returned false, the rows are malformed. */
  get isAtEnd(): boolean {
    return this.valueEnd === this.#end;
  }

  /** The row's TTL in milliseconds, or 0 if the key does not expire. */
  get ttlMs(): number {
    return readU48(this.bytes, this.start + TTL);
  }

  get epoch(): number {
    return readU32(this.bytes, this.start + EPOCH);
  }

  get operation(): number {
    return readU32(this.bytes, this.start + OPERATION);
  }

  /** A view of the current key. */
  get key(): Uint8Array {
    return this.bytes.subarray(this.keyStart, this.keyEnd);
  }

  /** A view of the current value. */
  get value(): Uint8Array {
    return this.bytes.subarray(this.keyEnd, this.valueEnd);
  }
}

/** Appends rows to a growable buffer. */
export class WireRowWriter {
  /** The output buffer. `begin` may replace it with a larger one. */
  bytes: Uint8Array<ArrayBuffer>;
  length = 0;
  /** The number of rows written so far. */
  rows = 0;

  constructor(capacityBytes = 0) {
    this.bytes = new Uint8Array(capacityBytes);
  }

  /** Adds a row's header, and returns the offset in `bytes` at which the caller must write the key and the value. */
  begin(keyLength: number, valueLength: number, ttlMs: number, epoch = 0, operation = 0): number {
    const at = this.length;
    const end = at + WIRE_ROW_HEAD_BYTES + keyLength + valueLength;
    if (end > this.bytes.length) this.#grow(end);
    const { bytes } = this;
    writeU16(bytes, at, keyLength);
    writeU32(bytes, at + VALUE_LENGTH, valueLength);
    writeU32(bytes, at + EPOCH, epoch);
    writeU32(bytes, at + OPERATION, operation);
    writeU48(bytes, at + TTL, ttlMs);
    this.length = end;
    this.rows += 1;
    return at + WIRE_ROW_HEAD_BYTES;
  }

  /** Appends a row whose key is `source[keyStart, keyEnd)` and whose value follows it up to `valueEnd`. */
  append(source: Uint8Array, keyStart: number, keyEnd: number, valueEnd: number, ttlMs: number): void {
    const at = this.begin(keyEnd - keyStart, valueEnd - keyEnd, ttlMs);
    copyBytes(source, keyStart, valueEnd, this.bytes, at);
  }

  /** Sets the `operation` field of the row whose key starts at the offset `keyStart`. */
  setOperation(keyStart: number, operation: number): void {
    writeU32(this.bytes, keyStart - WIRE_ROW_HEAD_BYTES + OPERATION, operation);
  }

  /** Removes the last row, whose key starts at the offset `keyStart`. */
  dropLast(keyStart: number): void {
    this.length = keyStart - WIRE_ROW_HEAD_BYTES;
    this.rows -= 1;
  }

  #grow(least: number): void {
    const grown = new Uint8Array(Math.max(least, this.bytes.length * 2));
    grown.set(this.bytes.subarray(0, this.length));
    this.bytes = grown;
  }

  /** Returns the rows and empties the writer. The caller owns their buffer, which may be longer than the rows. */
  take(): Uint8Array<ArrayBuffer> {
    const rows = this.bytes.subarray(0, this.length);
    this.bytes = NO_BYTES;
    this.length = 0;
    this.rows = 0;
    return rows;
  }
}
