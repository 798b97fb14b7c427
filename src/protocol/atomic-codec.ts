/**
 * The operations of a transaction. ATOM commits them in one log entry (C1), and MGET reads keys at one instant (C3):
 *
 *   ATOM        the common write layout (write.ts), whose payload is `operations`
 *   MGET        timeLeftMs u32 | flags u8 | keyLength u16 | key | operations
 *   operations  count u16 | operation × count
 *   operation   kind u8 | keyLength u16 | argumentLength u32 | key | argument
 *
 * The key in the header of either request only selects the partition. The replies are:
 *
 *   DONE   1 u8 | revision u64 | sum of the first increment i64
 *          With the flag `reportsKeys`, one bit for each operation follows, which is set if its key existed
 *   MGOT   1 u8 | applied revision u64 | (revision u64 | valueLength u32 | value) for one or more of the gets, in order
 *          where a `getEntry` has deadline u48 | ttlMs u48 before its value, and omits or cuts a value above its limit
 *          After checks that allow expiry, the values follow (index u16) for each such key that is gone | 0xffff
 *   both   0 u8 | revision of the key u64 | `AtomicFailure` u32 | index of the operation u32
 */

import { compareBytes } from '../base/byte-order.ts';
import { ByteWriter } from '../base/byte-writer.ts';
import { hashBytes, readU16, readU32, readU48, writeU16, writeU32 } from '../base/bytes.ts';
import { INLINE_VALUE_BYTES_MAX } from './limits.ts';
import {
  hasValidParts,
  PATCH_KEEPS_TTL,
  PATCH_NEW_LENGTH,
  PATCH_OLD_LENGTH,
  PATCHED_BYTES_MAX,
} from './patch-codec.ts';
import { changesKey, type KeyCursor, type KeyList, NO_VALUE } from './request-keys.ts';

/** The kinds of operations, with the layout of their argument. */
export const AtomicKind = {
  /** revision u64, where 0 requires that the key does not exist */
  checkRevision: 1,
  /** value */
  checkValue: 2,
  /** empty */
  checkExists: 3,
  /** empty; only in MGET */
  get: 4,
  /** ttlMs u48 | value */
  put: 5,
  /** value */
  putEphemeral: 6,
  /** empty */
  remove: 7,
  /** ttlMs u48 | amount i64 | minimum i64 | maximum i64 */
  increment: 8,
  /** message; the key is the name of a channel (C31) */
  publish: 9,
  /** revision u64 | deadline u48, as `getEntry` returned them (C44) */
  checkEntry: 10,
  /** empty or valueBytesMax u32; only in MGET */
  getEntry: 11,
  /** value; the key retains its TTL */
  putKeepingTtl: 12,
  /** ttlMs u48, where 0 removes the TTL; it has no effect if the key does not exist */
  expire: 13,
  /** Builds a value from parts of the old one (patch-codec.ts). */
  patch: 14,
  // The next two kinds also pass if the key is gone and the deadline has passed (C44).
  /** revision u64 | deadline u48; otherwise like `checkRevision` */
  checkRevisionOrExpired: 15,
  /** revision u64 | deadline u48; otherwise like `checkEntry` */
  checkEntryOrExpired: 16,
  /** Like `getEntry`, but an absent key has a token in place of its deadline, which `checkEntry` checks (C52). */
  getTracked: 17,
} as const;

/** Returns true if an operation of this kind has an effect: it changes a key or publishes a message. */
export function isWriteKind(kind: number): boolean {
  const isRead = kind === AtomicKind.checkEntry || kind === AtomicKind.getEntry || kind > AtomicKind.patch;
  return kind > AtomicKind.get && !isRead;
}

/** Returns true for a check that a key passes by expiring. */
export function allowsExpiry(kind: number): boolean {
  return kind === AtomicKind.checkRevisionOrExpired || kind === AtomicKind.checkEntryOrExpired;
}

/** Ends the list of expired keys in an MGOT. */
export const EXPIRED_END = 0xffff;

export function isGetKind(kind: number): boolean {
  return kind === AtomicKind.get || kind === AtomicKind.getEntry || kind === AtomicKind.getTracked;
}

/** The reasons why an operation prevents a transaction from committing. */
export const AtomicFailure = {
  check: 1,
  notInteger: 2,
  /** The sum of an increment is outside its minimum and maximum. */
  outOfRange: 3,
  /** The key is or would become ephemeral, and the fence is not the exclusive lock on that key (C19, C20). */
  notHolder: 4,
  /** The holder tried to make its ephemeral key persistent (C20). */
  isEphemeral: 5,
  /** An ephemeral put found a persistent key (C20). */
  isPersistent: 6,
} as const;

export interface AtomicLimits {
  /** The maximum number of checks and gets in one request, and also the maximum number of writes and messages. */
  readonly operations: number;
  /** The maximum size of the encoded operations. */
  readonly bytes: number;
  /** The maximum size of a message, or of a value that is not ephemeral. */
  readonly valueBytes: number;
}

// The size of a small transaction, to which the gateways limit their batches. The last also limits an ephemeral value.
export const ATOMIC_OPERATIONS_MAX = 128;
export const ATOMIC_BYTES_MAX: number = 1024 * 1024;
export const ATOMIC_VALUE_BYTES_MAX: number = INLINE_VALUE_BYTES_MAX;
/** The limits for clients. The operations fit a client's frame together with the longest key and fence. */
export const ATOMIC_LIMITS: AtomicLimits = { operations: 4096, bytes: 1792 * 1024, valueBytes: 1024 * 1024 };
/**
 * The limits for the Redis gateway. They allow for 4 MiB of values in 10,000 checked keys with names of 128 bytes.
 * Other clients cannot use them, because only the gateway paces such transactions (X14).
 */
export const BULK_LIMITS: AtomicLimits = { ...ATOMIC_LIMITS, operations: 10_240, bytes: 7 * 1024 * 1024 };

export const ATOMIC_COUNT_BYTES = 2;
export const OPERATION_HEAD_BYTES = 7;
export const TTL_BYTES = 6;
export const VALUE_LIMIT_BYTES = 4;
/** A get with a limit returns this much of a longer value, which shows its Redis type (Y3). */
export const VALUE_PREFIX_BYTES = 14;
export const INCREMENT_AMOUNT = 6;
export const INCREMENT_MIN = 14;
export const INCREMENT_MAX = 22;
export const INCREMENT_BYTES = 30;
/** The offsets in a reply. A successful MGOT has its values at `FAILED_REASON`. */
export const FAILED_REASON = 9;
export const FAILED_INDEX = 13;
export const FAILED_BYTES = 17;
/** The offsets in the result of a get, after its revision. A `getEntry` has its value at `ENTRY_VALUE`. */
export const ENTRY_SIZE = 8;
export const ENTRY_HEAD_BYTES = 12;
export const ENTRY_VALUE = 24;
/** The offset of the bits in the DONE of a transaction that reports its keys. */
export const EXISTED_BITS = 17;
/** The cluster version with the tokens of absent keys (C52), and transactions that report their keys (C53). */
export const EXACT_REPLIES_VERSION = 10;

/** The exclusive upper limit for a TTL, so that the deadline fits 48 bits. */
const TTL_MS_LIMIT = 2 ** 47 + 1;

/** A cursor over encoded operations. It stops at the first operation that is truncated. */
export class AtomicReader implements KeyCursor {
  readonly checksEphemeral = true;
  bytes: Uint8Array = new Uint8Array(0);
  /** The position of the current operation in the list. */
  index = -1;
  kind = 0;
  keyStart = 0;
  /** The end of the key, which is also the start of the argument. */
  keyEnd = 0;
  /** The end of the argument. */
  end = 0;
  #count = 0;
  #limit = 0;

  reset(bytes: Uint8Array, start: number, limit: number): this {
    this.bytes = bytes;
    this.index = -1;
    this.end = start + ATOMIC_COUNT_BYTES;
    this.#count = this.end <= limit ? readU16(bytes, start) : 0;
    this.#limit = limit;
    return this;
  }

  /** Moves to the complete operation at an offset. */
  seek(bytes: Uint8Array, offset: number): this {
    this.bytes = bytes;
    this.index = -1;
    this.end = offset;
    this.#count = 1;
    this.#limit = bytes.length;
    this.next();
    return this;
  }

  /** Moves to the next operation. Returns false if there is none. */
  next(): boolean {
    const { bytes, end: at } = this;
    if (this.index + 1 >= this.#count || at + OPERATION_HEAD_BYTES > this.#limit) return false;
    const keyEnd = at + OPERATION_HEAD_BYTES + readU16(bytes, at + 1);
    const end = keyEnd + readU32(bytes, at + 3);
    if (end > this.#limit) return false;
    this.index += 1;
    this.kind = bytes[at] as number;
    this.keyStart = at + OPERATION_HEAD_BYTES;
    this.keyEnd = keyEnd;
    this.end = end;
    return true;
  }

  /** True if at least one operation was announced, all have been read, and no bytes remain. */
  get isAtEnd(): boolean {
    return this.index >= 0 && this.index + 1 === this.#count && this.end === this.#limit;
  }

  /** True if the operation has an effect: it changes a key or publishes a message. */
  get isWrite(): boolean {
    return isWriteKind(this.kind);
  }

  /**
   * True if the operation reads its key. An increment and a patch count as reads, because their outcome depends on the
   * value.
   */
  get isRead(): boolean {
    return !this.isWrite || this.kind === AtomicKind.increment || this.kind === AtomicKind.patch;
  }

  /** True for a check that an absent key has not been written since `getTracked` has read it (C52). */
  get checksToken(): boolean {
    const { bytes, kind, keyEnd } = this;
    return kind === AtomicKind.checkEntry && readU32(bytes, keyEnd) === 0 && readU48(bytes, keyEnd + 8) !== 0;
  }

  get isChannel(): boolean {
    return this.kind === AtomicKind.publish;
  }

  get neverGrows(): boolean {
    return this.kind === AtomicKind.patch && this.valueBytes <= readU32(this.bytes, this.keyEnd + PATCH_OLD_LENGTH);
  }

  /** The TTL of a put, increment, expire or patch. It is 0 if a patch retains the key's TTL. */
  get ttlMs(): number {
    return this.keepsTtl ? 0 : readU48(this.bytes, this.keyEnd);
  }

  get keepsTtl(): boolean {
    if (this.kind === AtomicKind.patch) return readU48(this.bytes, this.keyEnd) === PATCH_KEEPS_TTL;
    return this.kind === AtomicKind.putKeepingTtl;
  }

  get valueBytes(): number {
    if (this.kind === AtomicKind.patch) return readU32(this.bytes, this.keyEnd + PATCH_NEW_LENGTH);
    const hasValue = changesKey(this) && this.kind !== AtomicKind.remove && this.kind !== AtomicKind.expire;
    return hasValue ? this.end - this.keyEnd : NO_VALUE;
  }
}

const reader = new AtomicReader();

/**
 * Returns a cursor over the operations that start at `bytes[start]` and end no later than `limit`. All callers share one
 * cursor, so it is valid only until the next call.
 */
export function operationsIn(bytes: Uint8Array, start: number, limit: number): AtomicReader {
  return reader.reset(bytes, start, limit);
}

/** Returns the total length of the values that the patches among the valid operations at `bytes[start]` build. */
export function patchedBytesIn(bytes: Uint8Array, start: number, limit: number): number {
  let total = 0;
  for (const operation = operationsIn(bytes, start, limit); operation.next();)
    if (operation.kind === AtomicKind.patch) total += operation.valueBytes;
  return total;
}

/** Returns whether the valid operations at `bytes[start]` exceed ATOMIC_LIMITS. */
export function isBulk(bytes: Uint8Array, start: number, limit: number): boolean {
  if (limit - start <= ATOMIC_LIMITS.bytes && readU16(bytes, start) <= ATOMIC_LIMITS.operations) return false;
  const operation = operationsIn(bytes, start, limit);
  let writes = 0;
  while (operation.next()) if (operation.isWrite) writes += 1;
  const reads = operation.index + 1 - writes;
  return Math.max(writes, reads) > ATOMIC_LIMITS.operations || operation.end - start > ATOMIC_LIMITS.bytes;
}

/** Writes the head of an operation, and returns the offset of its key. */
export function writeOperationHead(
  bytes: Uint8Array,
  at: number,
  kind: number,
  keyLength: number,
  argumentLength: number,
): number {
  bytes[at] = kind;
  writeU16(bytes, at + 1, keyLength);
  writeU32(bytes, at + 3, argumentLength);
  return at + OPERATION_HEAD_BYTES;
}

/** Encodes a list of operations that only checks that `key` exists. */
export function encodeExistenceCheck(key: Uint8Array): Uint8Array {
  const writer = new ByteWriter();
  writer.u16(1);
  writer.u8(AtomicKind.checkExists);
  writer.u16(key.length);
  writer.u32(0);
  writer.bytes(key);
  return writer.finish();
}

export const transactionKeys: KeyList = {
  keysIn: operationsIn,
  isValid: (bytes, start, end) => areValidOperations(bytes, start, end, false),
};

export const multiGetKeys: KeyList = {
  keysIn: operationsIn,
  isValid: (bytes, start, end) => areValidOperations(bytes, start, end, true),
};

/** The hash and offset of each key that the request being validated writes. */
const writtenKeys: Int32Array = new Int32Array(2 * BULK_LIMITS.operations);
const mergedKeys: Int32Array = new Int32Array(writtenKeys.length);

/** Returns whether `bytes[start, end)` are valid operations for ATOM or, with `isRead`, for MGET. */
export function areValidOperations(bytes: Uint8Array, start: number, end: number, isRead: boolean): boolean {
  if (end - start > BULK_LIMITS.bytes) return false;
  const operation = operationsIn(bytes, start, end);
  let writes = 0;
  let changedKeys = 0;
  let patchedBytes = 0;
  while (operation.next()) {
    if (operation.keyStart === operation.keyEnd || !hasValidArgument(operation)) return false;
    if (isRead ? operation.isWrite : isGetKind(operation.kind)) return false;
    if (operation.isWrite && writes++ === BULK_LIMITS.operations) return false;
    if (changesKey(operation)) recordWrite(operation, changedKeys++);
    if (operation.index + 1 - writes > BULK_LIMITS.operations) return false;
    if (operation.kind === AtomicKind.patch) patchedBytes += operation.valueBytes;
  }
  return operation.isAtEnd && patchedBytes <= PATCHED_BYTES_MAX && areDistinct(bytes, changedKeys);
}

function hasValidArgument(operation: AtomicReader): boolean {
  const { bytes, kind, keyEnd, end } = operation;
  const length = end - keyEnd;
  switch (kind) {
    case AtomicKind.checkRevision:
      return length === 8;
    case AtomicKind.checkEntry:
      return length === 8 + TTL_BYTES;
    case AtomicKind.checkRevisionOrExpired:
    case AtomicKind.checkEntryOrExpired:
      return length === 8 + TTL_BYTES && readU48(bytes, keyEnd + 8) > 0;
    case AtomicKind.expire:
      return length === TTL_BYTES && readU48(bytes, keyEnd) < TTL_MS_LIMIT;
    case AtomicKind.getEntry:
    case AtomicKind.getTracked:
      return length === 0 || (length === VALUE_LIMIT_BYTES && readU32(bytes, keyEnd) <= ATOMIC_LIMITS.valueBytes);
    case AtomicKind.checkExists:
    case AtomicKind.get:
    case AtomicKind.remove:
      return length === 0;
    case AtomicKind.putEphemeral:
      return length <= INLINE_VALUE_BYTES_MAX;
    case AtomicKind.checkValue:
    case AtomicKind.putKeepingTtl:
    case AtomicKind.publish:
      return length <= ATOMIC_LIMITS.valueBytes;
    case AtomicKind.put:
      return (
        length >= TTL_BYTES && length - TTL_BYTES <= ATOMIC_LIMITS.valueBytes && readU48(bytes, keyEnd) < TTL_MS_LIMIT
      );
    case AtomicKind.increment:
      return length === INCREMENT_BYTES && readU48(bytes, keyEnd) < TTL_MS_LIMIT;
    case AtomicKind.patch:
      return (
        hasValidParts(bytes, keyEnd, end) &&
        operation.valueBytes <= ATOMIC_LIMITS.valueBytes &&
        operation.ttlMs < TTL_MS_LIMIT
      );
    default:
      return false;
  }
}

/**
 * Returns whether the first `count` of `writtenKeys` all differ (C1). A merge sort compares equal keys with each other
 * at some point, and unlike a hash table, it stays fast if a client chooses keys that collide.
 */
function areDistinct(bytes: Uint8Array, count: number): boolean {
  const length = 2 * count;
  for (let width = 2, from = writtenKeys; width < length; width *= 2) {
    const to = from === writtenKeys ? mergedKeys : writtenKeys;
    for (let at = 0; at < length; at += 2 * width)
      if (!merge(bytes, from, to, at, Math.min(at + width, length), Math.min(at + 2 * width, length))) return false;
    from = to;
  }
  return true;
}

/** Merges the sorted keys in `from[start, middle)` and `from[middle, end)`. Returns false if two are equal. */
function merge(
  bytes: Uint8Array,
  from: Int32Array,
  to: Int32Array,
  start: number,
  middle: number,
  end: number,
): boolean {
  for (let at = start, left = start, right = middle; at < end; at += 2) {
    let order = left < middle ? -1 : 1;
    if (left < middle && right < end)
      order =
        (from[left] as number) - (from[right] as number) ||
        compareKeys(bytes, from[left + 1] as number, from[right + 1] as number);
    if (order === 0) return false;
    const taken = order < 0 ? left : right;
    to[at] = from[taken] as number;
    to[at + 1] = from[taken + 1] as number;
    if (order < 0) left += 2;
    else right += 2;
  }
  return true;
}

function compareKeys(bytes: Uint8Array, one: number, other: number): number {
  const oneEnd = one + readU16(bytes, one - OPERATION_HEAD_BYTES + 1);
  return compareBytes(bytes, one, oneEnd, bytes, other, other + readU16(bytes, other - OPERATION_HEAD_BYTES + 1));
}

function recordWrite({ bytes, keyStart, keyEnd }: AtomicReader, index: number): void {
  writtenKeys[2 * index] = hashBytes(bytes, keyStart, keyEnd) >>> 2;
  writtenKeys[2 * index + 1] = keyStart;
}
