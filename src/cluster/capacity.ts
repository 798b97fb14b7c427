/**
 * Estimates which replicas fit in the members' memory, from what their heartbeats report (H34). The estimate only
 * guides the commander. The receiver of a snapshot decides whether it really fits (H6).
 */
import { smallestOf } from '../base/arrays.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from './cluster-map.ts';
import type { PlaceCommand } from './commands.ts';
import { dataMembers, isUpDataMember } from './electorate.ts';
import { countReplicas } from './imbalance.ts';

export interface MemberMemory {
  /** The member's --max-memory, which is infinite without a limit. */
  readonly limitBytes: number;
  /** The memory that the member offers for further replicas, which leaves a tenth of its limit unused. */
  readonly freeBytes: number;
  /** The usage that follows from `freeBytes`. It is infinite if the member has no limit or no free memory. */
  readonly usedBytes: number;
  /** The size of the member's largest partition, or null if it has not reported one. */
  readonly largestBytes: number | null;
  /** True if the member has rejected a partition that is still assigned to it. */
  readonly isRejecting: boolean;
}

/** The members' memory, by slot. It is null for a member that has not connected. */
export type MemoryReports = readonly (MemberMemory | null)[];

/** A member is short of memory if it offers less than this share of its limit. It also retains this much unused. */
const MARGIN_SHARE = 0.1;
/** A copy has stalled when no replica has been assigned or has caught up for this long. */
export const COPY_STALLED_MS = 10_000;

/** Counts down the members' free memory while the commander assigns replicas to them. */
export class Capacity {
  readonly #clusterMap: ClusterMap;
  readonly #reports: MemoryReports;
  readonly #doubted: readonly number[];
  readonly #held: number[];
  readonly #freeBytes: number[];

  /** @param doubted the slots of the members for which every partition is assumed to be as large as it can be */
  constructor(clusterMap: ClusterMap, reports: MemoryReports = [], doubted: readonly number[] = []) {
    this.#clusterMap = clusterMap;
    this.#reports = reports;
    this.#doubted = doubted;
    this.#held = countReplicas(
      clusterMap,
      clusterMap.partitions.map(({ isr }) => isr),
    );
    this.#freeBytes = clusterMap.members.map((_, slot) => reports[slot]?.freeBytes ?? Number.POSITIVE_INFINITY);
    for (const partition of clusterMap.partitions) {
      for (const slot of partition.target)
        if (!partition.isr.includes(slot))
          this.#freeBytes[slot] = this.freeBytes(slot) - this.#bytesOf(partition, slot);
      for (const slot of partition.isr)
        if (!partition.target.includes(slot)) this.#freeBytes[slot] = this.freeBytes(slot) + this.#bytesOf(partition);
    }
  }

  /** Returns the memory that a member offers beyond its assignments. It is negative if those do not fit. */
  freeBytes(slot: number): number {
    return this.#freeBytes[slot] ?? 0;
  }

  isShort(slot: number): boolean {
    return this.freeBytes(slot) < this.#marginBytes(slot);
  }

  /** Returns true if the member is expected to have the memory for the partition as a regular replica. */
  fits(partition: MapPartition, slot: number): boolean {
    // A stand-in is already counted, but its member gives up the reserve when it becomes a regular replica (H33).
    if (partition.target.includes(slot)) return this.freeBytes(slot) > 0;
    return this.#bytesOf(partition, slot) <= this.freeBytes(slot);
  }

  /** Like `fits`, but lets a member that has never rejected a partition try to use its entire limit. */
  mayFit(partition: MapPartition, slot: number): boolean {
    if (this.#doubted.includes(slot)) return this.fits(partition, slot);
    return this.freeBytes(slot) + this.#marginBytes(slot) > 0;
  }

  /**
   * Returns true if every member is expected to have the memory for the replicas that it gains in a placement. Those
   * that a member loses count in its favour, unless the estimate has been wrong for it before.
   */
  fitsAll(targets: PlaceCommand['targets']): boolean {
    const gains = this.#freeBytes.map(() => 0);
    const sizes = this.#freeBytes.map(() => 0);
    for (const { partition: index, target } of targets) {
      const partition = this.#clusterMap.partitions[index] as MapPartition;
      for (const slot of partition.target)
        if (!target.includes(slot) && !this.#doubted.includes(slot)) gains[slot] = (gains[slot] ?? 0) - 1;
      for (const slot of target.filter((one) => !partition.target.includes(one))) {
        gains[slot] = (gains[slot] ?? 0) + 1;
        sizes[slot] = Math.max(this.#bytesOf(partition, slot), sizes[slot] ?? 0);
      }
    }
    return gains.every((gain, slot) => gain <= 0 || gain * (sizes[slot] as number) <= this.freeBytes(slot));
  }

  /** Records that the partition has been assigned to the member. */
  take(partition: MapPartition, slot: number): void {
    if (!partition.target.includes(slot)) this.#freeBytes[slot] = this.freeBytes(slot) - this.#bytesOf(partition, slot);
  }

  #marginBytes(slot: number): number {
    const limitBytes = this.#reports[slot]?.limitBytes ?? 0;
    return Number.isFinite(limitBytes) ? MARGIN_SHARE * limitBytes : 0;
  }

  /** Estimates a partition's size from the members that hold it. Returns 0 if none of them has reported. */
  #bytesOf({ isr }: MapPartition, receiver: number = NO_MEMBER): number {
    const sizes = isr.flatMap((slot) => {
      const report = this.#reports[slot];
      if (report?.largestBytes == null) return [];
      if (this.#doubted.includes(receiver)) return [report.largestBytes];
      return [Math.min(report.largestBytes, report.usedBytes / (this.#held[slot] as number))];
    });
    return sizes.length === 0 ? 0 : smallestOf(sizes);
  }
}

/** Retains the members' latest memory reports, and follows the members that reject snapshots for lack of memory. */
export class MemoryTracker {
  /** The slots of the members that reject a partition, and have neither gained nor lost one for `COPY_STALLED_MS`. */
  stuck: readonly number[] = [];
  #reports: MemoryReports = [];
  readonly #progress = new Map<number, { readonly held: number; readonly sinceMs: number }>();
  /** The incarnations that were stuck at some time, which shows that the average size was a bad estimate for them. */
  readonly #wereStuck = new Set<string>();

  observe(clusterMap: ClusterMap, reports: MemoryReports, nowMs: number): void {
    this.#reports = reports;
    const stuck: number[] = [];
    for (const { slot, incarnation } of dataMembers(clusterMap)) {
      if (!reports[slot]?.isRejecting || !isUpDataMember(clusterMap, slot)) {
        this.#progress.delete(slot);
        continue;
      }
      const held = clusterMap.partitions.filter(({ isr }) => isr.includes(slot)).length;
      const known = this.#progress.get(slot);
      if (known?.held !== held) this.#progress.set(slot, { held, sinceMs: nowMs });
      else if (nowMs - known.sinceMs >= COPY_STALLED_MS) {
        stuck.push(slot);
        this.#wereStuck.add(incarnation);
      }
    }
    this.stuck = stuck;
  }

  /** Returns a new estimate. A member that was stuck only gets replicas that are certain to fit, so no move repeats. */
  capacity(clusterMap: ClusterMap): Capacity {
    const doubted = dataMembers(clusterMap).filter(({ incarnation }) => this.#wereStuck.has(incarnation));
    return new Capacity(
      clusterMap,
      this.#reports,
      doubted.map(({ slot }) => slot),
    );
  }
}
