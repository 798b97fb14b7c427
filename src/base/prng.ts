/**
 * A seeded pseudorandom number generator: sfc32 (Chris Doty-Humphrey, PractRand). Its 128-bit state includes a 32-bit
 * counter, so the period is at least 2³². It is fast in JavaScript because it needs no multiplication. It is not
 * cryptographically secure.
 */

import { assert } from './assert.ts';
import { absorb, absorbText, finish } from './mix.ts';

const TWO_POW_32 = 2 ** 32;
const TWO_POW_53 = 2 ** 53;

/** The number of initial outputs that are discarded, so that every seed bit affects the entire state. */
const WARM_UP_ROUNDS = 15;

/** The seeds of the two hashes in `fork`. They are arbitrary constants, taken from the golden ratio and π. */
const FORK_LANE_HIGH = 0x9e3779b9;
const FORK_LANE_LOW = 0x243f6a88;

export class Prng {
  /** The initial seed, which reproduces the same sequence. */
  readonly seed: number;
  #a: number;
  #b: number;
  #c: number;
  #counter: number;

  /** @param seed An integer from 0 to 2⁵³ − 1. */
  constructor(seed: number) {
    assert(Number.isSafeInteger(seed) && seed >= 0, 'seed must be an integer from 0 to 2^53 - 1');
    this.seed = seed;
    this.#a = 0;
    this.#b = seed | 0;
    this.#c = Math.floor(seed / TWO_POW_32);
    this.#counter = 1;
    for (let round = 0; round < WARM_UP_ROUNDS; round++) this.u32();
  }

  /** Returns a random integer from 0 to 2³² − 1. */
  u32(): number {
    const sum = (this.#a + this.#b + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (((this.#c << 21) | (this.#c >>> 11)) + sum) | 0;
    return sum >>> 0;
  }

  /** Returns a uniformly distributed integer from 0 to `n − 1`. `n` must be from 1 to 2³². */
  below(n: number): number {
    assert(Number.isInteger(n) && n >= 1 && n <= TWO_POW_32, 'below: n must be from 1 to 2^32');
    // Use rejection sampling, because a plain modulo would favour small results when n does not divide 2³².
    const evenly = TWO_POW_32 - (TWO_POW_32 % n);
    let drawn = this.u32();
    while (drawn >= evenly) drawn = this.u32();
    return drawn % n;
  }

  /** Returns a random number in [0, 1) with 53 random bits. */
  float(): number {
    const high = this.u32() >>> 5;
    const low = this.u32() >>> 6;
    return (high * 2 ** 26 + low) / TWO_POW_53;
  }

  /**
   * Returns an independent generator derived only from this generator's seed and `name`. If each subsystem uses its own
   * fork, drawing more numbers in one subsystem does not change the numbers of the others.
   */
  fork(name: string): Prng {
    const high = this.#forkLane(FORK_LANE_HIGH, name) >>> 11;
    const low = this.#forkLane(FORK_LANE_LOW, name);
    return new Prng(high * TWO_POW_32 + low);
  }

  #forkLane(laneSeed: number, name: string): number {
    const seeded = absorb(absorb(laneSeed, this.seed | 0), Math.floor(this.seed / TWO_POW_32));
    return finish(absorbText(seeded, name));
  }
}
