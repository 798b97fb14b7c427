/** The collection of locks that a session holds, indexed by partition and by fencing token. */
import { Bag } from '../../base/bag.ts';
import type { HeldLock } from './held-lock.ts';

const NONE: readonly HeldLock[] = [];

export class HeldLocks {
  /** The held locks, indexed by partition. Each bag is created on first use and never removed. */
  readonly #bags: Bag<HeldLock>[] = [];
  /** The index by fencing token. It is built on the first lookup by token, which most programs never make. */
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
    if (held.flow !== null) held.flow.heldCount += 1;
    this.#index(held);
  }

  /** Removes a lock. Does nothing if the lock is not in the collection. */
  delete(held: HeldLock): void {
    if (!this.#bags[held.partition]?.delete(held)) return;
    this.#size -= 1;
    if (held.flow !== null) held.flow.heldCount -= 1;
    this.#unindex(held);
  }

  /** Replaces a lock's fencing token after an upgrade, and updates the index. */
  setToken(held: HeldLock, token: bigint): void {
    this.#unindex(held);
    held.token = token;
    if (this.#bags[held.partition]?.has(held)) this.#index(held);
  }

  /** Returns the locks with this fencing token. There can be several, because tokens are unique only per key. */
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

  /** Returns a snapshot of the locks held in `partition`. Later changes to the collection do not affect it. */
  at(partition: number): readonly HeldLock[] {
    const bag = this.#bags[partition];
    return bag === undefined || bag.size === 0 ? NONE : bag.all();
  }

  all(): HeldLock[] {
    return this.#bags.flatMap((bag) => bag.all());
  }

  /** Returns the partitions in which at least one lock is held. */
  partitions(): number[] {
    const found: number[] = [];
    this.#bags.forEach((bag, partition) => {
      if (bag.size > 0) found.push(partition);
    });
    return found;
  }
}
