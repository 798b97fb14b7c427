/**
 * Rendezvous hashing (Thaler and Ravishankar 1998). Every node has a pseudo-random score for every partition, and the
 * nodes with the highest scores host it. Any process with the same node list computes the same assignment, and removing
 * a node moves only that node's partitions.
 *
 * The score is 1 / −ln u, where u is a hash of node and partition that is uniform between 0 and 1. Nodes of different
 * releases must rank identically, so the formula is fixed, and `naturalLog` computes it identically on every engine.
 */

import { assert } from './assert.ts';
import { absorb, absorbText, finish } from './mix.ts';

/** The seeds of the two 32-bit hashes: the fractional parts of the golden ratio and of π. */
const LANE_HIGH = 0x9e3779b9;
const LANE_LOW = 0x243f6a88;

/** The number of hash bits used. This is the most that a double represents exactly after 0.5 is added. */
const HASH_BITS = 52;
const HIGH_LANE_BITS = HASH_BITS - 32;

/** Computes one node's rendezvous scores. */
export class Rendezvous {
  /** The two hash states after the node ID has been hashed, which are reused for every partition. */
  readonly #laneHigh: number;
  readonly #laneLow: number;

  constructor(id: string) {
    this.#laneHigh = absorbText(LANE_HIGH, id);
    this.#laneLow = absorbText(LANE_LOW, id);
  }

  /** Returns the node's score for a partition, a positive number. Two nodes tie with a probability of about 2⁻⁵². */
  score(partition: number): number {
    return 1 / -naturalLog(this.#uniform(partition));
  }

  /** Returns the hash of node and partition as a number between 0 and 1, exclusive. */
  #uniform(partition: number): number {
    const high = finish(absorb(this.#laneHigh, partition)) >>> (32 - HIGH_LANE_BITS);
    const low = finish(absorb(this.#laneLow, partition));
    return (high * 2 ** 32 + low + 0.5) / 2 ** HASH_BITS;
  }
}

// A natural logarithm whose result is bit-identical on every JavaScript engine. ECMAScript does not specify `Math.log`
// exactly, so two nodes could get different results and then disagree about replica placement. This implementation uses
// only basic arithmetic, which IEEE 754 specifies exactly.
//
//     x = m · 2^e with m from √½ to √2        ln x = e · ln 2 + 2 · artanh(s),  s = (m − 1) / (m + 1)
//     artanh(s) = s + s³/3 + s⁵/5 + …         |s| ≤ 0.172, so that 11 terms leave an error below 2⁻⁵³

const TERMS = 11;
const ROOT_HALF = Math.SQRT1_2;

/** Returns ln(x) for 0 < x ≤ 1. */
export function naturalLog(x: number): number {
  assert(x > 0 && x <= 1, 'naturalLog: x must be more than 0 and at most 1');
  let mantissa = x;
  let exponent = 0;
  while (mantissa < ROOT_HALF) {
    mantissa *= 2;
    exponent--;
  }
  const s = (mantissa - 1) / (mantissa + 1);
  return exponent * Math.LN2 + 2 * s * artanhOverS(s * s);
}

/** Evaluates the series 1 + s²/3 + s⁴/5 + … with Horner's method. */
function artanhOverS(squared: number): number {
  let sum = 0;
  for (let term = TERMS - 1; term >= 0; term--) sum = sum * squared + 1 / (2 * term + 1);
  return sum;
}
