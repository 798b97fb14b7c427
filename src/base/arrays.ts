/**
 * Helpers for arrays. The first three replace calls that spread an array into arguments, which overflow the stack at
 * about 120,000 elements.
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

/** Copies `from` to the start of `larger` and returns `larger`. It is used to grow a typed array. */
export function copyInto<T extends { set(from: ArrayLike<number>): void }>(larger: T, from: ArrayLike<number>): T {
  larger.set(from);
  return larger;
}

/**
 * Compares two lists of numbers lexicographically, for sorting by several criteria. A negative result puts `one` first.
 */
export function compareRanks(one: readonly number[], other: readonly number[]): number {
  const at = one.findIndex((number, i) => number !== other[i]);
  return at === -1 ? 0 : (one[at] as number) - (other[at] as number);
}

/** Returns true if both arrays have identical elements in the same order. */
export function haveSameItems<T>(one: readonly T[], other: readonly T[]): boolean {
  return one.length === other.length && one.every((item, at) => item === other[at]);
}
