/** Parses integers and expiry times as Redis does. */
import { isInt64 } from '../../base/int64.ts';
import { TTL_MS_MAX } from '../../client/input/codecs.ts';
import { notIntegerError } from '../errors.ts';
import { ReplyError } from '../reply.ts';

const INTEGER = /^(?:0|-?[1-9]\d{0,18})$/;

/** The unit of an expiry time, and whether it counts from 1970 instead of from now. */
export interface TimeForm {
  readonly unitMs: number;
  readonly isAbsolute: boolean;
}

export const EX: TimeForm = { unitMs: 1000, isAbsolute: false };
export const PX: TimeForm = { unitMs: 1, isAbsolute: false };
export const EXAT: TimeForm = { unitMs: 1000, isAbsolute: true };
export const PXAT: TimeForm = { unitMs: 1, isAbsolute: true };

/** Returns null unless `text` is a 64-bit integer without a plus sign, spaces or leading zeros. */
export function tryInteger(text: string): bigint | null {
  const value = INTEGER.test(text) ? BigInt(text) : null;
  return value !== null && isInt64(value) ? value : null;
}

/** @throws ReplyError if `text` is not a 64-bit integer. */
export function integerOf(text: string): bigint {
  const value = tryInteger(text);
  if (value === null) throw notIntegerError();
  return value;
}

/** Returns an option in lower case, or the empty string if the argument is too long to be one. */
export function optionOf(argument: string | undefined): string {
  return argument === undefined || argument.length > 32 ? '' : argument.toLowerCase();
}

/**
 * Returns the milliseconds until an expiry time, which are 0 or less if it has passed. A time beyond keyval's longest
 * TTL (4,459 years) is shortened to that.
 * @throws ReplyError if the time is not an integer or overflows, or if it must be positive and is not.
 */
export function ttlOf(command: string, text: string, form: TimeForm, unixMs: number, mustBePositive: boolean): number {
  const nowMs = BigInt(Math.floor(unixMs));
  const givenMs = integerOf(text) * BigInt(form.unitMs);
  const atMs = form.isAbsolute ? givenMs : givenMs + nowMs;
  if (!isInt64(givenMs) || !isInt64(atMs) || (mustBePositive && givenMs <= 0n))
    throw new ReplyError(`ERR invalid expire time in '${command}' command`);
  return Math.min(Number(atMs - nowMs), TTL_MS_MAX);
}
