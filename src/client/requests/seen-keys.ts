/**
 * A compact set of the keys that a scan has returned, used to skip duplicates if the scan of a partition restarts.
 *
 * The set stores a randomly keyed 64-bit hash per key and holds about three million keys. Even when it is full, a hash
 * collision occurs only once in millions of restarted scans.
 *
 * When a hash table fills up, a table of twice the size is added and the old table is left unchanged, so there is never
 * a pause for rehashing.
 */

import { type HashKey, keyedHash } from '../../base/keyed-hash.ts';
import type { Random } from '../../base/ports.ts';

/** The number of slots in the first and in the largest hash table. All tables together take 32 MiB. */
const SLOTS_INITIAL = 1024;
const SLOTS_MAX: number = 2 ** 21;
/**
 * The number of 32-bit words per slot: the low and high halves of the hash. The low half is 0 only in an empty slot.
 */
const WORDS_PER_SLOT = 2;

export class SeenKeys {
  /** One random hash key for each half of the 64-bit hash. */
  readonly #hashKeys: readonly HashKey[];
  readonly #tables: Int32Array[] = [];
  /** The number of keys that can still be added to the newest table. */
  #remainingCapacity = 0;
  /** The low and high halves of the most recently computed hash. */
  #low = 0;
  #high = 0;
  size = 0;
  /** True if a key could not be added because the set was full. */
  overflowed = false;

  readonly #slotsMax: number;

  /** Creates an empty set. `slotsMax` is the number of slots in the largest hash table. */
  constructor(random: Pick<Random, 'u32'>, slotsMax: number = SLOTS_MAX) {
    this.#slotsMax = slotsMax;
    this.#hashKeys = Array.from({ length: WORDS_PER_SLOT }, () => ({ low: random.u32() | 0, high: random.u32() | 0 }));
  }

  add(key: Uint8Array): void {
    if (this.#remainingCapacity === 0 && !this.#grow()) {
      this.overflowed = true;
      return;
    }
    this.#hash(key);
    const table = this.#tables.at(-1) as Int32Array;
    const at = this.#findSlot(table);
    if (table[at] !== 0) return;
    table[at] = this.#low;
    table[at + 1] = this.#high;
    this.#remainingCapacity -= 1;
    this.size += 1;
  }

  has(key: Uint8Array): boolean {
    this.#hash(key);
    return this.#tables.some((table) => table[this.#findSlot(table)] !== 0);
  }

  /** Adds a hash table of twice the previous size. Returns false if the size limit has been reached. */
  #grow(): boolean {
    const slots =
      this.#tables.length === 0 ? SLOTS_INITIAL : ((this.#tables.at(-1) as Int32Array).length / WORDS_PER_SLOT) * 2;
    if (slots > this.#slotsMax) return false;
    this.#tables.push(new Int32Array(WORDS_PER_SLOT * slots));
    this.#remainingCapacity = (slots * 3) / 4;
    return true;
  }

  #hash(key: Uint8Array): void {
    let previous = 0;
    let hash = 0;
    // The loop gives `keyedHash` a single call site, which V8 inlines. Two separate calls are three times slower.
    for (const hashKey of this.#hashKeys) {
      previous = hash;
      hash = keyedHash(key, 0, key.length, hashKey);
    }
    this.#low = previous === 0 ? 1 : previous;
    this.#high = hash;
  }

  /** Returns the index of the slot that holds the current hash, or of the empty slot where it would be inserted. */
  #findSlot(table: Int32Array): number {
    const mask = table.length - 1;
    const low = this.#low;
    const high = this.#high;
    let at = (high * WORDS_PER_SLOT) & mask;
    while (table[at] !== 0 && (table[at] !== low || table[at + 1] !== high)) at = (at + WORDS_PER_SLOT) & mask;
    return at;
  }
}
