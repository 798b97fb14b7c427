/**
 * Records the garbage collection pauses of this process with `node:perf_hooks`, and measures memory usage after a full
 * collection.
 */

import { PerformanceObserver, performance } from 'node:perf_hooks';
import { setImmediate as turn } from 'node:timers/promises';
import { percentile } from '../figures.ts';

export interface Pauses {
  readonly seconds: number;
  readonly count: number;
  /** The median pause, or 0 if there were no pauses. */
  readonly medianMs: number;
  readonly maxMs: number;
  readonly totalMs: number;
}

export class GcWatch {
  readonly #seen: { readonly startTime: number; readonly duration: number }[] = [];
  #beginMs = 0;

  constructor() {
    const observer = new PerformanceObserver((list) => {
      for (const { startTime, duration } of list.getEntries()) this.#seen.push({ startTime, duration });
    });
    observer.observe({ entryTypes: ['gc'] });
  }

  begin(): void {
    this.#seen.length = 0;
    this.#beginMs = performance.now();
  }

  /** Returns the statistics of the garbage collection pauses since `begin()` was called. */
  async end(): Promise<Pauses> {
    const endMs = performance.now();
    await turn();
    await turn();
    const durations = this.#seen
      .filter(({ startTime }) => startTime >= this.#beginMs && startTime <= endMs)
      .map(({ duration }) => duration);
    return {
      seconds: (endMs - this.#beginMs) / 1000,
      count: durations.length,
      medianMs: percentile(durations, 50) || 0,
      maxMs: percentile(durations, 100) || 0,
      totalMs: durations.reduce((sum, ms) => sum + ms, 0),
    };
  }
}

/** One garbage collection can make further objects unreachable, so several run before memory is measured. */
const ROUNDS = 4;

export interface Usage {
  readonly heapBytes: number;
  readonly arrayBufferBytes: number;
  readonly residentBytes: number;
}

/**
 * The Node.js options for measuring memory with `settledUsage()`. They expose `gc()` and stop V8 from freeing unused
 * bytecode.
 */
export const settlingArgs: readonly string[] = ['--expose-gc', '--no-flush-bytecode'];

/** Collects all garbage, and returns the memory usage of this process. */
export async function settledUsage(): Promise<Usage> {
  for (let round = 0; round < ROUNDS; round++) {
    globalThis.gc?.();
    await turn();
  }
  return memoryUsage();
}

export function memoryUsage(): Usage {
  const { heapUsed, arrayBuffers, rss } = process.memoryUsage();
  return { heapBytes: heapUsed, arrayBufferBytes: arrayBuffers, residentBytes: rss };
}

/** The Node.js option that preloads node-agent.ts, with which a node reports its memory and GC pauses on request. */
export const agentArg: string = `--import=${new URL('./node-agent.ts', import.meta.url).href}`;
