/**
 * A set of doubly linked lists of small integers, stored in four typed arrays so that no object is allocated per item.
 * An item belongs to at most one list at a time and can be removed in constant time.
 */
const NONE = -1;
const SIZE_MIN = 8;

export class LinkedLists {
  #firsts: Int32Array = new Int32Array(SIZE_MIN).fill(NONE); // Indexed by list.
  #lasts: Int32Array = new Int32Array(SIZE_MIN).fill(NONE);
  #before: Int32Array = new Int32Array(SIZE_MIN).fill(NONE); // Indexed by item.
  #after: Int32Array = new Int32Array(SIZE_MIN).fill(NONE);

  /** Returns the first item of `list`, or -1 if the list is empty. */
  first(list: number): number {
    return list < this.#firsts.length ? (this.#firsts[list] as number) : NONE;
  }

  /** Returns the item that follows `item` in its list, or -1 if it is the last. */
  after(item: number): number {
    return this.#after[item] as number;
  }

  /** Appends `item` to `list`. The item must not be in any list. */
  append(list: number, item: number): void {
    if (list >= this.#firsts.length) {
      this.#firsts = grow(this.#firsts, list);
      this.#lasts = grow(this.#lasts, list);
    }
    this.#ensureCapacity(item);
    const last = this.#lasts[list] as number;
    this.#before[item] = last;
    this.#after[item] = NONE;
    if (last === NONE) this.#firsts[list] = item;
    else this.#after[last] = item;
    this.#lasts[list] = item;
  }

  /** Inserts `item` into `list` before the item `next`, or at the end if `next` is -1. */
  insert(list: number, item: number, next: number): void {
    if (next === NONE) return this.append(list, item);
    this.#ensureCapacity(item);
    const before = this.#before[next] as number;
    this.#before[item] = before;
    this.#after[item] = next;
    this.#before[next] = item;
    if (before === NONE) this.#firsts[list] = item;
    else this.#after[before] = item;
  }

  #ensureCapacity(item: number): void {
    if (item < this.#before.length) return;
    this.#before = grow(this.#before, item);
    this.#after = grow(this.#after, item);
  }

  /** Removes `item` from `list`, which must contain it. */
  remove(list: number, item: number): void {
    const before = this.#before[item] as number;
    const after = this.#after[item] as number;
    if (before === NONE) this.#firsts[list] = after;
    else this.#after[before] = after;
    if (after === NONE) this.#lasts[list] = before;
    else this.#before[after] = before;
    this.#before[item] = NONE;
    this.#after[item] = NONE;
  }
}

function grow(old: Int32Array, index: number): Int32Array {
  let size = old.length * 2;
  while (size <= index) size *= 2;
  const larger = new Int32Array(size).fill(NONE);
  larger.set(old);
  return larger;
}
