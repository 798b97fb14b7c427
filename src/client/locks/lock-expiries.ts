/**
 * The deadlines of locks taken with `renew: false`, ordered so that the next one is found without visiting every lock.
 */
import { BinaryHeap } from '../../base/binary-heap.ts';
import type { HeldLock } from './held-lock.ts';

const IDS = 2 ** 31;

export class LockExpiries {
  /**
   * The deadlines in a min-heap. An entry may be earlier than its lock's deadline, because extending a lock does not
   * update the heap.
   */
  readonly #heap: BinaryHeap = new BinaryHeap();
  /** The locks, keyed by the ID of their heap entry. Entries of removed locks stay in the heap until they are due. */
  readonly #locks: Map<number, HeldLock> = new Map();
  #lastId = 0;

  /** A lower bound for the next lock expiry, in monotonic milliseconds. Infinity if no lock has a deadline. */
  get nextMs(): number {
    return this.#heap.peekDeadline();
  }

  /** Schedules the lock to expire at `held.untilMs`. Call it again if that deadline moves to an earlier time. */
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
