/**
 * Encodes one column of many rows as an array parameter, so that a single statement can write all the rows. It uses
 * PostgreSQL's binary format, which costs both sides less than text.
 */
import { writeU32 } from '../../base/bytes.ts';

/** The OIDs of the element types. */
const BYTEA = 17;
const INT8 = 20;
const HEADER_BYTES = 20;
/** Each element starts with its length, which is -1 for null. */
const LENGTH_BYTES = 4;
const INT8_BYTES = 8;
const TWO_TO_32 = 0x1_0000_0000;

/** Returns an `int8[]`. The numbers must be safe integers. */
export function numberArray<T>(rows: readonly T[], column: (row: T) => number): Uint8Array {
  const array = startArray(INT8, rows.length, false, rows.length * INT8_BYTES);
  let at = HEADER_BYTES;
  for (const row of rows) {
    const number = column(row);
    writeU32(array, at, INT8_BYTES);
    writeU32(array, at + LENGTH_BYTES, Math.floor(number / TWO_TO_32));
    writeU32(array, at + LENGTH_BYTES + 4, number >>> 0);
    at += LENGTH_BYTES + INT8_BYTES;
  }
  return array;
}

/** Returns a `bytea[]`. */
export function bytesArray<T>(rows: readonly T[], column: (row: T) => Uint8Array | null): Uint8Array {
  const items = rows.map(column);
  const bytes = items.reduce((sum, item) => sum + (item?.length ?? 0), 0);
  const array = startArray(BYTEA, items.length, items.includes(null), bytes);
  let at = HEADER_BYTES;
  for (const item of items) {
    writeU32(array, at, item?.length ?? -1);
    if (item !== null) array.set(item, at + LENGTH_BYTES);
    at += LENGTH_BYTES + (item?.length ?? 0);
  }
  return array;
}

/** Allocates an array whose elements have `bytes` in total, and writes its header. */
function startArray(type: number, count: number, hasNulls: boolean, bytes: number): Buffer {
  const array = Buffer.allocUnsafe(HEADER_BYTES + count * LENGTH_BYTES + bytes);
  const [dimensions, lowerBound] = [1, 1];
  for (const [index, field] of [dimensions, Number(hasNulls), type, count, lowerBound].entries())
    writeU32(array, 4 * index, field);
  return array;
}
