/**
 * Builds the key names that the load generator uses. Ordinary operations reuse the same keys in every run. The counters
 * of `--verify` include the run's ID in their names.
 */

export function dataKey(index: number): string {
  return `loadgen:key:${index}`;
}

export function numberKey(index: number): string {
  return `loadgen:number:${index}`;
}

export function lockKey(index: number): string {
  return `loadgen:lock:${index}`;
}

/** Returns the key of a counter, which is also the key of its lock. */
export function counterKey(run: string, counter: number): string {
  return `loadgen:${run}:counter:${counter}`;
}
