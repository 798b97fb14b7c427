/**
 * Common queries on the cluster map: member lookups, the replicas that hold all committed entries of a partition (its
 * *electorate*), and the number of replicas that a commit requires.
 */

import type { ClusterMap, LossPolicy, MapMember, MapPartition, MapSettings, NodeId } from './cluster-map.ts';
import { NO_MEMBER, SICK_REASONS } from './cluster-map.ts';
import { SETTINGS_VERSION } from './versions.ts';

/** The members and settings of a cluster map, without the partitions. */
export type Membership = Pick<ClusterMap, 'members' | 'settings'>;

/**
 * A member that fails three times within this window counts as flapping, and is avoided as a primary for the same
 * duration.
 */
export const FLAPPING_MS = 300_000;
export const FLAPPING_FAILURES = 3;

export function memberIn(membership: Pick<ClusterMap, 'members'>, slot: number): MapMember | null {
  return membership.members[slot] ?? null;
}

export function memberOf(clusterMap: Pick<ClusterMap, 'members'>, id: NodeId): MapMember | null {
  return clusterMap.members.find((member) => member?.id === id) ?? null;
}

export function memberAt(clusterMap: Pick<ClusterMap, 'members'>, address: string): MapMember | null {
  return clusterMap.members.find((member) => member?.address === address) ?? null;
}

/** Returns all members, without the free slots. */
export function allMembers({ members }: Pick<ClusterMap, 'members'>): MapMember[] {
  return members.filter((member) => member !== null);
}

export function dataMembers(membership: Pick<ClusterMap, 'members'>): MapMember[] {
  return membership.members.filter((member): member is MapMember => member?.role === 'data');
}

/**
 * Returns the minimum in-sync set size for commits that follows from the settings and the membership (R8). It never
 * exceeds the replication factor or the number of data members, including those that are down.
 */
export function wantedMin(membership: Membership): number {
  const { min, replicas } = membership.settings;
  const members = dataMembers(membership);
  return Math.max(1, Math.min(min || defaultMin(membership.settings, members), replicas, members.length));
}

/**
 * Returns 2, unless only one data member stays in the cluster. A cluster that was bootstrapped before version 10 needs
 * three data members for that, so that it still accepts writes with one of two.
 */
function defaultMin({ isBornDurable }: MapSettings, members: readonly MapMember[]): number {
  if (!isBornDurable) return members.length < 3 ? 1 : 2;
  return members.filter(({ drainTo }) => drainTo === null).length < 2 ? 1 : 2;
}

/**
 * Returns the minimum in-sync set size that currently applies to a partition. It rises to `wantedMin` only once that
 * many replicas are in sync (settle.ts).
 */
export function minOf(membership: Membership, partition: MapPartition): number {
  return membership.settings.clusterVersion < SETTINGS_VERSION ? wantedMin(membership) : partition.min;
}

/** Returns true if the partition's in-sync set is below `minOf`, so that it rejects writes. */
export function hasTooFewInSync(membership: Membership, partition: MapPartition): boolean {
  return partition.isr.length < minOf(membership, partition);
}

/**
 * Returns the effective policy for partitions that have lost all replicas. With the `auto` setting, a cluster with a
 * store loads them and a single node restarts them empty. Any other cluster waits for an operator, because another node
 * may still have the data.
 */
export function lossPolicyOf(clusterMap: Membership & Pick<ClusterMap, 'store'>): LossPolicy | 'load' {
  const { settings, store } = clusterMap;
  if (settings.onLoss !== 'auto') return settings.onLoss;
  if (store !== undefined) return 'load';
  return allMembers(clusterMap).length > 1 ? 'stop' : 'empty';
}

/**
 * Returns the slots of the replicas that hold all committed entries and can therefore become primary, in-sync replicas
 * first (R14).
 */
export function electorateOf(partition: MapPartition): readonly number[] {
  return partition.eligible.length === 0 ? partition.isr : [...partition.isr, ...partition.eligible];
}

/** Returns true if the slot has a member that is not down. A member that is shutting down still counts as alive. */
export function isAlive(membership: Pick<ClusterMap, 'members'>, slot: number): boolean {
  const member = memberIn(membership, slot);
  return member !== null && member.health !== 'down';
}

/** Returns true if the slot has a data member that is up and not shutting down. */
export function isUpDataMember(membership: Pick<ClusterMap, 'members'>, slot: number): boolean {
  const member = memberIn(membership, slot);
  return member !== null && member.health === 'up' && member.role === 'data';
}

/** Returns 0 if the member is not set aside, and otherwise a number that rises with the severity of its reason. */
export function severityOf(membership: Pick<ClusterMap, 'members'>, slot: number): number {
  const aside = memberIn(membership, slot)?.aside;
  return aside === undefined ? 0 : 1 + SICK_REASONS.indexOf(aside.reason);
}

/** Returns the slots of the members that are up and either assigned to the partition or eligible, but not in sync. */
export function outOfSyncOf(clusterMap: Pick<ClusterMap, 'members'>, partition: MapPartition): number[] {
  const wanted = [...partition.target, ...partition.eligible.filter((slot) => !partition.target.includes(slot))];
  return wanted.filter((slot) => !partition.isr.includes(slot) && isUpDataMember(clusterMap, slot));
}

/** Returns the slots of the replicas that need to catch up: those that are out of sync and not set aside. */
export function learnersOf(clusterMap: Pick<ClusterMap, 'members'>, partition: MapPartition): number[] {
  return outOfSyncOf(clusterMap, partition).filter((slot) => severityOf(clusterMap, slot) === 0);
}

/** Returns those of a member's failures that are still relevant at the Unix time `nowMs`. */
export function recentFailures(failuresMs: readonly number[], nowMs: number): number[] {
  return failuresMs.filter((ms) => Math.abs(nowMs - ms) < 2 * FLAPPING_MS);
}

/**
 * Returns true if the member has failed so often recently that it should not be primary if there is an alternative.
 * Time differences are compared as absolute values because the wall clock may have been adjusted.
 */
export function isFlapping(member: MapMember, nowMs: number): boolean {
  const { failuresMs } = member;
  for (let last = FLAPPING_FAILURES - 1; last < failuresMs.length; last++) {
    const lastMs = failuresMs[last] as number;
    const firstMs = failuresMs[last - FLAPPING_FAILURES + 1] as number;
    if (Math.abs(lastMs - firstMs) < FLAPPING_MS && Math.abs(nowMs - lastMs) < FLAPPING_MS) return true;
  }
  return false;
}

/**
 * Returns how many members can be lost, in the worst case, without losing committed data. Every in-sync or eligible
 * replica holds all committed entries, so each partition can lose all but one of them. Members that are down or
 * shutting down are not counted.
 *
 * This says nothing about availability: a partition rejects writes below `minOf`, and Raft needs a majority of its
 * voters.
 */
export function canLose(clusterMap: ClusterMap): number {
  const spares = clusterMap.partitions.map(
    (partition) => electorateOf(partition).filter((slot) => isUpDataMember(clusterMap, slot)).length - 1,
  );
  return spares.reduce((least, spare) => Math.max(0, Math.min(least, spare)), dataMembers(clusterMap).length);
}

/** The routing table that clients use to find the primary of each partition. */
export interface Routing {
  readonly version: number;
  /** The address of each member, indexed by slot. A free slot has an empty string. */
  readonly addresses: readonly string[];
  /** The slot of each partition's primary, or NO_MEMBER if the partition has none. */
  readonly primaries: Uint16Array;
}

export function routingOf(clusterMap: ClusterMap): Routing {
  const primaries = new Uint16Array(clusterMap.partitions.length);
  clusterMap.partitions.forEach(({ primary }, partition) => {
    primaries[partition] = primary;
  });
  return {
    version: clusterMap.version,
    addresses: clusterMap.members.map((member) => member?.address ?? ''),
    primaries,
  };
}

/**
 * Returns the in-sync replica that should become primary in a planned hand-over, or NO_MEMBER if no other one is up.
 * Healthy replicas are preferred, and then those that are assigned to the partition.
 */
export function successorOf(clusterMap: ClusterMap, { primary, isr, target }: MapPartition): number {
  const preferred = [...target.filter((slot) => isr.includes(slot)), ...isr];
  preferred.sort((one, other) => severityOf(clusterMap, one) - severityOf(clusterMap, other));
  return preferred.find((slot) => slot !== primary && isUpDataMember(clusterMap, slot)) ?? NO_MEMBER;
}
