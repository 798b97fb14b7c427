/**
 * The merge policy for a `store-merge` that is a delay, or `immediate` (S38). Rows go to the log only under heavy load,
 * and reach the tables within the delay.
 */
import { DEFER_MS_DEFAULT } from '../../base/merge-delay.ts';
import { type LogView, type MergePolicy, type Placement, RANGES_MAX } from './merge-policy.ts';

/** The load is heavy while the changed rows are more than `limits.burstRows` ahead of this rate. */
const LIGHT_ROWS_PER_MS = 0.5;
/** The load becomes light at most this long after the last change. Backups write a partition only every 5 s. */
const HEAVY_MS = 6000;
/** A partition with this share of the log is expected to need several ranges. */
const LARGE_SHARE = 1 / 8;
/** Each key is merged once in this share of the permitted delay, which leaves time for the merge itself. */
const CYCLE_SHARE = 29 / 30;

/**
 * Measures the rate of changed rows. It outlasts the policies, so that a heavy load stays heavy when the setting
 * changes.
 */
export class LoadMeter {
  readonly #burstMs: number;
  /** When the rows so far would have been written at the rate of a light load. */
  #evenAtMs = 0;

  constructor(burstRows: number) {
    this.#burstMs = burstRows / LIGHT_ROWS_PER_MS;
  }

  get isHeavy(): boolean {
    return this.#evenAtMs - performance.now() >= this.#burstMs;
  }

  onRows(count: number): void {
    const nowMs = performance.now();
    const aheadMs = Math.max(0, this.#evenAtMs - nowMs) + count / LIGHT_ROWS_PER_MS;
    this.#evenAtMs = nowMs + Math.min(aheadMs, this.#burstMs + HEAVY_MS);
  }
}

export class TimedPolicy implements MergePolicy {
  readonly verifyMs: number = Infinity;
  readonly ceilingFactor = 1;
  readonly progressWithoutMerges = 'later';
  readonly #log: LogView;
  readonly #load: LoadMeter;
  readonly #deferMs: number;

  constructor(log: LogView, load: LoadMeter, deferMs: number) {
    this.#log = log;
    this.#load = load;
    this.#deferMs = deferMs;
  }

  get isDeferring(): boolean {
    return this.#deferMs > 0 && this.#load.isHeavy;
  }

  /**
   * The size limit of the entire log. It grows with the delay, up to `RANGES_MAX` key ranges, or one range for each
   * partition if that is more.
   */
  get bytesMax(): number {
    return Math.min(
      this.#log.limits.logBytes * Math.max(1, this.#deferMs / DEFER_MS_DEFAULT),
      this.#log.rangeBytes * Math.max(RANGES_MAX, this.#log.partitionCount()),
    );
  }

  isMergeCheaper(): boolean {
    return false;
  }

  place(partition: number): Placement {
    const log = this.#log;
    const cycleMs = Math.max(1, this.#deferMs * CYCLE_SHARE);
    let dueMs = performance.now() + cycleMs;
    // Each partition has its own moment in the cycle, so that the merges are spread evenly.
    if (log.bytesOf(partition) === 0) dueMs -= (dueMs + (partition * cycleMs) / log.partitionCount()) % cycleMs;
    const isLarge = log.bytesOf(partition) >= Math.min(log.rangeBytes, log.totalBytes() * LARGE_SHARE);
    return { layout: isLarge ? 'sorted' : 'unsorted', dueMs };
  }

  duePartitions(running: number | null): number[] {
    const nowMs = this.isDeferring ? performance.now() : Infinity;
    return this.#log
      .intactPartitions()
      .map((partition) => ({ partition, dueMs: partition === running ? -Infinity : this.#dueMsOf(partition) }))
      .filter(({ partition, dueMs }) => dueMs <= nowMs || this.#log.isUrgent(partition))
      .sort((one, other) => other.dueMs - one.dueMs)
      .map(({ partition }) => partition);
  }

  /**
   * Returns when a partition's next merge is due. A log whose age is unknown, such as that of a previous process, is
   * due immediately.
   */
  #dueMsOf(partition: number): number {
    const index = this.#log.indexes.get(partition);
    if (index === undefined || index.bytes < this.#log.bytesOf(partition)) return 0;
    // Spreading the ranges lowers the peak size of the log, which a restart must read. A slower pace shortens the
    // cycle.
    return index.dueMs((this.#deferMs * CYCLE_SHARE * this.#log.rangeBytes) / (3 * index.bytes));
  }
}
