/**
 * Lost partitions that begin anew by themselves (`--on-loss empty`, R9), when no former keeper can be serving any more.
 * The wait is measured by the commander's own monotonic clock, from when it saw the loss: a clock that was set back must
 * not make it longer, nor one set forward shorter.
 */
import type { ClusterMap, MapPartition } from './cluster-map.ts';
import type { ReviveCommand } from './commands.ts';
import { isUpKeeper } from './electorate.ts';
import { isAdopting, type StoredPartition } from './map-store.ts';

/** At a time: each is an entry of the Raft log. */
export const REVIVALS_MAX = 256;

export class Revivals {
  /** By partition: when the loss was seen. */
  readonly #seenMs = new Map<number, number>();
  #clusterMap: ClusterMap | null = null;

  commands(clusterMap: ClusterMap, nowMs: number, unixMs: number, onLoss: 'stop' | 'empty' | 'load'): ReviveCommand[] {
    this.#look(clusterMap, nowMs);
    if (onLoss !== 'empty' || this.#seenMs.size === 0) return [];
    if (!clusterMap.members.some((_, slot) => isUpKeeper(clusterMap, slot))) return [];
    const due: ReviveCommand[] = [];
    for (const [partition, seenMs] of this.#seenMs) {
      if (due.length === REVIVALS_MAX) break;
      const { version, lost } = clusterMap.partitions[partition] as MapPartition;
      // S29: an adopted partition is loaded whatever `on-loss` says.
      if (clusterMap.store !== undefined && isAdopting(clusterMap.store.partitions[partition] as StoredPartition))
        continue;
      const isDue = lost !== null && nowMs - seenMs >= lost.waitMs;
      if (isDue) due.push({ kind: 'revive', partition, version, nowMs: unixMs });
    }
    return due;
  }

  #look(clusterMap: ClusterMap, nowMs: number): void {
    if (clusterMap === this.#clusterMap) return;
    this.#clusterMap = clusterMap;
    for (const [index, { lost }] of clusterMap.partitions.entries()) {
      if (lost === null) this.#seenMs.delete(index);
      else if (!this.#seenMs.has(index)) this.#seenMs.set(index, nowMs);
    }
  }
}
