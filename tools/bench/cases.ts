/**
 * Defines and implements the cases of the cluster benchmark. A case is an operation and a number of concurrent loops.
 */

import { setImmediate as turn } from 'node:timers/promises';
import { Prng } from '../../src/base/prng.ts';
import { DONE_PAYLOAD, GOT_VALUE, LOCKED_GOT, READ_KEY } from '../../src/protocol/client-codec.ts';
import { FRAME_HEADER_BYTES } from '../../src/protocol/limits.ts';
import { WRITE_KEY } from '../../src/protocol/write.ts';
import { runLoops } from '../load.ts';
import type { Repeated } from './measure.ts';

const KEY_BYTES = 16;
export const VALUE_BYTES = 64;

export type Operation =
  'get' | 'put' | 'mix' | 'lock' | 'lock-callback' | 'lock-confirmed' | 'lock-value' | 'lock-16-keys' | 'lock-one-key';

const get = [READ_KEY + KEY_BYTES, GOT_VALUE + VALUE_BYTES];
const put = [WRITE_KEY + KEY_BYTES + VALUE_BYTES, DONE_PAYLOAD];
/** A lock operation has four frames: the acquire request and its reply, and the release request and its reply. */
const lock = [WRITE_KEY + KEY_BYTES, LOCKED_GOT + GOT_VALUE, WRITE_KEY + KEY_BYTES, DONE_PAYLOAD];
/**
 * The frame sizes of a lock operation that also reads and writes the key's value: the acquire reply carries the current
 * value, and the release request the new one.
 */
const lockValue = lock.map((bytes, at) => (at === 1 || at === 2 ? bytes + VALUE_BYTES : bytes));

/** For each benchmark operation, the sizes of its request and reply frames in bytes, excluding their headers. */
const frames: Readonly<Record<Operation, readonly number[]>> = {
  get,
  put,
  mix: [...get, ...put],
  lock,
  'lock-callback': lock,
  'lock-confirmed': lock,
  'lock-value': lockValue,
  'lock-16-keys': lock,
  'lock-one-key': lock,
};

export interface Case {
  readonly name: string;
  readonly operation: Operation;
  /** The number of concurrent loops on one client. Each has one operation in flight. */
  readonly loops: number;
}

const loopsOf: readonly (readonly [Operation, ...number[]])[] = [
  ['get', 1, 64, 512],
  ['put', 1, 64, 512],
  ['mix', 64, 512],
  ['lock', 1, 64],
  ['lock-callback', 1, 64],
  ['lock-confirmed', 64],
  ['lock-value', 64],
  ['lock-16-keys', 64],
  ['lock-one-key', 64],
];

export const cases: readonly Case[] = loopsOf.flatMap(([operation, ...all]) =>
  all.map((loops) => ({ name: `${operation}-${loops}`, operation, loops })),
);

/**
 * Returns the mean size of an operation's request and reply frames, including headers. The benchmark's baseline, a TCP
 * echo server, is sent frames of this size. An echo is as large as its request, so the mean makes the baseline transfer
 * as many frames and bytes as the real operation.
 */
export function frameBytes(operation: Operation): number {
  const sizes = frames[operation];
  return Math.round(FRAME_HEADER_BYTES + sizes.reduce((sum, size) => sum + size, 0) / sizes.length);
}

export interface Store {
  get(key: string): Promise<string | null>;
  put(key: string, value: string): Promise<unknown>;
  /** Acquires a lock, and returns the function that releases it. */
  lock(key: string): Promise<() => Promise<unknown>>;
  /** Holds a lock while `work` runs. If a store has this method, the benchmark calls it instead of `lock`. */
  withLock?(key: string, work: () => Promise<void>): Promise<unknown>;
}

/**
 * Without contention, each benchmark loop cycles through this many lock keys of its own, so that even a single loop
 * uses every node.
 */
const OWN_KEYS = 64;
const FILL_LOOPS = 256;

/**
 * Implements the benchmark's get, put and lock operations for any system that offers keys and locks. Keys are chosen
 * uniformly at random, and every value that is read is verified. During the warm-up, each lock is held for one
 * event-loop turn, to check that no other caller holds it at the same time.
 */
export class KeySpace {
  readonly #keys: readonly string[];
  readonly #values: readonly string[];
  readonly #held: Set<string> = new Set();

  constructor(count: number) {
    this.#keys = Array.from({ length: count }, (_, index) => keyOf('key', index));
    this.#values = this.#keys.map((key) => flat(key.repeat(VALUE_BYTES / KEY_BYTES)));
  }

  /** Writes all of the benchmark's keys and their values to `store`. */
  async fill(store: Pick<Store, 'put'>): Promise<void> {
    await runLoops({ loops: FILL_LOOPS, count: this.#keys.length }, (index) =>
      store.put(this.#keys[index] as string, this.#values[index] as string),
    );
  }

  repeated(store: Store, { operation, loops }: Case, isTrial: boolean): Repeated[] {
    return Array.from({ length: loops }, (_, loop) => {
      if (operation === 'get') return this.#get(store, new Prng(loop));
      if (operation === 'put') return this.#put(store, new Prng(loop));
      if (operation === 'mix') return this.#mix(store, new Prng(loop));
      return this.#section(store, lockKeys(operation, loop), isTrial);
    });
  }

  #get(store: Store, random: Prng): Repeated {
    let index = 0;
    return {
      ask: () => {
        index = random.below(this.#keys.length);
        return store.get(this.#keys[index] as string);
      },
      check: (value) => {
        if (value !== this.#values[index]) throw wrongValue(this.#keys[index] as string, value);
      },
    };
  }

  #put(store: Store, random: Prng): Repeated {
    const ask = (): Promise<unknown> => {
      const index = random.below(this.#keys.length);
      return store.put(this.#keys[index] as string, this.#values[index] as string);
    };
    return { ask, check: () => undefined };
  }

  /** Chooses a get or a put with equal probability. */
  #mix(store: Store, random: Prng): Repeated {
    const [get, put] = [this.#get(store, random), this.#put(store, random)];
    let last = get;
    return {
      ask: () => {
        last = random.below(2) === 0 ? get : put;
        return last.ask();
      },
      check: (answer) => last.check(answer),
    };
  }

  #section(store: Store, keys: readonly string[], isTrial: boolean): Repeated {
    let next = 0;
    const ask = async (): Promise<void> => {
      const key = keys[next] as string;
      next = (next + 1) % keys.length;
      if (store.withLock) {
        await store.withLock(key, async () => (isTrial ? this.#holdAlone(key) : undefined));
        return;
      }
      const release = await store.lock(key);
      if (isTrial) await this.#holdAlone(key);
      await release();
    };
    return { ask, check: () => undefined };
  }

  async #holdAlone(key: string): Promise<void> {
    if (this.#held.has(key)) throw new Error(`two loops held the lock ${key} at a time`);
    this.#held.add(key);
    await turn();
    this.#held.delete(key);
  }
}

/**
 * Returns the keys that a benchmark loop locks one after another. In the cases that measure contention, all loops share
 * the same 1 or 16 keys.
 */
export function lockKeys(operation: Case['operation'], loop: number): string[] {
  const shared = { 'lock-one-key': 1, 'lock-16-keys': 16 }[operation as string];
  const first = shared === undefined ? loop * OWN_KEYS : 0;
  return Array.from({ length: shared ?? OWN_KEYS }, (_, index) => keyOf('lock', first + index));
}

function keyOf(prefix: string, index: number): string {
  return flat(`${prefix}${String(index).padStart(KEY_BYTES - prefix.length, '0')}`);
}

/** Flattens a concatenated string now, so that V8 does not do it during a measurement. */
function flat(text: string): string {
  return Buffer.from(text, 'latin1').toString('latin1');
}

export function wrongValue(key: string, value: unknown): Error {
  return new Error(`key ${key} had the value ${JSON.stringify(value)}, which is not its own`);
}
