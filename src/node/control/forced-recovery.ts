/**
 * Forced recovery of a cluster that has permanently lost its Raft majority (`keyval cluster recover`).
 *
 * An operator makes one node the only voter. That node applies its entire log, committed or not, as a newly elected
 * leader would. The recovered cluster gets a new cluster ID, so nodes that still have the old ID are rejected at login
 * and cannot outvote it, however many of them return.
 */

import { hexOf } from '../../base/bytes.ts';
import type { Random } from '../../base/ports.ts';
import { epochAfterRestore, epochAtClock } from '../../cluster/clock-epochs.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { decodeCommand, encodeMap } from '../../cluster/cluster-map-codec.ts';
import { allMembers } from '../../cluster/electorate.ts';
import { withLongestLeases } from '../../cluster/lease-bounds.ts';
import { ALL_STOPPED_MS } from '../../cluster/membership-changes.ts';
import { applyCommand } from '../../cluster/reducer.ts';
import { RECOVERY_SEPARATOR } from '../../protocol/cluster-id.ts';
import { type DurableState, type Entry, EntryKind, NO_NODE, type NodeId, type Ready } from '../../raft/messages.ts';
import type { RaftStatus } from '../../raft/raft.ts';

/** The length of the random suffix that distinguishes two independent forced recoveries of one cluster. */
const RANDOM_BYTES = 4;

/**
 * Returns why a forced recovery is not safe yet, or null if it is. A member that recently had contact with a commander
 * may still be serving the partitions that the recovery would take over (R9).
 * @param linked the addresses of the members that are currently connected
 * @param sinceMs the time since this node's last contact with a commander or another member, or else since its start
 */
export function obstacleToRecovery(linked: readonly string[], sinceMs: number): string | null {
  if (linked.length > 0) {
    const names = linked.join(', ');
    return `${names} ${linked.length === 1 ? 'is' : 'are'} still connected; permanently stop all other members of the cluster first`;
  }
  if (sinceMs >= ALL_STOPPED_MS) return null;
  const waitSeconds = Math.ceil((ALL_STOPPED_MS - sinceMs) / 1000);
  return (
    'a member that is cut off from this node may still be serving, because it may have had recent contact with a commander; ' +
    `try again in ${waitSeconds} s`
  );
}

/**
 * Returns the cluster ID to use after a forced recovery. For example, `0e0f101112131415~1-4f2a90c3` is the first
 * recovery of cluster 0e0f101112131415.
 */
export function nextClusterId(clusterId: string, random: Random): string {
  const [first = '', count = ''] = clusterId.split(RECOVERY_SEPARATOR);
  const bytes = new Uint8Array(RANDOM_BYTES);
  random.fill(bytes);
  return `${first}${RECOVERY_SEPARATOR}${Number.parseInt(count || '0', 10) + 1}-${hexOf(bytes)}`;
}

export interface RecoveredCluster {
  /** The ID of the surviving node. All other members are marked down. */
  readonly self: NodeId;
  readonly clusterId: string;
  readonly unixMs: number;
}

/**
 * Returns the cluster map after a forced recovery, including all unapplied log entries. Returns null if an entry was
 * written by a newer version.
 */
export function recoveredMap(
  clusterMap: ClusterMap,
  unapplied: readonly Entry[],
  recovered: RecoveredCluster,
): ClusterMap | null {
  const last = mapAfter(clusterMap, unapplied);
  return last && newHistory(withoutOthers(last, recovered), recovered);
}

/** Returns the cluster map that results from the log entries, or null if one was written by a newer version. */
export function mapAfter(clusterMap: ClusterMap, entries: readonly Entry[]): ClusterMap | null {
  let last = clusterMap;
  for (const { kind, data } of entries) {
    if (kind !== EntryKind.command) continue;
    const command = decodeCommand(data);
    if (command === null) return null;
    last = applyCommand(last, command).clusterMap;
  }
  return last;
}

/**
 * Marks all other members down. This is part of the recovery itself, because the new commander would otherwise briefly
 * consider them up and could assign them partitions.
 */
function withoutOthers(clusterMap: ClusterMap, { self, unixMs }: RecoveredCluster): ClusterMap {
  const others = allMembers(clusterMap).filter(({ id }) => id !== self);
  const nowMs = Math.floor(unixMs);
  return others.reduce(
    (last, { slot, incarnation }) => applyCommand(last, { kind: 'down', slot, incarnation, nowMs }).clusterMap,
    clusterMap,
  );
}

/**
 * Gives the cluster map its new ID and raises all epochs to the current time, so that new fencing tokens exceed any
 * that the lost members issued. Their locks are unknown, so no lock is granted until the longest possible lease has
 * expired.
 */
function newHistory(clusterMap: ClusterMap, { clusterId, unixMs }: RecoveredCluster): ClusterMap {
  const version = clusterMap.version + 1;
  const epochNow = Math.max(epochAtClock(clusterMap, unixMs), epochAfterRestore(clusterMap, unixMs));
  const locksFromMs = Math.floor(unixMs) + clusterMap.settings.maxLeaseMs;
  const partitions = clusterMap.partitions.map((partition) => {
    const epoch = Math.max(partition.epoch + 1, epochNow);
    return { ...partition, version, epoch, locksFromMs: Math.max(partition.locksFromMs, locksFromMs) };
  });
  return withLongestLeases({ ...clusterMap, version, settings: { ...clusterMap.settings, clusterId }, partitions });
}

/** Returns the Raft state of the sole remaining voter: a snapshot that covers its entire log, and a new term. */
export function recoveredState(
  clusterMap: ClusterMap,
  { term, lastIndex }: RaftStatus,
  lastTerm: number,
  self: NodeId,
): DurableState {
  const configuration = { voters: [self], learners: [] };
  const snapshot = { index: lastIndex, term: lastTerm, configuration, data: encodeMap(clusterMap) };
  return { hardState: { term: term + 1, vote: NO_NODE, commit: lastIndex }, snapshot, entries: [] };
}

/**
 * Wraps the recovered state like a snapshot from a leader, so that the storage replaces the old log in one atomic step.
 */
export function readyOf({ hardState, snapshot }: DurableState): Ready {
  return { hardState, snapshot, isInstalled: true, entries: [], messages: [], committed: [] };
}
