/**
 * A write of a client: where its fields lie, what its flags mean, what may stand behind its key. Every write has one fixed
 * part, so that routing, deduplication and the replicated log treat all alike:
 *
 * PUTK CASK DELK INCR TTLK LCKK ULKK CNCL WANT
 *   timeLeftMs u32
 *   attachment: epoch u32, operation u32     the committed entry by which the session attached to the partition (R22)
 *   sequence u32 | mark u32                  of this request; lowest sequence still unanswered
 *   flags u8
 *   span u48                                 PUTK CASK TTLK, ULKK that stores, INCR that makes the key: time to live in ms,
 *                                            0 none; LCKK: longest wait in ms, 0 none
 *   revision: epoch u32, operation u32       the condition (PUTK CASK DELK TTLK) or the fencing token (ULKK, WANT, LCKK that
 *   converts)
 *   keyLength u16 | key
 *   payload                                  see `Payload`
 *   fence                                    with `fenced`, PUTK CASK DELK INCR TTLK
 *   sequence of the grant u32                with `namesGrant`, ULKK
 *
 * The log keeps it from the attachment on, as it came (replication/entry-layout.ts). So `start` is, here and wherever fields
 * are read, the place of the time left, which of an entry is no longer there.
 */
import { copyBytes, readI32, readU16, readU32, writeU16, writeU32, writeU48 } from '../base/bytes.ts';
import { LOCK_MODES, LockMode } from '../base/lock-mode.ts';
import type { FrameWriter } from './frame-writer.ts';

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

export const WriteFlag = {
  /** Only if the key has the named revision; revision 0 means absent. */
  ifRevision: 1,
  /** The payload is an upload number u32 and a length u32: the value was sent before in STGE frames. */
  uploaded: 2,
  /** The write counts only under a lock, which stands behind the payload. */
  fenced: 4,
  /** LCKK: the value of the key is to come with the grant. */
  wantsValue: 8,
  /** ULKK: the payload is a value that is stored with the release. */
  store: 16,
  /** ULKK: the last four bytes are the sequence of the request that was granted: one of several under one token. */
  namesGrant: 32,
  /** ULKK: the lease had run out at its holder: a loss, not a release. */
  givenBack: 64,
  /** No other attempt of this request can still arrive, so the primary may reject it without a log entry (R24). */
  onlyAttempt: 128,
} as const;

/** Span of a TTLK that leaves the time to live as it is: it only looks whether the key is there. */
export const SPAN_AS_IT_IS: number = 2 ** 48 - 1;

/** What the span of a WANT says. */
export const WantSpan = {
  /** Tell who waits, from now on. */
  watch: 0,
  /** Only say whether it is held. */
  ask: 1,
} as const;

/** Longest wait that means "for ever". */
export const WAIT_FOREVER: number = 2 ** 48 - 1;

// ---- writing

/** What a client gives of a write beside its key. */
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

/** Encodes a write up to its key; the payload follows with the writer's own fields, then `end()`. */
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
  const { buffer, length: at } = writer;
  writeU32(buffer, at, timeLeftMs);
  writeU32(buffer, at + WRITE_ATTACH_EPOCH, write.attachEpoch);
  writeU32(buffer, at + WRITE_ATTACH_OPERATION, write.attachOperation);
  writeU32(buffer, at + WRITE_SEQUENCE, write.sequence);
  writeU32(buffer, at + WRITE_LOWEST_UNANSWERED, lowestUnanswered);
  buffer[at + WRITE_FLAGS] = write.flags;
  writeU48(buffer, at + WRITE_SPAN, write.span);
  writeU32(buffer, at + WRITE_EPOCH, write.epoch);
  writeU32(buffer, at + WRITE_OPERATION, write.operation);
  writeU16(buffer, at + WRITE_KEY_LENGTH, keyLength);
  copyBytes(key, 0, keyLength, buffer, at + WRITE_KEY);
  writer.length = at + WRITE_KEY + keyLength;
}

// ---- checking

/** What stands behind the key. */
export const Payload = {
  /** DELK, TTLK */
  none: 0,
  /** PUTK, CASK: the value; with `uploaded` upload number u32 | length u32 */
  value: 1,
  /** INCR: i64 */
  summand: 2,
  /** LCKK: nothing, or as below */
  lock: 3,
  /** ULKK: nothing; with `store` as `value` */
  release: 4,
  /** CNCL, WANT: u32, of the wait, of the grant */
  sequence: 5,
} as const;

/** By payload: its bytes, where it is no value. */
const PAYLOAD_BYTES: readonly number[] = [0, 0, 8, 0, 0, 4];
const UPLOAD_REFERENCE_BYTES = 8;
const GRANT_SEQUENCE_BYTES = 4;
const FENCE_TAIL_BYTES = 10;

export function hasFlag(bytes: Uint8Array, start: number, flag: number): boolean {
  return ((bytes[start + WRITE_FLAGS] as number) & flag) !== 0;
}

/** Clears `onlyAttempt` in a request that is forwarded to a node older than version 5. */
export function clearOnlyAttempt(bytes: Uint8Array, start: number): void {
  bytes[start + WRITE_FLAGS] = (bytes[start + WRITE_FLAGS] as number) & ~WriteFlag.onlyAttempt;
}

/** Where the key ends that a write names. */
export function keyEndOf(bytes: Uint8Array, start: number): number {
  return start + WRITE_KEY + readU16(bytes, start + WRITE_KEY_LENGTH);
}

/** Whether it brings a value with it, of any length. */
export function hasValue(payload: number, bytes: Uint8Array, start: number): boolean {
  const { uploaded, store } = WriteFlag;
  if (payload === Payload.value) return !hasFlag(bytes, start, uploaded);
  return payload === Payload.release && ((bytes[start + WRITE_FLAGS] as number) & (store | uploaded)) === store;
}

/**
 * Whether `bytes[start, end)` is laid out as a write with that payload: −1, it is not; else how many bytes the payload has beyond
 * those that it must have. With a value these are its length. Anything else must have none where a client asks; entries of peers
 * are taken with them.
 */
export function payloadExcess(payload: number, bytes: Uint8Array, start: number, end: number): number {
  if (end - start < WRITE_KEY) return -1;
  const keyEnd = keyEndOf(bytes, start);
  const fence = hasFlag(bytes, start, WriteFlag.fenced) ? fenceLength(bytes, keyEnd, end) : 0;
  if (keyEnd === start + WRITE_KEY || keyEnd > end || fence < 0) return -1;
  if (payload === Payload.lock) return isLockPayload(bytes, keyEnd, end, converts(bytes, start)) ? 0 : -1;
  const needed = bytesNeeded(payload, bytes[start + WRITE_FLAGS] as number);
  return Math.max(-1, end - keyEnd - fence - needed);
}

function bytesNeeded(payload: number, flags: number): number {
  const { uploaded, store, namesGrant } = WriteFlag;
  const reference = (flags & uploaded) === 0 ? 0 : UPLOAD_REFERENCE_BYTES;
  if (payload === Payload.value) return reference;
  if (payload !== Payload.release) return PAYLOAD_BYTES[payload] as number;
  if ((flags & (store | uploaded)) === uploaded) return Number.POSITIVE_INFINITY; // a value, and not stored
  return reference + ((flags & namesGrant) === 0 ? 0 : GRANT_SEQUENCE_BYTES);
}

// ---- a value that was uploaded before

/** Number of the upload that a write names, of which the layout was checked. */
export function uploadIn(bytes: Uint8Array, start: number): number {
  return readU32(bytes, keyEndOf(bytes, start));
}

export function renameUpload(bytes: Uint8Array, start: number, upload: number): void {
  writeU32(bytes, keyEndOf(bytes, start), upload);
}

// ---- a release

/** The sequence of the grant that a release names, which ends at `end`; the rest ends where it begins. */
export function grantSequence(bytes: Uint8Array, end: number): number {
  return readI32(bytes, end - GRANT_SEQUENCE_BYTES);
}

export function grantSequenceStart(end: number): number {
  return end - GRANT_SEQUENCE_BYTES;
}

/*
 * ---- a fence: the write counts only while a lock is held under a token (L9)
 *
 *   lock key | token: epoch u32, operation u32 | lockKeyLength u16
 *
 * Without a lock key it is the lock of the key that is written. Both are in one partition, so that each replica can tell.
 */

/** Bytes of the fence that ends at `end` and begins no sooner than `from`; −1: there is none that fits. */
export function fenceLength(bytes: Uint8Array, from: number, end: number): number {
  if (end - from < FENCE_TAIL_BYTES) return -1;
  const length = FENCE_TAIL_BYTES + readU16(bytes, end - 2);
  return length <= end - from ? length : -1;
}

/** Where the lock key of a fence ends; it begins where the fence does. */
export function lockKeyEnd(end: number): number {
  return end - FENCE_TAIL_BYTES;
}

export function fenceEpoch(bytes: Uint8Array, end: number): number {
  return readU32(bytes, end - 10);
}

export function fenceOperation(bytes: Uint8Array, end: number): number {
  return readI32(bytes, end - 6);
}

/** What follows the lock key. */
export function fenceTail(token: bigint, lockKeyLength: number): Uint8Array {
  const tail = new Uint8Array(FENCE_TAIL_BYTES);
  writeU32(tail, 0, Number((token >> 32n) & 0xffff_ffffn));
  writeU32(tail, 4, Number(token & 0xffff_ffffn));
  writeU16(tail, 8, lockKeyLength);
  return tail;
}

/*
 * ---- what LCKK says of the lock behind its key, when it is not simply exclusive
 *
 *   mode u8 | flow u32 | delayMs u32 | label …         a request; `flow`: its number × 2, + 1 if it holds another lock
 *   mode u8 | sequence u32                             with a token: the grant that is to be converted
 */
export const LOCK_MODE = 0;
export const LOCK_FLOW = 1;
export const LOCK_DELAY = 5;
export const LOCK_LABEL = 9;
const CONVERSION_BYTES = 5;
export const LABEL_BYTES_MAX = 255;

const utf8 = new TextEncoder();

export function lockPayload(mode: number, flow: number, delayMs: number, label: string): Uint8Array {
  const text = utf8.encode(label);
  const payload = new Uint8Array(LOCK_LABEL + text.length);
  payload[LOCK_MODE] = mode;
  writeU32(payload, LOCK_FLOW, flow);
  writeU32(payload, LOCK_DELAY, delayMs);
  payload.set(text, LOCK_LABEL);
  return payload;
}

export function conversionPayload(mode: number, sequence: number): Uint8Array {
  const payload = new Uint8Array(CONVERSION_BYTES);
  payload[LOCK_MODE] = mode;
  writeU32(payload, LOCK_FLOW, sequence);
  return payload;
}

/** Whether an LCKK names a token: it asks for another mode. */
export function converts(bytes: Uint8Array, start: number): boolean {
  return readI32(bytes, start + WRITE_OPERATION) !== 0;
}

/** The mode that an LCKK asks for whose key ends at `keyEnd`. */
export function modeAsked(bytes: Uint8Array, keyEnd: number, end: number): number {
  return keyEnd === end ? LockMode.exclusive : (bytes[keyEnd + LOCK_MODE] as number);
}

/** The lock-delay that such a request asks for, in milliseconds. */
export function delayAsked(bytes: Uint8Array, start: number, keyEnd: number, end: number): number {
  return keyEnd === end || converts(bytes, start) ? 0 : readU32(bytes, keyEnd + LOCK_DELAY);
}

/** Whether `bytes[start, end)` is what may stand behind the key. */
function isLockPayload(bytes: Uint8Array, start: number, end: number, isConversion: boolean): boolean {
  const length = end - start;
  if (length === 0) return !isConversion;
  if ((bytes[start + LOCK_MODE] as number) >= LOCK_MODES) return false;
  return isConversion ? length === CONVERSION_BYTES : length >= LOCK_LABEL && length <= LOCK_LABEL + LABEL_BYTES_MAX;
}
