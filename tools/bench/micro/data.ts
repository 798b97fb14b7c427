/**
 * Generates the keys and values for the microbenchmarks. Key number n consists of 16 pseudo-random hex digits. Its
 * 64-byte value starts with n, so a reader can verify that it got the right value.
 */
import { writeU32 } from '../../../src/base/bytes.ts';
import { finish } from '../../../src/base/mix.ts';

export const KEY_BYTES = 16;
export const VALUE_BYTES = 64;

/** An arbitrary number that makes the second half of a key differ from the first. */
const SALT = 0x2545f491;
const digits: Uint8Array = Uint8Array.from(Buffer.from('0123456789abcdef', 'latin1'));

/** Writes the key for `index`. All indexes below 2³² have distinct keys. */
export function writeKey(target: Uint8Array, at: number, index: number): void {
  writeHex(target, at, finish(index));
  writeHex(target, at + 8, finish(index ^ SALT));
}

function writeHex(target: Uint8Array, at: number, word: number): void {
  for (let digit = 0; digit < 8; digit++) target[at + digit] = digits[(word >>> (28 - 4 * digit)) & 15] as number;
}

export function writeValue(target: Uint8Array, at: number, index: number): void {
  for (let word = 0; word < VALUE_BYTES; word += 4) writeU32(target, at + word, index);
}

/** Returns the concatenated keys of `indexes`. */
export function keysOf(indexes: ArrayLike<number>): Uint8Array {
  const bytes = new Uint8Array(indexes.length * KEY_BYTES);
  for (let i = 0; i < indexes.length; i++) writeKey(bytes, i * KEY_BYTES, indexes[i] as number);
  return bytes;
}

/** Returns reproducible pseudo-random numbers below `limit`, whose order defeats the CPU's prefetching. */
export function scattered(count: number, limit: number): Uint32Array {
  return Uint32Array.from({ length: count }, (_, i) => finish(i + 1) % limit);
}
