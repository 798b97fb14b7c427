/** The deadlines of locks taken with `renew: false`, ordered so that the next one is found without visiting every lock. */
import { BinaryHeap } from '../../base/binary-heap.ts';
import type { HeldLock } from './held-lock.ts';

const IDS = 2 ** 31;

export class LockExpiries {
  /** An entry may be earlier than its lock's deadline, because extending a lock does not move it. */
  readonly #heap: BinaryHeap = new BinaryHeap();
  /** By the ID of their heap entry. Entries of removed locks stay in the heap until they are due. */
  readonly #locks: Map<number, HeldLock> = new Map();
  #lastId = 0;

  /** No lock expires before this time. Infinity if there is none. */
  get nextMs(): number {
    return this.#heap.peekDeadline();
  }

  /** Registers `held.untilMs`. Call it again when that deadline has moved to an earlier time. */
  add(held: HeldLock): void {
    this.delete(held);
    this.#lastId = (this.#lastId + 1) % IDS;
    held.expiryId = this.#lastId;
    this.#locks.set(held.expiryId, held);
    this.#heap.push(held.untilMs, held.expiryId);
  }

  delete(held: HeldLock): void {
    if (held.expiryId < 0) return;
    this.#locks.delete(held.expiryId);
    held.expiryId = -1;
    if (this.#locks.size === 0) this.#heap.clear();
  }

  /** Removes and returns a lock whose deadline has passed, or null if there is none. */
  takeExpired(nowMs: number): HeldLock | null {
    while (this.nextMs <= nowMs) {
      const held = this.#locks.get(this.#heap.pop());
      if (held === undefined) continue;
      if (held.untilMs <= nowMs) {
        this.delete(held);
        return held;
      }
      this.#heap.push(held.untilMs, held.expiryId);
    }
    return null;
  }
}
