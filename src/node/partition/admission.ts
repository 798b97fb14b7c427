/**
 * Admission control for a partition: the limits that a primary checks before it appends a write to the log (R7, L12).
 */

import { bytesEqual, endsWith, readU16, readU48 } from '../../base/bytes.ts';
import { KEEP_SUFFIX, SCHEDULE_LABELS } from '../../base/protected-keys.ts';
import { bytesNeeded, type KeyTable } from '../../keyspace/key-table.ts';
import { LOCK_BYTES, type LockTable } from '../../lock/lock-table.ts';
import { AtomicKind, operationsIn } from '../../protocol/atomic-codec.ts';
import { INLINE_VALUE_BYTES_MAX, SIGNAL_TTL_MS_MAX } from '../../protocol/limits.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOfEntry, WriteKind, writesKey } from '../../protocol/operations.ts';
import { NO_VALUE } from '../../protocol/request-keys.ts';
import {
  hasFlag,
  keyEndOf,
  requestedDelay,
  TTL_UNCHANGED,
  WRITE_KEY,
  WRITE_KEY_LENGTH,
  WRITE_SPAN,
  WriteFlag,
} from '../../protocol/write.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';
import { selfContainedKey } from '../../state/operations/ephemeral.ts';
import type { Peer } from '../peers/peer.ts';
import type { WritePace } from '../replication/write-pace.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import type { SessionShares } from './session-shares.ts';

/** The maximum number of uncommitted log entries per partition. Further writes are rejected with KV_OVERLOADED. */
export const PENDING_ENTRIES_MAX = 65_536;
/** The maximum size of a partition's uncommitted log entries. */
export const PENDING_BYTES_MAX: number = 32 * 1024 * 1024;
/**
 * The size of a partition's uncommitted entries above which a batch of rows or a large transaction is rejected with
 * KV_OVERLOADED. These take more time to apply and add more memory than other entries of their size.
 */
export const PENDING_ROWS_BYTES_MAX: number = 1024 * 1024;
/**
 * The number and the size of uncommitted entries, summed over all partitions, above which a node counts as congested.
 */
export const CONGESTED_ENTRIES = 256;
export const CONGESTED_BYTES: number = 4 * 1024 * 1024;
/**
 * The backlog that counts as congestion, for each millisecond of a link's round trip. This much keeps the link busy,
 * and more would only delay other clients' writes.
 */
const CONGESTED_BYTES_PER_MS: number = 768 * 1024;
/**
 * The largest value that a release can store without being paced like a put. Releases with larger values could
 * otherwise abort every snapshot (H7).
 */
const UNPACED_VALUE_BYTES_MAX = 1024;
const SIGNAL_BYTES_MAX = 64;
const STATE_SUFFIX: Uint8Array = new TextEncoder().encode(`/${SCHEDULE_LABELS.state}${KEEP_SUFFIX}`);
const CONTROL_SUFFIX: Uint8Array = new TextEncoder().encode(`/${SCHEDULE_LABELS.control}${KEEP_SUFFIX}`);
/** The maximum number of queued lock requests in a partition, per session and in total. */
export const WAITS_PER_SESSION_MAX = 524_288;
export const WAITS_MAX = 4_194_304;
/** From this many queued requests on, a lock request needs an attached session, whose limits `mayWait` can check. */
export const UNCHECKED_WAITS_MAX = 16_384;
/**
 * The maximum number of lock holders and waiters in a partition. The lock table has a `Map` for some of their fields,
 * which throws above 2²³ entries if entries are also deleted. The difference covers the uncommitted requests.
 */
export const LOCK_REQUESTS_MAX = 8_000_000;

/** Returns whether a partition's replication backlog is too large to accept more writes. */
export function isBackedUp(log: ReplicationLog, applied: number): boolean {
  if (log.next - applied >= PENDING_ENTRIES_MAX) return true;
  return log.usedBytes > PENDING_BYTES_MAX && log.bytesFrom(applied) > PENDING_BYTES_MAX;
}

/**
 * Returns whether the write in `bytes[start, end)` must wait for a follower that is catching up (H7). Locks and
 * ephemeral keys never do, and an uploaded value has already waited (large-writes.ts).
 */
export function isPaced(
  partition: PartitionPrimary,
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  if (kind === WriteKind.acquire || hasFlag(bytes, start, WriteFlag.uploaded)) return false;
  if (!partition.paces.some(isExceeded)) return false;
  const keyEnd = keyEndOf(bytes, start);
  if (kind === WriteKind.release) return end - keyEnd > UNPACED_VALUE_BYTES_MAX;
  const { keys } = partition.state;
  if (kind === WriteKind.remove) {
    const slot = keys.find(bytes, start + WRITE_KEY, keyEnd);
    return slot < 0 || !keys.isEphemeral(slot);
  }
  const key = kind === WriteKind.atomic ? selfContainedKey(bytes, keyEnd, end) : null;
  if (key === null || key.start === key.end) return true;
  const slot = keys.find(bytes, key.start, key.end);
  return slot >= 0 && !keys.isEphemeral(slot);
}

function isExceeded(pace: WritePace): boolean {
  return pace.isExceeded;
}

/** Returns whether a write of many keys, which has or builds `bytes`, must wait for the uncommitted entries. */
export function exceedsBatchBacklog(kind: number, bytes: number, log: ReplicationLog, applied: number): boolean {
  const isBatch =
    kind === WriteKind.putRows || (bytes > INLINE_VALUE_BYTES_MAX && operationOfEntry(kind)?.keys !== null);
  return isBatch && log.bytesFrom(applied) > PENDING_ROWS_BYTES_MAX;
}

/**
 * Returns whether the node's primaries have too many uncommitted client writes in total. Unwritable partitions are
 * ignored, because they may wait a long time for a backup. Entries that expire keys are not counted, so that expiry
 * does not slow down clients.
 */
export function isCongested(partitions: readonly (PartitionPrimary | null)[], peers: readonly Peer[]): boolean {
  let entries = 0;
  let bytes = 0;
  for (let id = 0; id < partitions.length; id += 1) {
    const partition = partitions[id] as PartitionPrimary | null;
    if (partition === null || partition.log.next === partition.applied || !partition.writable) continue;
    entries += partition.log.next - partition.applied - partition.expiring;
    bytes += partition.log.bytesFrom(partition.applied);
  }
  let roundTripMs = 1;
  for (const peer of peers) roundTripMs = Math.max(roundTripMs, peer.roundTrips.floorMs);
  return entries > CONGESTED_ENTRIES || bytes > Math.min(CONGESTED_BYTES, roundTripMs * CONGESTED_BYTES_PER_MS);
}

export function hasTooManyWaits(locks: LockTable, attachment: number): boolean {
  return locks.waitCount(attachment) >= WAITS_PER_SESSION_MAX || locks.waiting >= WAITS_MAX;
}

/** Returns whether a partition can queue another lock request of the session in slot `attachment` (L12). */
export function mayWait(
  partition: PartitionPrimary,
  attachment: number,
  shares: Pick<SessionShares, 'admitWait'>,
): boolean {
  const { state } = partition;
  if (state.locks.waiting === 0) return true;
  if (hasTooManyWaits(state.locks, attachment)) return false;
  return shares.admitWait(state.attachments.user(attachment), state, partition.log.next - partition.applied);
}

/** Returns whether the lock request in `bytes[start, end)` specifies a lock-delay. */
export function hasDelay(bytes: Uint8Array, start: number, end: number): boolean {
  return requestedDelay(bytes, start, keyEndOf(bytes, start), end) > 0;
}

/**
 * Returns the most memory that the write in `bytes[start, end)` can add as a lock or a key. A write for which this
 * returns 0 is accepted by a full node, except that a new deadline has its own limit (see `addsDeadline`).
 */
export function bytesAddedBy(row: OperationRow, keys: KeyTable, bytes: Uint8Array, start: number, end: number): number {
  if (row.memory === 'lock') return LOCK_BYTES + end - start;
  if (row.memory !== 'key' || !writesKey(row, bytes, start)) return 0;
  const growth = keys.growthBytesPerKey;
  if (row.keys === null) return growth + bytesNeeded(readU16(bytes, start + WRITE_KEY_LENGTH), end - start);
  let needed = 0;
  for (const key = row.keys.keysIn(bytes, keyEndOf(bytes, start), end); key.next();)
    if (key.valueBytes !== NO_VALUE && !key.neverGrows)
      needed += growth + bytesNeeded(key.keyEnd - key.keyStart, key.valueBytes);
  return needed;
}

/** Returns the name of the memory reserve that the write in `bytes[start, end)` may use on a full node, or null (H9). */
export function reserveOf(row: OperationRow, bytes: Uint8Array, start: number, end: number): string | null {
  if (row.memory === 'lock') return 'locks';
  const isOneEphemeralKey =
    row.entryKind === WriteKind.atomic && selfContainedKey(bytes, keyEndOf(bytes, start), end) !== null;
  return isOneEphemeralKey ? 'ephemeral keys' : null;
}

/** Returns whether the write in `bytes[start, end)` sets only the TTL of a key that has none, which takes memory. */
export function addsDeadline(
  row: OperationRow,
  keys: KeyTable,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  const keyEnd = keyEndOf(bytes, start);
  if (row.memory === 'deadline') {
    const span = readU48(bytes, start + WRITE_SPAN);
    return span !== 0 && span !== TTL_UNCHANGED && lacksDeadline(keys, bytes, start + WRITE_KEY, keyEnd);
  }
  if (row.entryKind !== WriteKind.atomic) return false;
  for (const operation = operationsIn(bytes, keyEnd, end); operation.next();) {
    const setsTtl = (operation.kind === AtomicKind.expire || operation.neverGrows) && operation.ttlMs !== 0;
    if (setsTtl && lacksDeadline(keys, bytes, operation.keyStart, operation.keyEnd)) return true;
  }
  return false;
}

/** Returns whether a write may use the reserve for signals, because it unlocks something or pauses a schedule. */
export function isSignalWrite(
  row: OperationRow,
  keys: KeyTable,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  if (row.entryKind === WriteKind.atomic) return addsOnlySignals(keys, bytes, start, end);
  return row.entryKind === WriteKind.put && controlsSchedule(keys, bytes, start, end);
}

/**
 * Returns whether a transaction deletes or shrinks a key, and adds only *signals*: short-lived keys, with which Redis
 * libraries record or announce the release of a lock (Y7).
 */
export function addsOnlySignals(keys: KeyTable, bytes: Uint8Array, start: number, end: number): boolean {
  let releases = false;
  for (const step = operationsIn(bytes, keyEndOf(bytes, start), end); step.next();) {
    const isSignal = step.kind === AtomicKind.put && step.ttlMs > 0 && step.ttlMs <= SIGNAL_TTL_MS_MAX;
    if (step.neverGrows || step.kind === AtomicKind.remove)
      releases ||= keys.find(bytes, step.keyStart, step.keyEnd) >= 0;
    else if (step.valueBytes > (isSignal ? SIGNAL_BYTES_MAX : NO_VALUE)) return false;
  }
  return releases;
}

/**
 * Returns whether a put is one of the two with which an operator pauses a schedule: it writes the control key, or
 * stores the same state again (C50).
 */
export function controlsSchedule(keys: KeyTable, bytes: Uint8Array, start: number, end: number): boolean {
  if (hasFlag(bytes, start, WriteFlag.uploaded)) return false;
  const keyStart = start + WRITE_KEY;
  const keyEnd = keyEndOf(bytes, start);
  if (endsWith(bytes, keyStart, keyEnd, CONTROL_SUFFIX)) return true;
  const slot = isScheduleState(bytes, keyStart, keyEnd) ? keys.find(bytes, keyStart, keyEnd) : -1;
  if (slot < 0 || keys.valueLength(slot) !== end - keyEnd) return false;
  return bytesEqual(bytes, keyEnd, keys.valueChunk(slot), keys.valueOffset(slot), end - keyEnd);
}

export function isScheduleState(key: Uint8Array, start: number, end: number): boolean {
  return endsWith(key, start, end, STATE_SUFFIX);
}

function lacksDeadline(keys: KeyTable, bytes: Uint8Array, keyStart: number, keyEnd: number): boolean {
  const slot = keys.find(bytes, keyStart, keyEnd);
  return slot >= 0 && keys.deadlineMs(slot) === 0;
}
