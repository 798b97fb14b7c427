/**
 * Defines the entries of the gossiped map, validates them, and orders them by their hybrid logical timestamps, or
 * "stamps" (V12).
 */
import { KeyvalError } from '../../../errors.ts';
import { KEY_BYTES_MAX, VALUE_BYTES_MAX, VALUE_TAG_BYTES } from '../limits.ts';
import { utf8 } from '../wire/fields.ts';

export interface Stamp {
  readonly timeMs: number;
  readonly counter: number;
  readonly writer: number;
}

export interface Write extends Stamp {
  readonly key: string;
  /** The write's sequence number among all writes of the same writer, starting at 1 (V14). */
  readonly number: number;
}

export type Numbered = Pick<Write, 'writer' | 'number'>;

export const BEATEN_MAX = 8;
export const NONE_BEATEN: readonly Numbered[] = [];

export interface Entry extends Write {
  readonly origin: string;
  /** The value, or null if the entry is a tombstone. */
  readonly value: Uint8Array | null;
  /**
   * How long the sender has held this tombstone, or 0 for a value. Without the age, each new member would restart the
   * retention period and the tombstone would never expire.
   */
  readonly ageMs: number;
  /**
   * The older writes that this entry superseded and that the sender's version vector does not cover yet. Only this
   * entry prevents them from being accepted again, so a tombstone is retained while the list is not empty (V15).
   */
  readonly beaten: readonly Numbered[];
}

const COUNTER_MAX = 0xffff;

/** Compares two timestamps. Returns a positive number if `a` is later, a negative one if `b` is, and 0 if equal. */
export function compareStamps(a: Stamp, b: Stamp): number {
  return a.timeMs - b.timeMs || a.counter - b.counter || a.writer - b.writer;
}

export function newestOf<T extends Stamp>(stamps: readonly (T | null)[]): T | null {
  return stamps.reduce(
    (best, one) => (best === null || (one !== null && compareStamps(one, best) > 0) ? one : best),
    null,
  );
}

export function stampAbove(last: Stamp | null, nowMs: number, writer: number): Stamp {
  if (last === null || last.timeMs < nowMs) return { timeMs: nowMs, counter: 0, writer };
  if (last.counter === COUNTER_MAX) return { timeMs: last.timeMs + 1, counter: 0, writer };
  return { timeMs: last.timeMs, counter: last.counter + 1, writer };
}

/** Returns the number of bytes that an entry counts towards the map's size limit: its UTF-8 key plus its value. */
export function sizeOf({ key, value }: Pick<Entry, 'key' | 'value'>): number {
  return (/^[ -~]*$/.test(key) ? key : utf8(key)).length + (value?.length ?? 0);
}

/** Quotes a key for an error message, truncating it to 60 characters. */
export function quoteKey(key: string): string {
  return JSON.stringify(key.length > 60 ? `${key.slice(0, 60)}…` : key);
}

/**
 * Validates the key and value of a write.
 * @throws KeyvalError KV_BAD_KEY if the key is empty, too long or malformed, or KV_TOO_LARGE if the value exceeds 64
 *   KiB.
 */
export function checkWrite(key: string, value: Uint8Array | null): void {
  if (key === '' || (3 * key.length > KEY_BYTES_MAX && utf8(key).length > KEY_BYTES_MAX)) {
    throw new KeyvalError(
      'KV_BAD_KEY',
      `a gossip key must be 1 to ${KEY_BYTES_MAX} bytes long, but ${quoteKey(key)} is ${utf8(key).length} bytes`,
    );
  }
  if (!key.isWellFormed()) {
    throw new KeyvalError(
      'KV_BAD_KEY',
      `the key ${quoteKey(key)} contains an unpaired surrogate, which cannot be encoded as UTF-8`,
    );
  }
  const bytes = (value?.length ?? 0) - VALUE_TAG_BYTES;
  if (bytes > VALUE_BYTES_MAX) {
    throw new KeyvalError(
      'KV_TOO_LARGE',
      `the value of ${quoteKey(key)} is ${bytes} bytes, but the limit for gossip values is ${VALUE_BYTES_MAX} bytes (64 KiB)`,
    );
  }
}
