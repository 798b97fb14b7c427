/**
 * Chooses the log time (the clock for TTLs) at which a partition resumes after it is loaded from the store. It also
 * blocks a load while this node's wall clock looks wrong, because keys could then expire by mistake (S18).
 */

import { describeWrongClock, downtimeMs, isPlausibleDowntime } from '../../base/downtime.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import type { ClockDoubt } from '../../cluster/load-choice.ts';
import type { Source } from '../../cluster/map-store.ts';
import type { Watermark } from '../../durable/store-port.ts';
import type { NodeContext } from '../context.ts';

/**
 * The minimum interval between log lines about a wrong clock. A wrong clock usually affects all partitions, so only the
 * first is logged.
 */
const LOG_AGAIN_MS = 60_000;
/** A load after a longer downtime is logged, because a clock that is ahead looks the same to the node. */
const LONG_DOWNTIME_MS = 86_400_000;

export class LoadClock {
  readonly #context: NodeContext;
  /** By partition: the epoch in which this node rejected the load because of its clock. */
  readonly #rejectedIn: Map<number, number> = new Map();
  /**
   * The partitions that an operator has asked to load despite the suspect clock. They are remembered here because the
   * cluster map does not retain a request made with `--accept-loss`.
   */
  readonly #overridden: Set<number> = new Set();
  #loggedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  get #clusterMap(): ClusterMap {
    return this.#context.clusterMap as ClusterMap;
  }

  get #unixMs(): number {
    return Math.max(0, Math.floor(this.#context.ports.clock.unixMs()));
  }

  /**
   * Returns a report for the commander if this node's wall clock is implausible compared with the time in the stored
   * watermark. Returns null if the clock is plausible, is not needed, or an operator has overridden the check.
   */
  clockWarningFor(partition: number, mark: Watermark | null): ClockDoubt | null {
    const unixMs = this.#unixMs;
    if (mark === null || !this.#clusterMap.settings.countsDowntime) return null;
    if (isPlausibleDowntime(mark.unixMs, unixMs)) return null;
    // `keyval cluster load` overrides the check only if it was run after a rejection, so that the operator has seen the
    // clock warning.
    const rejectedIn = this.#rejectedIn.get(partition);
    const askedAt = this.#clusterMap.store?.partitions[partition]?.askedAt ?? 0;
    if (rejectedIn !== undefined && askedAt >= rejectedIn) this.#overridden.add(partition);
    return this.#overridden.has(partition) ? null : { unixMs, isBlocking: rejectedIn !== undefined };
  }

  /**
   * Checks the wall clock before a stored partition with TTLs is loaded in `epoch`. If the clock looks wrong, logs the
   * reason and returns false.
   */
  accepts(partition: number, epoch: number, mark: Watermark): boolean {
    const doubt = this.clockWarningFor(partition, mark);
    if (doubt === null) return true;
    this.#rejectedIn.set(partition, epoch);
    const { log, nowMs, settings } = this.#context;
    if (nowMs - this.#loggedAtMs >= LOG_AGAIN_MS) {
      this.#loggedAtMs = nowMs;
      const why = describeWrongClock(settings.address, mark.unixMs, doubt.unixMs);
      log.write('error', 'wall clock looks wrong', { partition, writtenAt: mark.unixMs, why });
    }
    return false;
  }

  /**
   * Logs a warning if, by the wall clock, the loaded partitions were last in use long ago. A clock that is ahead has
   * then raised their epochs, which correcting it does not undo (L2).
   */
  warnIfLongDown(lastUsedUnixMs: number): void {
    const unixMs = this.#unixMs;
    if (unixMs - lastUsedUnixMs <= LONG_DOWNTIME_MS) return;
    const advice = 'if the cluster was not down for that long, correct the clocks of all nodes';
    const fields = { downtimeMs: unixMs - lastUsedUnixMs, writtenAt: lastUsedUnixMs, unixMs, advice };
    this.#context.log.write('warn', 'wall clock is far ahead of the store', fields);
  }

  /** Clears the partition's clock rejection after a load, because an operator's override applies to one load only. */
  onLoaded(partition: number): void {
    this.#rejectedIn.delete(partition);
    this.#overridden.delete(partition);
  }

  /**
   * Returns the log time to write into the watermark of a partition that was just loaded. The watermark's Unix time
   * stays unchanged. If downtime counts against TTLs, both times must describe the same moment, or the next load would
   * count the same downtime again.
   */
  markedLogMs(source: Source, mark: Watermark): number {
    return this.#clusterMap.settings.countsDowntime ? mark.logMs : lastKnownLogMs(source, mark);
  }

  /**
   * Returns the log time at which a loaded partition resumes. It includes the downtime if the cluster counts downtime
   * against TTLs.
   */
  resumedLogMs(source: Source, mark: Watermark): number {
    const pausedMs = lastKnownLogMs(source, mark);
    if (!this.#clusterMap.settings.countsDowntime) return pausedMs;
    return Math.max(pausedMs, mark.logMs + downtimeMs(mark.unixMs, this.#unixMs));
  }
}

/**
 * Returns the latest log time that is known for a stored partition. If the stored copy has advanced to a later epoch
 * since the commander chose it, the time from the earlier epoch is ignored (R23).
 */
function lastKnownLogMs(source: Source, mark: Watermark): number {
  return mark.epoch > source.epoch ? mark.logMs : Math.max(source.logMs, mark.logMs);
}
