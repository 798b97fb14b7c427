/**
 * Tracks the expiry times (deadlines) of the keys in one key table. An array holds each slot's deadline, and a min-heap
 * of (deadline, slot) pairs finds the earliest. The heap uses lazy deletion: a pair that no longer matches the array is
 * discarded when it reaches the top. Every deadline has at least one pair in the heap, and may have duplicates.
 *
 * The deadlines of keys that must not be evicted are in a second heap, so that finding a key to evict never visits them
 * (C34). The array holds these deadlines as negative numbers.
 *
 * This module does not remove keys. The primary queries the expired keys and appends an expiry entry to the partition's
 * log, and each replica removes the key when it applies that entry (R23).
 */

import { copyInto } from '../base/arrays.ts';
import { BinaryHeap } from '../base/binary-heap.ts';

const NONE = -1;

/**
 * The heap is rebuilt when it has too many stale pairs. The limit is one per live pair, plus this constant, plus one
 * per 16 slots, because a rebuild scans all slots.
 */
const STALE_PAIRS_MIN = 16;
const SLOTS_PER_STALE_PAIR = 16;

/** The maximum memory per heap pair: 12 bytes, plus up to 12 bytes of spare array capacity. */
export const HEAP_PAIR_BYTES_MAX = 24;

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
  /**
   * Each slot's deadline in milliseconds of log time, or 0 if it has none. Allocated when the first deadline is set,
   * because most tables have none.
   */
  #deadlines: Float64Array<ArrayBuffer>;
  readonly #heap: BinaryHeap;
  readonly #protectedHeap: BinaryHeap = new BinaryHeap();
  /** The slots whose pairs were removed from the heaps for an iteration. */
  readonly #taken: number[] = [];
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
    return this.#deadlines.byteLength + this.#pairs * HEAP_PAIR_BYTES_MAX;
  }

  get #pairs(): number {
    return this.#heap.size + this.#protectedHeap.size;
  }

  /** Returns the deadline of the key in `slot`, or 0 if it has none. */
  deadlineMs(slot: number): number {
    return Math.abs(this.#signed(slot));
  }

  /** Returns whether the key in `slot` has a deadline and is not protected from eviction. */
  isEvictable(slot: number): boolean {
    return this.#signed(slot) > 0;
  }

  #signed(slot: number): number {
    return slot < this.#deadlines.length ? (this.#deadlines[slot] as number) : 0;
  }

  /**
   * Sets or clears the deadline of the key in `slot`.
   * @param deadlineMs The expiry time in log time, or 0 to clear the deadline.
   * @param capacity The key table's current number of slots, to which the deadline array grows if necessary.
   * @param isProtected True if the key must not be evicted.
   */
  set(slot: number, deadlineMs: number, capacity: number, isProtected = false): void {
    const before = this.#signed(slot);
    const signed = isProtected ? 0 - deadlineMs : deadlineMs;
    if (signed === before) return;
    if (slot >= this.#deadlines.length) this.#grow(capacity);
    this.#deadlines[slot] = signed;
    if (before !== 0) this.#size--;
    if (deadlineMs !== 0) this.#size++;
    this.#push(slot);
    if (this.#hasTooManyStalePairs()) this.#rebuild();
  }

  /** Returns the slot with the earliest deadline if that deadline is at or before `nowMs`, and -1 otherwise. */
  dueSlot(nowMs: number): number {
    const heap = this.#earlierHeap();
    return heap.peekDeadline() <= nowMs ? heap.peekId() : NONE;
  }

  /** Fills `slots` with up to `most` distinct slots whose deadline has passed, earliest first. Returns their number. */
  dueSlots(nowMs: number, slots: Int32Array, most: number = slots.length): number {
    const countMax = Math.min(most, slots.length);
    let count = 0;
    while (count < countMax) {
      const heap = this.#earlierHeap();
      if (heap.size === 0 || heap.peekDeadline() > nowMs) break;
      slots[count++] = popWithDuplicates(heap);
    }
    for (let index = 0; index < count; index++) this.#push(slots[index] as number);
    return count;
  }

  nextDeadlineMs(): number {
    this.#dropStalePairs(this.#heap, 1);
    return this.#heap.peekDeadline();
  }

  take(): number {
    if (this.nextDeadlineMs() === Number.POSITIVE_INFINITY) return NONE;
    const slot = popWithDuplicates(this.#heap);
    this.#taken.push(slot);
    return slot;
  }

  restore(): void {
    while (this.#taken.length > 0) this.#push(this.#taken.pop() as number);
  }

  /** Returns the earliest deadline, or Infinity if there is none. */
  earliestDeadlineMs(): number {
    return this.#earlierHeap().peekDeadline();
  }

  clear(): void {
    this.#deadlines = new Float64Array(0);
    this.#heap.clear();
    this.#protectedHeap.clear();
    this.#size = 0;
  }

  /** Adds a pair for the deadline of `slot`, if it has one. */
  #push(slot: number): void {
    const signed = this.#deadlines[slot] as number;
    if (signed > 0) this.#heap.push(signed, slot);
    else if (signed < 0) this.#protectedHeap.push(-signed, slot);
  }

  /** Returns the heap whose top is the earliest deadline, and the lowest slot among equal deadlines. */
  #earlierHeap(): BinaryHeap {
    const heap = this.#heap;
    const other = this.#protectedHeap;
    this.#dropStalePairs(heap, 1);
    if (other.size === 0) return heap;
    this.#dropStalePairs(other, -1);
    if (other.peekDeadline() !== heap.peekDeadline()) return other.peekDeadline() < heap.peekDeadline() ? other : heap;
    return other.peekId() < heap.peekId() ? other : heap;
  }

  #dropStalePairs(heap: BinaryHeap, sign: number): void {
    while (heap.size > 0 && sign * this.#signed(heap.peekId()) !== heap.peekDeadline()) heap.pop();
  }

  #hasTooManyStalePairs(): boolean {
    const allowed = this.#size + STALE_PAIRS_MIN + this.#deadlines.length / SLOTS_PER_STALE_PAIR;
    return this.#pairs - this.#size > allowed;
  }

  #rebuild(): void {
    this.#heap.clear();
    this.#protectedHeap.clear();
    for (let slot = 0; slot < this.#deadlines.length; slot++) this.#push(slot);
  }

  #grow(capacity: number): void {
    this.#deadlines = copyInto(new Float64Array(capacity), this.#deadlines);
  }
}

/** Removes the top pair and returns its slot. Duplicates are adjacent, because pairs are ordered by deadline and slot. */
function popWithDuplicates(heap: BinaryHeap): number {
  const deadlineMs = heap.peekDeadline();
  const slot = heap.pop();
  while (heap.peekId() === slot && heap.peekDeadline() === deadlineMs) heap.pop();
  return slot;
}
