/**
 * Replacements for calls that spread an array into arguments. Such a call overflows the stack at about 120,000
 * elements.
 */

/** Returns the largest of `values` and `least`. */
export function largestOf(values: Iterable<number>, least: number = Number.NEGATIVE_INFINITY): number {
  let max = least;
  for (const value of values) max = Math.max(max, value);
  return max;
}

/** Returns the smallest of `values` and `most`. */
export function smallestOf(values: Iterable<number>, most: number = Number.POSITIVE_INFINITY): number {
  let min = most;
  for (const value of values) min = Math.min(min, value);
  return min;
}

/** Appends `items` to `target`, which must be a different array. */
export function pushAll<T>(target: T[], items: Iterable<T>): void {
  for (const item of items) target.push(item);
}
