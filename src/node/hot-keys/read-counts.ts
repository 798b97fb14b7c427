/**
 * Estimates which keys are read most often (P4).
 *
 * On average, one read in 16 is sampled and counted with the Space-Saving algorithm (Metwally et al. 2005): a key
 * without a counter takes over the lowest counter, including its count. The 256 counters are divided into sets of 16,
 * and the key's hash selects the set, so each sample examines only 16 counters. A key's bytes are copied only once it
 * has been sampled often enough.
 */
import { hashBytes } from '../../base/bytes.ts';
import { Prng } from '../../base/prng.ts';

const READS_PER_SAMPLE = 16;
const COUNTERS = 256;
const SET_SIZE = 16;

export interface CountedKey {
  readonly key: Uint8Array;
  readonly reads: number;
  /** The part of `reads` that a copy on another node could have served. */
  readonly movableReads: number;
}

export class ReadCounts {
  readonly #hashes: Int32Array = new Int32Array(COUNTERS);
  /**
   * The sample counts for each counter. `#counts` includes samples inherited from previous keys, `#own` has only those
   * of the current key, and `#movable` has those of `#own` that another node could have served.
   */
  readonly #counts: Int32Array = new Int32Array(COUNTERS);
  readonly #own: Int32Array = new Int32Array(COUNTERS);
  readonly #movable: Int32Array = new Int32Array(COUNTERS);
  readonly #keys: (Uint8Array | null)[] = new Array(COUNTERS).fill(null);
  readonly #samplesMin: number;
  readonly #seed: number;
  readonly #random: Prng;
  #untilSample: number = READS_PER_SAMPLE;

  /** Keys with fewer than `readsMin` reads in a counting interval are not reported. */
  constructor(readsMin: number, seed: number) {
    this.#samplesMin = Math.max(1, Math.ceil(readsMin / READS_PER_SAMPLE));
    this.#seed = seed | 0;
    this.#random = new Prng(seed >>> 0);
  }

  read(bytes: Uint8Array, start: number, end: number, isMovable: boolean): void {
    this.#untilSample -= 1;
    if (this.#untilSample === 0) this.#sample(bytes, start, end, isMovable);
  }

  #sample(bytes: Uint8Array, start: number, end: number, isMovable: boolean): void {
    this.#untilSample = 1 + ((this.#random.u32() >>> 8) % (2 * READS_PER_SAMPLE - 1));
    const at = this.#counterOf(hashBytes(bytes, start, end, this.#seed));
    this.#counts[at] = (this.#counts[at] as number) + 1;
    this.#own[at] = (this.#own[at] as number) + 1;
    if (isMovable) this.#movable[at] = (this.#movable[at] as number) + 1;
    if (this.#own[at] === this.#samplesMin) this.#keys[at] = bytes.slice(start, end);
  }

  #counterOf(hash: number): number {
    const counts = this.#counts;
    const first = hash & (COUNTERS - SET_SIZE);
    let lowest = first;
    for (let at = first; at < first + SET_SIZE; at += 1) {
      if (this.#hashes[at] === hash) return at;
      if ((counts[at] as number) < (counts[lowest] as number)) lowest = at;
    }
    this.#hashes[lowest] = hash;
    this.#own[lowest] = 0;
    this.#movable[lowest] = 0;
    this.#keys[lowest] = null;
    return lowest;
  }

  /** Returns the frequently read keys with their reads per second over the last `seconds`, and resets the counters. */
  take(seconds: number): CountedKey[] {
    const rate = (samples = 0): number => Math.round((samples * READS_PER_SAMPLE) / seconds);
    const counted: CountedKey[] = [];
    this.#keys.forEach((key, at) => {
      if (key !== null) counted.push({ key, reads: rate(this.#own[at]), movableReads: rate(this.#movable[at]) });
    });
    for (const column of [this.#counts, this.#own, this.#movable]) column.fill(0);
    this.#keys.fill(null);
    return counted;
  }
}
