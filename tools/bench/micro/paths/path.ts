/**
 * Defines a microbenchmark and times it with tinybench. Each timed call runs many operations, because a single
 * operation is too fast to measure.
 */
import { Bench } from 'tinybench';

export interface HotPath {
  readonly name: string;
  /** The number of operations in one call of `run`. */
  readonly operations: number;
  /** Throws if a result is wrong. Checking the results also prevents V8 from optimizing the work away. */
  run(): void;
}

export interface PathFigure {
  readonly name: string;
  /** The median time per operation, in nanoseconds. */
  readonly nanos: number;
}

export function check(actual: number, expected: number, what: string): void {
  if (actual !== expected) throw new Error(`${what}: ${actual}, not ${expected}`);
}

/** The minimum numbers of iterations, which apply even if the measurement time is very short. */
const LEAST = { iterations: 5, warmupIterations: 2 };

/** Times a hot path for `seconds`, after a warm-up of half that time. */
export async function measurePath(path: HotPath, seconds: number): Promise<PathFigure> {
  const bench = new Bench({ time: seconds * 1000, warmupTime: seconds * 500, ...LEAST, throws: true });
  bench.add(path.name, () => path.run(), { async: false });
  const [task] = await bench.run();
  if (task?.result.state !== 'completed') throw new Error(`tinybench did not complete "${path.name}"`);
  return { name: path.name, nanos: (task.result.latency.p50 * 1e6) / path.operations };
}
