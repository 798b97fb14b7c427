/**
 * Encodes and validates write requests. PUTK, PUTS, CASK, DELK, INCR, TTLK, RATE, RSRV, ATOM, LCKK, ULKK, CNCL, WANT,
 * GETL and MGTL share one layout, so that routing, deduplication and replication can treat them alike:
 *
 *   timeLeftMs u32
 *   attachment u64         the revision at which the session attached to the partition (R22)
 *   sequence u32           the request's sequence number
 *   lowestUnanswered u32   the lowest sequence number for which the client has no reply yet; see also `follows`
 *   flags u8
 *   span u48               a duration in ms, or 0 for none. It is the TTL for PUTK, CASK, TTLK, a ULKK that
 *                          stores a value and an INCR that creates the key. It is the maximum wait for LCKK,
 *                          and the duration of a block for RATE. See also `DEFERRABLE_SPAN`.
 *   revision u64           the expected revision (PUTK, CASK, DELK, TTLK) or the fencing token (ULKK, WANT,
 *                          and an LCKK that converts a lock)
 *   keyLength u16 | key
 *   payload                see `Payload`
 *   fence                  only with `fenced` (PUTK, CASK, DELK, INCR, TTLK, ATOM)
 *   grant sequence u32     only with `namesGrant` (ULKK)
 *
 * Each u64 is an epoch u32 followed by an operation number u32. The log stores the request verbatim, except for
 * `timeLeftMs` (replication/entry-layout.ts). `start` is always the offset of `timeLeftMs`, or of where that field
 * would be in a log entry.
 */

import {
  copyBytes,
  highU32,
  lowU32,
  readI32,
  readU16,
  readU32,
  readU48,
  writeU16,
  writeU32,
  writeU48,
} from '../base/bytes.ts';
import { LOCK_MODES, LockMode } from '../base/lock-mode.ts';
import type { FrameWriter } from './frame-writer.ts';
import type { OperationRow } from './operation-row.ts';
import { isRatePayload } from './token-bucket.ts';

export const WRITE_ATTACH_EPOCH = 4;
export const WRITE_ATTACH_OPERATION = 8;
export const WRITE_SEQUENCE = 12;
export const WRITE_LOWEST_UNANSWERED = 16;
export const WRITE_FLAGS = 20;
export const WRITE_SPAN = 21;
export const WRITE_EPOCH = 27;
export const WRITE_OPERATION = 31;
export const WRITE_KEY_LENGTH = 35;
export const WRITE_KEY = 37;

/** As the epoch of an attachment, refers to the ATCH request that precedes the write on its connection (R31). */
export const PENDING_EPOCH = 0xffffffff;

export const WriteFlag = {
  /** Applies the write only if the key has the given revision. Revision 0 requires that the key does not exist. */
  ifRevision: 1,
  /** The value was uploaded earlier in STGE frames. The payload is the upload's number (u32) and length (u32). */
  uploaded: 2,
  /** Applies the write only while a given lock is held. The lock's key and fencing token follow the payload. */
  fenced: 4,
  /** For a lock request, includes the key's value in the grant. */
  wantsValue: 8,
  /**
   * For a write of a key, names an earlier write that must be appended first (R29). In place of
   * `lowestUnanswered`, the request has two u16: the distances from `sequence` back to that write and to
   * `lowestUnanswered`. The log never contains this flag.
   */
  follows: 8,
  /** For a lock release, writes the payload to the key atomically with the release. */
  store: 16,
  /** For a transaction, the reply lists which of its keys existed before it (C53). */
  reportsKeys: 16,
  /**
   * For a lock release, the last four bytes are the sequence number of the granted request. This selects one of several
   * grants that share a fencing token.
   */
  namesGrant: 32,
  /** For a lock release, reports that the holder's lease had expired, so the release is recorded as a lost lock. */
  givenBack: 64,
  /** With `fenced`, the fence lists several locks, all of which must be held. */
  group: 64,
  /** No other attempt of this request can still arrive, so the primary may reject it without a log entry (R24). */
  onlyAttempt: 128,
} as const;

/** The special TTL that makes a TTLK request leave the key's TTL unchanged and only check that the key exists. */
export const TTL_UNCHANGED: number = 2 ** 48 - 1;

/** The values of the span field in a WANT request, which watches or checks a held lock. */
export const WantSpan = {
  /** Subscribes the holder to notifications about requests that wait for its lock. */
  watch: 0,
  /** Only checks whether the lock is still held. */
  ask: 1,
} as const;

/** The maximum wait that makes a lock request wait indefinitely. */
export const WAIT_FOREVER: number = 2 ** 48 - 1;

// ---- writing

/** The fixed-size fields of a write request. */
export interface Write {
  readonly opcode: number;
  readonly messageId: number;
  readonly attachEpoch: number;
  readonly attachOperation: number;
  readonly sequence: number;
  readonly flags: number;
  readonly span: number;
  readonly epoch: number;
  readonly operation: number;
}

/** Encodes a write request up to and including its key. The caller then writes the payload and calls `writer.end()`. */
export function beginWrite(
  writer: FrameWriter,
  write: Write,
  timeLeftMs: number,
  lowestUnanswered: number,
  key: Uint8Array,
  keyLength: number,
): void {
  writer.begin(write.opcode, write.messageId);
  writer.reserve(WRITE_KEY + keyLength);
  const { buffer, view, length: at } = writer;
  view.setUint32(at, timeLeftMs);
  view.setUint32(at + WRITE_ATTACH_EPOCH, write.attachEpoch);
  view.setUint32(at + WRITE_ATTACH_OPERATION, write.attachOperation);
  view.setUint32(at + WRITE_SEQUENCE, write.sequence);
  view.setUint32(at + WRITE_LOWEST_UNANSWERED, lowestUnanswered);
  buffer[at + WRITE_FLAGS] = write.flags;
  writeU48(buffer, at + WRITE_SPAN, write.span);
  view.setUint32(at + WRITE_EPOCH, write.epoch);
  view.setUint32(at + WRITE_OPERATION, write.operation);
  view.setUint16(at + WRITE_KEY_LENGTH, keyLength);
  copyBytes(key, 0, keyLength, buffer, at + WRITE_KEY);
  writer.length = at + WRITE_KEY + keyLength;
}

/** Stores the predecessor's sequence number in the encoded write at `bytes[start]`, which has the flag `follows`. */
export function setPredecessor(bytes: Uint8Array, start: number, predecessor: number): void {
  const sequence = readI32(bytes, start + WRITE_SEQUENCE);
  const at = start + WRITE_LOWEST_UNANSWERED;
  writeU16(bytes, at + 2, sequence - readI32(bytes, at));
  writeU16(bytes, at, sequence - predecessor);
}

/** Returns the sequence number that `setPredecessor` has stored. */
export function predecessorIn(bytes: Uint8Array, start: number): number {
  return (readI32(bytes, start + WRITE_SEQUENCE) - readU16(bytes, start + WRITE_LOWEST_UNANSWERED)) | 0;
}

/** Undoes `setPredecessor`, clears the flag, and returns the sequence number of the predecessor. */
export function takePredecessor(bytes: Uint8Array, start: number): number {
  const sequence = readI32(bytes, start + WRITE_SEQUENCE);
  const at = start + WRITE_LOWEST_UNANSWERED;
  const predecessor = predecessorIn(bytes, start);
  writeU32(bytes, at, (sequence - readU16(bytes, at + 2)) | 0);
  bytes[start + WRITE_FLAGS] = (bytes[start + WRITE_FLAGS] as number) & ~WriteFlag.follows;
  return predecessor;
}

/**
 * An ATOM or MGTL with the flag `follows` can name this many further predecessors. Each is a u16
 * distance back from `sequence`, or 0 for none. They take the place of the span and the epoch, which these requests do
 * not use.
 */
export const FURTHER_PREDECESSORS_MAX: number = (WRITE_OPERATION - WRITE_SPAN) / 2;

export function setFurtherPredecessor(bytes: Uint8Array, start: number, index: number, predecessor: number): void {
  writeU16(bytes, start + WRITE_SPAN + 2 * index, readI32(bytes, start + WRITE_SEQUENCE) - predecessor);
}

export function hasFurtherPredecessor(row: OperationRow, bytes: Uint8Array, start: number, index: number): boolean {
  return row.keys !== null && index < FURTHER_PREDECESSORS_MAX && readU16(bytes, start + WRITE_SPAN + 2 * index) > 0;
}

/** Undoes `setFurtherPredecessor`, and returns the sequence number of that predecessor. */
export function takeFurtherPredecessor(bytes: Uint8Array, start: number, index: number): number {
  const at = start + WRITE_SPAN + 2 * index;
  const distance = readU16(bytes, at);
  writeU16(bytes, at, 0);
  return (readI32(bytes, start + WRITE_SEQUENCE) - distance) | 0;
}

// ---- checking

/** The kinds of payload that can follow the key in a write request. */
export const Payload = {
  /** No payload (DELK, TTLK, GETL). */
  none: 0,
  /** The value, or with the `uploaded` flag the upload's number (u32) and length (u32). Used by PUTK and CASK. */
  value: 1,
  /** The amount to add, as an i64 (INCR). */
  summand: 2,
  /** Empty for a plain exclusive lock, and otherwise the lock options described at `LOCK_MODE` (LCKK). */
  lock: 3,
  /** Empty, or with the `store` flag the same as `value` (ULKK). */
  release: 4,
  /** The u32 sequence number of the wait to cancel (CNCL) or of the grant to watch (WANT). */
  sequence: 5,
  /** Several keys, in the layout that the `keys` of the request's row describe (PUTS, RSRV, ATOM, MGTL). */
  keys: 6,
  /** An action on a rate limiter's key, as described in token-bucket.ts (RATE). */
  rate: 7,
} as const;

/** The fixed size of each kind of `Payload`, excluding any value. */
const PAYLOAD_BYTES: readonly number[] = [0, 0, 8, 0, 0, 4];
const UPLOAD_REFERENCE_BYTES = 8;
const GRANT_SEQUENCE_BYTES = 4;
export const FENCE_TAIL_BYTES = 10;
export const GROUP_FENCE_FLAGS: number = WriteFlag.fenced | WriteFlag.group;

export function hasFlag(bytes: Uint8Array, start: number, flag: number): boolean {
  return ((bytes[start + WRITE_FLAGS] as number) & flag) !== 0;
}

/** Returns the offset at which the key of a write request ends. */
export function keyEndOf(bytes: Uint8Array, start: number): number {
  return start + WRITE_KEY + readU16(bytes, start + WRITE_KEY_LENGTH);
}

/** Returns whether a write request carries an inline value, which may be empty. */
export function hasValue(payload: number, bytes: Uint8Array, start: number): boolean {
  const { uploaded, store } = WriteFlag;
  if (payload === Payload.value) return !hasFlag(bytes, start, uploaded);
  return payload === Payload.release && ((bytes[start + WRITE_FLAGS] as number) & (store | uploaded)) === store;
}

/**
 * Validates the layout of the write request in `bytes[start, end)`. Returns −1 if it is malformed, and otherwise the
 * number of payload bytes beyond the required ones. For a write with an inline value, that is the value's length. Other
 * writes must have no extra bytes when they come from a client, but replicated entries may have some.
 */
export function payloadExcess({ payload, keys }: OperationRow, bytes: Uint8Array, start: number, end: number): number {
  if (end - start < WRITE_KEY) return -1;
  const keyEnd = keyEndOf(bytes, start);
  const fenceFlags = payload === Payload.release ? WriteFlag.fenced : GROUP_FENCE_FLAGS;
  const fence = hasFlag(bytes, start, fenceFlags) ? validFenceLength(bytes, start, keyEnd, end) : 0;
  if (keyEnd === start + WRITE_KEY || keyEnd > end || fence < 0) return -1;
  if (payload === Payload.lock) return isLockPayload(bytes, keyEnd, end, converts(bytes, start)) ? 0 : -1;
  if (keys !== null) return keys.isValid(bytes, keyEnd, end - fence) ? 0 : -1;
  if (payload === Payload.rate)
    return isRatePayload(bytes, keyEnd, end - fence, readU48(bytes, start + WRITE_SPAN)) ? 0 : -1;
  const needed = bytesNeeded(payload as number, bytes[start + WRITE_FLAGS] as number);
  return Math.max(-1, end - keyEnd - fence - needed);
}

function bytesNeeded(payload: number, flags: number): number {
  const { uploaded, store, namesGrant } = WriteFlag;
  const reference = (flags & uploaded) === 0 ? 0 : UPLOAD_REFERENCE_BYTES;
  if (payload === Payload.value) return reference;
  if (payload !== Payload.release) return PAYLOAD_BYTES[payload] as number;
  // An uploaded value is invalid without the `store` flag.
  if ((flags & (store | uploaded)) === uploaded) return Number.POSITIVE_INFINITY;
  return reference + ((flags & namesGrant) === 0 ? 0 : GRANT_SEQUENCE_BYTES);
}

// ---- uploaded values

/** Returns the number of the upload that a write request refers to. The request must have been validated. */
export function uploadIn(bytes: Uint8Array, start: number): number {
  return readU32(bytes, keyEndOf(bytes, start));
}

export function renameUpload(bytes: Uint8Array, start: number, upload: number): void {
  writeU32(bytes, keyEndOf(bytes, start), upload);
}

// ---- lock releases

/**
 * The span of a plain release whose reply no caller waits for, so that the primary may replicate it together with the
 * next write (L6).
 */
export const DEFERRABLE_SPAN = 1;

export function isDeferrableRelease(bytes: Uint8Array, start: number): boolean {
  return !hasFlag(bytes, start, WriteFlag.store) && readU48(bytes, start + WRITE_SPAN) === DEFERRABLE_SPAN;
}

/**
 * Returns the sequence number of the grant to release, from the last four bytes of a release request that ends at
 * `end`.
 */
export function grantSequence(bytes: Uint8Array, end: number): number {
  return readI32(bytes, end - GRANT_SEQUENCE_BYTES);
}

export function grantSequenceStart(end: number): number {
  return end - GRANT_SEQUENCE_BYTES;
}

/**
 * A fenced write takes effect only while a lock is held with a given fencing token (L9). The fence is at the end of the
 * request:
 *
 *   lock key | token: epoch u32, operation u32 | lockKeyLength u16
 *
 * An empty lock key means the lock on the key being written. The lock and the key must be in the same partition, so
 * that every replica can check the fence. With `group`, the token is unused, and the lock key is replaced by one or
 * more fences in this layout.
 */

/**
 * Returns the length of the fence (lock key and fencing token) that ends at `end`, or −1 if it would start before
 * `from`.
 */
export function fenceLength(bytes: Uint8Array, from: number, end: number): number {
  if (end - from < FENCE_TAIL_BYTES) return -1;
  const length = FENCE_TAIL_BYTES + readU16(bytes, end - 2);
  return length <= end - from ? length : -1;
}

/** Like `fenceLength`, but also returns −1 if the write at `start` has a malformed group. */
function validFenceLength(bytes: Uint8Array, start: number, keyEnd: number, end: number): number {
  const length = fenceLength(bytes, keyEnd, end);
  if (!hasFlag(bytes, start, WriteFlag.group)) return length;
  if (length <= FENCE_TAIL_BYTES || !hasFlag(bytes, start, WriteFlag.fenced)) return -1;
  const lock = fenceLocksIn(bytes, start, end);
  while (lock.next());
  return lock.start === end - length ? length : -1;
}

/** A cursor over the locks of a fence, from the last to the first. It stops at a lock that is truncated. */
class FenceReader {
  /** The offsets of the current lock's fields. */
  start = 0;
  end = 0;
  /** The offsets of its key, which may be the written key. */
  keyStart = 0;
  keyEnd = 0;
  #bytes: Uint8Array = new Uint8Array(0);
  #request = 0;
  #first = 0;

  reset(bytes: Uint8Array, request: number, end: number): this {
    this.#bytes = bytes;
    this.#request = request;
    this.#first = end - fenceLength(bytes, request, end);
    this.start = hasFlag(bytes, request, WriteFlag.group) ? end - FENCE_TAIL_BYTES : end;
    return this;
  }

  next(): boolean {
    const length = fenceLength(this.#bytes, this.#first, this.start);
    if (length < 0) return false;
    this.end = this.start;
    this.start -= length;
    const isOwn = length === FENCE_TAIL_BYTES;
    this.keyStart = isOwn ? this.#request + WRITE_KEY : this.start;
    this.keyEnd = isOwn ? keyEndOf(this.#bytes, this.#request) : this.end - FENCE_TAIL_BYTES;
    return true;
  }
}

const fenceReader: FenceReader = new FenceReader();

/** Returns a cursor over the locks of the fenced write in `bytes[start, end)`. It is valid until the next call. */
export function fenceLocksIn(bytes: Uint8Array, start: number, end: number): FenceReader {
  return fenceReader.reset(bytes, start, end);
}

export function fenceEpoch(bytes: Uint8Array, end: number): number {
  return readU32(bytes, end - 10);
}

export function fenceOperation(bytes: Uint8Array, end: number): number {
  return readI32(bytes, end - 6);
}

/** Encodes the last part of a fenced write: the fencing token and the length of the lock key. */
export function fenceTail(token: bigint, lockKeyLength: number): Uint8Array {
  const tail = new Uint8Array(FENCE_TAIL_BYTES);
  writeU32(tail, 0, highU32(token));
  writeU32(tail, 4, lowU32(token));
  writeU16(tail, 8, lockKeyLength);
  return tail;
}

/**
 * The payload of a lock request (LCKK). It is omitted for a plain exclusive lock.
 *
 *   new request   mode u8 | flow u32 | delayMs u32 | label …
 *   for permits   mode u8 | flow u32 | delayMs u32 | limit u16 | permits u16 | label …
 *   conversion    mode u8 | sequence u32 (of the grant to convert)
 *
 * `flow` identifies the requesting task for deadlock detection: its number × 2, plus 1 if it holds another lock.
 */
export const LOCK_MODE = 0;
/**
 * A bit in the mode byte of a new request. The lock may be granted while locks from before a restart or data loss could
 * still be held, so it does not guarantee mutual exclusion (C22).
 */
export const LOCK_SKIPS_GRACE = 0x80;
/** A bit in the mode byte of a new exclusive request. It breaks all holders and is granted ahead of the queue (C30). */
export const LOCK_STEALS = 0x40;
/** A bit in the mode byte of a new concurrent-write request, which then asks for permits of a semaphore (C24). */
export const LOCK_TAKES_PERMITS = 0x20;
/**
 * A bit beside `LOCK_TAKES_PERMITS` that the node sets in every log entry. Without it, a replica of release 0.5.0 would
 * not let the request join a semaphore that is in use with another limit (C24).
 */
export const LOCK_MIXES_LIMITS = 0x10;
const LOCK_FLAGS: number = LOCK_SKIPS_GRACE | LOCK_STEALS | LOCK_TAKES_PERMITS;
export const LOCK_FLOW = 1;
export const LOCK_DELAY = 5;
export const LOCK_LABEL = 9;
export const LOCK_LIMIT = 9;
export const LOCK_PERMITS = 11;
export const LOCK_PERMITS_LABEL = 13;
const CONVERSION_BYTES = 5;
export const LABEL_BYTES_MAX = 255;
/** The highest limit of a semaphore. */
export const PERMITS_MAX = 1024;

const utf8 = new TextEncoder();
const NO_LABEL: Uint8Array = new Uint8Array(0);

export function lockPayload(mode: number, flow: number, delayMs: number, label: string): Uint8Array {
  const text = label === '' ? NO_LABEL : utf8.encode(label);
  const payload = new Uint8Array(LOCK_LABEL + text.length);
  payload[LOCK_MODE] = mode;
  writeU32(payload, LOCK_FLOW, flow);
  writeU32(payload, LOCK_DELAY, delayMs);
  if (text.length > 0) payload.set(text, LOCK_LABEL);
  return payload;
}

export function permitsPayload(permits: number, limit: number, delayMs: number, label: string): Uint8Array {
  const text = label === '' ? NO_LABEL : utf8.encode(label);
  const payload = new Uint8Array(LOCK_PERMITS_LABEL + text.length);
  payload[LOCK_MODE] = LockMode.concurrentWrite | LOCK_TAKES_PERMITS;
  writeU32(payload, LOCK_DELAY, delayMs);
  writeU16(payload, LOCK_LIMIT, limit);
  writeU16(payload, LOCK_PERMITS, permits);
  payload.set(text, LOCK_PERMITS_LABEL);
  return payload;
}

export function conversionPayload(mode: number, sequence: number): Uint8Array {
  const payload = new Uint8Array(CONVERSION_BYTES);
  payload[LOCK_MODE] = mode;
  writeU32(payload, LOCK_FLOW, sequence);
  return payload;
}

/**
 * Returns whether a lock request includes a fencing token, which means that it converts a held lock to another mode.
 */
export function converts(bytes: Uint8Array, start: number): boolean {
  return readI32(bytes, start + WRITE_OPERATION) !== 0;
}

/** Returns the mode that a lock request asks for. A request without a payload asks for an exclusive lock. */
export function requestedMode(bytes: Uint8Array, keyEnd: number, end: number): number {
  return keyEnd === end
    ? LockMode.exclusive
    : (bytes[keyEnd + LOCK_MODE] as number) & ~(LOCK_FLAGS | LOCK_MIXES_LIMITS);
}

/** Returns the flags in the mode byte of a lock request. */
export function lockFlagsOf(bytes: Uint8Array, keyEnd: number, end: number): number {
  return keyEnd === end ? 0 : (bytes[keyEnd + LOCK_MODE] as number) & LOCK_FLAGS;
}

/** Sets `LOCK_MIXES_LIMITS` in a request for permits. */
export function setMixesLimits(bytes: Uint8Array, keyEnd: number): void {
  bytes[keyEnd + LOCK_MODE] = (bytes[keyEnd + LOCK_MODE] as number) | LOCK_MIXES_LIMITS;
}

/** Returns whether a lock request has the flag `LOCK_SKIPS_GRACE`. */
export function skipsGrace(bytes: Uint8Array, keyEnd: number, end: number): boolean {
  return lockFlagsOf(bytes, keyEnd, end) === LOCK_SKIPS_GRACE;
}

/** Returns the lock-delay that a lock request specifies, in milliseconds, or 0 if it specifies none. */
export function requestedDelay(bytes: Uint8Array, start: number, keyEnd: number, end: number): number {
  return keyEnd === end || converts(bytes, start) ? 0 : readU32(bytes, keyEnd + LOCK_DELAY);
}

/** Returns whether `bytes[start, end)` is a valid payload for a lock request. */
function isLockPayload(bytes: Uint8Array, start: number, end: number, isConversion: boolean): boolean {
  const length = end - start;
  if (length === 0) return !isConversion;
  const mode = requestedMode(bytes, start, end);
  const flags = lockFlagsOf(bytes, start, end);
  if (mode >= LOCK_MODES) return false;
  if (flags !== LOCK_TAKES_PERMITS && ((bytes[start + LOCK_MODE] as number) & LOCK_MIXES_LIMITS) !== 0) return false;
  if (isConversion) return flags === 0 && length === CONVERSION_BYTES;
  const labelBytes = length - (flags === LOCK_TAKES_PERMITS ? LOCK_PERMITS_LABEL : LOCK_LABEL);
  if (labelBytes < 0 || labelBytes > LABEL_BYTES_MAX) return false;
  if (flags === LOCK_TAKES_PERMITS) return mode === LockMode.concurrentWrite && areValidPermits(bytes, start);
  return flags === 0 || flags === LOCK_SKIPS_GRACE || (flags === LOCK_STEALS && mode === LockMode.exclusive);
}

/** A request for permits has no flow, because it waits for any holder, and deadlock detection assumes all holders. */
function areValidPermits(bytes: Uint8Array, start: number): boolean {
  const permits = readU16(bytes, start + LOCK_PERMITS);
  const limit = readU16(bytes, start + LOCK_LIMIT);
  return permits >= 1 && permits <= limit && limit <= PERMITS_MAX && readU32(bytes, start + LOCK_FLOW) === 0;
}
