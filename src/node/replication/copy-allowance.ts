/**
 * Decides how much memory a node may fill with the partitions that it receives (H6).
 *
 * A node that restarts, or that replaces another, must get its share back even if the cluster is full, so it may use the
 * recovery reserve. A node that takes over partitions of an absent member in addition to its share must not: above its limit it
 * would stop the writes to all of its partitions, only to add a copy of data that is being served anyway.
 */
import type { ClusterMap, MapPartition } from '../../cluster/cluster-map.ts';
import { dataMembers, electorateOf, minOf } from '../../cluster/electorate.ts';
import type { NodeContext } from '../context.ts';

export class CopyAllowance {
  readonly #context: NodeContext;
  /** The largest number of partitions that one member was assigned while no member was down. */
  #share = 0;
  #seen: ClusterMap | null = null;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Updates the share from the current cluster map. Call it on every tick. */
  observe(): void {
    const { clusterMap, members } = this.#context;
    if (clusterMap === null || clusterMap === this.#seen) return;
    this.#seen = clusterMap;
    const counts = clusterMap.members.map(() => 0);
    for (const { target } of clusterMap.partitions) for (const slot of target) counts[slot] = (counts[slot] ?? 0) + 1;
    const largest = Math.max(...counts);
    if (dataMembers(clusterMap).every(({ health }) => health !== 'down')) this.#share = largest;
    // A node that has just started may never have seen the cluster complete.
    else if (!clusterMap.partitions.some(({ isr }) => isr.includes(members.self)))
      this.#share = Math.max(this.#share, largest);
  }

  /** Returns the memory usage in bytes up to which this node may receive a snapshot of `partition`. */
  limitFor(partition: number, isPrimaryFull: boolean): number {
    this.observe();
    const { clusterMap, members, memory } = this.#context;
    const entry = clusterMap?.partitions[partition];
    if (clusterMap === null || entry === undefined) return memory.limits.takeover;
    const isNeeded = entry.isr.length < minOf(clusterMap, entry) || electorateOf(entry).includes(members.self);
    if (isNeeded) return memory.limits.emergency;
    if (this.#countHeld(clusterMap.partitions, partition) >= this.#share) return memory.limits.takeover;
    return isPrimaryFull ? memory.limits.emergency : memory.limits.recovery;
  }

  /** Counts the other partitions that this node holds and is to go on holding. */
  #countHeld(partitions: readonly MapPartition[], except: number): number {
    const { members, replicas } = this.#context;
    let held = 0;
    for (const [id, { target }] of partitions.entries())
      if (id !== except && target.includes(members.self) && replicas[id]?.replica.isEmpty === false) held += 1;
    return held;
  }
}
