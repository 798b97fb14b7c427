/**
 * Parses and formats the signed 64-bit decimal integers that INCR operates on. The results are identical on every
 * replica.
 */

import { isInt64 } from '../../base/int64.ts';

/** The length of the longest 64-bit integer, `-9223372036854775808`. */
export const DECIMAL_BYTES_MAX = 20;

const MINUS = 45;
const ZERO = 48;

/**
 * Parses the 64-bit decimal integer in `bytes[start, end)`. Returns null if it is out of range or contains a plus sign,
 * spaces, leading zeros or other characters.
 */
export function parseDecimal(bytes: Uint8Array, start: number, end: number): bigint | null {
  const length = end - start;
  if (length < 1 || length > DECIMAL_BYTES_MAX) return null;
  const negative = bytes[start] === MINUS;
  const first = negative ? start + 1 : start;
  if (first === end || (bytes[first] === ZERO && (negative || end - first > 1))) return null;
  let high = 0; // `high` collects all digits except the last nine.
  let low = 0;
  for (let at = first; at < end; at += 1) {
    const digit = (bytes[at] as number) - ZERO;
    if (digit < 0 || digit > 9) return null;
    if (end - at > 9) high = high * 10 + digit;
    else low = low * 10 + digit;
  }
  const magnitude = BigInt(high) * 1_000_000_000n + BigInt(low);
  const value = negative ? -magnitude : magnitude;
  return isInt64(value) ? value : null;
}

/** Writes `value` in decimal at the start of `target`, and returns the number of bytes written. */
export function writeDecimal(target: Uint8Array, value: bigint): number {
  const text = value.toString();
  for (let index = 0; index < text.length; index += 1) target[index] = text.charCodeAt(index);
  return text.length;
}
