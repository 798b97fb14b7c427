/** The `timeLeftMs` field at the start of a request body: an unsigned 32-bit integer, where 0 means too late. */

/** The field's value for a request without a deadline. */
export const NO_LIMIT_MS = 0xffff_ffff;

/**
 * Converts a duration to the field's value, from 1 to `NO_LIMIT_MS`. Use it for every computed value: the difference of
 * two fractional clock readings can round up to 2^32, which the field would store as 0.
 */
export function toTimeLeft(durationMs: number): number {
  return Math.max(1, Math.min(NO_LIMIT_MS, Math.ceil(durationMs)));
}
