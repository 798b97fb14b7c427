/**
 * Computes how long a primary grants no lock after its partition was loaded or started empty (R9, L15). Clients that held locks
 * before may still believe in them, until the longest lease that could be outstanding has expired.
 *
 * The wait is measured on this node's monotonic clock, from the moment at which it applied that change of the cluster map. This
 * is never too early. It is too late on a node that replays an old change after its own restart, so such a node also uses any
 * evidence that the wait has ended.
 */
import { outlasting } from '../../base/clock-drift.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { leaseBoundOf } from '../../cluster/lease-bounds.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

/** A replayed wait is dropped when the wall clock says that it ended this long ago. */
const CLOCK_ERROR_MS = 300_000;

interface Start {
  /** Monotonic milliseconds. */
  readonly seenMs: number;
  /** The change precedes this incarnation's join in the Raft log, so it can be of any age. */
  readonly isReplayed: boolean;
}

export class RestartWaits {
  readonly #context: NodeContext;
  readonly #starts: Map<number, Start> = new Map();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Call this when the entry of a partition has changed from `old`, which is null if it is not known. */
  changed(partition: number, entry: MapPartition, old: MapPartition | null): void {
    const { nowMs, members } = this.#context;
    if (old !== null && entry.firstEpoch !== old.firstEpoch) {
      this.#starts.set(partition, { seenMs: nowMs, isReplayed: members.self === NO_MEMBER });
    } else if (entry.locksFromMs !== old?.locksFromMs) this.#starts.delete(partition); // a forced recovery
  }

  /** Returns the monotonic time from which a new primary may grant locks. */
  locksFromMs(primary: PartitionPrimary, entry: MapPartition): number {
    const { control, startedAtMs } = this.#context;
    const clusterMap = this.#context.clusterMap as ClusterMap;
    const fromMs = this.#endMs(primary, entry, leaseBoundOf(clusterMap, primary.id).formerLeaseMs);
    if (!control.mayBeRestored) return fromMs;
    // The bound may be out of date. Whatever the lost history granted, it did so before this node started.
    const { maxLeaseMs } = clusterMap.settings;
    return Math.max(fromMs, Math.min(this.#endMs(primary, entry, maxLeaseMs), startedAtMs + outlasting(maxLeaseMs)));
  }

  /** Returns when a wait for leases of up to `leaseMs` ends; 0 if there is none. */
  #endMs(primary: PartitionPrimary, { locksFromMs }: MapPartition, leaseMs: number): number {
    if (locksFromMs === 0 || leaseMs === 0) return 0;
    const { clusterMap, nowMs, ports } = this.#context;
    const waitMs = outlasting(leaseMs);
    // The cluster map stores the commander's wall clock at the start, plus the longest lease that the cluster allows.
    const leftMs = locksFromMs - (clusterMap?.settings.maxLeaseMs ?? 0) + waitMs - ports.clock.unixMs();
    const start = this.#starts.get(primary.id);
    if (start === undefined) return leftMs > 0 ? nowMs + Math.min(waitMs, leftMs) : 0;
    if (hasGranted(primary) || (start.isReplayed && leftMs < -CLOCK_ERROR_MS)) return 0;
    return Math.min(start.seenMs, nowMs - this.#servedMs(primary)) + waitMs;
  }

  /**
   * Returns the log time since the first entry after a load. Returns 0 for a partition that started empty, because its log time
   * can jump. `losses.sinceMs` is the time of that entry as long as no lock has been lost.
   */
  #servedMs(primary: PartitionPrimary): number {
    const { sinceMs } = primary.state.losses;
    const isLoaded = Boolean(this.#context.clusterMap?.store?.partitions[primary.id]?.source);
    return isLoaded && sinceMs > 0 ? primary.logTimeMs() - sinceMs : 0;
  }
}

/** A partition starts without locks and losses. If it has any, an earlier primary has already finished the wait. */
function hasGranted({ state }: PartitionPrimary): boolean {
  return state.locks.size > 0 || state.losses.added > 0;
}
