/**
 * Automatically restarts lost partitions without data (`--on-loss empty`), once no previous replica can still be
 * serving (R9). The wait is measured on the commander's monotonic clock from the moment it saw the loss, so that
 * wall-clock adjustments can neither extend nor shorten it.
 */
import { type ClusterMap, changedPartitions, type MapPartition } from './cluster-map.ts';
import type { ReviveCommand } from './commands.ts';
import { isUpDataMember } from './electorate.ts';
import { isAdopting, type StoredPartition } from './map-store.ts';

/** The maximum number of partitions restarted per tick. */
export const REVIVALS_MAX = 256;

export class Revivals {
  /** The monotonic time at which the commander first saw each partition as lost. */
  readonly #seenMs = new Map<number, number>();
  #clusterMap: ClusterMap | null = null;

  commands(clusterMap: ClusterMap, nowMs: number, unixMs: number, onLoss: 'stop' | 'empty' | 'load'): ReviveCommand[] {
    this.#trackLosses(clusterMap, nowMs);
    if (onLoss !== 'empty' || this.#seenMs.size === 0) return [];
    if (!clusterMap.members.some((_, slot) => isUpDataMember(clusterMap, slot))) return [];
    const due: ReviveCommand[] = [];
    for (const [partition, seenMs] of this.#seenMs) {
      if (due.length === REVIVALS_MAX) break;
      const { version, lost } = clusterMap.partitions[partition] as MapPartition;
      // A partition in a store adopted from another cluster is loaded regardless of `on-loss` (S29).
      if (clusterMap.store !== undefined && isAdopting(clusterMap.store.partitions[partition] as StoredPartition))
        continue;
      const isDue = lost !== null && nowMs - seenMs >= lost.waitMs;
      if (isDue) due.push({ kind: 'revive', partition, version, nowMs: unixMs });
    }
    return due;
  }

  #trackLosses(clusterMap: ClusterMap, nowMs: number): void {
    for (const index of changedPartitions(this.#clusterMap, clusterMap)) {
      if (clusterMap.partitions[index]?.lost === null) this.#seenMs.delete(index);
      else if (!this.#seenMs.has(index)) this.#seenMs.set(index, nowMs);
    }
    this.#clusterMap = clusterMap;
  }
}
