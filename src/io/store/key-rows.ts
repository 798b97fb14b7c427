/**
 * Converts keys and values to the form in which the SQL tables hold them. Long keys are indexed by a prefix and a hash,
 * large values are split into chunks, and each row has a checksum.
 */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import type { RowReader } from '../../durable/stored-rows.ts';

/** Longer keys are indexed by a hash, because a PostgreSQL index entry is limited to 2,704 bytes. */
const KEY_BYTES_MAX = 1000;
/**
 * The length of the prefix that is retained from a long key. With the 32-byte hash, the result is one byte longer than
 * any unhashed key, so the two cannot collide.
 */
const KEY_START_BYTES = 969;
export const PIECE_BYTES: number = 1024 * 1024;

/** A row of the table `keyval_keys` as a scan returns it, without the partition column. */
export type KeyRow = readonly [
  key: Uint8Array,
  wholeKey: Uint8Array | null,
  epoch: number,
  operation: number,
  deadlineMs: number,
  checksum: number,
  length: number,
  value: Uint8Array | null,
];

export interface RowKey {
  readonly partition: number;
  /** The key as it appears in the table's primary key (see `indexKey`). */
  readonly key: Uint8Array;
}

export interface Put extends RowKey {
  readonly wholeKey: Uint8Array | null;
  readonly epoch: number;
  readonly operation: number;
  readonly deadlineMs: number;
  readonly checksum: number;
  readonly value: Uint8Array;
}

/** A set of row changes to send to the database. Removals are applied before puts. */
export interface Changes {
  readonly removals: RowKey[];
  readonly puts: Put[];
}

export function indexKey(key: Uint8Array): Uint8Array {
  if (key.length <= KEY_BYTES_MAX) return key;
  return Buffer.concat([key.subarray(0, KEY_START_BYTES), createHash('sha256').update(key).digest()]);
}

export function checksumOf({ bytes, start, end }: RowReader): number {
  return crc32(bytes.subarray(start, end));
}

export function putOf(row: RowReader): Put {
  const { bytes, partition, epoch, operation, deadlineMs } = row;
  const whole = bytes.subarray(row.keyStart, row.keyEnd);
  const key = indexKey(whole);
  const value = bytes.subarray(row.keyEnd, row.end);
  return {
    partition,
    key,
    wholeKey: key === whole ? null : whole,
    epoch,
    operation,
    deadlineMs,
    checksum: checksumOf(row),
    value,
  };
}

export function piecesOf(value: Uint8Array): Uint8Array[] {
  const length = Math.ceil(value.length / PIECE_BYTES);
  return Array.from({ length }, (_, piece) => value.subarray(piece * PIECE_BYTES, (piece + 1) * PIECE_BYTES));
}
