/**
 * Layouts and encoders for the bodies of requests and replies between a client and a node. docs/internals/protocol.md
 * specifies them in full. The node reads requests in place using the offsets exported here, so it allocates nothing per
 * message.
 */
import { copyBytes, readU32 } from '../base/bytes.ts';
import { NO_USER } from '../base/shares.ts';
import type { FrameWriter } from './frame-writer.ts';

/**
 * The body of GETK, the request that reads a key:
 *
 *   timeLeftMs u32 | flags u8 | keyLength u16 | key
 *
 * Bits 4 and 5 of the flags of GETK and RNGE select the read consistency.
 */
export const ReadsFlag = {
  mask: 0x30,
  /** Use the read consistency that the node is configured with. */
  byNode: 0x00,
  /**
   * The primary confirms with the other replicas that it is still primary before it replies. This relies on no clock
   * (R10).
   */
  strict: 0x10,
  /** The primary replies from its own state while it holds a valid lease from the other replicas (R12). */
  lease: 0x20,
  /** Any replica may reply, possibly with an outdated value (R13). */
  stale: 0x30,
} as const;

/** Additional flags for a GETK request whose read consistency is `lease`. */
export const CacheFlag = {
  /** The reply may come from a cached copy of the key instead of the primary (P1). */
  cached: 0x04,
  /** Together with `cached`, requests a copy of the key for the client's near cache. */
  keeps: 0x08,
} as const;
export const CACHED_READ: number = ReadsFlag.lease | CacheFlag.cached;

export function isCachedRead(flags: number): boolean {
  return (flags & (ReadsFlag.mask | CacheFlag.cached)) === CACHED_READ;
}

/** Bits 6 and 7 of the GETK flags, which request only the length of large values or of any value. */
export const OmitFlag = { mask: 0xc0, large: 0x40, any: 0x80 } as const;

/**
 * Bit 0 of the GETK flags marks a read that completes a scan or a watch, and so does not count as a use of the key
 * (C37).
 */
export const LISTING_FLAG = 0x01;

export const READ_FLAGS = 4;
export const READ_KEY_LENGTH = 5;
export const READ_KEY = 7;

/**
 * The body of ATCH, the request that attaches a session to a partition:
 *
 *   timeLeftMs u32 | partition u16 | session 16 bytes | leaseMs u32 | nameLength u8 | name
 *
 * The node that receives the request from a user appends the user's ID as a u32.
 */
export const ATTACH_PARTITION = 4;
export const ATTACH_SESSION = 6;
export const ATTACH_LEASE = 22;
export const ATTACH_NAME_LENGTH = 26;
export const ATTACH_NAME = 27;
export const ATTACH_USER_BYTES = 4;
/**
 * The layout of the ticket (epoch u32, time u48) that a client may append to ATCH. If its first write follows, it also
 * appends the ticket's age (u32).
 */
export const ATTACH_TICKET_TIME = 4;
export const ATTACH_TICKET_BYTES = 10;
export const ATTACH_FIRST_BYTES = 14;
export const SESSION_BYTES = 16;

/** Returns the ID of the user that a node has appended to the ATCH request in `bytes[start, end)`, or NO_USER. */
export function attachUserOf(bytes: Uint8Array, start: number, end: number): number {
  const at = start + ATTACH_NAME + (bytes[start + ATTACH_NAME_LENGTH] as number);
  return at + ATTACH_USER_BYTES <= end ? readU32(bytes, at) : NO_USER;
}

/**
 * The bodies of KEEP (renew a session), CLOS (close a session) and their reply, KEPT:
 *
 *   KEEP, CLOS   session 16 bytes | count u16 | partition u16 × count
 *   KEPT         count u16 | partition u16 × count | count u16 | partition u16 × count
 *
 * The first list in KEPT has the partitions in which the request succeeded. The second has the partitions that this
 * node does not serve as primary, for which it cannot report the session's state.
 */
export const KEEP_SESSION = 0;
export const KEEP_COUNT = 16;
export const KEEP_PARTITIONS = 18;

/**
 * The values of the one-byte body of a STAT request, which selects the status to return. An empty body means `node`.
 */
export const StatusOf = { node: 0, connections: 1 } as const;

/**
 * The body of STGE, which uploads one chunk of a large value. The node acknowledges the last chunk with STGD.
 *
 *   upload u32 | total u32 | offset u32 | bytes …
 */
export const UPLOAD_NUMBER = 0;
export const UPLOAD_TOTAL = 4;
export const UPLOAD_OFFSET = 8;
export const UPLOAD_BYTES = 12;

/**
 * The bodies of GOTK, the reply to a read, and of FRAG, which carries one chunk of a large value:
 *
 *   GOTK   flags u8 | revision u64 | ttlMs u48 (0 if there is no TTL) | value …
 *   FRAG   offset u32 | bytes …
 *
 * With the `fragmented` flag, the value is replaced by its length (u32) and follows in FRAG frames with the same
 * message id. With `apart`, the value is replaced by its length and is not sent. With `stale`, the value or length is
 * preceded by an upper bound on its staleness in milliseconds (u32).
 */
export const GOT_FLAGS = 0;
export const GOT_EPOCH = 1;
export const GOT_OPERATION = 5;
export const GOT_TTL = 9;
export const GOT_VALUE = 15;
/**
 * The flags of a GOTK reply. `apart` means that the key has a value which the client must fetch separately. It occurs
 * in a lock grant and in the reply to a read with an `OmitFlag`.
 */
export const GotFlag = { value: 1, fragmented: 2, stale: 4, apart: 8, slots: 16 } as const;
export const GOT_AGE: number = GOT_VALUE;
export const GOT_STALE_VALUE = 19;
/** The age reported for a stale read when the replica has no upper bound on its staleness. */
export const AGE_UNKNOWN = 0xffff_ffff;
export const FRAG_OFFSET = 0;
export const FRAG_BYTES = 4;

/**
 * The body of DONE, the reply to a write. For INCR, the payload is the new value (i64).
 *
 *   outcome u8 | revision u64 | payload …
 */
export const DONE_OUTCOME = 0;
export const DONE_EPOCH = 1;
export const DONE_OPERATION = 5;
export const DONE_PAYLOAD = 9;
export const DoneOutcome = {
  /**
   * The write took effect, and the reply has the write's revision. For TTLK it has the key's unchanged revision. For
   * DELK and TTLK the revision is 0 if the key did not exist.
   */
  applied: 1,
  /** The write's condition failed. The reply has the key's current revision, or 0 if the key does not exist. */
  refused: 0,
  /** The write's predecessor (`WriteFlag.follows`) is not in the log, so the write was not appended either. */
  early: 2,
} as const;

/**
 * The replies to a lock request. LKDK grants the lock. WAIT reports that the request is queued, and LKDK or FAIL
 * follows later with the same message id.
 *
 *   LKDK   token u64; with `wantsValue`, also flags u8 | revision u64 | ttlMs u48 | value … as in GOTK
 *   WAIT   (empty)
 */
export const LOCKED_EPOCH = 0;
export const LOCKED_OPERATION = 4;
/** The offset in a lock grant of the key's value and metadata, which are laid out like a GOTK body. */
export const LOCKED_GOT = 8;

/**
 * The body of WNTD, which notifies a lock holder that another request is waiting for the lock in `mode`. The node
 * pushes it with message id 0.
 *
 *   partition u16 | token u64 | mode u8 | sequence u32
 */
export const WANTED_PARTITION = 0;
export const WANTED_TOKEN = 2;
export const WANTED_MODE = 10;
export const WANTED_SEQUENCE = 11;

/**
 * The body of LOST, which notifies a lock holder that its lock was revoked. The node pushes it with message id 0.
 *
 *   partition u16 | token u64 | cause u8
 */
export const LOST_PARTITION = 0;
export const LOST_TOKEN = 2;
export const LOST_CAUSE = 10;
export const LOST_BYTES = 11;
/** The causes in a LOST notification. `broken` means that an operator forcibly released the lock. */
export const LostCause = { broken: 1 } as const;

/**
 * The body of LMTS, which notifies a client that its pending request for permits found the semaphore in use with another
 * limit (C24). The node pushes it with message id 0, before the reply to the request.
 *
 *   request u32 (the message id of the LCKK) | limit u16
 */
export const LIMITS_REQUEST = 0;
export const LIMITS_OTHER = 4;
export const LIMITS_BYTES = 6;

/**
 * The bodies of MOVD, which redirects a request to the partition's primary, and of FAIL, the error reply:
 *
 *   MOVD   partition u16 | member u16 (the primary, or 0xffff if unknown) | flags u8
 *   FAIL   code u16 | text …
 */
export const MOVED_PARTITION = 0;
export const MOVED_MEMBER = 2;
export const MOVED_FLAGS = 4;
export const MovedFlag = {
  /**
   * The request may have been appended to the log, so its outcome is unknown. The client must retry it with the same
   * sequence number (R16, R22).
   */
  unknown: 1,
} as const;
export const FAIL_CODE = 0;
export const FAIL_TEXT = 2;

/** The `valueLength` of an entry in RNGD whose value is omitted, because it was not requested or is too large. */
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
  const { buffer, view, length: at } = writer;
  view.setUint32(at, timeLeftMs);
  buffer[at + READ_FLAGS] = flags;
  view.setUint16(at + READ_KEY_LENGTH, keyLength);
  copyBytes(key, 0, keyLength, buffer, at + READ_KEY);
  writer.length = at + READ_KEY + keyLength;
  writer.end();
}

/** Starts a DONE reply with a write's outcome and revision. The caller appends any payload and ends the frame. */
export function writeDone(
  writer: FrameWriter,
  opcode: number,
  messageId: number,
  outcome: number,
  epoch: number,
  operation: number,
): void {
  writer.begin(opcode, messageId);
  const { buffer, view, length: at } = writer; // `begin` has reserved enough space for these fields.
  buffer[at + DONE_OUTCOME] = outcome;
  view.setUint32(at + DONE_EPOCH, epoch);
  view.setUint32(at + DONE_OPERATION, operation);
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
