/**
 * Decides how much memory a node may fill with the partitions that it receives (H6).
 *
 * A node that restarts, or that replaces another, must get its share back even if the cluster is full, so it may use
 * the recovery reserve. A node that takes over partitions of an absent member in addition to its share must not: above
 * its limit it would stop the writes to all of its partitions, only to add a copy of data that is being served anyway.
 */
import { largestOf } from '../../base/arrays.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { dataMembers, electorateOf, hasTooFewInSync } from '../../cluster/electorate.ts';
import { replaceAfterOf, URGENT_FRACTION } from '../../cluster/healing.ts';
import { countReplicas, imbalanceOf, regularTargets } from '../../cluster/imbalance.ts';
import { isRemoving } from '../../cluster/removals.ts';
import { failsChronically, isStandIn } from '../../cluster/stand-ins.ts';
import { zonesIn } from '../../cluster/zones.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionReplica } from '../partition/partition-replica.ts';
import type { Peer } from '../peers/peer.ts';

/**
 * The node's partitions count as having grown once their total size has increased by this fraction of the memory limit.
 */
const GROWTH_SHARE = 0.05;
/** A node that was full needs up to this share of its limit to hold the same data again. */
const SAME_DATA_SHARE = 1.02;
/** After an outage of this length, saving a partition's locks is worth rejecting the writes to other partitions. */
const LOCKS_AT_RISK_MS = 4000;

/** The name of a threshold in `MemoryLimits`. */
export type CopyLimit = 'unevicted' | 'takeover' | 'full' | 'recovery' | 'emergency';

export class CopyAllowance {
  readonly #context: NodeContext;
  /** The largest number of partitions that one member was assigned in a balanced placement with no member down. */
  #share = 0;
  /**
   * The share before nodes were added, and the sizes of this node's partitions at that time or when it received them.
   */
  #previousShare = 0;
  readonly #sizes: Map<number, number> = new Map();
  /** The number of partitions that are assigned to this node. */
  #assigned = 0;
  #dataMembers = 0;
  #seen: ClusterMap | null = null;
  /** When this node saw each member go down, on its monotonic clock, because the commander's wall clock may differ. */
  #downSinceMs: ReadonlyMap<number, number> = new Map();
  /** The monotonic time at which this node last saw an outage end. */
  #outageEndMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Updates the share from the current cluster map. Call it on every tick. */
  observe(): void {
    const { clusterMap, members, replicas, nowMs } = this.#context;
    if (clusterMap === null || clusterMap === this.#seen || members.self === NO_MEMBER) return;
    this.#seen = clusterMap;
    const { assigned, held } = countRegulars(clusterMap);
    const dataNodes = dataMembers(clusterMap);
    if (dataNodes.length > this.#dataMembers && this.#provenShare === this.#share) {
      this.#previousShare = largestOf(held);
      this.#sizes.clear();
    }
    this.#dataMembers = dataNodes.length;
    const down = dataNodes.filter(({ health }) => health === 'down');
    if (down.length === 0 && this.#downSinceMs.size > 0) this.#outageEndMs = nowMs;
    this.#downSinceMs = new Map(down.map(({ slot }) => [slot, this.#downSinceMs.get(slot) ?? nowMs]));
    this.#assigned = assigned[members.self] ?? 0;
    const largest = largestOf(assigned);
    const isNormal = (): boolean => down.length === 0 && (isRemoving(clusterMap) || !imbalanceOf(clusterMap));
    // A node that has just started may never have seen a balanced placement.
    if (held[members.self] === 0) this.#share = Math.max(this.#share, largest);
    else if (largest !== this.#share && isNormal()) this.#share = largest;
    for (const [id, replica] of replicas.entries()) {
      if (replica === null || !clusterMap.partitions[id]?.isr.includes(members.self)) this.#sizes.delete(id);
      else if (!this.#sizes.has(id)) this.#sizes.set(id, replica.state.bytes);
    }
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

  /** Returns the threshold up to which this node may receive a snapshot of `partition`. */
  limitFor(partition: number, primary: Peer): CopyLimit {
    this.observe();
    const { clusterMap, members, memory, replicas } = this.#context;
    const entry = clusterMap?.partitions[partition];
    if (clusterMap === null || entry === undefined) return 'takeover';
    if (electorateOf(entry).includes(members.self)) return 'emergency';
    const harmless = memory.isEvicting ? 'unevicted' : 'takeover';
    if (isStandIn(clusterMap, entry, members.self)) {
      // A stand-in that exceeds the reserve evicts keys or stops the node's writes, which a short outage does not justify.
      return this.#isLongOutage(clusterMap, entry) ? 'emergency' : harmless;
    }
    if (hasTooFewInSync(clusterMap, entry)) return this.#awaitsReserve(clusterMap) ? harmless : 'emergency';
    const regular = entry.isr.filter((slot) => !isStandIn(clusterMap, entry, slot));
    // The partition has all its replicas, and moves only for balance. That must neither reject a write nor evict a key.
    if (regular.length >= clusterMap.settings.replicas && !isRemoving(clusterMap))
      return this.#restoresZone(clusterMap, partition) ? 'full' : harmless;
    const isOwn = this.#assigned <= this.#share || replicas[partition]?.core.isEmpty === false;
    if (!isOwn && this.#held(clusterMap).length >= this.#provenShare) return 'takeover';
    if (primary.memoryFull) return 'emergency';
    const evictableBytes = memory.usedBytes - (memory.pinnedBytes ?? memory.usedBytes);
    const canFreeReserve = evictableBytes >= memory.limits.recovery - memory.limits.takeover;
    return canFreeReserve || !this.#isTooSmall(clusterMap, partition, primary) ? 'recovery' : 'takeover';
  }

  /** Returns true if a cache need not evict keys for a copy, because its stand-ins are about to free the reserve. */
  #awaitsReserve(clusterMap: ClusterMap): boolean {
    const { memory, nowMs } = this.#context;
    const hasJustEnded = nowMs - this.#outageEndMs < URGENT_FRACTION * replaceAfterOf(clusterMap);
    return memory.isEvicting && hasJustEnded && memory.temporaryBytes > memory.temporaryBytesMax / 2;
  }

  /** Returns true if one of the partition's members has been down for long, or has been absent again and again (H3). */
  #isLongOutage(clusterMap: ClusterMap, { target }: MapPartition): boolean {
    const { memory, nowMs } = this.#context;
    const replaceAfterMs = replaceAfterOf(clusterMap);
    const longMs = memory.isEvicting ? URGENT_FRACTION * replaceAfterMs : LOCKS_AT_RISK_MS;
    return dataMembers(clusterMap).some((member) => {
      const sinceMs = this.#downSinceMs.get(member.slot);
      if (sinceMs === undefined || !target.includes(member.slot)) return false;
      const downMs = nowMs - sinceMs;
      // The absence alone is not enough, because it stays high for hours after a single long outage.
      return downMs >= longMs || (failsChronically(member) && member.absentMs + downMs >= replaceAfterMs);
    });
  }

  /**
   * Returns true if this node has no reason to assume that its share fits. It may have a lower limit than the primary,
   * or the data may have outgrown it during a long absence, in which case a stand-in has the partition. A restarted node
   * assumes that its share fits until its partitions prove too large. A removal has checked the memory itself (H10).
   */
  #isTooSmall(clusterMap: ClusterMap, partition: number, primary: Peer): boolean {
    const { members, memory, replicas } = this.#context;
    const { former, absentMs = 0 } = clusterMap.members[members.self] ?? {};
    if (isRemoving(clusterMap)) return false;
    const shareBytes = this.#averageBytes(clusterMap) * this.#assigned;
    const hasStandIn = (clusterMap.partitions[partition]?.isr.length ?? 0) >= clusterMap.settings.replicas;
    const wasLongAbsent = absentMs >= URGENT_FRACTION * replaceAfterOf(clusterMap);
    if (hasStandIn && wasLongAbsent && shareBytes > SAME_DATA_SHARE * memory.limits.writes) return true;
    if (memory.limits.writes >= primary.memoryLimitBytes || replicas[partition]?.core.isEmpty === false) return false;
    return former === '' || shareBytes > memory.limits.recovery;
  }

  /**
   * Returns true if the partition has no replica in this node's zone, no member is down, and all such partitions appear
   * to fit in this node's limit. A full cluster that lost a zone would otherwise never get it back (H15).
   */
  #restoresZone(clusterMap: ClusterMap, partition: number): boolean {
    const { members, memory } = this.#context;
    const lacksZone = ({ isr, target }: MapPartition): boolean =>
      zonesIn(clusterMap, isr) < Math.min(target.length, zonesIn(clusterMap, [...isr, members.self]));
    const { partitions } = clusterMap;
    if (!lacksZone(partitions[partition] as MapPartition)) return false;
    if (dataMembers(clusterMap).some(({ health }) => health === 'down')) return false;
    const inZone = dataMembers(clusterMap).filter(({ zone }) => zone === clusterMap.members[members.self]?.zone);
    const share = Math.max(this.#assigned, partitions.length / inZone.length);
    // Partitions differ in size, so the estimate allows for an error of one partition.
    return this.#averageBytes(clusterMap) * (share - 1) <= memory.limits.writes;
  }

  /** Returns the average size of the partitions that this node holds, or 0 if it holds none. */
  #averageBytes(clusterMap: ClusterMap): number {
    const held = this.#held(clusterMap);
    return held.reduce((sum, { state }) => sum + state.bytes, 0) / Math.max(1, held.length);
  }

  /** Returns the replicas that this node holds and that remain assigned to it. */
  #held({ partitions }: ClusterMap): PartitionReplica[] {
    const { members, replicas } = this.#context;
    return replicas.filter(
      (replica, id): replica is PartitionReplica =>
        replica?.core.isEmpty === false && partitions[id]?.target.includes(members.self) === true,
    );
  }
}

/** Returns the numbers of partitions that each member is assigned and holds in sync, by slot and without stand-ins. */
function countRegulars(clusterMap: ClusterMap): { assigned: number[]; held: number[] } {
  const inSync = clusterMap.partitions.map((one) => one.isr.filter((slot) => !isStandIn(clusterMap, one, slot)));
  return { assigned: countReplicas(clusterMap, regularTargets(clusterMap)), held: countReplicas(clusterMap, inSync) };
}
