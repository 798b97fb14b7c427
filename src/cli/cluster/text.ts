/** Text formatting helpers that the `keyval cluster` actions share. */

/** Returns `text`, or `-` if it is empty, so that no table cell is blank. */
export function orDash(text: string): string {
  return text === '' ? '-' : text;
}

/** Formats a Unix time in milliseconds as ISO 8601 without fractions of a second, such as `2026-11-21T17:58:21Z`. */
export function timestampText(unixMs: number): string {
  return new Date(unixMs).toISOString().replace(/\.\d+Z$/, 'Z');
}

/** Formats the counts that are not zero as a list, such as `2 lost, 1 below min`. */
export function nonZero(counts: readonly (readonly [count: number, what: string])[]): string {
  return counts
    .filter(([count]) => count > 0)
    .map(([count, what]) => `${count} ${what}`)
    .join(', ');
}
