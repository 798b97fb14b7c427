/**
 * S27: a node without the cluster's store is assigned no partitions. A node that joins a cluster with a store starts as a standby
 * member, and the commander admits it as a data member once it has reported a store of the same kind.
 *
 * A member that restarts retains its assignments whatever its store, because that is how a rolling restart changes or removes the store.
 */
import { RECOVERY_VERSION } from '../base/versions.ts';
import type { ClusterMap, MapMember } from './cluster-map.ts';
import type { JoinCommand } from './commands.ts';
import { electorateOf, memberAt, memberOf } from './electorate.ts';
import type { StoreChoice } from './map-store.ts';

/** Returns the role in which a node joins. A node that replaces a member at the same address counts as a restart of that member. */
export function roleAtJoin(clusterMap: ClusterMap, { id, address, role }: JoinCommand): MapMember['role'] {
  if (role !== 'data' || clusterMap.store === undefined || clusterMap.settings.clusterVersion < RECOVERY_VERSION)
    return role;
  const previous = memberOf(clusterMap, id) ?? memberAt(clusterMap, address);
  return previous?.role === 'data' && hasData(clusterMap, previous) ? 'data' : 'standby';
}

/** Returns whether the member is assigned a partition, holds one, or has a copy that counts in a durable set. */
export function hasData({ partitions, store }: ClusterMap, { slot, id }: MapMember): boolean {
  return (
    partitions.some((partition) => partition.target.includes(slot) || electorateOf(partition).includes(slot)) ||
    store?.partitions.some(({ durable }) => durable.includes(id)) === true
  );
}

/** Returns whether a node started with `choice` can store the cluster's partitions. The mode does not matter. */
export function canStore({ store }: ClusterMap, choice: StoreChoice | null): boolean {
  return store === undefined || store.kind === choice?.kind;
}
