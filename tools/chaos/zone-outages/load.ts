/** The keys, steady writes and held locks of the zone-outages scenario, and the harm that they observe. */
import { setTimeout } from 'node:timers/promises';
import { type Client, KeyvalError, type Lock } from '../../../src/index.ts';
import { forEachItem, inBatches, runLoops, startLoops } from '../../load.ts';
import { memoriesOf } from '../full-cluster/eviction.ts';

const VALUE_BYTES = 4000;
/** Every key has a TTL that outlasts the run, because only such keys can be evicted. */
const EVICTABLE = { ttlMs: 86_400_000 } as const;
const LOOPS = 32;
/** The share of a node's limit that is written between two measurements. */
const FILL_STEP = 0.02;
/** The time after which a node's reported memory includes the latest writes. */
const MEASURED_MS = 250;
/** The number of steady keys, of probes and of locks. It is high enough to reach every partition. */
const SPREAD = 256;
const WRITERS = 8;
const WRITE_PAUSE_MS = 20;

export interface WriteHarm {
  readonly writes: number;
  /** The number of failed writes, by error code. */
  readonly failures: ReadonlyMap<string, number>;
  readonly longestMs: number;
}

function valueFor(key: string): string {
  return ''.padEnd(VALUE_BYTES, `${key};`);
}

export class OutageLoad {
  readonly #kv: Client;
  /** The keys that fill the memory. They are written once. */
  readonly #keys: Set<string> = new Set();
  /** The last acknowledged counter of each key that the steady writes overwrite. */
  readonly #counters: Map<string, number> = new Map();
  #counter = 0;
  #locks: Lock[] = [];

  constructor(kv: Client) {
    this.#kv = kv;
  }

  /** Writes keys until the fullest node uses `share` of `maxMemory`. */
  async fill(maxMemory: number, share: number): Promise<void> {
    await runLoops({ loops: LOOPS, count: SPREAD }, (index) => this.#overwrite(index));
    const count = Math.ceil((FILL_STEP * maxMemory) / VALUE_BYTES);
    while ((await memoriesOf(this.#kv)).every(({ usedBytes }) => usedBytes < share * maxMemory)) {
      await runLoops({ loops: LOOPS, count }, () => {
        const key = `key/${this.#keys.size}`;
        this.#keys.add(key);
        return this.#kv.put(key, valueFor(key), EVICTABLE);
      });
      await setTimeout(MEASURED_MS);
    }
  }

  async #overwrite(index: number): Promise<void> {
    const [key, counter] = [`steady/${index % SPREAD}`, this.#counter++];
    await this.#kv.put(key, `${counter}`.padStart(100, '0'));
    this.#counters.set(key, counter);
  }

  /** Starts writes that do not grow the data. Returns a function that stops them and reports their harm. */
  startWrites(): () => Promise<WriteHarm> {
    const failures = new Map<string, number>();
    const rounds = Array<number>(WRITERS).fill(0);
    let longestMs = 0;
    const loops = startLoops(WRITERS, async (_, loop) => {
      const startMs = performance.now();
      const round = rounds[loop] as number;
      rounds[loop] = round + 1;
      // Each key belongs to one loop, so its writes are ordered.
      await this.#overwrite(round * WRITERS + loop).catch((error: unknown) => {
        if (!(error instanceof KeyvalError)) throw error;
        failures.set(error.code, (failures.get(error.code) ?? 0) + 1);
      });
      longestMs = Math.max(longestMs, performance.now() - startMs);
      await setTimeout(WRITE_PAUSE_MS);
    });
    return async () => ({ writes: await loops.stop(), failures, longestMs });
  }

  async acquireLocks(): Promise<void> {
    this.#locks = await inBatches(SPREAD, LOOPS, (index) => this.#kv.lock(`lock/${index}`));
  }

  /** Releases the locks, and returns how many of them were lost. */
  async releaseLocks(): Promise<{ readonly lost: number; readonly held: number }> {
    const results = await Promise.allSettled(this.#locks.map((lock) => lock.release({ confirm: true })));
    return { lost: results.filter(({ status }) => status === 'rejected').length, held: results.length };
  }

  /** Writes and deletes new keys in all partitions. Describes the failures, or returns null if there were none. */
  async probe(): Promise<string | null> {
    const results = await Promise.allSettled(
      Array.from({ length: SPREAD }, async (_, index) => {
        await this.#kv.put(`probe/${index}`, 'x');
        await this.#kv.delete(`probe/${index}`);
      }),
    );
    const errors = results.flatMap((result) => (result.status === 'rejected' ? [result.reason] : []));
    return errors.length === 0 ? null : `${errors.length} of ${SPREAD} writes fail: ${errors[0]}`;
  }

  /** Reads every key, and returns how many have been lost since the last call. Stop the writes first. */
  async countLostKeys(): Promise<{ readonly lost: number; readonly read: number }> {
    const read = this.#keys.size + this.#counters.size;
    let lost = 0;
    await forEachItem([...this.#keys], LOOPS, async (key) => {
      if ((await this.#kv.get(key)) === valueFor(key)) return;
      this.#keys.delete(key);
      lost += 1;
    });
    // A write with an unknown outcome may have stored a higher counter.
    await forEachItem([...this.#counters], LOOPS, async ([key, counter]) => {
      if (Number((await this.#kv.get(key)) ?? -1) < counter) lost += 1;
    });
    return { lost, read };
  }
}
