/**
 * Tracks the expiry times (deadlines) of the keys in one key table. A column holds each slot's deadline, and a tree
 * (deadline-tree.ts) finds the earliest.
 *
 * The keys that must not be evicted have a second tree, so that finding a key to evict never visits them (C34). The
 * column holds their deadlines as negative numbers.
 *
 * This module does not remove keys. The primary queries the expired keys and appends an expiry entry to the partition's
 * log, and each replica removes the key when it applies that entry (R23).
 */

import { FloatColumn } from '../base/column.ts';
import { DeadlineTree } from './deadline-tree.ts';

const NONE = -1;

/**
 * Iterates over the evictable keys in the order of their eviction. The caller must call `restore` before the table is
 * used in any other way, except for reading the contents of slots.
 */
export interface Victims {
  /** Returns the slot of the next key, or -1 if there is none. */
  take(): number;
  /** Ends the iteration. */
  restore(): void;
}

/** Iterates over the evictable keys, closest to expiry first. */
export interface VictimsByDeadline extends Victims {
  /** Returns the deadline of the key that `take` would return, or Infinity if there is none. */
  nextDeadlineMs(): number;
}

export class Expiration implements VictimsByDeadline {
  /** Each slot's deadline in milliseconds of log time, or 0 if it has none. */
  #deadlines: FloatColumn = new FloatColumn();
  #evictable: DeadlineTree = new DeadlineTree(this.#deadlines, 1);
  #protected: DeadlineTree = new DeadlineTree(this.#deadlines, -1);
  /** The slots that `take` has returned. */
  readonly #victims: number[] = [];
  #size = 0;

  /** The number of slots that have a deadline. */
  get size(): number {
    return this.#size;
  }

  /** The memory used by the column and the trees, in bytes. */
  get bytes(): number {
    const { bytes } = this.#deadlines;
    return bytes === 0 ? 0 : bytes + this.#evictable.bytes + this.#protected.bytes;
  }

  /** Returns the deadline of the key in `slot`, or 0 if it has none. */
  deadlineMs(slot: number): number {
    return this.#size === 0 ? 0 : Math.abs(this.#deadlines.get(slot));
  }

  /** Returns whether the key in `slot` has a deadline and is not protected from eviction. */
  isEvictable(slot: number): boolean {
    return this.#size > 0 && this.#deadlines.get(slot) > 0;
  }

  /**
   * Sets or clears the deadline of the key in `slot`.
   * @param deadlineMs The expiry time in log time, or 0 to clear the deadline.
   * @param isProtected True if the key must not be evicted.
   */
  set(slot: number, deadlineMs: number, isProtected = false): void {
    const before = this.#size === 0 ? 0 : this.#deadlines.get(slot);
    const signed = isProtected ? 0 - deadlineMs : deadlineMs;
    if (signed === before) return;
    this.#deadlines.set(slot, signed);
    if (signed !== 0) {
      this.#size++;
      (isProtected ? this.#protected : this.#evictable).add(slot, deadlineMs);
    }
    if (before !== 0) {
      this.#size--;
      (before < 0 ? this.#protected : this.#evictable).remove(slot, Math.abs(before));
    }
  }

  /** Returns the slot with the earliest deadline if that deadline is at or before `nowMs`, and -1 otherwise. */
  dueSlot(nowMs: number): number {
    return this.earliestDeadlineMs() <= nowMs ? this.#earlierTree().peek() : NONE;
  }

  /** Fills `slots` with up to `most` distinct slots whose deadline has passed, earliest first. Returns their number. */
  dueSlots(nowMs: number, slots: Int32Array, most: number = slots.length): number {
    const countMax = Math.min(most, slots.length, this.#size);
    let count = 0;
    while (count < countMax && this.earliestDeadlineMs() <= nowMs) slots[count++] = this.#earlierTree().take();
    for (let index = 0; index < count; index++) {
      const slot = slots[index] as number;
      (this.isEvictable(slot) ? this.#evictable : this.#protected).restore(slot);
    }
    return count;
  }

  nextDeadlineMs(): number {
    return this.#evictable.earliestMs;
  }

  take(): number {
    const slot = this.#evictable.take();
    if (slot !== NONE) this.#victims.push(slot);
    return slot;
  }

  restore(): void {
    while (this.#victims.length > 0) this.#evictable.restore(this.#victims.pop() as number);
  }

  /** Returns the earliest deadline, or Infinity if there is none. */
  earliestDeadlineMs(): number {
    return Math.min(this.#evictable.earliestMs, this.#protected.earliestMs);
  }

  clear(): void {
    this.#deadlines = new FloatColumn();
    this.#evictable = new DeadlineTree(this.#deadlines, 1);
    this.#protected = new DeadlineTree(this.#deadlines, -1);
    this.#size = 0;
  }

  /** Returns the tree that has the earliest deadline, and the lowest slot among equal deadlines. */
  #earlierTree(): DeadlineTree {
    const one = this.#evictable;
    const other = this.#protected;
    if (other.earliestMs !== one.earliestMs) return other.earliestMs < one.earliestMs ? other : one;
    return other.peek() < one.peek() ? other : one;
  }
}
