/** The locks that a session holds, by partition and by token. */
import { Bag } from '../../base/bag.ts';
import type { HeldLock } from './held-lock.ts';

const NONE: readonly HeldLock[] = [];

export class HeldLocks {
  /** By partition; what was needed once stays. */
  readonly #bags: Bag<HeldLock>[] = [];
  /** It is built on the first lookup by token, which most programs never make. */
  #byToken: Map<bigint, Set<HeldLock>> | null = null;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(held: HeldLock): void {
    let bag = this.#bags[held.partition];
    if (bag === undefined) {
      bag = new Bag();
      this.#bags[held.partition] = bag;
    }
    bag.add(held);
    this.#size += 1;
    this.#index(held);
  }

  /** Nothing, if it is not there. */
  delete(held: HeldLock): void {
    if (!this.#bags[held.partition]?.delete(held)) return;
    this.#size -= 1;
    this.#unindex(held);
  }

  /** Gives a lock the token that its conversion was granted. */
  setToken(held: HeldLock, token: bigint): void {
    this.#unindex(held);
    held.token = token;
    if (this.#bags[held.partition]?.has(held)) this.#index(held);
  }

  /** Returns the locks with this token. Tokens are unique only per key. */
  withToken(token: bigint): HeldLock[] {
    if (this.#byToken === null) {
      if (this.#size === 0) return [];
      this.#byToken = new Map();
      for (const held of this.all()) this.#index(held);
    }
    return [...(this.#byToken.get(token) ?? NONE)];
  }

  #index(held: HeldLock): void {
    this.#byToken?.set(held.token, (this.#byToken.get(held.token) ?? new Set<HeldLock>()).add(held));
  }

  #unindex(held: HeldLock): void {
    const locks = this.#byToken?.get(held.token);
    if (locks?.delete(held) && locks.size === 0) this.#byToken?.delete(held.token);
  }

  /** Those of `partition`, whatever becomes of them meanwhile. */
  at(partition: number): readonly HeldLock[] {
    const bag = this.#bags[partition];
    return bag === undefined || bag.size === 0 ? NONE : bag.all();
  }

  all(): HeldLock[] {
    return this.#bags.flatMap((bag) => bag.all());
  }

  /** Where there are some. */
  partitions(): number[] {
    const found: number[] = [];
    this.#bags.forEach((bag, partition) => {
      if (bag.size > 0) found.push(partition);
    });
    return found;
  }
}
