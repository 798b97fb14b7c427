/**
 * Runs the load generator with `--verify` on a single client throughout the healing benchmark, and records latencies
 * separately for each phase.
 */
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';
import { digits, table } from '../../figures.ts';
import type { Kind } from '../../loadgen/kinds.ts';
import { LoadThread } from '../../loadgen/thread.ts';

const NS_PER_MS = 1e6;
const columns = ['phase', 'seconds', 'operations/s', 'get, put: p50 ms', 'p99 ms', 'max ms', 'all: p99 ms'];

export class PhasedLoad extends LoadThread {
  /** The latencies of gets and puts. Other operations take up to four requests and can wait for locks. */
  readonly #single: RecordableHistogram = createHistogram();
  readonly #all: RecordableHistogram = createHistogram();
  readonly #rows: string[][] = [];

  override answered(kind: Kind, durationNs: number, accepted: boolean): void {
    super.answered(kind, durationNs, accepted);
    const ns = Math.max(1, Math.round(durationNs));
    this.#all.record(ns);
    if (kind === 'get' || kind === 'put') this.#single.record(ns);
  }

  /** Runs `work`, and adds a table row for the operations that complete in the meantime. */
  async phase(name: string, work: () => Promise<unknown>): Promise<void> {
    const [single, all] = [this.#single, this.#all];
    single.reset();
    all.reset();
    const startMs = performance.now();
    await work();
    const seconds = (performance.now() - startMs) / 1000;
    const times = [single.percentile(50), single.percentile(99), single.max, all.percentile(99)];
    this.#rows.push([name, ...[seconds, all.count / seconds, ...times.map((ns) => ns / NS_PER_MS)].map(digits)]);
  }

  get table(): string {
    return table(columns, this.#rows);
  }
}
