/** A key as the tables hold it: long keys by their hash, large values in pieces, and a checksum over all of it. */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import type { RowReader } from '../../durable/stored-rows.ts';

/** An index of PostgreSQL takes 2,704 bytes. */
const KEY_BYTES_MAX = 1000;
/** With the hash one byte more than any key that stands for itself. */
const KEY_START_BYTES = 969;
export const PIECE_BYTES: number = 1024 * 1024;

/** A row of `keyval_keys` as it is read, without its partition. */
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
  /** As `indexKey` gives it. */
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

/** Removals are done first. */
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
