/** Measures how long lock requests wait in the queues of the partitions for which a node is primary. */

/** The upper bounds of the histogram's buckets. One more bucket counts everything above the last bound. */
export const WAIT_BUCKETS_MS: readonly number[] = [
  1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, 60_000, 300_000,
];

export class LockWaitStats {
  readonly buckets: Float64Array = new Float64Array(WAIT_BUCKETS_MS.length + 1);

  record(waitedMs: number): void {
    let bucket = 0;
    while (bucket < WAIT_BUCKETS_MS.length && waitedMs > (WAIT_BUCKETS_MS[bucket] as number)) bucket += 1;
    this.buckets[bucket] = (this.buckets[bucket] as number) + 1;
  }
}
