/** The helpers for parsing and formatting text that the `keyval cluster` actions share. */
import { formatAddress, parseAddress } from '../../base/address.ts';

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

/**
 * Returns `text` as `host:port`, with the default port if it has none, like `--peers` and `--advertise`.
 * Invalid text is returned unchanged, so that the error for an unknown member quotes it and lists the members.
 */
export function toMemberAddress(text: string): string {
  const address = parseAddress(text);
  return address === null ? text : formatAddress(address);
}
