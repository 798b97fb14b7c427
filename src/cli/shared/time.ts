/** Parses and prints points in time. */

/** Matches a zone after a space, as in `+0100` from git, `UTC` from PostgreSQL's log and `+0100 CET` from Go. */
const SEPARATE_ZONE = / (?:([+-][\d:]+)(?: [A-Z]+)?|UTC|GMT|Z)$/;

/**
 * Parses a time with a zone, such as `2026-03-01T02:30:00Z` or `2026-03-01 02:30:00.123456+00`, into Unix milliseconds,
 * rounded down. Returns null if it is invalid.
 */
export function parseZonedTime(text: string): number | null {
  try {
    return Temporal.Instant.from(text.replace(SEPARATE_ZONE, (_, offset = 'Z') => offset)).epochMilliseconds;
  } catch (error) {
    if (error instanceof RangeError) return null;
    throw error;
  }
}

/** Formats a Unix time in UTC, with its milliseconds unless they are 0. */
export function exactTimeText(unixMs: number): string {
  return new Date(unixMs).toISOString().replace('.000Z', 'Z');
}
