/**
 * A set of doubly linked lists of small integers, stored in two typed arrays so that no object is allocated per item.
 * An item belongs to at most one list at a time and can be removed in constant time.
 */
import { copyInto } from '../base/arrays.ts';

const NONE = -1;
const SIZE_MIN = 8;
/** Most partitions of a large cluster never have a lock, so their lists share this array. */
const EMPTY: Int32Array = new Int32Array(0);

export class LinkedLists {
  /** The first and the last item of each list. */
  #ends: Int32Array = EMPTY;
  /** The predecessor and the successor of each item. */
  #links: Int32Array = EMPTY;

  /** Returns the first item of `list`, or -1 if the list is empty. */
  first(list: number): number {
    return 2 * list < this.#ends.length ? (this.#ends[2 * list] as number) : NONE;
  }

  /** Returns the last item of `list`, or -1 if the list is empty. */
  last(list: number): number {
    return 2 * list < this.#ends.length ? (this.#ends[2 * list + 1] as number) : NONE;
  }

  /** Returns the item that follows `item` in its list, or -1 if it is the last. */
  after(item: number): number {
    return this.#links[2 * item + 1] as number;
  }

  /** Appends `item` to `list`. The item must not be in any list. */
  append(list: number, item: number): void {
    if (2 * list >= this.#ends.length) this.#ends = grow(this.#ends, 2 * list);
    this.#ensureCapacity(item);
    const last = this.#ends[2 * list + 1] as number;
    this.#links[2 * item] = last;
    this.#links[2 * item + 1] = NONE;
    if (last === NONE) this.#ends[2 * list] = item;
    else this.#links[2 * last + 1] = item;
    this.#ends[2 * list + 1] = item;
  }

  /** Inserts `item` into `list` before the item `next`, or at the end if `next` is -1. */
  insert(list: number, item: number, next: number): void {
    if (next === NONE) return this.append(list, item);
    this.#ensureCapacity(item);
    const before = this.#links[2 * next] as number;
    this.#links[2 * item] = before;
    this.#links[2 * item + 1] = next;
    this.#links[2 * next] = item;
    if (before === NONE) this.#ends[2 * list] = item;
    else this.#links[2 * before + 1] = item;
  }

  #ensureCapacity(item: number): void {
    if (2 * item >= this.#links.length) this.#links = grow(this.#links, 2 * item);
  }

  /** Removes `item` from `list`, which must contain it. */
  remove(list: number, item: number): void {
    const before = this.#links[2 * item] as number;
    const after = this.#links[2 * item + 1] as number;
    if (before === NONE) this.#ends[2 * list] = after;
    else this.#links[2 * before + 1] = after;
    if (after === NONE) this.#ends[2 * list + 1] = before;
    else this.#links[2 * after] = before;
    this.#links[2 * item] = NONE;
    this.#links[2 * item + 1] = NONE;
  }
}

function grow(old: Int32Array, index: number): Int32Array {
  let size = Math.max(2 * SIZE_MIN, old.length * 2);
  while (size <= index) size *= 2;
  return copyInto(new Int32Array(size).fill(NONE), old);
}
