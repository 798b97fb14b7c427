/**
 * Encodes `timeLeftMs`, the timeout at the start of a request body. It is an unsigned 32-bit integer, where 0 means
 * that the deadline has passed.
 */

/** The timeout value for a request without a deadline. */
export const NO_LIMIT_MS = 0xffff_ffff;

/**
 * Converts a duration to a request timeout from 1 to `NO_LIMIT_MS`. Use it for every computed timeout: the difference
 * of two fractional clock readings can round up to 2^32, which would be encoded as 0.
 */
export function toTimeLeft(durationMs: number): number {
  return Math.max(1, Math.min(NO_LIMIT_MS, Math.ceil(durationMs)));
}
