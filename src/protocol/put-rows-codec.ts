/**
 * The payload of PUTS, which writes many keys of one partition in one log entry (R26):
 *
 *   mode u8 | one or more rows (base/wire-rows.ts)
 *
 * The key in the request's header only selects the partition. The reply (DONE) ends with:
 *
 *   written u32 | same u32
 *
 * A write per row would cost a request, a log entry and a retry record on every replica. The rows share a revision,
 * because replication derives an entry's operation number from its position in the log.
 */

import { highU32, lowU32 } from '../base/bytes.ts';
import { WireRowReader } from '../base/wire-rows.ts';
import { INLINE_VALUE_BYTES_MAX } from './limits.ts';
import type { KeyCursor, KeyList } from './request-keys.ts';

export const PutMode = {
  overwrite: 0,
  /** Writes only the keys that do not exist, and compares the values of the others. */
  ifAbsent: 1,
} as const;

/** The offset of the first row in the payload. */
export const PUT_ROWS = 1;
/** The maximum total size of the rows in one request. */
export const PUT_ROWS_BYTES_MAX: number = INLINE_VALUE_BYTES_MAX - PUT_ROWS;
/** The exclusive upper limit for a row's TTL, so that its deadline fits 48 bits. */
const TTL_MS_LIMIT = 2 ** 47;

export interface PutCounts {
  readonly written: number;
  /** The number of rows that were not written and whose key has an equal value. */
  readonly same: number;
}

class RowCursor extends WireRowReader implements KeyCursor {
  readonly isWrite = true;
  /** True in the mode `ifAbsent`, which compares the values of existing keys. */
  isRead = false;

  get checksEphemeral(): boolean {
    return this.isRead; // That mode never changes an existing key.
  }

  get valueBytes(): number {
    return this.valueEnd - this.keyEnd;
  }
}

const cursor = new RowCursor();

/** Returns the shared cursor over the rows of the payload in `bytes[start, end)`. */
export function rowsIn(bytes: Uint8Array, start: number, end: number): RowCursor {
  cursor.isRead = bytes[start] === PutMode.ifAbsent;
  return cursor.reset(bytes, start + PUT_ROWS, end);
}

export const rowKeys: KeyList = { keysIn: rowsIn, isValid: isRowsPayload, checksExpiry: true };

/** Returns whether `bytes[start, end)` is a valid payload. */
export function isRowsPayload(bytes: Uint8Array, start: number, end: number): boolean {
  const length = end - start - PUT_ROWS;
  if (length <= 0 || length > PUT_ROWS_BYTES_MAX || (bytes[start] as number) > PutMode.ifAbsent) return false;
  const row = rowsIn(bytes, start, end);
  while (row.next()) if (row.ttlMs >= TTL_MS_LIMIT) return false;
  return row.isAtEnd;
}

/** Writes the payload to the start of `buffer`, and returns a view of it. */
export function encodeRowsPayload(mode: number, rows: Uint8Array, buffer: Uint8Array): Uint8Array {
  const payload = buffer.subarray(0, PUT_ROWS + rows.length);
  payload[0] = mode;
  payload.set(rows, PUT_ROWS);
  return payload;
}

/** Decodes the last eight bytes of the reply. */
export function decodePutCounts(payload: bigint): PutCounts {
  return { written: highU32(payload), same: lowU32(payload) };
}
