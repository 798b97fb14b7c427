/** Measures random overwrites of a data set's keys: their rate, latency and cost. */
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import { type Percentiles, percentilesOf } from '../../figures.ts';
import { runLoops, type Step } from '../../load.ts';
import { diskBytesWritten, threadsCpuMs } from '../../proc.ts';
import type { Settings } from './comparison.ts';
import { type DataSet, keyAt, valueFor } from './data-set.ts';

export const LOOPS = 64;
/** A fixed rate is throttled at this many pending calls, so that an overloaded system can finish its round. */
const PENDING_MAX = 1000;
const VALUES = Array.from({ length: 1000 }, (_, index) => valueFor(keyAt(index)));

export interface WriteSettings extends Settings {
  /** How long a load runs before it is measured. */
  readonly warmUpMs: number;
  readonly operations: readonly ('get' | 'lock' | 'put')[];
  /** The node program of the checkout that `--against` names, or null. */
  readonly otherEntry: string | null;
  readonly rates: readonly number[];
  /** How long a round lasts in which both merge settings run side by side. */
  readonly windowMs: number;
  readonly skipAging: boolean;
  readonly cycleLimitMs: number;
  /** The cluster with the default merge setting, with which the recommended one is compared. */
  readonly baseline: { readonly name: string; readonly store: 'behind'; readonly entry: string };
}

export interface Cost {
  readonly calls: number;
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
  return await costOf(pids, () => runLoops({ loops: LOOPS, durationMs }, step));
}

/** Measures the processes `pids` during `load`, which returns its number of calls. */
export async function costOf(pids: readonly number[], load: () => Promise<number>): Promise<Cost> {
  const [cpuMs, bytes, startMs] = [threadsCpuMs(pids), diskBytesWritten(pids), performance.now()];
  const calls = await load();
  return {
    calls,
    perSecond: (1000 * calls) / (performance.now() - startMs),
    micros: (1000 * (threadsCpuMs(pids) - cpuMs)) / calls,
    bytes: (diskBytesWritten(pids) - bytes) / calls,
  };
}

export type PacedCost = Cost & Percentiles;

/**
 * Calls `step` at a fixed rate until `end` resolves, without waiting for replies. A timer starts the calls that are due
 * every `burstMs`. If a call starts later than that, the delay counts towards its latency.
 */
export async function measurePaced(
  step: Step,
  pids: readonly number[],
  rate: number,
  end: Promise<unknown>,
  burstMs = 1,
): Promise<PacedCost> {
  const latencies: number[] = [];
  const failures: unknown[] = [];
  const onFailure = (error: unknown): number => failures.push(error);
  let endMs = Infinity;
  end.then(() => {
    endMs = performance.now();
  }, onFailure);
  const cost = await costOf(pids, async () => {
    let calls = 0;
    for (let dueMs = performance.now(); failures.length === 0; await delay(burstMs)) {
      const nowMs = performance.now();
      if (nowMs >= endMs && latencies.length === calls) return calls;
      for (; nowMs < endMs && dueMs <= nowMs && calls - latencies.length < PENDING_MAX; dueMs += 1000 / rate) {
        const startMs = Math.min(nowMs, dueMs + burstMs);
        step(calls++, 0).then(() => latencies.push(performance.now() - startMs), onFailure);
      }
    }
    throw failures[0];
  });
  return { ...cost, ...percentilesOf(latencies) };
}

/** Returns one field of each round's result. */
export function column<Name extends string>(rounds: readonly Record<Name, number>[], name: Name): number[] {
  return rounds.map((round) => round[name]);
}
