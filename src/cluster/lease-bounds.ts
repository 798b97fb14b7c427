/**
 * Maintains the lease bound of each partition, a durable upper limit on the leases of its locks (L15). Locks exist only
 * in memory, so after all replicas are lost, the next primary needs the bound to know how long previous holders may
 * still assume that they hold their locks. The primary raises the bound before it accepts a longer lease, and lowers it
 * when no lock needs it (node/locks/lease-gate.ts).
 */

import {
  type Applied,
  type ClusterMap,
  changedPartitions,
  type LeaseBound,
  type MapPartition,
  NO_MEMBER,
} from './cluster-map.ts';
import type { JsonFields } from './json-fields.ts';
import { EPOCH_MAX, PARTITIONS_MAX, WAIT_MS_MAX } from './record-fields.ts';
import { LEASE_BOUNDS_VERSION } from './versions.ts';

export interface LeaseBoundChange {
  readonly partition: number;
  /** The epoch of the primary that proposes the change. */
  readonly epoch: number;
  /** The version of the bound that the change replaces. A delayed or repeated proposal therefore has no effect. */
  readonly version: number;
  readonly leaseMs: number;
}

/**
 * Sets the lease bounds of partitions. A primary proposes this only after it has waited for the leases of previous lock
 * holders to expire.
 */
export interface LeaseBoundsCommand {
  readonly kind: 'lease-bounds';
  readonly changes: readonly LeaseBoundChange[];
}

/**
 * Returns the upper bound on a partition's lock leases. If the cluster map records none, it returns the longest lease
 * that the cluster allows.
 */
export function leaseBoundOf({ leases, settings }: ClusterMap, partition: number): LeaseBound {
  return leases?.[partition] ?? { leaseMs: settings.maxLeaseMs, formerLeaseMs: settings.maxLeaseMs, version: 0 };
}

function leaseBoundsOf(clusterMap: ClusterMap): LeaseBound[] {
  return clusterMap.partitions.map((_, partition) => leaseBoundOf(clusterMap, partition));
}

/** Applies each lease bound change whose epoch and version are current, and ignores the others. */
export function changeLeaseBounds(clusterMap: ClusterMap, { changes }: LeaseBoundsCommand): Applied {
  const version = clusterMap.version + 1;
  const leases = leaseBoundsOf(clusterMap);
  let isChanged = false;
  for (const change of changes) {
    const entry = clusterMap.partitions[change.partition];
    if (entry?.epoch !== change.epoch || entry.primary === NO_MEMBER) continue;
    if (leases[change.partition]?.version !== change.version) continue;
    const leaseMs = Math.min(change.leaseMs, clusterMap.settings.maxLeaseMs);
    leases[change.partition] = { leaseMs, formerLeaseMs: 0, version };
    isChanged = true;
  }
  return { clusterMap: isChanged ? { ...clusterMap, version, leases } : clusterMap, refused: null };
}

/**
 * Returns `after` with `formerLeaseMs` set for every partition that was loaded or restarted empty since `before`, so
 * that new locks wait for the previous leases to expire.
 */
export function withPreviousLeases(before: ClusterMap, after: ClusterMap): ClusterMap {
  const isRestarted = (partition: number): boolean =>
    after.partitions[partition]?.firstEpoch !== before.partitions[partition]?.firstEpoch;
  if (after.leases === undefined || !changedPartitions(before, after).some(isRestarted)) return after;
  const leases = after.leases.map((bound, partition) => {
    if (!isRestarted(partition)) return bound;
    const old = before.partitions[partition] as MapPartition;
    // A stored copy from a later epoch than the cluster map's shows that the map is out of date, and so is its lease
    // bound.
    const isStale = (after.store?.partitions[partition]?.source?.epoch ?? 0) > old.epoch;
    const leaseMs = isStale ? after.settings.maxLeaseMs : bound.leaseMs;
    return { leaseMs, formerLeaseMs: leaseMs, version: after.version };
  });
  return { ...after, leases };
}

/**
 * Returns the cluster map with all lease bounds at the maximum, for cases in which nodes outside this map may have
 * granted locks.
 */
export function withLongestLeases(clusterMap: ClusterMap): ClusterMap {
  const { leases, settings, version } = clusterMap;
  if (leases === undefined) return clusterMap;
  const bound = { leaseMs: settings.maxLeaseMs, formerLeaseMs: settings.maxLeaseMs, version };
  return { ...clusterMap, leases: leases.map(() => bound) };
}

/** Returns the `leases` field for the first cluster map of a brand-new cluster, in which no locks exist yet. */
export function firstLeaseBounds(clusterVersion: number, partitions: number): Pick<ClusterMap, 'leases'> {
  if (clusterVersion < LEASE_BOUNDS_VERSION) return {};
  return { leases: Array.from({ length: partitions }, () => ({ leaseMs: 0, formerLeaseMs: 0, version: 0 })) };
}

// ---- encoding

export function itemOfLeaseBounds(leases: ClusterMap['leases']): unknown {
  return leases?.map(({ leaseMs, formerLeaseMs, version }) => [leaseMs, formerLeaseMs, version]) ?? '';
}

export function readLeaseBounds(fields: JsonFields, mapVersion: number): LeaseBound[] | null {
  return fields.optional(() =>
    fields.records(PARTITIONS_MAX, (one) => ({
      leaseMs: one.integer(WAIT_MS_MAX),
      formerLeaseMs: one.integer(WAIT_MS_MAX),
      version: one.integer(mapVersion),
    })),
  );
}

export function itemsOfLeaseBoundsCommand({ kind, changes }: LeaseBoundsCommand): unknown[] {
  return [kind, changes.map(({ partition, epoch, version, leaseMs }) => [partition, epoch, version, leaseMs])];
}

export function readLeaseBoundsCommand(fields: JsonFields): LeaseBoundsCommand {
  const changes = fields.records(PARTITIONS_MAX, (one) => ({
    partition: one.integer(PARTITIONS_MAX - 1),
    epoch: one.integer(EPOCH_MAX),
    version: one.integer(),
    leaseMs: one.integer(WAIT_MS_MAX),
  }));
  return { kind: 'lease-bounds', changes };
}
