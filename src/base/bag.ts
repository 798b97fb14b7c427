/**
 * An unordered set in which each object stores its own array index. Use it instead of a `Set` when objects are added
 * and removed at a high rate.
 *
 * V8 periodically rebuilds a Set's hash table, and each old table references its successor and its former elements.
 * Once one such table is in the old generation, the garbage collector promotes every object that passes through the
 * Set, which causes pauses of milliseconds.
 */
import { assert } from './assert.ts';

export interface BagItem {
  /** The object's index in its bag, or -1 if it is not in a bag. */
  place: number;
}

export class Bag<T extends BagItem> {
  readonly #items: (T | null)[] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(item: T): boolean {
    return item.place >= 0 && this.#items[item.place] === item;
  }

  /** Adds an item, which must not be in any bag. */
  add(item: T): void {
    assert(item.place < 0, 'an object can only be in one bag at a time');
    item.place = this.#size;
    this.#items[this.#size] = item;
    this.#size += 1;
  }

  /** Removes an item. Returns false if it was not in this bag. */
  delete(item: T): boolean {
    if (!this.has(item)) return false;
    this.#size -= 1;
    const last = this.#items[this.#size] as T;
    this.#items[item.place] = last;
    last.place = item.place;
    this.#items[this.#size] = null;
    item.place = -1;
    return true;
  }

  /** Returns a copy of the items, which is safe to iterate while the bag changes. */
  all(): T[] {
    return this.#items.slice(0, this.#size) as T[];
  }
}
