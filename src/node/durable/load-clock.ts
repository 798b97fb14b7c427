/** S18: chooses the log time at which a loaded partition resumes, and holds back a load while this node's wall clock looks wrong. */

import { describeWrongClock, downtimeMs, isPlausibleDowntime } from '../../base/downtime.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import type { ClockDoubt } from '../../cluster/load-choice.ts';
import type { Source } from '../../cluster/map-store.ts';
import type { Mark } from '../../durable/store-port.ts';
import type { NodeContext } from '../context.ts';

/** All partitions of a node are usually rejected together, so the log names only the first one in this time. */
const LOG_AGAIN_MS = 60_000;

export class LoadClock {
  readonly #context: NodeContext;
  /** By partition: the epoch in which this node rejected the load because of its clock. */
  readonly #rejectedIn: Map<number, number> = new Map();
  /** The rejected partitions that an operator has asked to load anyway. The cluster map forgets a request with `--accept-loss`. */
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

  /** Returns what the commander must know about this node's clock, or null if the clock is plausible or is not used. */
  doubtAbout(partition: number, mark: Mark | null): ClockDoubt | null {
    const unixMs = this.#unixMs;
    if (mark === null || !this.#clusterMap.settings.countsDowntime) return null;
    if (isPlausibleDowntime(mark.unixMs, unixMs)) return null;
    // `keyval cluster load` overrides the check only after a rejection, so that the operator has been told about the clock.
    const rejectedIn = this.#rejectedIn.get(partition);
    const askedAt = this.#clusterMap.store?.partitions[partition]?.askedAt ?? 0;
    if (rejectedIn !== undefined && askedAt >= rejectedIn) this.#overridden.add(partition);
    return this.#overridden.has(partition) ? null : { unixMs, isBlocking: rejectedIn !== undefined };
  }

  /** Checks the clock before a copy that has keys with a TTL is loaded in `epoch`. Logs the reason and returns false to reject it. */
  accepts(partition: number, epoch: number, mark: Mark): boolean {
    const doubt = this.doubtAbout(partition, mark);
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

  /** An operator's override applies to one load only. */
  onLoaded(partition: number): void {
    this.#rejectedIn.delete(partition);
    this.#overridden.delete(partition);
  }

  /**
   * Returns the log time to write into the mark of a loaded copy, whose Unix time does not change. If downtime counts, the two times
   * must remain readings of one moment, or the next load would count the same downtime again.
   */
  markedLogMs(source: Source, mark: Mark): number {
    return this.#clusterMap.settings.countsDowntime ? mark.logMs : lastKnownLogMs(source, mark);
  }

  /** Returns the log time at which the partition resumes now. */
  resumedLogMs(source: Source, mark: Mark): number {
    const pausedMs = lastKnownLogMs(source, mark);
    if (!this.#clusterMap.settings.countsDowntime) return pausedMs;
    return Math.max(pausedMs, mark.logMs + downtimeMs(mark.unixMs, this.#unixMs));
  }
}

/** The copy may have advanced to a later epoch since the commander chose it. The clock of an earlier epoch does not apply to it (R23). */
function lastKnownLogMs(source: Source, mark: Mark): number {
  return mark.epoch > source.epoch ? mark.logMs : Math.max(source.logMs, mark.logMs);
}
