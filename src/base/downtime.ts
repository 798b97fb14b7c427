/**
 * S18: how long a stored copy or a backup was out of service, and whether the wall clock can be trusted to measure that.
 *
 * No monotonic clock survives a restart of every node, so downtime is the difference between two wall-clock readings: the one in the
 * copy's mark and the current one. A clock that is far ahead would expire every key that has a TTL, and a clock that is behind would
 * serve keys that expired long ago.
 */

const DAY_MS = 86_400_000;
/** The clocks of two machines may differ by this much without either being called wrong. */
export const CLOCK_BEHIND_MS_MAX = 60_000;
/** Longer downtime is more likely to be a wrong date, such as the wrong year. */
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

/** Explains to an operator why a copy with TTLs is not loaded at the node `address`, and what to do. */
export function describeWrongClock(address: string, writtenUnixMs: number, nowUnixMs: number): string {
  const when = `${spanText(Math.abs(nowUnixMs - writtenUnixMs))} ${nowUnixMs < writtenUnixMs ? 'in the future' : 'ago'}`;
  const problem = `the stored copy has keys with a TTL, and by the clock of ${address} it was written ${when}`;
  const override =
    nowUnixMs < writtenUnixMs
      ? 'If the clock is right, run keyval cluster load to resume the TTLs where they stopped'
      : 'If the clock is right, run keyval cluster load to let the keys expire, or keyval cluster settings ttl-downtime=pause to keep them';
  return `${problem}. Correct the clock, and the load continues. ${override}`;
}

function spanText(ms: number): string {
  if (ms >= 2 * DAY_MS) return `${Math.round(ms / DAY_MS)} days`;
  return `${Math.ceil(ms / 60_000)} minutes`;
}
