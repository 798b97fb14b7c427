/** The range of counters, which are signed 64-bit integers, and helpers for bigints. */

export const INT64_MIN: bigint = -(2n ** 63n);
export const INT64_MAX: bigint = 2n ** 63n - 1n;

export function isInt64(value: bigint): boolean {
  return value >= INT64_MIN && value <= INT64_MAX;
}

/** Returns the larger of two bigints, which `Math.max` does not accept. */
export function maxBigInt(first: bigint, second: bigint): bigint {
  if (first > second) return first;
  return second;
}
