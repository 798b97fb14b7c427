/**
 * Implements the operations that the load generator's `--mix` can select, and names their keys. These operations reuse
 * the same keys in every run. The counters with which `--verify` detects lost updates have the run's ID in their keys.
 */
import type { MixKind } from './mix.ts';
import type { Requests } from './requests.ts';
import type { Values } from './values.ts';

export function dataKey(index: number): string {
  return `loadgen:key:${index}`;
}

export function numberKey(index: number): string {
  return `loadgen:number:${index}`;
}

export function lockKey(index: number): string {
  return `loadgen:lock:${index}`;
}

/**
 * Returns the key of a counter that `--verify` increments to detect lost updates. The counter's lock has the same key.
 */
export function counterKey(run: string, counter: number): string {
  return `loadgen:${run}:counter:${counter}`;
}

/** Runs an operation on the key with this index. Resolves with false if a cas failed or the lock was busy. */
type Perform = (index: number) => Promise<boolean>;

interface OperationsOptions {
  readonly requests: Requests;
  readonly values: Values;
  /**
   * For each key, the last revision that this thread has seen, or null if the run has no compare-and-set operations. A
   * compare-and-set uses this revision instead of reading the key first, so it fails if another thread has written the
   * key since.
   */
  readonly revisions: BigUint64Array | null;
}

export class Operations implements Record<MixKind, Perform> {
  readonly #requests: Requests;
  readonly #values: Values;
  readonly #revisions: BigUint64Array | null;

  constructor({ requests, values, revisions }: OperationsOptions) {
    this.#requests = requests;
    this.#values = values;
    this.#revisions = revisions;
  }

  async get(index: number): Promise<boolean> {
    if (this.#revisions === null) await this.#requests.get(dataKey(index));
    else this.#saveRevision(index, (await this.#requests.getEntry(dataKey(index)))?.revision ?? 0n);
    return true;
  }

  async put(index: number): Promise<boolean> {
    this.#saveRevision(index, await this.#requests.put(dataKey(index), this.#values.next()));
    return true;
  }

  async delete(index: number): Promise<boolean> {
    await this.#requests.delete(dataKey(index));
    this.#saveRevision(index, 0n);
    return true;
  }

  async cas(index: number): Promise<boolean> {
    const expected = this.#revisions?.[index] ?? 0n;
    const { ok, revision } = await this.#requests.cas(dataKey(index), expected, this.#values.next());
    this.#saveRevision(index, revision);
    return ok;
  }

  async incr(index: number): Promise<boolean> {
    await this.#requests.incr(numberKey(index));
    return true;
  }

  async lock(index: number): Promise<boolean> {
    const lock = await this.#requests.lock(lockKey(index));
    await this.#requests.release(lock);
    return true;
  }

  async trylock(index: number): Promise<boolean> {
    const lock = await this.#requests.tryLock(lockKey(index));
    if (lock !== null) await this.#requests.release(lock);
    return lock !== null;
  }

  #saveRevision(index: number, revision: bigint): void {
    if (this.#revisions !== null) this.#revisions[index] = revision;
  }
}
