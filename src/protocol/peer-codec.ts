/**
 * Layouts of the frames that nodes exchange for replication, heartbeats and leases.
 *
 * APND carries all log entries that one event-loop turn appended for a follower. `length` counts the bytes after it.
 * `configuration` is the sender's epoch (R2) and `epoch` is the entry's. `commit` is the last committed operation of
 * that epoch, or 0 if there is none. A record of kind 0 carries only the commit point, and its `operation` is the last
 * one sent. Operations count from 1 within an epoch, and `timeMs` is the entry's log time in Unix milliseconds (R23).
 *
 *   APND   incarnation 8 bytes (the sender's) | record …
 *          record: length u32 | partition u16 | configuration u32 | epoch u32 | operation u32 | commit u32 |
 *                  kind u8 | timeMs u48 | body …
 *
 * ACKN acknowledges entries. Status 0 means that the follower has everything through (epoch, operation). Status 1 means
 * that the logs may differ after that entry, so the primary must resend from there (R15). Status 2 means that the
 * follower has seen a newer epoch than `configuration` (R2).
 *
 *   ACKN   incarnation 8 bytes (the sender's) | record …
 *          record: partition u16 | status u8 | configuration u32 | epoch u32 | operation u32
 *
 * BEAT is the heartbeat, sent every 100 ms; a node that is silent for 600 ms is considered down. `sent` is the sender's
 * clock in microseconds. `echo` repeats the last `sent` that the sender received, and grants the receiver a lease
 * counted from that time (R12). An `echo` of 0 grants nothing, so `sent` is never 0. `version` is the version of the
 * cluster map that the sender has applied.
 *
 *   BEAT   incarnation 8 bytes | flags u8 | version u32 | sent u48 | echo u48 | capacity u48 | health
 *          health: probe u48 | busyMs u8 | syncWaitMs u16 | storeMs u16 | count u8 | link × count | sizes
 *          sizes: freeKib u32 | largestKib u32 | secondKib u32 | second u16
 *          link: slot u16 | roundTripMs u16 | latency u32 | leases u32 | flapping u8 | silentMs u16
 *
 * `health` is present with the flag of that name (H27). `probe` is a `sent` of the receiver plus the
 * time for which the sender held it, or 0, so its age on arrival is a round trip. `busyMs` is how long the sender's
 * event loop worked between two recent ticks, and `syncWaitMs` is the age of its pending write to the state directory.
 * `storeMs` is the duration of its fastest recent write-through batch, or 0 if that is unknown.
 * The links are those of the sender that have a fault (`LinkFault` in cluster/blame.ts), or whose peer has missed a
 * heartbeat. `silentMs` is then the length of that silence (H32), and otherwise 0. `sizes` (`HealthReport`) is
 * optional. `freeKib` is 0 while the sender rejects a partition for lack of memory (H34).
 *
 * `capacity` is the memory that the sender would have free after evicting every evictable key (C35). Without eviction
 * or a memory limit, it is omitted, or has its highest value if `health` follows.
 *
 * The remaining frames are:
 *
 *   DROP   (empty)
 *          Discards the uploaded value whose number is the message id.
 *   CONF   partition u16 | epoch u32
 *          Requests confirmation that no newer epoch exists. The message id is the round number (R10).
 *   CNFD   partition u16 | epoch u32
 *          Confirms that the sender has seen no newer epoch. There is no negative reply.
 *   LRLS   partition u16 | epoch u32
 *          Releases the sender's leases: it serves no more reads in this or an earlier epoch (R17).
 *   REPT   partition u16 | epoch u32 | count u8 | slot u16 × count
 *          Reports the members that a primary cannot reach (R18).
 *   WISH   partition u16 | epoch u32 | slot u16
 *          The commander's request that a primary hand the partition over to that member.
 *   EVCT   partition u16 | epoch u32 | operation u32 | bytes u32 | idleMs u32
 *          A backup that has applied the log up to that operation requests the eviction of keys of that size (C34).
 *          `idleMs` is present only with `eviction=lru`. It is the time for which each victim must have been idle.
 *          There is no reply, and the primary may evict less, so the backup repeats the request while it needs memory.
 *   IDLE   partition u16 | epoch u32 | idleMs u32
 *          A primary reports how long its least recently used key has been idle, or 0 if no key is evictable (C38).
 *          A chunk of its use order can follow, on the bulk link and oldest key first:
 *          isFirst u8 | (idleMs u32 | key length u16 | key) …
 *   USED   key
 *          A backup reports a key of which it has served a stale read (C37).
 *   SNAP   partition u16 | configuration u32 | number u32 | slice …
 *          One chunk of a snapshot, sent on the bulk link (R21). A frame with number 0 and no slice asks for the
 *          digest of the receiver's base copy (S36). The message ID SNAP_COMPRESSED marks a slice that is compressed
 *          with Zstandard.
 *   SNPD   partition u16 | configuration u32 | number u32 | status u8
 *          Acknowledges a chunk: 0 send more, 1 snapshot installed, 2 start over, 3 out of memory. The reply to number
 *          0 has status 0, and continues with keys u32 | sum u32 u32 × buckets, if the sender has a base copy.
 *          After the last chunk, status 0 is repeated as a sign of progress while obsolete keys are removed.
 *   STLL   incarnation 8 bytes | nodeId u48 | stalledMs u32
 *          Reports how long the sender's main thread has been blocked. Another thread sends it on the liveness
 *          link. A report is valid for 300 ms and is repeated while the stall lasts.
 */
import { readI32, readU32, readU48, unwrap } from '../base/bytes.ts';
import type { FrameWriter } from './frame-writer.ts';
import { INCARNATION_BYTES } from './hello-codec.ts';
import { STLL } from './opcode.ts';

export const PEER_RECORDS: number = INCARNATION_BYTES;

export const RECORD_LENGTH = 0;
export const RECORD_PARTITION = 4;
export const RECORD_CONFIGURATION = 6;
export const RECORD_EPOCH = 10;
export const RECORD_OPERATION = 14;
export const RECORD_COMMIT = 18;
export const RECORD_KIND = 22;
export const RECORD_TIME = 23;
export const RECORD_BODY = 29;

export const ACK_PARTITION = 0;
export const ACK_STATUS = 2;
export const ACK_CONFIGURATION = 3;
export const ACK_EPOCH = 7;
export const ACK_OPERATION = 11;
export const ACK_BYTES = 15;

export const AckStatus = { held: 0, mismatch: 1, stale: 2 } as const;

export const BEAT_FLAGS: number = INCARNATION_BYTES;
export const BEAT_VERSION: number = INCARNATION_BYTES + 1;
export const BEAT_SENT: number = INCARNATION_BYTES + 5;
export const BEAT_ECHO: number = INCARNATION_BYTES + 11;
export const BEAT_BYTES: number = INCARNATION_BYTES + 17;
export const BEAT_CAPACITY_BYTES = 6;
export const CAPACITY_UNLIMITED: number = 2 ** 48 - 1;

export const HEALTH_BUSY = 6;
export const HEALTH_SYNC_WAIT = 7;
export const HEALTH_STORE = 9;
export const HEALTH_COUNT = 11;
export const HEALTH_LINKS = 12;
export const LINK_SILENT = 13;
export const LINK_BYTES = 15;
export const SIZES_BYTES = 14;
/** The maximum number of links in a heartbeat. A node with more faulty links cannot blame a single peer anyway. */
export const LINKS_MAX = 16;

export const BeatFlag = {
  /**
   * The sender has reached its memory limit, so the primaries that replicate to it must reject writes that need memory.
   */
  memoryFull: 1,
  /**
   * The sender guarantees that, when it sent the heartbeat, no other node could be primary of the partitions that it
   * replicates in sync to the receiver. The receiver uses this to bound the age of stale reads (R13).
   */
  vouches: 2,
  /** The frame has the `health` fields. It is always set, because release 0.5.0 tests it. */
  health: 4,
  /** The sender honors the lease of this frame for 1,000 ms instead of 600 ms, because the link is slow (R12). */
  longLease: 8,
  /** The sender does not need the receiver's heartbeats, and stops its own if the receiver sets this flag too (H32). */
  optional: 16,
} as const;

/** The offsets of the partition and epoch fields with which CONF, CNFD, LRLS, REPT, WISH, EVCT and IDLE start. */
export const NAMED_PARTITION = 0;
export const NAMED_EPOCH = 2;
export const NAMED_REST = 6;

/** Starts a frame whose first fields are a partition and an epoch. The caller adds any other fields and ends it. */
export function beginNamed(
  writer: FrameWriter,
  opcode: number,
  messageId: number,
  partition: number,
  epoch: number,
): void {
  writer.begin(opcode, messageId);
  writer.u16(partition);
  writer.u32(epoch);
}

export const SNAP_PARTITION = 0;
export const SNAP_CONFIGURATION = 2;
export const SNAP_NUMBER = 6;
export const SNAP_SLICE = 10;
export const SNAP_COMPRESSED = 1;
/** The status codes that acknowledge a snapshot chunk. */
export const SnapStatus = { more: 0, installed: 1, again: 2, noMemory: 3 } as const;
export const SNAPPED_STATUS = 10;
export const SNAPPED_BYTES = 11;
export const SNAPPED_KEYS = 11;
export const SNAPPED_DIGEST = 15;

export const STALL_NODE: number = INCARNATION_BYTES;
export const STALL_MS: number = INCARNATION_BYTES + 6;
export const STALL_BYTES: number = INCARNATION_BYTES + 10;
const U32_MAX = 0xffff_ffff;

export interface Stall {
  readonly incarnation: Uint8Array;
  readonly nodeId: number;
  readonly stalledMs: number;
}

/** Writes a complete STLL frame, which reports that this node's main thread is stalled. */
export function writeStall(writer: FrameWriter, { incarnation, nodeId, stalledMs }: Stall): void {
  writer.begin(STLL, 0);
  writer.bytes(incarnation, 0, INCARNATION_BYTES);
  writer.u48(nodeId);
  writer.u32(Math.min(Math.round(stalledMs), U32_MAX));
  writer.end();
}

/** Decodes a report of a stalled main thread (STLL). Returns null if the body is truncated. */
export function readStall(bytes: Uint8Array, start: number, end: number): Stall | null {
  if (end - start < STALL_BYTES) return null;
  return {
    incarnation: bytes.slice(start, start + INCARNATION_BYTES),
    nodeId: readU48(bytes, start + STALL_NODE),
    stalledMs: readU32(bytes, start + STALL_MS),
  };
}

/** Returns whether the 8 bytes at `bytes[at]` equal `incarnation`. */
export function sameIncarnation(bytes: Uint8Array, at: number, incarnation: Uint8Array): boolean {
  return readI32(bytes, at) === readI32(incarnation, 0) && readI32(bytes, at + 4) === readI32(incarnation, 4);
}

/**
 * Reads a field of a heartbeat that returns a reading of this node's clock, in microseconds, or 0 if there is none. The
 * field wraps around after 8.9 years.
 */
export function readOwnTime(bytes: Uint8Array, at: number, nowMs: number): number {
  const field = readU48(bytes, at);
  return field === 0 ? 0 : Math.max(field, unwrap(field, 2 ** 48, nowMs * 1000));
}
