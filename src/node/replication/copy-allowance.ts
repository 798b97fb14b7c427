/**
 * Decides how much memory a node may fill with the partitions that it receives (H6).
 *
 * A node that restarts, or that replaces another, must get its share back even if the cluster is full, so it may use
 * the recovery reserve. A node that takes over partitions of an absent member in addition to its share must not: above
 * its limit it would stop the writes to all of its partitions, only to add a copy of data that is being served anyway.
 */
import { largestOf } from '../../base/arrays.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { dataMembers, electorateOf, minOf } from '../../cluster/electorate.ts';
import { addsSecondZone } from '../../cluster/zones.ts';
import type { NodeContext } from '../context.ts';
import type { Peer } from '../peers/peer.ts';

/**
 * The node's partitions count as having grown once their total size has increased by this fraction of the memory limit.
 */
const GROWTH_SHARE = 0.05;

export class CopyAllowance {
  readonly #context: NodeContext;
  /** The largest number of partitions that one member was assigned while no member was down. */
  #share = 0;
  /**
   * The share before nodes were added, and the sizes of this node's partitions at that time or when it received them.
   */
  #previousShare = 0;
  readonly #sizes: Map<number, number> = new Map();
  /** The number of partitions that are assigned to this node. */
  #assigned = 0;
  /** The partitions that this process has held in sync at some time. */
  readonly #everHeld: Set<number> = new Set();
  #seen: ClusterMap | null = null;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Updates the share from the current cluster map. Call it on every tick. */
  observe(): void {
    const { clusterMap, members, replicas } = this.#context;
    if (clusterMap === null || clusterMap === this.#seen || members.self === NO_MEMBER) return;
    this.#seen = clusterMap;
    const isInSync = clusterMap.partitions.map(({ isr }) => isr.includes(members.self));
    this.#assigned = clusterMap.partitions.filter(({ target }) => target.includes(members.self)).length;
    const largest = largestShareOf(clusterMap);
    if (dataMembers(clusterMap).every(({ health }) => health !== 'down')) this.#setShare(largest);
    // A node that has just started may never have seen the cluster with all members up.
    else if (!isInSync.includes(true)) this.#setShare(Math.max(this.#share, largest));
    for (const [id, replica] of replicas.entries()) {
      if (replica === null || !isInSync[id]) this.#sizes.delete(id);
      else if (!this.#sizes.has(id)) this.#sizes.set(id, replica.state.bytes);
      if (isInSync[id]) this.#everHeld.add(id);
    }
  }

  #setShare(share: number): void {
    if (share < this.#share && this.#provenShare === this.#share) {
      this.#previousShare = this.#share;
      this.#sizes.clear();
    }
    this.#share = share;
  }

  /**
   * The number of partitions that is known to fit in memory. Adding a node lowers each node's share, but the previous
   * share still fits until the data grows.
   */
  get #provenShare(): number {
    const { replicas, memory } = this.#context;
    let growth = 0;
    for (const [id, bytes] of this.#sizes) growth += (replicas[id]?.state.bytes ?? bytes) - bytes;
    return growth > memory.limits.writes * GROWTH_SHARE ? this.#share : Math.max(this.#share, this.#previousShare);
  }

  /** Returns the memory usage in bytes up to which this node may receive a snapshot of `partition`. */
  limitFor(partition: number, primary: Peer): number {
    this.observe();
    const { clusterMap, members, memory } = this.#context;
    const entry = clusterMap?.partitions[partition];
    if (clusterMap === null || entry === undefined) return memory.limits.takeover;
    const isNeeded = entry.isr.length < minOf(clusterMap, entry) || electorateOf(entry).includes(members.self);
    if (isNeeded) return memory.limits.emergency;
    if (this.#isOptionalMove(clusterMap, entry))
      return this.#restoresSecondZone(clusterMap, entry, partition) ? memory.limits.writes : memory.limits.takeover;
    const isWithinShare = this.#assigned <= this.#share && entry.target.includes(members.self);
    if (!isWithinShare && this.#countHeld(clusterMap.partitions, partition) >= this.#provenShare)
      return memory.limits.takeover;
    if (primary.memoryFull) return memory.limits.emergency;
    if (!this.#isUndersized(clusterMap, partition, primary)) return memory.limits.recovery;
    const evictableBytes = Math.max(0, memory.usedBytes - (memory.pinnedBytes ?? memory.usedBytes));
    return Math.min(memory.limits.recovery, memory.limits.takeover + evictableBytes);
  }

  /**
   * Returns true if this node has a lower limit than the primary, and no reason to assume that its share fits. A
   * restarted node assumes that until its partitions prove too large. A removal has checked the memory itself (H10).
   */
  #isUndersized(clusterMap: ClusterMap, partition: number, primary: Peer): boolean {
    const { members, memory, replicas } = this.#context;
    const isSmaller = memory.limits.writes < primary.memoryLimitBytes;
    if (!isSmaller || isRemoving(clusterMap) || replicas[partition]?.core.isEmpty === false) return false;
    if (clusterMap.members[members.self]?.former === '') return true;
    return this.#averageBytes(clusterMap, partition) * this.#assigned > memory.limits.recovery;
  }

  /** Returns the memory usage per partition that this node holds, other than `except`, or 0 if it holds none. */
  #averageBytes({ partitions }: ClusterMap, except: number): number {
    const held = this.#countHeld(partitions, except);
    return held === 0 ? 0 : this.#context.memory.usedBytes / held;
  }

  /**
   * Returns true if this node is back after an absence, during which the partition got all its replicas in one other
   * zone, and if the node's share appears to fit in its limit. The partition does not survive the loss of that zone
   * until it has moved back (H15).
   */
  #restoresSecondZone(clusterMap: ClusterMap, { isr, target }: MapPartition, partition: number): boolean {
    const { members, memory } = this.#context;
    const isBack = this.#everHeld.has(partition) || clusterMap.members[members.self]?.former !== '';
    // Partitions differ in size, so the estimate allows for an error of one partition.
    const mayFit = this.#averageBytes(clusterMap, partition) * (this.#assigned - 1) <= memory.limits.writes;
    return isBack && mayFit && target.length > 1 && addsSecondZone(clusterMap, isr, members.self);
  }

  /**
   * Returns true if the partition moves here only to balance a healthy cluster, as after a join. A node whose limit is
   * too low for its share must then leave the partition where it is. A node that swaps partitions needs the reserve.
   */
  #isOptionalMove(clusterMap: ClusterMap, entry: MapPartition): boolean {
    const { peers, members } = this.#context;
    return (
      entry.isr.length >= clusterMap.settings.replicas &&
      !isRemoving(clusterMap) &&
      !peers.some(({ memoryFull, healthy }) => memoryFull && healthy) &&
      !clusterMap.partitions.some(({ isr, target }) => isr.includes(members.self) && !target.includes(members.self))
    );
  }

  /** Counts the partitions, other than `except`, that this node holds and that remain assigned to it. */
  #countHeld(partitions: readonly MapPartition[], except: number): number {
    const { members, replicas } = this.#context;
    let held = 0;
    for (const [id, { target }] of partitions.entries())
      if (id !== except && target.includes(members.self) && replicas[id]?.core.isEmpty === false) held += 1;
    return held;
  }
}

function isRemoving(clusterMap: ClusterMap): boolean {
  return dataMembers(clusterMap).some(({ drainTo }) => drainTo !== null);
}

/** Returns the largest number of partitions that one member is assigned or holds in sync. */
function largestShareOf({ members, partitions }: ClusterMap): number {
  const assigned = members.map(() => 0);
  const held = members.map(() => 0);
  for (const { target, isr } of partitions) {
    for (const slot of target) assigned[slot] = (assigned[slot] ?? 0) + 1;
    for (const slot of isr) held[slot] = (held[slot] ?? 0) + 1;
  }
  return largestOf([...assigned, ...held]);
}
