/** A write of the gossiped map, and the order of writes (V12). */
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
  /** Among all writes of its writer, from 1 (V14). */
  readonly number: number;
}

export type Numbered = Pick<Write, 'writer' | 'number'>;

export const BEATEN_MAX = 8;
export const NONE_BEATEN: readonly Numbered[] = [];

export interface Entry extends Write {
  readonly origin: string;
  /** Null: a deletion. */
  readonly value: Uint8Array | null;
  /** For how long the sender has kept a deletion: otherwise new members would hand it on for ever. */
  readonly ageMs: number;
  /** Values that it has beaten and the sender's vector does not cover: nothing else keeps them out (V15). */
  readonly beaten: readonly Numbered[];
}

const COUNTER_MAX = 0xffff;

/** Above 0: `a` is the later one. */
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

/** What it counts towards the map's limit. */
export function sizeOf({ key, value }: Pick<Entry, 'key' | 'value'>): number {
  return (/^[ -~]*$/.test(key) ? key : utf8(key)).length + (value?.length ?? 0);
}

/** For messages. */
export function shownKey(key: string): string {
  return JSON.stringify(key.length > 60 ? `${key.slice(0, 60)}…` : key);
}

/** @throws KeyvalError KV_BAD_KEY, KV_TOO_LARGE */
export function checkWrite(key: string, value: Uint8Array | null): void {
  if (key === '' || (3 * key.length > KEY_BYTES_MAX && utf8(key).length > KEY_BYTES_MAX)) {
    throw new KeyvalError(
      'KV_BAD_KEY',
      `a gossiped key has 1 to ${KEY_BYTES_MAX} bytes; ${shownKey(key)} has ${utf8(key).length}`,
    );
  }
  if (!key.isWellFormed()) {
    throw new KeyvalError(
      'KV_BAD_KEY',
      `the key ${shownKey(key)} has half of a surrogate pair, which UTF-8 cannot hold`,
    );
  }
  const bytes = (value?.length ?? 0) - VALUE_TAG_BYTES;
  if (bytes > VALUE_BYTES_MAX) {
    throw new KeyvalError(
      'KV_TOO_LARGE',
      `the value of ${shownKey(key)} has ${bytes} bytes; a gossiped value has at most ${VALUE_BYTES_MAX} (64 KiB)`,
    );
  }
}
