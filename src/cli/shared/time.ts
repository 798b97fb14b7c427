/** Parses and prints points in time. */

const ZONED_TIME = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(?::\d\d(?:\.\d{1,3})?)?(?:Z|[+-]\d\d:?\d\d)$/;

/** Parses a time with a zone, such as `2026-03-01T02:30:00Z`, into Unix milliseconds. Returns null if it is invalid. */
export function parseZonedTime(text: string): number | null {
  const [day, ms] = [ZONED_TIME.exec(text)?.[1], Date.parse(text.replace(' ', 'T'))];
  // Date.parse turns February 30 into a day in March.
  return day !== undefined && !Number.isNaN(ms) && new Date(day).toISOString().startsWith(day) ? ms : null;
}

/** Formats a Unix time in UTC, with its milliseconds unless they are 0. */
export function exactTimeText(unixMs: number): string {
  return new Date(unixMs).toISOString().replace('.000Z', 'Z');
}
