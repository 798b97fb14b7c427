/** Validates reply frames, and decodes them into the results that client methods return. */
import { readBigU64, readI32, readU16, readU32, readU48 } from '../../base/bytes.ts';
import { KeyvalError, withStackLimit } from '../../errors.ts';
import * as codec from '../../protocol/client-codec.ts';
import { copyValueStart, isCopy } from '../../protocol/copy-codec.ts';
import { EXPORTED_TEXT } from '../../protocol/export-codec.ts';
import type { FrameDecoder } from '../../protocol/frame-decoder.ts';
import * as op from '../../protocol/opcode.ts';
import { WriteFlag } from '../../protocol/write.ts';
import { isMarker, MARKER_BYTES } from '../input/cached-markers.ts';
import type { Codec } from '../input/codecs.ts';
import type { Operation } from '../requests/operation.ts';
import type { AssembledValue } from './fragmented-replies.ts';

/** The result types into which a reply can be decoded. Each request selects one. */
export const Shape = {
  value: 0,
  entry: 1,
  revision: 2,
  found: 3,
  swap: 4,
  sum: 5,
  /** The value's raw bytes and revision. The bytes are decoded later, on demand. */
  content: 6,
  nothing: 7,
  /** A copy of the reply body. */
  raw: 8,
  /** The header and the complete text of an export page (XPRD). */
  page: 20,
  /** The value's size, revision and TTL, for a read (GETK) that may omit the value with an `OmitFlag`. */
  outline: 21,
  /** A copy of the body of a read or write reply (GOTK, DONE), which the caller decodes. */
  body: 22,
} as const;

/** A key's value and metadata, as returned by `getEntry`. */
export interface Entry<V> {
  /** The value, decoded with the client's codec. It is null while the key holds the placeholder of `cached`. */
  readonly value: V;
  /** The revision of the write that set this value. Pass it to `cas` or as `ifRevision` to make a write conditional. */
  readonly revision: bigint;
  /** The remaining time to live in milliseconds, or null if the key does not expire. */
  readonly ttlMs: number | null;
  /**
   * For a `stale` or `cached` read, an upper bound on how outdated the value is, in milliseconds, or Infinity if the
   * node has no bound. Null for `strict` and `lease` reads, which return the latest value.
   */
  readonly staleMs: number | null;
}

/** An entry together with the size of its value in bytes. `value` is null if the reply did not include the value. */
export interface Outline<V> extends Omit<Entry<V | null>, 'staleMs'> {
  readonly size: number;
}

/** The result of a compare-and-set with `cas`. */
export interface SwapResult {
  /** True if the revision matched and the value was written. */
  readonly ok: boolean;
  /** The key's revision after the call, or 0n if the key does not exist. */
  readonly revision: bigint;
}

/**
 * Decodes a reply that has no dedicated decoder. Returns a copy of the body for `Shape.raw`, and undefined otherwise.
 */
export function readOther(frame: FrameDecoder, shape: number): Uint8Array | undefined {
  return shape === Shape.raw ? bodyOf(frame) : undefined;
}

/** Returns true if the value of a read reply (GOTK) follows in separate chunks. */
export function isFragmented(frame: FrameDecoder): boolean {
  return ((frame.buffer[frame.bodyStart] as number) & codec.GotFlag.fragmented) !== 0;
}

/** A page of an export: the reply header, and the text, which may have arrived in chunks. */
export interface PageReply {
  readonly head: Uint8Array;
  readonly text: Uint8Array;
}

/**
 * Decodes a read reply (GOTK) or export page into the result type that `shape` selects. A value or entry is null if the
 * key does not exist.
 */
export function readGot<V>(
  frame: FrameDecoder,
  shape: number,
  decode: Codec<V>,
): V | Entry<V> | PageReply | Content | Uint8Array | null {
  const { buffer, bodyStart, bodyEnd } = frame;
  if (shape === Shape.page) {
    const body = buffer.slice(bodyStart, bodyEnd);
    return { head: body, text: body.subarray(EXPORTED_TEXT) };
  }
  const flags = buffer[bodyStart] as number;
  if (shape === Shape.body) return bodyOf(frame);
  if (shape === Shape.content) return contentIn(buffer, bodyStart, bodyEnd);
  if ((flags & codec.GotFlag.value) === 0) return null;
  const at = bodyStart + ((flags & codec.GotFlag.stale) === 0 ? codec.GOT_VALUE : codec.GOT_STALE_VALUE);
  // Comparing the length here saves nearly every get a call.
  const isHidden = bodyEnd - at === MARKER_BYTES && !decode.isRaw && isMarker(buffer, at, bodyEnd);
  const value = isHidden ? (null as V) : decode.decode(buffer, at, bodyEnd);
  return shape === Shape.value ? value : entryOf(buffer, bodyStart, value);
}

/** Decodes a value that was reassembled from chunks into the result type that `shape` selects. */
export function readAssembled<V>(
  assembled: AssembledValue,
  shape: number,
  decode: Codec<V>,
): V | Entry<V> | PageReply | Content {
  if (shape === Shape.page) return { head: assembled.head, text: assembled.value };
  if (shape === Shape.content) return { bytes: assembled.value, revision: readBigU64(assembled.head, codec.GOT_EPOCH) };
  const value = decode.decode(assembled.value, 0, assembled.value.length);
  return shape === Shape.value ? value : entryOf(assembled.head, 0, value);
}

/**
 * Decodes the cached copy of a key (a COPY body) in `bytes[start, end)`. A caller that has cached the bytes passes the
 * copy's current age and remaining TTL.
 */
export function readCopy<V>(
  bytes: Uint8Array,
  start: number,
  end: number,
  shape: number,
  decode: Codec<V>,
  staleMs: number = readU32(bytes, start + codec.GOT_AGE),
  ttlMs: number = readU48(bytes, start + codec.GOT_TTL),
): V | Entry<V> | null {
  if (((bytes[start] as number) & codec.GotFlag.value) === 0) return null;
  const at = copyValueStart(bytes, start);
  const isHidden = end - at === MARKER_BYTES && !decode.isRaw && isMarker(bytes, at, end);
  const value = isHidden ? (null as V) : decode.decode(bytes, at, end);
  if (shape === Shape.value) return value;
  return { value, revision: readBigU64(bytes, start + codec.GOT_EPOCH), ttlMs: ttlMs === 0 ? null : ttlMs, staleMs };
}

/**
 * Decodes the size, revision and TTL from a read reply (GOTK), and the value too if it is inline. Returns null if the
 * key does not exist.
 * @throws KeyvalError KV_BAD_FRAME if the reply has neither the value nor its length.
 */
export function readOutline<V>({ buffer, bodyStart, bodyEnd }: FrameDecoder, decode: Codec<V>): Outline<V> | null {
  const flags = buffer[bodyStart] as number;
  if ((flags & codec.GotFlag.value) === 0) return null;
  const at = bodyStart + ((flags & codec.GotFlag.stale) === 0 ? codec.GOT_VALUE : codec.GOT_STALE_VALUE);
  const { revision, ttlMs } = entryOf(buffer, bodyStart, null);
  if ((flags & (codec.GotFlag.fragmented | codec.GotFlag.apart)) === 0)
    return { value: decode.decode(buffer, at, bodyEnd), size: bodyEnd - at, revision, ttlMs };
  if (bodyEnd < at + 4)
    throw new KeyvalError('KV_BAD_FRAME', 'malformed read reply: the length of the value is missing');
  return { value: null, size: readU32(buffer, at), revision, ttlMs };
}

function entryOf<V>(body: Uint8Array, start: number, value: V): Entry<V> {
  const ttlMs = readU48(body, start + codec.GOT_TTL);
  const revision = readBigU64(body, start + codec.GOT_EPOCH);
  return { value, revision, ttlMs: ttlMs === 0 ? null : ttlMs, staleMs: ageIn(body, start) };
}

function ageIn(body: Uint8Array, start: number): number | null {
  if (((body[start] as number) & codec.GotFlag.stale) === 0) return null;
  const ageMs = readU32(body, start + codec.GOT_AGE);
  return ageMs === codec.AGE_UNKNOWN ? Number.POSITIVE_INFINITY : ageMs;
}

/**
 * Decodes a write reply (DONE) into the result of `put`, `delete`, `cas` or `incr`.
 * @throws KeyvalError KV_CONFLICT if the write's condition was not met, except for `cas`, which reports that in its
 *   result.
 */
export function readDone(frame: FrameDecoder, shape: number): unknown {
  const { buffer, bodyStart } = frame;
  const applied = buffer[bodyStart + codec.DONE_OUTCOME] === codec.DoneOutcome.applied;
  switch (shape) {
    case Shape.swap:
      return { ok: applied, revision: readBigU64(buffer, bodyStart + codec.DONE_EPOCH) } satisfies SwapResult;
    case Shape.sum:
      return (
        (BigInt(readI32(buffer, bodyStart + codec.DONE_PAYLOAD)) << 32n) |
        BigInt(readU32(buffer, bodyStart + codec.DONE_PAYLOAD + 4))
      );
    case Shape.body:
      return bodyOf(frame);
    case Shape.nothing:
      return undefined;
    default:
      if (!applied) throw conflict(readBigU64(buffer, bodyStart + codec.DONE_EPOCH));
  }
  if (shape === Shape.found) return readI32(buffer, bodyStart + codec.DONE_EPOCH) !== 0;
  return readBigU64(buffer, bodyStart + codec.DONE_EPOCH);
}

function conflict(revision: bigint): KeyvalError {
  const what = revision === 0n ? 'the key is absent' : `the key has revision ${revision}`;
  return withStackLimit(0, () => new KeyvalError('KV_CONFLICT', `the condition does not hold: ${what}`, { revision }));
}

/** A decoded lock grant (LKDK): the fencing token, and the key's value at the time of the grant (L8). */
export interface Grant {
  readonly token: bigint;
  /** The key's value and revision, or null if the grant did not include them and they must be read separately. */
  readonly content: Content | null;
  /** True if the content was omitted because the key has a change that is not in the durable store yet (S11). */
  readonly awaitsStore: boolean;
  /** The slots of a semaphore that were granted (C24). */
  readonly slots?: readonly number[];
}

/** A key's undecoded value and revision. If the key does not exist, `bytes` is null and `revision` is 0n. */
export interface Content {
  readonly bytes: Uint8Array | null;
  readonly revision: bigint;
}

export function readGrant({ buffer, bodyStart, bodyEnd }: FrameDecoder): Grant {
  const token = readBigU64(buffer, bodyStart + codec.LOCKED_EPOCH);
  const at = bodyStart + codec.LOCKED_GOT;
  if (bodyEnd > at && buffer[at] === codec.GotFlag.slots) {
    const slots = Array.from({ length: (bodyEnd - at - 1) >>> 1 }, (_, index) => readU16(buffer, at + 1 + 2 * index));
    return { token, content: null, awaitsStore: false, slots };
  }
  if (bodyEnd - at >= codec.GOT_VALUE) return { token, content: contentIn(buffer, at, bodyEnd), awaitsStore: false };
  return { token, content: null, awaitsStore: bodyEnd > at + 1 && buffer[at + 1] === 1 };
}

/** Decodes the value and revision from the fields of a read reply (GOTK) that start at offset `at`. */
function contentIn(buffer: Uint8Array, at: number, end: number): Content {
  const isThere = ((buffer[at + codec.GOT_FLAGS] as number) & codec.GotFlag.value) !== 0;
  const revision = readBigU64(buffer, at + codec.GOT_EPOCH);
  return { bytes: isThere ? buffer.slice(at + codec.GOT_VALUE, end) : null, revision };
}

/** Returns the member index of the primary named in a redirect (MOVD), or NO_MEMBER if it names none. */
export function readMoved(frame: FrameDecoder): number {
  return readU16(frame.buffer, frame.bodyStart + codec.MOVED_MEMBER);
}

/** Returns true if a redirect (MOVD) reports that the node may already have appended the request to its log. */
export function movedUnknown(frame: FrameDecoder): boolean {
  return ((frame.buffer[frame.bodyStart + codec.MOVED_FLAGS] as number) & codec.MovedFlag.unknown) !== 0;
}

export function bodyOf(frame: FrameDecoder): Uint8Array {
  return frame.buffer.slice(frame.bodyStart, frame.bodyEnd);
}

const SUM_BYTES = 8;
/** The length of a redirect (MOVD), which ends with its flags byte. */
const MOVED_BYTES = codec.MOVED_FLAGS + 1;

/**
 * Validates that a reply has an opcode and a minimum length that match its request. The client closes the connection to
 * a node that sends an invalid reply.
 */
export function isReplyTo(operation: Operation, frame: FrameDecoder): boolean {
  const bytes = frame.bodyEnd - frame.bodyStart;
  switch (frame.opcode) {
    case op.GOTK:
      return operation.opcode === op.GETK && bytes >= codec.GOT_VALUE && isAsFreshAsRequested(operation, frame, bytes);
    case op.DONE:
      if (isEarlyRequest(operation, frame)) return bytes >= codec.DONE_PAYLOAD;
      return (operation.row.reply === op.DONE || operation.isLogged) && bytes >= doneBytes(operation, frame);
    case op.COPY:
      return operation.isCached && isCopy(frame.buffer, frame.bodyStart, frame.bodyEnd);
    case op.WAIT:
      return operation.opcode === op.LCKK;
    case op.FRAG:
      return (operation.opcode === op.GETK || operation.opcode === op.XPRT) && bytes >= codec.FRAG_BYTES;
    case op.MOVD:
      return bytes >= MOVED_BYTES;
    case op.FAIL:
      return true;
    default:
      return frame.opcode === operation.row.reply && bytes >= operation.row.replyBytesMin;
  }
}

/**
 * Returns false if a reply is marked as stale although the request was not a `stale` read, or if it lacks the value's
 * age.
 */
function isAsFreshAsRequested(operation: Operation, frame: FrameDecoder, bytes: number): boolean {
  const isStale = ((frame.buffer[frame.bodyStart] as number) & codec.GotFlag.stale) !== 0;
  return !isStale || (operation.isStale && bytes >= codec.GOT_STALE_VALUE);
}

/** Returns true if a DONE reply reports that the request has overtaken one that it must follow (R29, R32). */
export function isEarlyRequest({ flags, isLogged, wave }: Operation, { buffer, bodyStart }: FrameDecoder): boolean {
  return (
    (isLogged || wave !== null || (flags & WriteFlag.follows) !== 0) &&
    buffer[bodyStart + codec.DONE_OUTCOME] === codec.DoneOutcome.early
  );
}

/** Returns the minimum length of a write reply (DONE). A successful increment has the new value after the revision. */
function doneBytes(operation: Operation, frame: FrameDecoder): number {
  if (operation.opcode === op.ATOM || operation.opcode === op.RATE || operation.opcode === op.RSRV)
    return operation.row.replyBytesMin;
  const applied = frame.buffer[frame.bodyStart + codec.DONE_OUTCOME] === codec.DoneOutcome.applied;
  return operation.shape === Shape.sum && applied ? codec.DONE_PAYLOAD + SUM_BYTES : codec.DONE_PAYLOAD;
}
