/** The values of `store-merge`, which is how long a SQLite store may leave changes in its log (S38). */
export const DEFER_MS_DEFAULT = 30_000;
const DEFER_MS_MIN = 1000;
const DEFER_MS_MAX = 300_000;

/** Returns true if `ms` is a valid delay, or 0 for immediate merges. */
export function isMergeDelay(ms: number): boolean {
  return ms === 0 || (ms >= DEFER_MS_MIN && ms <= DEFER_MS_MAX);
}
