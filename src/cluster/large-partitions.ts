/**
 * Separates large partitions that share a member (H31). One of them swaps its members with a small partition, which
 * preserves the replica counts, zones and copysets, so that the placement has no reason to undo it. Like a placement,
 * a swap overrides an operator's choice of primary, which the cluster map does not distinguish from its own.
 */
import type { ClusterMap } from './cluster-map.ts';
import type { RetargetCommand } from './commands.ts';
import { dataMembers } from './electorate.ts';
import type { Observation } from './failure-detector.ts';
import { isAtRest } from './imbalance.ts';

/** A partition is large if it takes this share of a member's memory limit. */
export const LARGE_SHARE: number = 1 / 5;
/** How long the cluster map must be unchanged before a swap, so that the members' reports reflect it. */
const SETTLED_MS = 10_000;

export class LargePartitions {
  #version = -1;
  #dueMs = 0;

  /** Returns the commands of at most one swap, and none while a member is unhealthy or a replica is being copied. */
  commands(clusterMap: ClusterMap, { nowMs, reports = [], withoutStore = [] }: Observation): RetargetCommand[] {
    const { partitions, version } = clusterMap;
    const isUnchanged = version === this.#version;
    if (isUnchanged && nowMs < this.#dueMs) return [];
    this.#version = version;
    this.#dueMs = nowMs + SETTLED_MS;
    if (!isUnchanged || withoutStore.length > 0 || !isSettled(clusterMap)) return [];
    for (const report of reports) {
      const crowded = report?.sizes;
      const large = crowded && partitions[crowded.second];
      if (!large || crowded.secondKib === 0) continue;
      const hasCapacity = (slot: number): boolean => {
        const sizes = reports[slot]?.sizes;
        if (!sizes || sizes.largestKib > crowded.secondKib / 2) return false;
        return sizes.freeKib - crowded.secondKib > crowded.freeKib;
      };
      const index = partitions.findIndex(({ target }) => target.every(hasCapacity));
      const small = partitions[index];
      if (small?.target.length !== large.target.length) continue;
      return [
        { kind: 'retarget', partition: crowded.second, version: large.version, target: small.target },
        { kind: 'retarget', partition: index, version: small.version, target: large.target },
      ];
    }
    return [];
  }
}

function isSettled(clusterMap: ClusterMap): boolean {
  return (
    dataMembers(clusterMap).every(({ drainTo, aside }) => drainTo === null && aside === undefined) &&
    clusterMap.partitions.every((partition) => isAtRest(clusterMap, partition))
  );
}
