/**
 * The payload of PUTS, which writes many keys of one partition in one log entry (R26):
 *
 *   mode u8 | one or more rows (base/wire-rows.ts)
 *
 * The key in the request's header only selects the partition. The reply (DONE) ends with:
 *
 *   written u32 | same u16 | different u16
 */
import { WireRowReader } from '../base/wire-rows.ts';
import { INLINE_VALUE_BYTES_MAX } from './limits.ts';

export const PutMode = {
  overwrite: 0,
  /** Writes only the keys that do not exist. */
  ifAbsent: 1,
  /** Like `ifAbsent`, and also counts the existing keys that have the same value and those that have another. */
  ifAbsentOrCompare: 2,
} as const;

/** The offset of the first row in the payload. */
export const PUT_ROWS = 1;
/** The maximum total size of the rows in one request. */
export const PUT_ROWS_BYTES_MAX: number = INLINE_VALUE_BYTES_MAX - PUT_ROWS;
/** The exclusive upper limit for a row's TTL, so that its deadline fits 48 bits. */
const TTL_MS_LIMIT = 2 ** 47;

export interface PutCounts {
  readonly written: number;
  /** The existing keys with an equal value. Like `different`, it is 0 if the node did not compare the values. */
  readonly same: number;
  readonly different: number;
}

const reader = new WireRowReader();

/**
 * Returns a cursor over the rows of the payload in `bytes[start, end)`. All callers share one cursor, so it is valid
 * only until the next call.
 */
export function rowsIn(bytes: Uint8Array, start: number, end: number): WireRowReader {
  return reader.reset(bytes, start + PUT_ROWS, end);
}

/** Returns whether `bytes[start, end)` is a valid payload. */
export function isRowsPayload(bytes: Uint8Array, start: number, end: number): boolean {
  const length = end - start - PUT_ROWS;
  if (length <= 0 || length > PUT_ROWS_BYTES_MAX || (bytes[start] as number) > PutMode.ifAbsentOrCompare) return false;
  const row = rowsIn(bytes, start, end);
  while (row.next()) if (row.ttlMs >= TTL_MS_LIMIT) return false;
  return row.isAtEnd;
}

export function encodeRowsPayload(mode: number, rows: Uint8Array): Uint8Array {
  const payload = new Uint8Array(PUT_ROWS + rows.length);
  payload[0] = mode;
  payload.set(rows, PUT_ROWS);
  return payload;
}

/** Returns the last four bytes of the reply as a signed 32-bit integer. */
export function encodeCompared(same: number, different: number): number {
  return (same << 16) | different;
}

/** Decodes the last eight bytes of the reply. */
export function decodePutCounts(payload: bigint): PutCounts {
  return {
    written: Number(payload >> 32n),
    same: Number((payload >> 16n) & 0xffffn),
    different: Number(payload & 0xffffn),
  };
}
