/** Measures random overwrites of a data set's keys: their rate, latency and cost. */
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import { percentile } from '../../figures.ts';
import { runLoops, type Step } from '../../load.ts';
import { diskBytesWritten, threadsCpuMs } from '../../proc.ts';
import type { Settings } from './comparison.ts';
import { type DataSet, keyAt, valueFor } from './data-set.ts';

export const LOOPS = 64;
export const PACED_RATE = 10_000;
const VALUES = Array.from({ length: 1000 }, (_, index) => valueFor(keyAt(index)));

export interface WriteSettings extends Settings {
  /** How long a load runs before it is measured. A SQLite store merges at its full rate only after 30 s (S38). */
  readonly warmUpMs: number;
  /** The setting `store-merge` of the larger cluster in the comparison of sizes. */
  readonly mergeDelayMs: number;
}

export interface Cost {
  readonly perSecond: number;
  /** The servers' CPU time for each call. */
  readonly micros: number;
  /** The bytes that the servers write to disk for each call. */
  readonly bytes: number;
}

/** Returns a step that calls `call` with a random key of the data set and a random value. */
export function onRandomKey({ size }: DataSet, call: (key: string, value: string) => Promise<unknown>): Step {
  const random = new Prng(4);
  return () => call(keyAt(random.below(size)), VALUES[random.below(VALUES.length)] as string);
}

/** Runs `step` in 64 loops, and measures the processes `pids` for `durationMs` after the warm-up. */
export async function measureCost(
  step: Step,
  pids: readonly number[],
  warmUpMs: number,
  durationMs: number,
): Promise<Cost> {
  await runLoops({ loops: LOOPS, durationMs: warmUpMs }, step);
  const [cpuMs, bytes, startMs] = [threadsCpuMs(pids), diskBytesWritten(pids), performance.now()];
  const count = await runLoops({ loops: LOOPS, durationMs }, step);
  return {
    perSecond: (1000 * count) / (performance.now() - startMs),
    micros: (1000 * (threadsCpuMs(pids) - cpuMs)) / count,
    bytes: (diskBytesWritten(pids) - bytes) / count,
  };
}

/** Returns the p99 of `step` at a fixed rate. Each latency counts from when the call was due, even if it started later. */
export async function measurePacedP99(step: Step, warmUpMs: number, durationMs: number): Promise<number> {
  const startMs = performance.now();
  const latencies: number[] = [];
  const failures: unknown[] = [];
  let pending = 0;
  for (let index = 0; failures.length === 0; ) {
    const dueMs = (index * 1000) / PACED_RATE;
    const isOver = dueMs >= warmUpMs + durationMs;
    if (isOver && pending === 0) return percentile(latencies, 99);
    if (isOver || startMs + dueMs > performance.now()) await delay(1);
    else {
      const onDone = (): void => {
        pending -= 1;
        if (dueMs >= warmUpMs) latencies.push(performance.now() - startMs - dueMs);
      };
      pending += 1;
      step(index++, 0).then(onDone, (error) => failures.push(error));
    }
  }
  throw failures[0];
}

/** Returns one field of each round's result. */
export function column<Name extends string>(rounds: readonly Record<Name, number>[], name: Name): number[] {
  return rounds.map((round) => round[name]);
}
