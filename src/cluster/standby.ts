/**
 * Ensures that a node without the cluster's durable store is assigned no partitions (S27). A node that joins a cluster
 * with a store starts as a standby member, and the commander admits it as a data member once it has reported a store of
 * the same kind.
 *
 * A member that restarts retains its assignments regardless of its store, because a rolling restart is how the store is
 * changed or removed.
 */

import type { ClusterMap, MapMember } from './cluster-map.ts';
import type { JoinCommand } from './commands.ts';
import { electorateOf, memberAt, memberOf } from './electorate.ts';
import type { StoreChoice } from './map-store.ts';
import { STANDBY_VERSION } from './versions.ts';

/**
 * Returns the role in which a node joins. A node that replaces a member at the same address counts as a restart of that
 * member.
 */
export function roleAtJoin(clusterMap: ClusterMap, { id, address, role }: JoinCommand): MapMember['role'] {
  if (role !== 'data' || clusterMap.store === undefined || clusterMap.settings.clusterVersion < STANDBY_VERSION)
    return role;
  const previous = memberOf(clusterMap, id) ?? memberAt(clusterMap, address);
  return previous?.role === 'data' && hasData(clusterMap, previous) ? 'data' : 'standby';
}

/**
 * Returns true if the member is assigned a partition, holds one in memory, or has a stored copy that the cluster relies
 * on.
 */
export function hasData({ partitions, store }: ClusterMap, { slot, id }: MapMember): boolean {
  return (
    partitions.some((partition) => partition.target.includes(slot) || electorateOf(partition).includes(slot)) ||
    store?.partitions.some(({ durable }) => durable.includes(id)) === true
  );
}

/**
 * Returns true if a node started with the store `choice` can store the cluster's partitions. Only the kind of store
 * must match, not its mode.
 */
export function canStore({ store }: ClusterMap, choice: StoreChoice | null): boolean {
  return store === undefined || store.kind === choice?.kind;
}
