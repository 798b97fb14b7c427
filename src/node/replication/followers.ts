/**
 * Evaluates the followers of the partitions of which this node is primary: whether they are available, whether they
 * have free memory, and how much of the log to retain for them.
 */

import type { FullCause } from '../../protocol/error-texts.ts';
import { type Follower, FollowerState } from '../../replication/follower.ts';
import type { NodeContext } from '../context.ts';
import { PENDING_BYTES_MAX } from '../partition/admission.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';
import { logReserveOf } from './write-pace.ts';

/** The primary retains log entries for a disconnected follower for this long. */
const EXPECTED_BACK_MS = 30_000;
/** A log of this size, with its large values, is retained for an absent follower without using the reserve. */
const SHORT_LOG_BYTES: number = 256 * 1024;
/** The share of the log's reserve for followers without a snapshot. One that returns needs space while it replays. */
const RESERVE_SHARE = { absent: 1 / 2, connected: 3 / 4 } as const;
/**
 * The most large values that are retained for lagging followers: by a partition without a memory limit, and by a node.
 */
const LARGE_PER_PARTITION_BYTES: number = 64 * 1024 * 1024;
const LARGE_PER_NODE_BYTES: number = 1024 * 1024 * 1024;
/** The log size at which writes are about to outrun a follower that is catching up. */
export const LONG_LOG_BYTES: number = PENDING_BYTES_MAX / 4;
/**
 * How long large values may be held back so that a follower can catch up from a snapshot. The initial value is well
 * below the request timeout, and it doubles with each failed attempt.
 */
const HOLD_MS = 2000;
const HOLD_MS_MAX = 60_000;
const FORGET_MS = 300_000;
/**
 * The most log that all backups of a node retain for members that are set aside, and its share of the memory limit.
 * Spare capacity and the metadata of the entries take up to twice as much again.
 */
const HISTORY = { bytes: 12 * 1024 * 1024, share: 1 / 160 } as const;

interface Hold {
  /** The log position of the snapshot for which writes are held back. */
  readonly snapshotAt: number;
  readonly lastsMs: number;
  readonly untilMs: number;
}

export class Followers {
  readonly #context: NodeContext;
  readonly #holds: WeakMap<Follower, Hold> = new WeakMap();
  #hasHistory = false;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Returns whether the partition may grow by `bytes` on this node and on its in-sync replicas. If so, the bytes are
   * counted against this node's memory limit.
   */
  hasMemory(bytes: number, partition: PartitionPrimary): boolean {
    const { memory, members } = this.#context;
    return fullFollowerOf(partition, members) === null && memory.admit(bytes);
  }

  /** Returns the limit that has made `hasMemory` return false. */
  causeOfRejection(partition: PartitionPrimary): FullCause {
    const { memory, members } = this.#context;
    return memory.causeOfRejection(fullFollowerOf(partition, members));
  }

  /**
   * Returns whether there is memory for another session or for more request records of a session. Sessions have their
   * own reserve, so that new clients can still delete keys on a full node.
   */
  hasMemoryForSession(bytes: number, partition: PartitionPrimary, user: number): boolean {
    const { memory, shares } = this.#context;
    return this.hasMemory(0, partition) || (!memory.isArenaExhausted && shares.admitSessionBytes(user, bytes));
  }

  /**
   * Returns a human-readable reason why a follower that must acknowledge writes is unavailable. Returns null if the
   * follower is available or its acknowledgement is not required.
   */
  blockingReason({ member, mustHold, state }: Follower): string | null {
    if (!mustHold) return null;
    const peer = this.#context.members.anyPeerOf(member);
    if (peer === null) return `the member in slot ${member} is not connected`;
    if (peer.state !== 'up') return `replica ${peer.name}: ${peer.reason}`;
    if (!peer.isNamed) return `replica ${peer.name} was restarted and is not in sync yet`;
    return state === FollowerState.following ? null : `replica ${peer.name} has not joined yet`;
  }

  /**
   * Returns whether the primary should retain the log entries that the follower is missing. It does so, within size
   * limits, while the follower is connected or has only recently disconnected.
   */
  shouldRetainLogFor(follower: Follower, partition: PartitionPrimary): boolean {
    const { log, replica } = partition;
    const peer = this.#context.members.peerOf(follower.member);
    if (peer === null) return false;
    if (peer.control !== null && peer.state !== 'silent') {
      if (exceedsLogLimit(follower, partition, this.#context.memory)) return false;
      return !retainsTooMuch(partition, this.#context.memory) || this.#holdsWritesFor(follower, partition.id);
    }
    // With eviction, writers wait for memory, so a log that no follower is reading must not occupy it (C35).
    const { pinnedBytes, chargedBytes, limits } = this.#context.memory;
    if (pinnedBytes !== null && chargedBytes > limits.spare) return false;
    if (peer.control === null && this.#context.nowMs - peer.lostAtMs >= EXPECTED_BACK_MS) return false;
    if (log.usedBytes + replica.retainedBytes <= SHORT_LOG_BYTES && !log.isInReserve) return true;
    if (follower.neededFrom < log.first) return false;
    // Large values count against the limit for writes, and a follower without a connection has probably crashed.
    if (replica.retainedBytes > 0 && (peer.control === null || chargedBytes > limits.spare)) return false;
    return claimReserve(partition, this.#context.memory, RESERVE_SHARE.absent);
  }

  /**
   * Makes the replicas retain some applied log while one of their members is set aside. That member lags, and would
   * otherwise need snapshots just when the primary has failed and writes depend on it (H29).
   */
  updateHistory(): void {
    const { clusterMap, replicas, backups, memory } = this.#context;
    const hadHistory = this.#hasHistory;
    this.#hasHistory =
      clusterMap?.members.some((member) => member?.aside) === true && memory.chargedBytes <= memory.limits.spare;
    if (clusterMap === null || !(hadHistory || this.#hasHistory)) return;
    const nodeBytes = Math.min(HISTORY.bytes, memory.limits.writes * HISTORY.share);
    const stateBytes = replicas.reduce((sum, replica) => sum + (replica?.state.bytes ?? 0), 1);
    const isAside = (slot: number): boolean => clusterMap.members[slot]?.aside !== undefined;
    for (const replica of replicas) {
      if (replica === null) continue;
      // Half is divided by size, because the snapshot of a large partition takes longest.
      const bytes = Math.ceil((nodeBytes / 2) * (1 / replicas.length + replica.state.bytes / stateBytes));
      replica.historyBytes = this.#hasHistory && clusterMap.partitions[replica.id]?.target.some(isAside) ? bytes : 0;
      if (backups[replica.id] !== null) replica.trimHistory();
    }
  }

  /**
   * Returns whether to retain too many large values for a follower that is catching up from a snapshot. While they are
   * retained, the primary delays further ones (`retainsTooMuch`). Without this pause,
   * a high write rate could force the snapshot to restart forever (H7). No write waits for a member that is set aside,
   * unless the partition needs it (H29).
   */
  #holdsWritesFor(follower: Follower, partition: number): boolean {
    const { nowMs, members } = this.#context;
    if (!members.isNeededIn(partition, follower.member)) return false;
    const { snapshotAt } = follower;
    const hold = this.#holds.get(follower);
    if (snapshotAt < 0 || snapshotAt === hold?.snapshotAt) return hold !== undefined && nowMs < hold.untilMs;
    const isAgain = hold !== undefined && nowMs - hold.untilMs < FORGET_MS;
    const lastsMs = isAgain ? Math.min(HOLD_MS_MAX, 2 * hold.lastsMs) : HOLD_MS;
    this.#holds.set(follower, { snapshotAt, lastsMs, untilMs: nowMs + lastsMs });
    return true;
  }
}

/** Returns whether the log is too long to retain for a connected follower. */
function exceedsLogLimit(follower: Follower, partition: PartitionPrimary, memory: NodeContext['memory']): boolean {
  const { log, paces } = partition;
  for (const pace of paces) if (pace.follower === follower) return log.occupiedBytes > pace.reserveBytes;
  return log.usedBytes > PENDING_BYTES_MAX && !claimReserve(partition, memory, RESERVE_SHARE.connected);
}

/** Counts a log against the reserve for slow receivers, and returns true, if all that the node retains fits `share`. */
function claimReserve({ log }: PartitionPrimary, memory: NodeContext['memory'], share: number): boolean {
  const otherLogBytes = Math.max(0, memory.reservedLogBytes - (log.isInReserve ? log.bytes : 0));
  const bytesMax = share * Math.min(logReserveOf(memory.limits), memory.bufferBytesMax);
  if (otherLogBytes + log.occupiedBytes + memory.retained.bytes > bytesMax) return false;
  log.isInReserve = true;
  return true;
}

/** Returns a follower that must hold every write of the partition and has reached its memory limit, or null. */
export function fullFollowerOf({ primary }: PartitionPrimary, members: NodeContext['members']): Peer | null {
  const { followers } = primary;
  for (let index = 0; index < followers.length; index += 1) {
    const follower = followers[index] as Follower;
    const peer = follower.mustHold ? members.peerOf(follower.member) : null;
    if (peer?.memoryFull === true) return peer;
  }
  return null;
}

/**
 * Returns whether the partition retains large values for lagging followers beyond its own limit or that of the node.
 * That lasts only while writes are held back for a follower, and further large values must then wait.
 */
export function retainsTooMuch(
  { replica: { retainedBytes } }: PartitionPrimary,
  memory: NodeContext['memory'],
): boolean {
  if (retainedBytes === 0) return false;
  const nodeBytesMax = Math.min(LARGE_PER_NODE_BYTES, memory.limits.buffers, memory.bufferBytesMax);
  if (!Number.isFinite(memory.limits.buffers) && retainedBytes > LARGE_PER_PARTITION_BYTES) return true;
  return memory.retained.bytes > nodeBytesMax;
}
