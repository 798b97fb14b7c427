/**
 * Calls an async function (a "step") repeatedly in concurrent loops. Benchmarks, chaos scenarios and tests generate
 * their load with it.
 */

/**
 * Limits for `runLoops`, which calls an async function repeatedly in concurrent loops. The loops stop at the first
 * limit that is reached, after their current calls have completed.
 */
export interface LoadLimits {
  /** The number of concurrent loops. Each repeatedly calls the caller's async function, one call at a time. */
  readonly loops: number;
  /** The maximum number of times that the caller's async function is called, summed over all concurrent loops. */
  readonly count?: number;
  /** How long to generate load. Each concurrent loop runs at least one iteration, however short the duration is. */
  readonly durationMs?: number;
  /** A stop condition that each loop checks before every iteration. The loop ends if it returns true. */
  readonly until?: () => boolean;
}

/**
 * The function that concurrent loops call repeatedly to generate load. `index` numbers the calls of all loops in the
 * order of their start, and `loop` identifies the calling loop. Both start at 0.
 */
export type Step = (index: number, loop: number) => Promise<unknown>;

/**
 * Calls `step` repeatedly in concurrent loops, and returns the number of calls. If a call fails, the returned promise
 * rejects immediately and no further call starts.
 *
 * @example
 * await runLoops({ loops: 64, count: 10_000 }, (index) => client.put(`key${index}`, 'value'));
 */
export async function runLoops(
  { loops, count = Infinity, durationMs, until }: LoadLimits,
  step: Step,
): Promise<number> {
  const endMs = durationMs === undefined ? null : performance.now() + durationMs;
  let started = 0;
  const isTimeUp = (): boolean => endMs !== null && started >= loops && performance.now() >= endMs;
  let hasFailed = false;
  const repeat = async (_: unknown, loop: number): Promise<void> => {
    try {
      while (!hasFailed && started < count && !isTimeUp() && !until?.()) {
        await step(started++, loop);
      }
    } catch (error) {
      hasFailed = true;
      throw error;
    }
  };
  await Promise.all(Array.from({ length: loops }, repeat));
  return started;
}

/** Calls `visit` once for each item, with at most `loops` calls in flight. */
export async function forEachItem<T>(
  items: readonly T[],
  loops: number,
  visit: (item: T) => Promise<unknown>,
): Promise<void> {
  await runLoops({ loops, count: items.length }, (index) => visit(items[index] as T));
}

export interface RunningLoops {
  /**
   * Rejects as soon as an iteration of any loop fails. Otherwise it resolves after `stop()`, with the number of
   * iterations.
   */
  readonly done: Promise<number>;
  /**
   * Stops the loops and waits for the running calls of the `step` function. Returns how often `step` was called in
   * total, or rejects with the error of a call that failed.
   */
  stop(): Promise<number>;
}

/** Repeats `step` in concurrent loops in the background, until the caller stops them. */
export function startLoops(loops: number, step: Step): RunningLoops {
  let isStopped = false;
  const done = runLoops({ loops, until: () => isStopped }, step);
  // Avoids an unhandled rejection. The caller still receives the error when it awaits `done` or `stop()`.
  done.catch(() => undefined);
  return {
    done,
    stop: () => {
      isStopped = true;
      return done;
    },
  };
}

/** Calls `step` repeatedly in concurrent loops, like `runLoops`, and returns each call's latency in milliseconds. */
export async function measureLatencies(limits: LoadLimits, step: Step): Promise<number[]> {
  const latencies: number[] = [];
  await runLoops(limits, async (index, loop) => {
    const startMs = performance.now();
    await step(index, loop);
    latencies.push(performance.now() - startMs);
  });
  return latencies;
}

/** Calls `make` for the indexes below `count`, in batches that each wait for the previous one. Returns the results. */
export async function inBatches<T>(
  count: number,
  batchSize: number,
  make: (index: number) => Promise<T>,
): Promise<T[]> {
  const made: T[] = [];
  while (made.length < count) {
    const batch = Array.from({ length: Math.min(batchSize, count - made.length) }, (_, at) => make(made.length + at));
    for (const one of await Promise.all(batch)) made.push(one);
  }
  return made;
}
