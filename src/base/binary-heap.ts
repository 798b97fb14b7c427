/**
 * A binary min-heap of (deadline, id) pairs in two typed arrays, ordered by deadline and then by ID. It allocates only
 * when the arrays double in size. Only the top pair can be removed, so callers cancel a deadline by ignoring its pair
 * when it reaches the top.
 */

import { copyInto } from './arrays.ts';
import { assert } from './assert.ts';

const INITIAL_CAPACITY = 16;

export class BinaryHeap {
  #deadlines: Float64Array;
  #ids: Int32Array;
  #size: number;

  constructor() {
    this.#deadlines = new Float64Array(INITIAL_CAPACITY);
    this.#ids = new Int32Array(INITIAL_CAPACITY);
    this.#size = 0;
  }

  get size(): number {
    return this.#size;
  }

  /**
   * Adds a pair to the heap. Duplicate pairs are allowed.
   * @param deadline Any number except NaN.
   * @param id A non-negative 32-bit integer.
   */
  push(deadline: number, id: number): void {
    assert(!Number.isNaN(deadline), 'deadline must not be NaN');
    assert((id | 0) === id && id >= 0, 'id must be an integer from 0 to 2^31 - 1');
    if (this.#size === this.#ids.length) this.#grow();
    this.#set(this.#siftUp(this.#size++, deadline, id), deadline, id);
  }

  /** Returns the earliest deadline, or Infinity if the heap is empty. */
  peekDeadline(): number {
    return this.#size === 0 ? Number.POSITIVE_INFINITY : (this.#deadlines[0] as number);
  }

  /** Returns the ID with the earliest deadline, or -1 if the heap is empty. */
  peekId(): number {
    return this.#size === 0 ? -1 : (this.#ids[0] as number);
  }

  /** Removes the pair with the earliest deadline and returns its ID, or returns -1 if the heap is empty. */
  pop(): number {
    if (this.#size === 0) return -1;
    const id = this.#ids[0] as number;
    const last = --this.#size;
    if (last > 0) this.#siftDown(this.#deadlines[last] as number, this.#ids[last] as number);
    return id;
  }

  /** Removes all pairs without shrinking the arrays. */
  clear(): void {
    this.#size = 0;
  }

  /** Sifts up from the empty index `at` and returns the index at which the new pair belongs. */
  #siftUp(at: number, deadline: number, id: number): number {
    let empty = at;
    while (empty > 0) {
      const parent = (empty - 1) >> 1;
      if (this.#isBefore(parent, deadline, id)) break;
      this.#copy(parent, empty);
      empty = parent;
    }
    return empty;
  }

  /** Inserts a pair at the vacated root and sifts it down to its correct position. */
  #siftDown(deadline: number, id: number): void {
    let empty = 0;
    for (let child = 1; child < this.#size; child = 2 * empty + 1) {
      const earlier = this.#earlierOfSiblings(child);
      if (!this.#isBefore(earlier, deadline, id)) break;
      this.#copy(earlier, empty);
      empty = earlier;
    }
    this.#set(empty, deadline, id);
  }

  #earlierOfSiblings(left: number): number {
    const right = left + 1;
    if (right >= this.#size) return left;
    return this.#isBefore(right, this.#deadlines[left] as number, this.#ids[left] as number) ? right : left;
  }

  #isBefore(place: number, deadline: number, id: number): boolean {
    const deadlineHere = this.#deadlines[place] as number;
    return deadlineHere < deadline || (deadlineHere === deadline && (this.#ids[place] as number) < id);
  }

  #copy(from: number, to: number): void {
    this.#set(to, this.#deadlines[from] as number, this.#ids[from] as number);
  }

  #set(at: number, deadline: number, id: number): void {
    this.#deadlines[at] = deadline;
    this.#ids[at] = id;
  }

  #grow(): void {
    this.#deadlines = copyInto(new Float64Array(this.#deadlines.length * 2), this.#deadlines);
    this.#ids = copyInto(new Int32Array(this.#ids.length * 2), this.#ids);
  }
}
