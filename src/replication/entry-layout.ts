/**
 * Field offsets within the entries of a partition's log. A client request, such as a write or an attach, is logged
 * verbatim except for its leading 4-byte timeout. Its fields are therefore read with the request's own offsets
 * (protocol/write.ts, protocol/client-codec.ts), relative to where the timeout would be.
 */
import { writeU32 } from '../base/bytes.ts';
import { ENTRY_HEAD_BYTES, type ReplicationLog } from './replication-log.ts';

/** The offset from the start of a log entry to the base of its request's field offsets. */
export const ENTRY_REQUEST: number = ENTRY_HEAD_BYTES - 4;

/** Returns the base offset in `log.data(position)` for reading the request fields of the entry at `position`. */
export function requestStart(log: ReplicationLog, position: number): number {
  return log.offset(position) + ENTRY_REQUEST;
}

/**
 * The layout of a `detach` entry: attachment epoch u32 | operation u32 | lost u8 (1 if the session's lease expired).
 */
export const DETACH_LOST = 8;
export const DETACH_BYTES = 9;

/**
 * The layout of `expireKey` and `endDelay` entries: epoch u32 | operation u32 | keyLength u16 | key. An `endDelay`
 * requested by an operator ends with the operator's name.
 */
export const EXPIRE_KEY_LENGTH = 8;
export const EXPIRE_KEY = 10;

/**
 * The layout of a `cancel` entry:
 *
 *     attachment epoch u32 | operation u32 | sequence of the wait u32 | releaseGrant u8
 *
 * If an operator breaks the lock that was granted for that sequence number, these fields follow:
 *
 *     broken u8 (1) | specified token: epoch u32 | operation u32 | operator's name
 */
export const CANCEL_SEQUENCE = 8;
export const CANCEL_RELEASE = 12;
export const CANCEL_BYTES = 13;
export const CANCEL_BROKEN = 13;
export const CANCEL_TOKEN = 14;
export const CANCEL_BY = 22;
/** The values of `releaseGrant`. `yes` also records the request as rejected, so that a late attempt has no effect. */
export const ReleaseGrant = { no: 0, yes: 1, unrecorded: 2 } as const;

/** Returns the body of a `cancel` entry for a request of the attachment that `epoch` and `operation` identify. */
export function encodeCancel(epoch: number, operation: number, sequence: number, releaseGrant: number): Uint8Array {
  const body = new Uint8Array(CANCEL_BYTES);
  writeU32(body, 0, epoch);
  writeU32(body, 4, operation);
  writeU32(body, CANCEL_SEQUENCE, sequence);
  body[CANCEL_RELEASE] = releaseGrant;
  return body;
}

/** The layout of a `feed` entry: action u8 | `RangeKind` u8 | [owner u32] | key, channel or prefix. */
export const FeedAction = { register: 1, drop: 2 } as const;
export const FEED_KIND = 1;
export const FEED_RANGE = 2;
/** This bit in the kind of a feed means that its owner precedes its range (C32). */
export const FEED_HAS_OWNER = 0x80;

/** Returns the length of the owner field that goes with a feed's kind byte, in a log entry or a snapshot. */
export function feedOwnerBytes(kindByte: number): number {
  return kindByte & FEED_HAS_OWNER ? 4 : 0;
}
