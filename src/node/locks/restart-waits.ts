/**
 * Computes how long a primary must wait before granting locks after its partition was loaded from the durable store or
 * restarted empty (R9, L15). Clients may still consider their earlier locks held until the longest possible lease has
 * expired.
 *
 * The wait is measured on this node's monotonic clock, from the moment at which it applied that change of the cluster
 * map, so it never ends too early. It would end too late on a node that replays an old change after its own restart, so
 * such a node also looks for evidence that the wait is already over.
 */
import { grantorWaitMs } from '../../base/clock-drift.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { leaseBoundOf } from '../../cluster/lease-bounds.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

/**
 * The allowance for wall-clock error. A wait that was replayed from the Raft log is skipped if, by the wall clock, it
 * ended more than this long ago.
 */
const CLOCK_ERROR_MS = 300_000;

interface Start {
  /** When this node saw the partition restart, in monotonic milliseconds. */
  readonly seenMs: number;
  /**
   * True if the partition's restart precedes this node's join in the Raft log, so it may have happened arbitrarily long
   * ago.
   */
  readonly isReplayed: boolean;
}

export class RestartWaits {
  readonly #context: NodeContext;
  readonly #starts: Map<number, Start> = new Map();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /**
   * Records a partition restart, if any, when the partition's cluster map entry changes. `old` is the previous entry,
   * or null if it is unknown.
   */
  changed(partition: number, entry: MapPartition, old: MapPartition | null): void {
    const { nowMs, members } = this.#context;
    if (old !== null && entry.firstEpoch !== old.firstEpoch) {
      this.#starts.set(partition, { seenMs: nowMs, isReplayed: members.self === NO_MEMBER });
    } else if (entry.locksFromMs !== old?.locksFromMs) this.#starts.delete(partition); // A forced recovery changes it.
  }

  /** Returns the monotonic time from which a new primary may grant locks. */
  locksFromMs(primary: PartitionPrimary, entry: MapPartition): number {
    const { control, startedAtMs } = this.#context;
    const clusterMap = this.#context.clusterMap as ClusterMap;
    const fromMs = this.#endMs(primary, entry, leaseBoundOf(clusterMap, primary.id).formerLeaseMs);
    if (!control.mayBeRestored) return fromMs;
    // The state directory may have been restored from a backup, so the lease bound may be outdated. Any lock that it
    // does not cover was granted before this node started.
    const { maxLeaseMs } = clusterMap.settings;
    return Math.max(fromMs, Math.min(this.#endMs(primary, entry, maxLeaseMs), startedAtMs + grantorWaitMs(maxLeaseMs)));
  }

  /** Returns the monotonic time at which the wait for leases of up to `leaseMs` ends, or 0 if no wait is needed. */
  #endMs(primary: PartitionPrimary, { locksFromMs }: MapPartition, leaseMs: number): number {
    if (locksFromMs === 0 || leaseMs === 0) return 0;
    const { clusterMap, nowMs, ports } = this.#context;
    const waitMs = grantorWaitMs(leaseMs);
    // `locksFromMs` is the commander's wall-clock time of the restart plus the longest lease that the cluster allows.
    const leftMs = locksFromMs - (clusterMap?.settings.maxLeaseMs ?? 0) + waitMs - ports.clock.unixMs();
    const start = this.#starts.get(primary.id);
    if (start === undefined) return leftMs > 0 ? nowMs + Math.min(waitMs, leftMs) : 0;
    if (hasGranted(primary) || (start.isReplayed && leftMs < -CLOCK_ERROR_MS)) return 0;
    return Math.min(start.seenMs, nowMs - this.#servedMs(primary)) + waitMs;
  }

  /**
   * Returns the log time that has passed since the partition was loaded from the durable store. Returns 0 for a
   * partition that started empty, because its log time can jump. As long as no lock has been lost, `losses.sinceMs` is
   * the time of the first entry after the load.
   */
  #servedMs(primary: PartitionPrimary): number {
    const { sinceMs } = primary.state.losses;
    const isLoaded = Boolean(this.#context.clusterMap?.store?.partitions[primary.id]?.source);
    return isLoaded && sinceMs > 0 ? primary.logTimeMs() - sinceMs : 0;
  }
}

/**
 * Returns whether the partition has granted a lock since it restarted, which proves that an earlier primary has
 * completed the wait. A restarted partition has no locks and no recorded losses.
 */
function hasGranted({ state }: PartitionPrimary): boolean {
  return (state.locks.size > 0 || state.losses.added > 0) && !state.lockEntries.hasOnlyEarlyLocks;
}
