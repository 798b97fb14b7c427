/** The marks that purges leave in the cluster map, and the names by which they select keys (Q16). */
import { HISTORY_KEY_BYTES_MAX } from './history-keys.ts';

/** Says that the selected keys may lack records that are dated `untilMs` or earlier. */
export interface Purge {
  /** Selects the keys whose `purgeNameOf` starts with it. */
  readonly name: string;
  readonly untilMs: number;
}

/** Returns a prefix, or a key and a zero byte, in hexadecimal digits. No key with a history contains a zero byte. */
export function purgeNameOf(bytes: Uint8Array, isPrefix = false): string {
  return bytes.subarray(0, HISTORY_KEY_BYTES_MAX).toHex() + (isPrefix ? '' : '00');
}

export function parsePurgeName(name: string): { readonly bytes: Uint8Array; readonly isPrefix: boolean } {
  const bytes = Uint8Array.fromHex(name);
  return bytes.at(-1) === 0 ? { bytes: bytes.subarray(0, -1), isPrefix: false } : { bytes, isPrefix: true };
}

/** Returns the longest name that selects the keys of both names. */
export function commonName(one: string, other: string): string {
  let length = 0;
  while (length < one.length && one[length] === other[length]) length += 1;
  return one.slice(0, length - (length % 2));
}
