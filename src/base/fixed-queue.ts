/**
 * A FIFO queue with an optional capacity, implemented as a ring buffer so that it needs no allocation per item and no
 * shifting. It resembles `FixedQueue` in Node.js and undici, but grows one ring instead of chaining several.
 *
 *                head                 (head + size) & mask
 *                  │                     │
 *     ┌──────┬─────▼┬──────┬──────┬──────▼┬──────┬──────┬──────┐
 *     │ null │ item │ item │ item │ null  │ null │ null │ null │   length: a power of two, mask = length − 1
 *     └──────┴──────┴──────┴──────┴───────┴──────┴──────┴──────┘
 *              shift ►              ► push
 *
 * The ring doubles when it is full. Once the queue holds `capacity` items, `push` returns false.
 */

import { assert } from './assert.ts';

const INITIAL_RING_LENGTH = 16;

export class FixedQueue<T> {
  /** The maximum number of items. */
  readonly capacity: number;
  /** The ring buffer. Vacated elements are set to null, so that removed items can be garbage-collected. */
  #ring: (T | null)[];
  #mask: number; // ring.length - 1
  #head: number; // 0 <= head <= mask
  #size: number; // 0 <= size <= min(capacity, ring.length)

  /** @param capacity The maximum number of items, at least 1. By default the queue is unbounded. */
  constructor(capacity: number = Number.POSITIVE_INFINITY) {
    assert(capacity >= 1, 'capacity must be at least 1');
    this.capacity = capacity;
    this.#ring = emptyRing(INITIAL_RING_LENGTH);
    this.#mask = INITIAL_RING_LENGTH - 1;
    this.#head = 0;
    this.#size = 0;
  }

  get size(): number {
    return this.#size;
  }

  /** Appends an item. Returns false, without adding it, if the queue is full. */
  push(item: T): boolean {
    if (this.#size >= this.capacity) return false;
    if (this.#size > this.#mask) this.#double();
    this.#ring[(this.#head + this.#size) & this.#mask] = item;
    this.#size++;
    return true;
  }

  /** Removes and returns the oldest item, or returns null if the queue is empty. */
  shift(): T | null {
    if (this.#size === 0) return null;
    const item = this.#ring[this.#head] as T;
    this.#ring[this.#head] = null;
    this.#head = (this.#head + 1) & this.#mask;
    this.#size--;
    return item;
  }

  /** Returns the oldest item without removing it, or null if the queue is empty. */
  peek(): T | null {
    return this.#ring[this.#head] as T | null;
  }

  /** Returns the item at `index`, where 0 is the oldest, or null if the index is out of range. */
  at(index: number): T | null {
    if (index < 0 || index >= this.#size) return null;
    return this.#ring[(this.#head + index) & this.#mask] as T;
  }

  /** Removes all items and shrinks the ring to its initial size. */
  clear(): void {
    this.#ring = emptyRing(INITIAL_RING_LENGTH);
    this.#mask = INITIAL_RING_LENGTH - 1;
    this.#head = 0;
    this.#size = 0;
  }

  #double(): void {
    const ring = emptyRing<T>(this.#ring.length * 2);
    for (let i = 0; i < this.#size; i++) ring[i] = this.#ring[(this.#head + i) & this.#mask] as T;
    this.#ring = ring;
    this.#mask = ring.length - 1;
    this.#head = 0;
  }
}

function emptyRing<T>(length: number): (T | null)[] {
  return new Array<T | null>(length).fill(null);
}
