/**
 * The bodies of RNGE, which requests one page of a key range from several partitions, and of its reply RNGD:
 *
 *   RNGE   timeLeftMs u32 | flags u8 | entriesMax u16 | partitionCount u16 | fromLength u32 | toLength u32 |
 *          prefixLength u16 | prefix | from | to | partition u16 …
 *   RNGD   flags u8 | count u16 | skippedCount u16 | skipped partition u16 … | entry × count
 *   entry  keyLength u16 | valueLength u32 | revision u64 | ttlMs u48 | key | value
 *
 * The request is routed by its first partition. The node adds the other partitions that it can read immediately, and
 * lists the rest as skipped.
 */

import { readU16, readU32, writeU16, writeU32 } from '../base/bytes.ts';
import { KEY_BYTES_MAX, SCAN_PAGE_ENTRIES_MAX } from './limits.ts';
import { NO_LIMIT_MS } from './time-left.ts';

export const RANGE_FLAGS = 4;
export const RANGE_ENTRIES_MAX = 5;
export const RANGE_PARTITION_COUNT = 7;
export const RANGE_FROM_LENGTH = 9;
export const RANGE_TO_LENGTH = 13;
export const RANGE_PREFIX_LENGTH = 17;
export const RANGE_PREFIX = 19;
/** Bits 4 and 5 select the read consistency, as in GETK. */
export const RangeFlag = { values: 1, reverse: 2 } as const;
const KNOWN_FLAGS = 0b11_0011;

export const RANGED_FLAGS = 0;
export const RANGED_COUNT = 1;
export const RANGED_SKIPPED_COUNT = 3;
export const RANGED_SKIPPED = 5;
export const RangedFlag = { more: 1 } as const;

/** The maximum number of partitions in one request, which bounds the node's work for it. */
export const RANGE_PARTITIONS_MAX = 256;
/** A bound can be one byte longer than a key, so that a range can start directly after the longest key. */
export const BOUND_BYTES_MAX: number = KEY_BYTES_MAX + 1;

/** The keys that start with `prefix`, from `from` (inclusive) to `to` (exclusive). An empty bound is no bound. */
export interface RangeBounds {
  readonly prefix: Uint8Array;
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

/** Encodes the body of RNGE. `partitions` must be in ascending order. */
export function encodeRange(
  { prefix, from, to }: RangeBounds,
  partitions: readonly number[],
  entriesMax: number,
  flags: number,
): Uint8Array {
  const partitionsAt = RANGE_PREFIX + prefix.length + from.length + to.length;
  const body = new Uint8Array(partitionsAt + 2 * partitions.length);
  writeU32(body, 0, NO_LIMIT_MS);
  body[RANGE_FLAGS] = flags;
  writeU16(body, RANGE_ENTRIES_MAX, entriesMax);
  writeU16(body, RANGE_PARTITION_COUNT, partitions.length);
  writeU32(body, RANGE_FROM_LENGTH, from.length);
  writeU32(body, RANGE_TO_LENGTH, to.length);
  writeU16(body, RANGE_PREFIX_LENGTH, prefix.length);
  body.set(prefix, RANGE_PREFIX);
  body.set(from, RANGE_PREFIX + prefix.length);
  body.set(to, partitionsAt - to.length);
  for (let at = 0; at < partitions.length; at += 1) writeU16(body, partitionsAt + 2 * at, partitions[at] as number);
  return body;
}

/** Returns the offset of `from` in the RNGE body at `bytes[start]`. The prefix ends there. */
export function rangeFromAt(bytes: Uint8Array, start: number): number {
  return start + RANGE_PREFIX + readU16(bytes, start + RANGE_PREFIX_LENGTH);
}

export function rangeToAt(bytes: Uint8Array, start: number): number {
  return rangeFromAt(bytes, start) + readU32(bytes, start + RANGE_FROM_LENGTH);
}

export function rangePartitionsAt(bytes: Uint8Array, start: number): number {
  return rangeToAt(bytes, start) + readU32(bytes, start + RANGE_TO_LENGTH);
}

/** Validates a RNGE body. Returns its first partition, or -1 if invalid. */
export function checkRange(bytes: Uint8Array, start: number, end: number): number {
  if (end - start < RANGE_PREFIX || ((bytes[start + RANGE_FLAGS] as number) & ~KNOWN_FLAGS) !== 0) return -1;
  const entriesMax = readU16(bytes, start + RANGE_ENTRIES_MAX);
  const count = readU16(bytes, start + RANGE_PARTITION_COUNT);
  const longestBound = Math.max(readU32(bytes, start + RANGE_FROM_LENGTH), readU32(bytes, start + RANGE_TO_LENGTH));
  if (entriesMax === 0 || entriesMax > SCAN_PAGE_ENTRIES_MAX || longestBound > BOUND_BYTES_MAX) return -1;
  const first = rangePartitionsAt(bytes, start);
  if (count === 0 || count > RANGE_PARTITIONS_MAX || first + 2 * count !== end) return -1;
  for (let at = first + 2; at < end; at += 2) if (readU16(bytes, at) <= readU16(bytes, at - 2)) return -1;
  return readU16(bytes, first);
}
