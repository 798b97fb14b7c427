/**
 * Restores a partition's invariants after any change:
 *
 * - `min`, the minimum size of the in-sync set, is adjusted to the membership.
 *
 * - Replicas that are shutting down or no longer assigned leave the in-sync set, as long as `min` remain (R17, R20).
 *
 * - Once the partition has a primary and `min` in-sync replicas, the eligible set is cleared, because entries can now
 *   commit without those replicas (R8).
 */

import { type MapPartition, NO_MEMBER } from './cluster-map.ts';
import { isUpDataMember, type Membership, memberIn, wantedMin } from './electorate.ts';
import { HEALING_VERSION, SETTINGS_VERSION } from './versions.ts';

/**
 * Returns the partition with its `min`, in-sync set and eligible set brought up to date. Call it after every change,
 * with the updated membership. No other code clears the eligible set when commits resume (R8).
 */
export function settle(before: MapPartition, membership: Membership): MapPartition {
  const isVersion1 = membership.settings.clusterVersion < SETTINGS_VERSION;
  const min = nextMin(before, membership);
  const partition = isVersion1 || min === before.min ? before : { ...before, min };
  // Nothing commits without a primary, so the eligible replicas stay up to date even if `min` has decreased.
  if (partition.primary === NO_MEMBER && !isVersion1) return partition;
  const trimmed =
    partition.primary === NO_MEMBER
      ? partition
      : withoutMoved(withoutLeaving(partition, membership, min), membership, min);
  if (trimmed.isr.length < min || trimmed.eligible.length === 0) return trimmed;
  return { ...trimmed, eligible: [] };
}

/**
 * Returns the partition's next minimum in-sync set size. It decreases immediately, but increases only as far as
 * replicas are in sync, so that an available partition stays available.
 */
function nextMin({ min, isr }: MapPartition, membership: Membership): number {
  const wanted = wantedMin(membership);
  return membership.settings.clusterVersion < SETTINGS_VERSION ? wanted : Math.min(wanted, Math.max(min, isr.length));
}

/** Removes backups that are shutting down from the in-sync set, as long as at least `min` replicas remain (R17). */
function withoutLeaving(partition: MapPartition, membership: Membership, min: number): MapPartition {
  let isr = partition.isr;
  for (const slot of partition.isr) {
    const isLeaving = memberIn(membership, slot)?.health === 'leaving' && slot !== partition.primary;
    if (isLeaving && isr.length > min) isr = isr.filter((other) => other !== slot);
  }
  return isr === partition.isr ? partition : { ...partition, isr };
}

/**
 * Removes replicas that are no longer assigned to the partition from the in-sync set, once the assigned replicas have
 * caught up and number at least `min` (R20). From cluster version 3 on, this also waits for assigned members that are
 * down (H5).
 */
function withoutMoved(partition: MapPartition, membership: Membership, min: number): MapPartition {
  const { isr, target, primary } = partition;
  const stays = (slot: number): boolean => target.includes(slot) || slot === primary;
  if (isr.every(stays)) return partition;
  const isExcused = (slot: number): boolean =>
    membership.settings.clusterVersion < HEALING_VERSION && !isUpDataMember(membership, slot);
  const isCaughtUp = target.every((slot) => isr.includes(slot) || isExcused(slot));
  const inTarget = isr.filter((slot) => target.includes(slot));
  return isCaughtUp && inTarget.length >= min ? { ...partition, isr: isr.filter(stays) } : partition;
}
