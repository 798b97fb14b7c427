/**
 * Parses and compares the 64-bit versions and fencing tokens in a history. They can exceed the precision of a JSON
 * number, so they are stored as decimal strings without leading zeros. Comparing such strings by length and then
 * lexically gives their numeric order.
 */

/** Matches an unsigned decimal integer without leading zeros and with at most 20 digits, the length of 2⁶⁴. */
const CANONICAL = /^(?:0|[1-9][0-9]{0,19})$/;

/**
 * Converts a JSON number or string to a canonical decimal string. Returns undefined if it is not a non-negative
 * integer.
 */
export function toDecimal(json: unknown): string | undefined {
  if (typeof json === 'number') return Number.isSafeInteger(json) && json >= 0 ? String(json) : undefined;
  return typeof json === 'string' && CANONICAL.test(json) ? json : undefined;
}

/** Compares two canonical decimal strings numerically. Returns a negative number, zero or a positive number. */
export function compareDecimals(a: string, b: string): number {
  if (a.length !== b.length) return a.length - b.length;
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
