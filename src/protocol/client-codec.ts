/**
 * Bodies of requests and replies between a client and a node. The layout stands above each encoder; docs/reference/protocol.md has
 * them all. Requests are read in place by the node through the offsets exported here: nothing is built per message.
 */
import { copyBytes, writeU16, writeU32 } from '../base/bytes.ts';
import type { FrameWriter } from './frame-writer.ts';

/*
 * GETK   timeLeftMs u32 | flags u8 | keyLength u16 | key
 *
 * How fresh the answer must be stands in bits 4 and 5 of the flags of GETK and SCAN.
 */
export const ReadsFlag = {
  mask: 0x30,
  /** As the node was told to serve reads. */
  byNode: 0x00,
  /** A round to the other replicas first: trusts no clock (R10). */
  strict: 0x10,
  /** The primary under its leases (R12). */
  lease: 0x20,
  /** What any replica holds (R13). */
  stale: 0x30,
} as const;

/** Further flags of a GETK that says `lease`. */
export const CacheFlag = {
  /** A copy may answer (P1). */
  cached: 0x04,
  /** With `cached`: the caller asks for a copy of its own. */
  keeps: 0x08,
} as const;
export const CACHED_READ: number = ReadsFlag.lease | CacheFlag.cached;

export function isCachedRead(flags: number): boolean {
  return (flags & (ReadsFlag.mask | CacheFlag.cached)) === CACHED_READ;
}

/** Bits 6 and 7 of the flags of GETK: of which values only the length is wanted. Nodes before version 4 send them all the same. */
export const OmitFlag = { mask: 0xc0, large: 0x40, any: 0x80 } as const;

export const READ_FLAGS = 4;
export const READ_KEY_LENGTH = 5;
export const READ_KEY = 7;

/*
 * ATCH   timeLeftMs u32 | partition u16 | session 16 bytes | leaseMs u32 | nameLength u8 | name
 */
export const ATTACH_PARTITION = 4;
export const ATTACH_SESSION = 6;
export const ATTACH_LEASE = 22;
export const ATTACH_NAME_LENGTH = 26;
export const ATTACH_NAME = 27;
export const SESSION_BYTES = 16;

/*
 * KEEP, CLOS   session 16 bytes | count u16 | partition u16 × count
 * KEPT         count u16 | partition u16 × count | elsewhere: count u16 | partition u16 × count
 *              `elsewhere`: this node does not serve them as primary and says nothing of the session there
 */
export const KEEP_SESSION = 0;
export const KEEP_COUNT = 16;
export const KEEP_PARTITIONS = 18;

/*
 * SCAN   timeLeftMs u32 | flags u8 | partition u16 | cursor u32 | entriesMax u32 | prefixLength u16 | prefix
 */
export const SCAN_FLAGS = 4;
export const SCAN_PARTITION = 5;
export const SCAN_CURSOR = 7;
export const SCAN_ENTRIES_MAX = 11;
export const SCAN_PREFIX_LENGTH = 15;
export const SCAN_PREFIX = 17;
export const ScanFlag = { values: 1 } as const;

/** What STAT asks for: its body, one byte; without a body the node itself. */
export const StatusOf = { node: 0, connections: 1 } as const;

/*
 * STGE   upload u32 | total u32 | offset u32 | bytes …      the last piece is answered by STGD
 */
export const UPLOAD_NUMBER = 0;
export const UPLOAD_TOTAL = 4;
export const UPLOAD_OFFSET = 8;
export const UPLOAD_BYTES = 12;

/*
 * GOTK   flags u8 | revision u64 | ttlMs u48 (0 none) | value …
 *        with `fragmented`: total u32 instead of the value, which follows in FRAG frames of the same message id
 *        with `apart`: total u32 instead of the value, and nothing follows
 *        with `stale`: age u32 before the value or the total: so many milliseconds ago, at most, this was the latest
 * FRAG   offset u32 | bytes …
 */
export const GOT_FLAGS = 0;
export const GOT_EPOCH = 1;
export const GOT_OPERATION = 5;
export const GOT_TTL = 9;
export const GOT_VALUE = 15;
/** `apart`: with a grant or after an `OmitFlag`, there is a value, and it is to be asked for. */
export const GotFlag = { value: 1, fragmented: 2, stale: 4, apart: 8 } as const;
export const GOT_AGE: number = GOT_VALUE;
export const GOT_STALE_VALUE = 19;
/** An age that nobody can bound. */
export const AGE_UNKNOWN = 0xffff_ffff;
export const FRAG_OFFSET = 0;
export const FRAG_BYTES = 4;

/*
 * DONE   outcome u8 | revision u64 | payload …       payload of INCR: the sum, i64
 */
export const DONE_OUTCOME = 0;
export const DONE_EPOCH = 1;
export const DONE_OPERATION = 5;
export const DONE_PAYLOAD = 9;
export const DoneOutcome = {
  /** It took effect; the revision is its own (TTLK: that of the key; DELK, TTLK: 0 when there was none). */
  applied: 1,
  /** The condition did not hold; the revision is the key's present one, 0 when absent. */
  refused: 0,
} as const;

/*
 * LKDK   token u64; with `wantsValue` also flags u8 | revision u64 | ttlMs u48 | value …      as in GOTK
 * WAIT   (empty) the request is queued; LKDK or FAIL follows under the same message id
 */
export const LOCKED_EPOCH = 0;
export const LOCKED_OPERATION = 4;
/** Here the fields of GOTK begin. */
export const LOCKED_GOT = 8;

/*
 * WNTD   partition u16 | token u64 | mode u8 | sequence u32        unasked, with message id 0: somebody waits for that lock in
 * that mode
 */
export const WANTED_PARTITION = 0;
export const WANTED_TOKEN = 2;
export const WANTED_MODE = 10;
export const WANTED_SEQUENCE = 11;

/*
 * LOST   partition u16 | token u64 | cause u8       unasked, with message id 0: that lock was taken away
 */
export const LOST_PARTITION = 0;
export const LOST_TOKEN = 2;
export const LOST_CAUSE = 10;
export const LOST_BYTES = 11;
/** An operator has broken the lock. */
export const LostCause = { broken: 1 } as const;

/*
 * MOVD   partition u16 | member u16 (its primary, 0xffff: not known) | flags u8
 * FAIL   code u16 | text …
 */
export const MOVED_PARTITION = 0;
export const MOVED_MEMBER = 2;
export const MOVED_FLAGS = 4;
export const MovedFlag = {
  /** The request may have been appended: nobody knows its outcome yet. To be sent again under the same sequence (R16, R22). */
  unknown: 1,
} as const;
export const FAIL_CODE = 0;
export const FAIL_TEXT = 2;

/*
 * SCND   partition u16 | revision u64 | cursor u32 (0: the partition is done) | count u32 | entry × count
 *        entry: keyLength u16 | valueLength u32 | revision u64 | ttlMs u48 | key | value
 *        valueLength 2^32−1: not included (not asked for, or larger than a page)
 */
export const SCANNED_PARTITION = 0;
export const SCANNED_EPOCH = 2;
export const SCANNED_CURSOR = 10;
export const SCANNED_COUNT = 14;
export const SCANNED_ENTRIES = 18;
export const VALUE_NOT_INCLUDED = 0xffff_ffff;

export function writeGet(
  writer: FrameWriter,
  opcode: number,
  messageId: number,
  timeLeftMs: number,
  flags: number,
  key: Uint8Array,
  keyLength: number,
): void {
  writer.begin(opcode, messageId);
  writer.reserve(READ_KEY + keyLength);
  const { buffer, length: at } = writer;
  writeU32(buffer, at, timeLeftMs);
  buffer[at + READ_FLAGS] = flags;
  writeU16(buffer, at + READ_KEY_LENGTH, keyLength);
  copyBytes(key, 0, keyLength, buffer, at + READ_KEY);
  writer.length = at + READ_KEY + keyLength;
  writer.end();
}

/** The revision-and-outcome reply of writes. `sum` only for INCR. */
export function writeDone(
  writer: FrameWriter,
  opcode: number,
  messageId: number,
  outcome: number,
  epoch: number,
  operation: number,
): void {
  writer.begin(opcode, messageId);
  const { buffer, length: at } = writer; // `begin` has reserved more than this
  buffer[at + DONE_OUTCOME] = outcome;
  writeU32(buffer, at + DONE_EPOCH, epoch);
  writeU32(buffer, at + DONE_OPERATION, operation);
  writer.length = at + DONE_PAYLOAD;
}

export function writeLocked(
  writer: FrameWriter,
  opcode: number,
  messageId: number,
  epoch: number,
  operation: number,
): void {
  writer.begin(opcode, messageId);
  writer.u32(epoch);
  writer.u32(operation);
  writer.end();
}

const utf8 = new TextEncoder();

export function writeFail(
  writer: FrameWriter,
  opcode: number,
  messageId: number,
  wireCode: number,
  text: string,
): void {
  writer.begin(opcode, messageId);
  writer.u16(wireCode);
  const bytes = utf8.encode(text);
  writer.bytes(bytes, 0, bytes.length);
  writer.end();
}
