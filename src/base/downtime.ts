/**
 * Computes how long data in the durable store or in a backup was out of service, so that TTLs can account for the
 * downtime, and checks whether the result is plausible (S18).
 *
 * No monotonic clock survives a restart of all nodes, so downtime is the difference between the wall-clock time stored
 * with the data and the current one. A clock that is far ahead would expire every key that has a TTL, and a clock that
 * is behind would serve keys that expired long ago.
 */

const DAY_MS = 86_400_000;
/**
 * The current time may be this much earlier than the stored time, due to clock skew, before a clock is considered
 * wrong.
 */
export const CLOCK_BEHIND_MS_MAX = 60_000;
/** The longest plausible downtime. Anything longer more likely indicates a wrong date, such as the wrong year. */
export const DOWNTIME_MS_MAX: number = 180 * DAY_MS;

/** Returns the time between two Unix times, or 0 if the clock has gone back. */
export function downtimeMs(writtenUnixMs: number, nowUnixMs: number): number {
  return Math.max(0, nowUnixMs - writtenUnixMs);
}

/** Returns false if one of the two readings probably came from a wrong clock. */
export function isPlausibleDowntime(writtenUnixMs: number, nowUnixMs: number): boolean {
  const elapsedMs = nowUnixMs - writtenUnixMs;
  return elapsedMs >= -CLOCK_BEHIND_MS_MAX && elapsedMs <= DOWNTIME_MS_MAX;
}

/**
 * Returns a message that explains why the node at `address` does not load stored keys with TTLs, and what to do about
 * it.
 */
export function describeWrongClock(address: string, writtenUnixMs: number, nowUnixMs: number): string {
  const when = `${spanText(Math.abs(nowUnixMs - writtenUnixMs))} ${nowUnixMs < writtenUnixMs ? 'in the future' : 'ago'}`;
  const problem = `the data in the durable store has keys with a TTL, and according to the clock of ${address} it was written ${when}`;
  const override =
    nowUnixMs < writtenUnixMs
      ? 'If the clock is correct, run keyval cluster load to resume the TTLs where they stopped'
      : 'If the clock is correct, run keyval cluster load to let the keys expire, or keyval cluster settings ttl-downtime=pause to keep them';
  return `${problem}. Correct the clock and loading will continue. ${override}`;
}

function spanText(ms: number): string {
  if (ms >= 2 * DAY_MS) return `${Math.round(ms / DAY_MS)} days`;
  return `${Math.ceil(ms / 60_000)} minutes`;
}
