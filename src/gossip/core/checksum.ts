/**
 * Computes 48-bit checksums of sets, which gossip members compare to detect that their states differ. A checksum is the
 * sum of the items' hashes, so items can be added and removed in any order.
 */
import { absorb, absorbText, finish } from '../../base/mix.ts';

const MODULUS = 2 ** 48;

/** Returns a 48-bit hash of a string and any number of integers of up to 53 bits. */
export function hashOf(text: string, ...numbers: number[]): number {
  return (lane(1, text, numbers) >>> 16) * 2 ** 32 + lane(2, text, numbers);
}

function lane(seed: number, text: string, numbers: readonly number[]): number {
  let state = absorbText(seed, text);
  for (const number of numbers) state = absorb(absorb(state, number | 0), (number / 2 ** 32) | 0);
  return finish(state);
}

/** Adds an item's hash to a checksum and returns the new checksum. Pass the negated hash to remove the item. */
export function addToChecksum(sum: number, hash: number): number {
  return (sum + hash + MODULUS) % MODULUS;
}
