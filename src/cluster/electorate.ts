/**
 * Questions to the cluster map that everybody asks: who is who, who holds all that is committed, how many must.
 */
import { SETTINGS_VERSION } from '../base/versions.ts';
import type { ClusterMap, LossPolicy, MapMember, MapPartition, NodeId } from './cluster-map.ts';

/** The members and what was agreed, without the partitions. */
export type Roll = Pick<ClusterMap, 'members' | 'settings'>;

/** Three failures within this time keep primaries away for as long. */
export const FLAPPING_MS = 300_000;
export const FLAPPING_FAILURES = 3;

export function memberIn(roll: Pick<ClusterMap, 'members'>, slot: number): MapMember | null {
  return roll.members[slot] ?? null;
}

export function memberOf(clusterMap: Pick<ClusterMap, 'members'>, id: NodeId): MapMember | null {
  return clusterMap.members.find((member) => member?.id === id) ?? null;
}

export function memberAt(clusterMap: Pick<ClusterMap, 'members'>, address: string): MapMember | null {
  return clusterMap.members.find((member) => member?.address === address) ?? null;
}

export function dataMembers(roll: Pick<ClusterMap, 'members'>): MapMember[] {
  return roll.members.filter((member): member is MapMember => member?.role === 'data');
}

/** From so many members with keys on a write is held by two of them, where nobody asked for anything else. */
const MEMBERS_FOR_TWO = 3;

/**
 * Least size of an in-sync set that may commit, as the membership has it (R8): never more than there are replicas, or
 * members to keep them. Where nobody has asked for a number it is 1 with one or two members that keep keys, so that of two
 * one can go on alone, and 2 from three on. Who is down is a member still.
 */
export function wantedMin(roll: Roll): number {
  const { min, replicas } = roll.settings;
  const keepers = dataMembers(roll).length;
  const asked = min === 0 ? (keepers < MEMBERS_FOR_TWO ? 1 : 2) : min;
  return Math.max(1, Math.min(asked, replicas, keepers));
}

/** The same for one partition, where it rises only once so many are in sync (settle.ts). */
export function minOf(roll: Roll, partition: MapPartition): number {
  return roll.settings.clusterVersion < SETTINGS_VERSION ? wantedMin(roll) : partition.min;
}

/** With a store partitions are loaded. Else a node that is alone begins anew by itself; where others may still hold something, an operator is to look. */
export function lossPolicyOf({ members, settings, store }: Roll & Pick<ClusterMap, 'store'>): LossPolicy | 'load' {
  if (settings.onLoss !== 'auto') return settings.onLoss;
  if (store !== undefined) return 'load';
  return members.filter((member) => member !== null).length > 1 ? 'stop' : 'empty';
}

/** Slots of those who hold all that is committed: any of them can be primary (R14). In-sync members come first. */
export function electorateOf(partition: MapPartition): readonly number[] {
  return partition.eligible.length === 0 ? partition.isr : [...partition.isr, ...partition.eligible];
}

/** Whether it can answer: it is not down, and it is there at all. One that is leaving still can. */
export function isAlive(roll: Pick<ClusterMap, 'members'>, slot: number): boolean {
  const member = memberIn(roll, slot);
  return member !== null && member.health !== 'down';
}

/** Whether it is there to stay and keeps keys. */
export function isUpKeeper(roll: Pick<ClusterMap, 'members'>, slot: number): boolean {
  const member = memberIn(roll, slot);
  return member !== null && member.health === 'up' && member.role === 'data';
}

/** Slots of those who are to catch up: up, wanted by placement or still eligible, and not in sync. */
export function learnersOf(clusterMap: Pick<ClusterMap, 'members'>, partition: MapPartition): number[] {
  const wanted = [...partition.target, ...partition.eligible.filter((slot) => !partition.target.includes(slot))];
  return wanted.filter((slot) => !partition.isr.includes(slot) && isUpKeeper(clusterMap, slot));
}

/**
 * Failures so close to each other, the last of them so recent, that it should not be primary where another can be. The
 * clock may have been set meanwhile, so distances count whatever their direction.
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
 * How many members can be lost from now on, whichever they are and in whatever order, without losing anything committed:
 * everything committed is held by each member of the electorate, so all but one of those that are there may go. Members
 * that are down or leaving are not counted on. Whether the cluster goes on *serving* is another question: a partition
 * takes no writes below `minOf`, and Raft needs a majority of its voters.
 */
export function canLose(clusterMap: ClusterMap): number {
  const spares = clusterMap.partitions.map(
    (partition) => electorateOf(partition).filter((slot) => isUpKeeper(clusterMap, slot)).length - 1,
  );
  return spares.reduce((least, spare) => Math.max(0, Math.min(least, spare)), dataMembers(clusterMap).length);
}

/** What clients need to find the primaries. */
export interface Routing {
  readonly version: number;
  /** By slot; '' a free one. */
  readonly addresses: readonly string[];
  /** By partition: a slot, or NO_MEMBER. */
  readonly primaries: Uint16Array;
}

export function routingOf(clusterMap: ClusterMap): Routing {
  return {
    version: clusterMap.version,
    addresses: clusterMap.members.map((member) => member?.address ?? ''),
    primaries: Uint16Array.from(clusterMap.partitions, (partition) => partition.primary),
  };
}
