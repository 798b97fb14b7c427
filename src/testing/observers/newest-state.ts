/** Gives the checks access to the partition states and cluster maps of a simulated cluster's nodes. */
import { compareRevisions, type Revision } from '../../base/revision.ts';
import { type ClusterMap, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { electorateOf } from '../../cluster/electorate.ts';
import type { Node } from '../../node/node.ts';
import type { PartitionPrimary } from '../../node/partition/partition-primary.ts';
import type { PartitionReplica } from '../../node/partition/partition-replica.ts';
import type { PartitionState } from '../../state/partition-state.ts';
import type { Seat, SimCluster } from '../cluster/sim-cluster.ts';

/**
 * Returns the state of the partition's replica that has applied the most log entries, or null if there is no replica.
 * Replicas apply only committed entries, so this is the latest committed state.
 */
export function newestStateOf(cluster: SimCluster, partition: number): PartitionState | null {
  const appliedOf = ({ state }: PartitionReplica) => ({ epoch: state.appliedEpoch, operation: state.appliedOperation });
  return furthestOf(cluster, partition, appliedOf)?.state ?? null;
}

/**
 * Returns the state of the replica with the newest log, or null if no up-to-date replica is running or that log has
 * unapplied entries. Just after a primary dies, an acknowledged write may be in a log without being applied on any
 * surviving replica.
 */
export function settledStateOf(cluster: SimCluster, partition: number): PartitionState | null {
  const entry = committedMapOf(cluster)?.partitions[partition];
  const upToDate = entry === undefined ? [] : electorateOf(entry);
  if (!cluster.seats.some(({ node }) => node !== null && upToDate.includes(node.context.members.self))) return null;
  const newest = furthestOf(cluster, partition, ({ core }) => core.last);
  return newest === null || newest.applied < newest.log.next ? null : newest.state;
}

/**
 * Returns the partition's replica for which `revisionOf` returns the highest revision, or null if there is no replica.
 * The first replica wins a tie.
 */
function furthestOf(
  { seats }: SimCluster,
  partition: number,
  revisionOf: (replica: PartitionReplica) => Revision,
): PartitionReplica | null {
  const replicas = seats.flatMap(({ node }) => node?.context.replicas[partition] ?? []);
  return replicas.sort((one, other) => compareRevisions(revisionOf(other), revisionOf(one)))[0] ?? null;
}

/** Returns the newest cluster map that a running node has applied, or null if no node has one. */
export function newestMapOf({ seats }: SimCluster): ClusterMap | null {
  return newestOf(seats.flatMap(({ node }) => node?.clusterMap ?? []));
}

/** Like `newestMapOf`, but includes the maps that nodes had applied before they ended. */
export function committedMapOf({ seats }: SimCluster): ClusterMap | null {
  return newestOf(seats.flatMap((seat) => appliedMapOf(seat) ?? []));
}

/**
 * Returns the newest cluster map that a machine has applied. Until a restarted node has rejoined, its map can be older
 * than that of its previous run, because it does not know yet how much of its Raft log is committed.
 */
export function appliedMapOf({ node, lastMap }: Seat): ClusterMap | null {
  if (!node?.clusterMap) return lastMap;
  const hasRejoined = node.context.members.self !== NO_MEMBER;
  return hasRejoined || lastMap === null ? node.clusterMap : newestOf([node.clusterMap, lastMap]);
}

function newestOf(maps: ClusterMap[]): ClusterMap | null {
  return maps.sort((one, other) => other.version - one.version)[0] ?? null;
}

/** Calls `watch` with each primary role that `node` takes from now on, so that a check can hook into it. */
export function onNewPrimary(
  { context, dataPlane: { catchUp } }: Node,
  watch: (primary: PartitionPrimary) => void,
): void {
  const seen = new WeakSet<PartitionPrimary>();
  const { configured } = catchUp;
  catchUp.configured = (id): void => {
    const primary = context.primaries[id] ?? null;
    if (primary !== null && !seen.has(primary)) {
      seen.add(primary);
      watch(primary);
    }
    configured.call(catchUp, id);
  };
}

/** Calls `watch` with each partition state that `node` creates from now on, so that a check can hook into it. */
export function onNewState(
  { dataPlane: { partitions } }: Node,
  watch: (state: PartitionState, id: number) => void,
): void {
  const make = partitions.makeState;
  partitions.makeState = (id, takeUpload): PartitionState => {
    const state = make(id, takeUpload);
    watch(state, id);
    return state;
  };
}
