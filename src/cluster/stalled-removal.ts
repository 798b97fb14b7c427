/**
 * Unblocks a member removal that has stalled because the successor lacks the memory for its new replicas (H10). A
 * successor takes the partitions of the departing member in addition to its own, which may not fit in a nearly full
 * cluster. The partitions are rebalanced after the removal anyway, so the commander rebalances early when the removal
 * stalls.
 */
import type { ClusterMap } from './cluster-map.ts';
import type { RetargetCommand } from './commands.ts';
import { dataMembers, learnersOf } from './electorate.ts';
import { balancedTargets } from './placing.ts';

/** A removal has stalled when no partition has changed for this long. */
export const STALLED_MS = 10_000;
/** The tolerance for the rebalance. Members may differ from an even share only by rounding. */
const ROUNDING = 1;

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
