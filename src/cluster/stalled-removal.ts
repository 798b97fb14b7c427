/**
 * Unblocks a removal whose successor has no memory for what it was assigned (H10). A successor takes the partitions of the
 * leaving member in addition to its own, and in a full cluster that sum may not fit. The partitions are rebalanced after the
 * removal anyway, so the commander does it early when the removal stalls.
 */
import type { ClusterMap } from './cluster-map.ts';
import type { RetargetCommand } from './commands.ts';
import { dataMembers, learnersOf } from './electorate.ts';
import { balancedTargets } from './placing.ts';

/** A removal has stalled when no partition has changed for this long. */
export const STALLED_MS = 10_000;
/** Members may differ from an even share only by rounding. */
const ROUNDING = 1;

export class StalledRemoval {
  #partitions: ClusterMap['partitions'] = [];
  #changedAtMs = 0;

  /** Call this regularly while a member is being removed and all its partitions have been reassigned. */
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

/** Returns whether a member that still waits for a partition is assigned more than an even share. */
function hasOverloadedLearner(clusterMap: ClusterMap): boolean {
  const assigned = clusterMap.partitions.flatMap(({ target }) => target);
  const share = Math.ceil(assigned.length / dataMembers(clusterMap).filter(({ drainTo }) => drainTo === null).length);
  const learners = new Set(clusterMap.partitions.flatMap((partition) => learnersOf(clusterMap, partition)));
  return [...learners].some((learner) => assigned.filter((slot) => slot === learner).length > share);
}
