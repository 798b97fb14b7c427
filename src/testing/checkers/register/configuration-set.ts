/**
 * The visited set of the linearizability search. A configuration is the set of linearized operations plus the
 * register's state. It is stored as a 128-bit fingerprint in an open-addressing hash table, where collisions are
 * negligible even among ten million configurations.
 *
 * The fingerprint of a set of operations is the XOR of the operations' fingerprints, so adding or removing an operation
 * takes constant time (Zobrist hashing).
 */

import { absorb, finish } from '../../../base/mix.ts';

const WORDS = 4;

/** The hash seeds for the four 32-bit words of a fingerprint, taken from the digits of π. */
const SEEDS = [0x243f6a88, 0x85a308d3, 0x13198a2e, 0x03707344] as const;

/** The initial number of hash table slots, which is enough for most keys. */
const INITIAL_SLOTS = 64;

const TWO_POW_32 = 2 ** 32;

/** The value that is hashed in place of Infinity. It is greater than any valid timestamp. */
const INFINITY_SUBSTITUTE = 2 ** 53;

export class ConfigurationSet {
  /** The fingerprint of the set of operations that have been linearized so far. */
  readonly #members = new Int32Array(WORDS);
  #slots = INITIAL_SLOTS;
  #table = new Int32Array(INITIAL_SLOTS * WORDS);
  #used = 0;
  readonly #fingerprint = new Int32Array(WORDS);

  /** Adds an operation to the set of linearized operations, or removes it if it is already in the set. */
  toggle(index: number): void {
    for (let lane = 0; lane < WORDS; lane++) {
      this.#members[lane] = (this.#members[lane] as number) ^ finish(absorb(SEEDS[lane] as number, index));
    }
  }

  /**
   * Marks the current set of linearized operations, combined with `state`, as visited.
   * @param state The fields of the register's state, each a safe integer or infinite.
   * @returns False if this configuration was already visited.
   */
  add(state: readonly number[]): boolean {
    for (let lane = 0; lane < WORDS; lane++) {
      let hash = absorb(SEEDS[lane] as number, this.#members[lane] as number);
      for (const field of state) hash = absorbField(hash, field);
      this.#fingerprint[lane] = finish(hash);
    }
    // A first word of zero marks an empty slot, so no fingerprint may start with zero.
    if (this.#fingerprint[0] === 0) this.#fingerprint[0] = 1;
    if (this.#used * 2 >= this.#slots) this.#grow();
    return this.#insert(this.#fingerprint);
  }

  #insert(fingerprint: Int32Array): boolean {
    const mask = this.#slots - 1;
    for (let slot = (fingerprint[1] as number) & mask; ; slot = (slot + 1) & mask) {
      const at = slot * WORDS;
      if (this.#table[at] === 0) {
        this.#table.set(fingerprint, at);
        this.#used++;
        return true;
      }
      if (this.#equals(at, fingerprint)) return false;
    }
  }

  #equals(at: number, fingerprint: Int32Array): boolean {
    for (let lane = 0; lane < WORDS; lane++) if (this.#table[at + lane] !== fingerprint[lane]) return false;
    return true;
  }

  #grow(): void {
    const old = this.#table;
    this.#slots *= 2;
    this.#table = new Int32Array(this.#slots * WORDS);
    this.#used = 0;
    for (let at = 0; at < old.length; at += WORDS) {
      if (old[at] !== 0) this.#insert(old.subarray(at, at + WORDS));
    }
  }
}

function absorbField(hash: number, field: number): number {
  const clamped = Math.max(-INFINITY_SUBSTITUTE, Math.min(INFINITY_SUBSTITUTE, field));
  return absorb(absorb(hash, clamped), Math.floor(clamped / TWO_POW_32));
}
