/**
 * Tracks the expiry times (deadlines) of the keys in one key table. An array holds each slot's deadline, and a min-heap
 * of (deadline, slot) pairs finds the earliest. The heap uses lazy deletion: a pair that no longer matches the array is
 * discarded when it reaches the top. Every deadline has at least one pair in the heap, and may have duplicates.
 *
 * This module does not remove keys. The primary queries the expired keys and appends an expiry entry to the partition's
 * log, and each replica removes the key when it applies that entry (R23).
 */

import { BinaryHeap } from '../base/binary-heap.ts';

const NONE = -1;

/**
 * The heap is rebuilt when it has too many stale pairs. The limit is one per live pair, plus this constant, plus one
 * per 16 slots, because a rebuild scans all slots.
 */
const STALE_PAIRS_MIN = 16;
const SLOTS_PER_STALE_PAIR = 16;

/** The maximum memory per heap pair: 12 bytes, plus up to 12 bytes of spare array capacity. */
const HEAP_PAIR_BYTES_MAX = 24;

export class Expiration {
  /**
   * Each slot's deadline in milliseconds of log time, or 0 if it has none. Allocated when the first deadline is set,
   * because most tables have none.
   */
  #deadlines: Float64Array<ArrayBuffer>;
  readonly #heap: BinaryHeap;
  #size: number;

  constructor() {
    this.#deadlines = new Float64Array(0);
    this.#heap = new BinaryHeap();
    this.#size = 0;
  }

  /** The number of slots that have a deadline. */
  get size(): number {
    return this.#size;
  }

  /** The approximate memory used by the deadline array and the heap, in bytes. */
  get bytes(): number {
    return this.#deadlines.byteLength + this.#heap.size * HEAP_PAIR_BYTES_MAX;
  }

  /** Returns the deadline of the key in `slot`, or 0 if it has none. */
  deadlineMs(slot: number): number {
    return slot < this.#deadlines.length ? (this.#deadlines[slot] as number) : 0;
  }

  /**
   * Sets or clears the deadline of the key in `slot`.
   * @param deadlineMs The expiry time in log time, or 0 to clear the deadline.
   * @param capacity The key table's current number of slots, to which the deadline array grows if necessary.
   */
  set(slot: number, deadlineMs: number, capacity: number): void {
    const before = this.deadlineMs(slot);
    if (deadlineMs === before) return;
    if (slot >= this.#deadlines.length) this.#grow(capacity);
    this.#deadlines[slot] = deadlineMs;
    if (before !== 0) this.#size--;
    if (deadlineMs !== 0) this.#add(slot, deadlineMs);
    if (this.#hasTooManyStalePairs()) this.#rebuild();
  }

  /** Returns the slot with the earliest deadline if that deadline is at or before `nowMs`, and -1 otherwise. */
  dueSlot(nowMs: number): number {
    this.#dropStalePairs();
    return this.#heap.peekDeadline() <= nowMs ? this.#heap.peekId() : NONE;
  }

  /** Fills `slots` with up to `most` distinct slots whose deadline has passed, earliest first. Returns their number. */
  dueSlots(nowMs: number, slots: Int32Array, most: number = slots.length): number {
    const countMax = Math.min(most, slots.length);
    let count = 0;
    for (let slot = this.dueSlot(nowMs); slot !== NONE && count < countMax; slot = this.dueSlot(nowMs)) {
      this.#heap.pop();
      // Duplicate pairs are adjacent, because the heap orders by deadline and then by slot.
      if (count === 0 || slots[count - 1] !== slot) slots[count++] = slot;
    }
    for (let index = 0; index < count; index++) {
      const slot = slots[index] as number;
      this.#heap.push(this.deadlineMs(slot), slot);
    }
    return count;
  }

  /** Returns the earliest deadline, or Infinity if there is none. */
  earliestDeadlineMs(): number {
    this.#dropStalePairs();
    return this.#heap.peekDeadline();
  }

  clear(): void {
    this.#deadlines = new Float64Array(0);
    this.#heap.clear();
    this.#size = 0;
  }

  #add(slot: number, deadlineMs: number): void {
    this.#size++;
    this.#heap.push(deadlineMs, slot);
  }

  #dropStalePairs(): void {
    while (this.#heap.size > 0 && this.deadlineMs(this.#heap.peekId()) !== this.#heap.peekDeadline()) this.#heap.pop();
  }

  #hasTooManyStalePairs(): boolean {
    const allowed = this.#size + STALE_PAIRS_MIN + this.#deadlines.length / SLOTS_PER_STALE_PAIR;
    return this.#heap.size - this.#size > allowed;
  }

  #rebuild(): void {
    this.#heap.clear();
    for (let slot = 0; slot < this.#deadlines.length; slot++) {
      const deadlineMs = this.#deadlines[slot] as number;
      if (deadlineMs !== 0) this.#heap.push(deadlineMs, slot);
    }
  }

  #grow(capacity: number): void {
    const grown = new Float64Array(capacity);
    grown.set(this.#deadlines);
    this.#deadlines = grown;
  }
}
