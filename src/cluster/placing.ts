/**
 * Rebalances the replicas after members or placement settings have changed, and when the removal of a member stalls.
 *
 * The commander computes the placement, because in the reducer every improvement would need a new cluster version (H18,
 * H23). Replicas that an operator has moved stay where they are until the next placement.
 */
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

/** A removal has stalled when no partition has changed for this long. */
export const STALLED_MS = 10_000;
/** The tolerance for the rebalance. Members may differ from an even share only by rounding. */
const ROUNDING = 1;

/**
 * Unblocks a member removal that has stalled because the successor lacks the memory for its new replicas (H10). A
 * successor takes the partitions of the departing member in addition to its own, which may not fit in a nearly full
 * cluster. The partitions are rebalanced after the removal anyway, so the commander rebalances early when the removal
 * stalls.
 */
export class StalledRemoval {
  #partitions: ClusterMap['partitions'] = [];
  #changedAtMs = 0;

  /**
   * Returns the commands that rebalance the partitions if the removal has stalled. Call it regularly while a member is
   * being removed and all its partitions have been reassigned.
   */
  commands(clusterMap: ClusterMap, nowMs: number, withoutStore: readonly number[]): RetargetCommand[] {
    if (clusterMap.partitions !== this.#partitions) {
      this.#partitions = clusterMap.partitions;
      this.#changedAtMs = nowMs;
    }
    if (nowMs - this.#changedAtMs < STALLED_MS || !hasOverloadedLearner(clusterMap)) return [];
    this.#changedAtMs = nowMs;
    return balancedTargets(clusterMap, withoutStore, ROUNDING).map((change) => ({ kind: 'retarget', ...change }));
  }
}

/**
 * Returns true if a member that is still catching up on a partition is assigned more than an even share of the
 * replicas.
 */
function hasOverloadedLearner(clusterMap: ClusterMap): boolean {
  const assigned = clusterMap.partitions.flatMap(({ target }) => target);
  const share = Math.ceil(assigned.length / dataMembers(clusterMap).filter(({ drainTo }) => drainTo === null).length);
  const learners = new Set(clusterMap.partitions.flatMap((partition) => learnersOf(clusterMap, partition)));
  return [...learners].some((learner) => assigned.filter((slot) => slot === learner).length > share);
}
