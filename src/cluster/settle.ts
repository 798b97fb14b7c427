/**
 * What follows from every change of a partition: `min` follows the membership, members that need not be in sync any more go,
 * never below it (R17, R20), and once there are `min` under a primary nobody else is eligible (R8), since from now on
 * entries may commit without them.
 */
import { HEALING_VERSION, SETTINGS_VERSION } from '../base/versions.ts';
import { type MapPartition, NO_MEMBER } from './cluster-map.ts';
import { isUpKeeper, memberIn, type Roll, wantedMin } from './electorate.ts';

/** To be done after every change, with the members as they are then: only here is anybody's eligibility ended by R8. */
export function settle(before: MapPartition, roll: Roll): MapPartition {
  const isVersion1 = roll.settings.clusterVersion < SETTINGS_VERSION;
  const min = nextMin(before, roll);
  const partition = isVersion1 || min === before.min ? before : { ...before, min };
  // Nothing commits meanwhile: the first member to come back has everything, also where `min` has fallen.
  if (partition.primary === NO_MEMBER && !isVersion1) return partition;
  const trimmed =
    partition.primary === NO_MEMBER ? partition : withoutMoved(withoutLeaving(partition, roll, min), roll, min);
  if (trimmed.isr.length < min || trimmed.eligible.length === 0) return trimmed;
  return { ...trimmed, eligible: [] };
}

/** It falls at once, and rises as far as there are members in sync: a partition that serves goes on serving. */
function nextMin({ min, isr }: MapPartition, roll: Roll): number {
  const wanted = wantedMin(roll);
  return roll.settings.clusterVersion < SETTINGS_VERSION ? wanted : Math.min(wanted, Math.max(min, isr.length));
}

/** R17: who leaves goes out of the in-sync set where it is not primary, as long as `min` remain. */
function withoutLeaving(partition: MapPartition, roll: Roll, min: number): MapPartition {
  let isr = partition.isr;
  for (const slot of partition.isr) {
    const isLeaving = memberIn(roll, slot)?.health === 'leaving' && slot !== partition.primary;
    if (isLeaving && isr.length > min) isr = isr.filter((other) => other !== slot);
  }
  return isr === partition.isr ? partition : { ...partition, isr };
}

/**
 * R20: who is not to keep the partition goes when those who are have caught up, and `min` at least. H5: from cluster version 3 on
 * that means all of them: one that is down, or was lost while it was filled, replaces nobody.
 */
function withoutMoved(partition: MapPartition, roll: Roll, min: number): MapPartition {
  const { isr, target, primary } = partition;
  const stays = (slot: number): boolean => target.includes(slot) || slot === primary;
  if (isr.every(stays)) return partition;
  const isExcused = (slot: number): boolean =>
    roll.settings.clusterVersion < HEALING_VERSION && !isUpKeeper(roll, slot);
  const isCaughtUp = target.every((slot) => isr.includes(slot) || isExcused(slot));
  const inTarget = isr.filter((slot) => target.includes(slot));
  return isCaughtUp && inTarget.length >= min ? { ...partition, isr: isr.filter(stays) } : partition;
}
