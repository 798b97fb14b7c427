/** Checksums of sets, 48 bits: the sum of the items' hashes, so that items are added and taken out in any order. */
import { absorb, absorbText, finish } from '../../base/mix.ts';

const MODULUS = 2 ** 48;

/** Of a text and whole numbers of up to 53 bits. */
export function hashOf(text: string, ...numbers: number[]): number {
  return (lane(1, text, numbers) >>> 16) * 2 ** 32 + lane(2, text, numbers);
}

function lane(seed: number, text: string, numbers: readonly number[]): number {
  let state = absorbText(seed, text);
  for (const number of numbers) state = absorb(absorb(state, number | 0), (number / 2 ** 32) | 0);
  return finish(state);
}

/** A negative `hash` is taken out. */
export function plus(sum: number, hash: number): number {
  return (sum + hash + MODULUS) % MODULUS;
}
