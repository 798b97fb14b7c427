/**
 * Rebalances the replicas after members or placement settings have changed, and when a copy stalls.
 *
 * The commander computes the placement, because in the reducer every improvement would need a new cluster version (H18,
 * H23). Replicas that an operator has moved stay where they are until the next placement.
 */
import { haveSameItems } from '../base/arrays.ts';
import type { ClusterMap, MapMember } from './cluster-map.ts';
import type { PlaceCommand, RetargetCommand } from './commands.ts';
import { dataMembers, learnersOf } from './electorate.ts';
import { placeInGroups } from './group-placement.ts';

/**
 * Returns the commander's new placement as a single command, if one is pending. The cluster map records that it is
 * pending, so the next commander finishes the job if this one fails. Replicas that an operator moved manually stay where
 * they are until the next placement.
 */
export function placingOf(clusterMap: ClusterMap, withoutStore: readonly number[] = []): PlaceCommand[] {
  const since = clusterMap.unplacedSince;
  return since === 0 ? [] : [{ kind: 'place', since, targets: balancedTargets(clusterMap, withoutStore) }];
}

/**
 * Returns the assignment changes that spread the partitions evenly over the remaining members. A partition that has all
 * its replicas is not moved to a member in `withoutStore` (S27).
 */
export function balancedTargets(
  clusterMap: ClusterMap,
  withoutStore: readonly number[],
  tolerance?: number,
): PlaceCommand['targets'] {
  const { partitions } = clusterMap;
  const members = clusterMap.members.map((member) => (isAssignable(clusterMap, member) ? member : null));
  const wanted = placeInGroups(
    { ...clusterMap, members },
    partitions.map(({ target }) => target.filter((slot) => members[slot])),
    tolerance,
  );
  return partitions.flatMap(({ version, target: present }, partition) => {
    const target = wanted[partition] as readonly number[];
    const addsStoreless = target.some((slot) => withoutStore.includes(slot) && !present.includes(slot));
    if (addsStoreless && present.length === target.length) return [];
    return target.join() === present.join() ? [] : [{ partition, version, target }];
  });
}

/**
 * Returns true if the member should be assigned replicas. This excludes members that are being removed, and members
 * that are down and have already been replaced (healing.ts).
 */
function isAssignable({ partitions }: ClusterMap, member: MapMember | null): boolean {
  if (member === null || member.drainTo !== null) return false;
  return member.health !== 'down' || partitions.some(({ target }) => target.includes(member.slot));
}

/** A removal has stalled when no replica has been assigned or has caught up for this long. */
export const STALLED_MS = 10_000;
/**
 * The time without progress after which a copy to a full member has stalled. It is longer than `STALLED_MS`, because a
 * rebalance undoes the operator's moves.
 */
export const FULL_STALLED_MS = 60_000;
/** The tolerance for the rebalance. Members may differ from an even share only by rounding. */
const ROUNDING = 1;

/**
 * Rebalances the partitions if a member lacks the memory for replicas above its even share (H10). That happens to a
 * successor, which takes the partitions of the departing member in addition to its own, and within the tolerance of the
 * normal placement.
 */
export class StalledCopies {
  #partitions: ClusterMap['partitions'] = [];
  #changedAtMs = 0;
  #overloaded: { readonly clusterMap: ClusterMap; readonly slots: readonly number[] } | null = null;

  /**
   * Returns the commands that rebalance the partitions if a copy has stalled. Call it regularly while no replica can
   * be reassigned.
   * @param full the slots of the members that have reached their memory limit
   * @param hasVacancies true if further replicas wait for the running copies, which may just be slow
   */
  commands(
    clusterMap: ClusterMap,
    nowMs: number,
    withoutStore: readonly number[],
    full: readonly number[],
    hasVacancies: boolean,
  ): RetargetCommand[] {
    if (!haveSameReplicas(clusterMap.partitions, this.#partitions)) this.#changedAtMs = nowMs;
    this.#partitions = clusterMap.partitions;
    const isRemoving = clusterMap.members.some((member) => member?.drainTo != null);
    if (nowMs - this.#changedAtMs < (isRemoving ? STALLED_MS : FULL_STALLED_MS)) return [];
    const isFinishingRemoval = isRemoving && !hasVacancies;
    if (!isFinishingRemoval && full.length === 0) return [];
    if (this.#overloaded?.clusterMap !== clusterMap)
      this.#overloaded = { clusterMap, slots: overloadedLearners(clusterMap) };
    if (!this.#overloaded.slots.some((slot) => isFinishingRemoval || full.includes(slot))) return [];
    this.#changedAtMs = nowMs;
    return balancedTargets(clusterMap, withoutStore, ROUNDING).map((change) => ({ kind: 'retarget', ...change }));
  }
}

/** Compares the assignments and in-sync sets. A cluster with a store gets a new list of partitions with every floor. */
function haveSameReplicas(one: ClusterMap['partitions'], other: ClusterMap['partitions']): boolean {
  if (one === other) return true;
  return one.every(({ target, isr }, id) => {
    const known = other[id];
    return known !== undefined && haveSameItems(target, known.target) && haveSameItems(isr, known.isr);
  });
}

/** Returns the members that are still catching up on a partition, and are assigned more than an even share. */
export function overloadedLearners(clusterMap: ClusterMap): number[] {
  const assigned = clusterMap.partitions.flatMap(({ target }) => target);
  const share = Math.ceil(assigned.length / dataMembers(clusterMap).filter(({ drainTo }) => drainTo === null).length);
  const learners = new Set(clusterMap.partitions.flatMap((partition) => learnersOf(clusterMap, partition)));
  return [...learners].filter((learner) => assigned.filter((slot) => slot === learner).length > share);
}
