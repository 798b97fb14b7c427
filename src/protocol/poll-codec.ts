/**
 * The bodies of POLL, which waits for changes to keys or for messages on channels in several partitions of one node, and
 * of its reply PLLD (C12, C31):
 *
 *   POLL     waitMs u32 | flags u8 | cluster u32 | count u16 | rangeLength u16 | range | position × count | [owner u32]
 *   position partition u16 | revision u64
 *   PLLD     cluster u32 | section …
 *   section  partition u16 | status u8 | head revision u64 | length u32 | batch …
 *   batch    revision u64 | length u32 | event …
 *   event    cause u8 | keyLength u16 | valueLength u32 | key | value
 *
 * A position is the last revision that the client has received, or 0 to start watching. The head is the revision of the
 * range's latest change. `cluster` is a hash of the cluster ID, or 0 if the client has no positions yet. UNPL, which
 * has no body and no reply, cancels the poll with the same message id.
 */
import { hashBytes, readU16, readU32, writeU16, writeU32 } from '../base/bytes.ts';
import { INLINE_VALUE_BYTES_MAX, KEY_BYTES_MAX } from './limits.ts';

export const POLL_FLAGS = 4;
export const POLL_CLUSTER = 5;
export const POLL_COUNT = 9;
export const POLL_RANGE_LENGTH = 11;
export const POLL_RANGE = 13;
export const POSITION_BYTES = 10;
export const POLL_OWNER_BYTES = 4;
/** Bits 4 and 5 select the read consistency, as in GETK. */
export const PollFlag = {
  values: 1,
  /** The range is a prefix, not a single key. */
  prefix: 2,
  /** Requests a section for every partition, without waiting for a change. */
  confirm: 4,
  /** The range names channels, not keys. Each event is then a message, with the channel as its key. */
  channel: 8,
  /** The body ends with the user for whom a privileged client polls (C32). */
  owner: 64,
} as const;
const KNOWN_FLAGS = 0b111_1111;

/** The bits of a range's kind, as in log entries and snapshots. Kind 0 is a single key. */
export const RangeKind = { key: 0, prefix: 1, channel: 2 } as const;
export const RANGE_KINDS = 4;

export function isPrefixKind(kind: number): boolean {
  return (kind & RangeKind.prefix) !== 0;
}

/** Returns the kind of the range in a POLL request with these flags. */
export function rangeKindOf(flags: number): number {
  return (flags & PollFlag.prefix ? RangeKind.prefix : 0) | (flags & PollFlag.channel ? RangeKind.channel : 0);
}

/** Returns whether a kind is known and allows a range of this length. Only a prefix may be empty. */
export function isValidRange(kind: number, length: number): boolean {
  return kind < RANGE_KINDS && length >= (isPrefixKind(kind) ? 0 : 1) && length <= KEY_BYTES_MAX;
}

export const POLL_PARTITIONS_MAX = 256;
export const POLL_WAIT_MS_MAX = 60_000;

export const POLLED_SECTIONS = 4;
export const SECTION_STATUS = 2;
export const SECTION_HEAD = 3;
export const SECTION_LENGTH = 11;
export const SECTION_BATCHES = 15;
export const BATCH_LENGTH = 8;
export const BATCH_EVENTS = 12;
export const EVENT_KEY_LENGTH = 1;
export const EVENT_VALUE_LENGTH = 3;
export const EVENT_KEY = 7;

export const PollStatus = {
  ok: 0,
  /** The changes after the position are no longer buffered (C9). */
  lagged: 1,
  /** The position is not part of the partition's history (C11). */
  dataLoss: 2,
  /** The node is not the partition's primary. */
  moved: 3,
  /** The primary cannot serve reads at present (C13). */
  unavailable: 4,
} as const;

/** The causes of events. `largeMessage` replaces `written` for a message above 64 KiB. */
export const EventCause = { written: 0, removed: 1, expired: 2, released: 3, evicted: 4, largeMessage: 5 } as const;

/** Returns the number of value bytes that an event includes if the poll requested values. */
export function includedBytes(cause: number, valueLength: number): number {
  return valueLength > INLINE_VALUE_BYTES_MAX && cause !== EventCause.largeMessage ? 0 : valueLength;
}

export function clusterHashOf(clusterId: string): number {
  const bytes = new TextEncoder().encode(clusterId);
  return hashBytes(bytes, 0, bytes.length) >>> 0 || 1;
}

/** Returns the offset of the first position in the POLL body at `bytes[start]`. The range ends there. */
export function positionsAt(bytes: Uint8Array, start: number): number {
  return start + POLL_RANGE + readU16(bytes, start + POLL_RANGE_LENGTH);
}

/**
 * Encodes a POLL body whose `count` positions the caller must fill in, in ascending order of partition, as well as
 * the owner if the flags announce one.
 */
export function encodePoll(
  waitMs: number,
  flags: number,
  cluster: number,
  range: Uint8Array,
  count: number,
): Uint8Array {
  const body = new Uint8Array(POLL_RANGE + range.length + count * POSITION_BYTES + ownerBytes(flags));
  writeU32(body, 0, waitMs);
  body[POLL_FLAGS] = flags;
  writeU32(body, POLL_CLUSTER, cluster);
  writeU16(body, POLL_COUNT, count);
  writeU16(body, POLL_RANGE_LENGTH, range.length);
  body.set(range, POLL_RANGE);
  return body;
}

function ownerBytes(flags: number): number {
  return flags & PollFlag.owner ? POLL_OWNER_BYTES : 0;
}

/** Returns whether `bytes[start, end)` is a valid POLL body. */
export function isPoll(bytes: Uint8Array, start: number, end: number): boolean {
  if (end - start < POLL_RANGE) return false;
  const flags = bytes[start + POLL_FLAGS] as number;
  const count = readU16(bytes, start + POLL_COUNT);
  const first = positionsAt(bytes, start);
  if ((flags & ~KNOWN_FLAGS) !== 0 || ((flags & PollFlag.prefix) === 0 && first === start + POLL_RANGE)) return false;
  const positionsEnd = first + count * POSITION_BYTES;
  if (count === 0 || count > POLL_PARTITIONS_MAX || positionsEnd + ownerBytes(flags) !== end) return false;
  for (let at = first; at < positionsEnd; at += POSITION_BYTES) {
    if (at > first && readU16(bytes, at) <= readU16(bytes, at - POSITION_BYTES)) return false;
    if ((flags & PollFlag.confirm) === 0 && readU32(bytes, at + 2) === 0) return false;
  }
  return true;
}
