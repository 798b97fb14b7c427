/**
 * Reads ranges of keys through the ordered indexes of key tables. The objects here are reused from one request to the
 * next, so that reading a range allocates nothing.
 */

import { compareBytes, keyAfter, writePrefixEnd } from '../base/byte-order.ts';
import type { KeyTable } from './key-table.ts';

const NONE = -1;
const NO_BYTES: Uint8Array = new Uint8Array(0);

/** A range of keys. It refers to the arrays that define it, which must not change while it is in use. */
export class KeyRange {
  /** The inclusive lower bound. */
  #from: Uint8Array = NO_BYTES;
  #fromStart = 0;
  #fromEnd = 0;
  /** The exclusive upper bound, which is empty if there is none. */
  #to: Uint8Array = NO_BYTES;
  #toStart = 0;
  #toEnd = 0;
  #prefixEnd: Uint8Array = NO_BYTES;

  /** Resets the range to all keys that start with `bytes[start, end)`. */
  setPrefix(bytes: Uint8Array, start: number, end: number): this {
    if (this.#prefixEnd.length < end - start) this.#prefixEnd = new Uint8Array(2 * (end - start));
    this.#from = bytes;
    this.#fromStart = start;
    this.#fromEnd = end;
    this.#to = this.#prefixEnd;
    this.#toStart = 0;
    this.#toEnd = writePrefixEnd(bytes, start, end, this.#prefixEnd);
    return this;
  }

  /** Excludes the keys that are less than `bytes[start, end)`. */
  limitFrom(bytes: Uint8Array, start: number, end: number): void {
    if (compareBytes(bytes, start, end, this.#from, this.#fromStart, this.#fromEnd) <= 0) return;
    this.#from = bytes;
    this.#fromStart = start;
    this.#fromEnd = end;
  }

  /** Excludes the keys that are greater than or equal to `bytes[start, end)`. An empty bound excludes nothing. */
  limitTo(bytes: Uint8Array, start: number, end: number): void {
    if (start === end) return;
    if (this.#hasTo && compareBytes(bytes, start, end, this.#to, this.#toStart, this.#toEnd) >= 0) return;
    this.#to = bytes;
    this.#toStart = start;
    this.#toEnd = end;
  }

  /** Moves the table's cursor to the first key of the range, or to the last in reverse. Returns its slot, or -1. */
  first(keys: KeyTable, isReverse: boolean): number {
    const { ordered } = keys;
    if (!isReverse) return this.#ifBelowTo(keys, ordered.seek(this.#from, this.#fromStart, this.#fromEnd));
    const slot = this.#hasTo ? ordered.seekBefore(this.#to, this.#toStart, this.#toEnd) : ordered.seekLast();
    return this.#ifAtLeastFrom(keys, slot);
  }

  /** Advances the table's cursor. Returns the slot of the next key, or -1 at the end of the range. */
  next(keys: KeyTable, isReverse: boolean): number {
    return isReverse ? this.#ifAtLeastFrom(keys, keys.ordered.previous()) : this.#ifBelowTo(keys, keys.ordered.next());
  }

  /** Returns the number of keys in the range, or -1 if there are more than `most`. It reads almost none of them. */
  count(keys: KeyTable, most: number): number {
    const last = this.first(keys, true);
    if (last === NONE) return 0;
    let count = 1;
    for (let slot = this.first(keys, false); slot !== last && count <= most; slot = keys.ordered.next()) count++;
    return count <= most ? count : NONE;
  }

  /** Excludes the key in `slot` and all smaller keys. It allocates a copy of that key. */
  limitAfter(keys: KeyTable, slot: number): void {
    const start = keys.keyOffset(slot);
    const bound = keyAfter(keys.keyChunk(slot).subarray(start, start + keys.keyLength(slot)));
    this.limitFrom(bound, 0, bound.length);
  }

  /** Returns whether the key in `slot` is in the range. */
  includes(keys: KeyTable, slot: number): boolean {
    const start = keys.keyOffset(slot);
    return this.includesKey(keys.keyChunk(slot), start, start + keys.keyLength(slot));
  }

  includesKey(key: Uint8Array, start: number, end: number): boolean {
    return (
      compareBytes(key, start, end, this.#from, this.#fromStart, this.#fromEnd) >= 0 && this.#isBelowTo(key, start, end)
    );
  }

  /** Returns whether a key in the range can start with `prefix`. */
  overlapsPrefix(prefix: Uint8Array): boolean {
    const fromEnd = Math.min(this.#fromEnd, this.#fromStart + prefix.length);
    const isAtLeastFrom = compareBytes(prefix, 0, prefix.length, this.#from, this.#fromStart, fromEnd) >= 0;
    return isAtLeastFrom && this.#isBelowTo(prefix, 0, prefix.length);
  }

  #isBelowTo(key: Uint8Array, start: number, end: number): boolean {
    return !this.#hasTo || compareBytes(key, start, end, this.#to, this.#toStart, this.#toEnd) < 0;
  }

  get #hasTo(): boolean {
    return this.#toEnd > this.#toStart;
  }

  #ifBelowTo(keys: KeyTable, slot: number): number {
    if (slot === NONE || !this.#hasTo) return slot;
    return compareSlot(keys, slot, this.#to, this.#toStart, this.#toEnd) < 0 ? slot : NONE;
  }

  #ifAtLeastFrom(keys: KeyTable, slot: number): number {
    return slot !== NONE && compareSlot(keys, slot, this.#from, this.#fromStart, this.#fromEnd) >= 0 ? slot : NONE;
  }
}

/** The current key of one table in a merge. */
interface Position {
  keys: KeyTable | null;
  slot: number;
  key: Uint8Array;
  start: number;
  end: number;
  source: number;
}

/**
 * Iterates in byte order over a range of several tables, using a binary heap of their cursors. No table may change, or
 * have its cursor moved, between `begin` and `end`.
 *
 * @example
 * merge.begin(range, false);
 * for (const [id, keys] of tables.entries()) merge.add(keys, id);
 * for (; !merge.isDone; merge.advance()) print(merge.keys, merge.slot);
 * merge.end();
 */
export class RangeMerge {
  /** The first `#size` elements are the heap. The others are kept for reuse. */
  readonly #heap: Position[] = [];
  #size = 0;
  #range: KeyRange = new KeyRange();
  #isReverse = false;

  begin(range: KeyRange, isReverse: boolean): void {
    this.end();
    this.#range = range;
    this.#isReverse = isReverse;
  }

  /** Adds a table, at most once. `source` is any number by which the caller identifies it. */
  add(keys: KeyTable, source: number): void {
    const slot = this.#range.first(keys, this.#isReverse);
    if (slot === NONE) return;
    const heap = this.#heap;
    const added = heap[this.#size] ?? { keys, slot, key: NO_BYTES, start: 0, end: 0, source };
    added.source = source;
    moveTo(added, keys, slot);
    let at = this.#size++;
    for (; at > 0 && this.#precedes(added, heap[(at - 1) >> 1] as Position); at = (at - 1) >> 1) {
      heap[at] = heap[(at - 1) >> 1] as Position;
    }
    heap[at] = added;
  }

  get isDone(): boolean {
    return this.#size === 0;
  }

  /** The table of the current key. */
  get keys(): KeyTable {
    return (this.#heap[0] as Position).keys as KeyTable;
  }

  get slot(): number {
    return (this.#heap[0] as Position).slot;
  }

  /** The number with which the table of the current key was added. */
  get source(): number {
    return (this.#heap[0] as Position).source;
  }

  advance(): void {
    const heap = this.#heap;
    let top = heap[0] as Position;
    const slot = this.#range.next(this.keys, this.#isReverse);
    if (slot !== NONE) moveTo(top, this.keys, slot);
    else {
      const finished = release(top);
      top = heap[--this.#size] as Position;
      heap[this.#size] = finished;
    }
    let at = 0;
    for (let child = 1; child < this.#size; child = 2 * at + 1) {
      if (child + 1 < this.#size && this.#precedes(heap[child + 1] as Position, heap[child] as Position)) child++;
      if (!this.#precedes(heap[child] as Position, top)) break;
      heap[at] = heap[child] as Position;
      at = child;
    }
    heap[at] = top;
  }

  /** Drops the references to the tables, which would otherwise retain a discarded replica. */
  end(): void {
    while (this.#size > 0) release(this.#heap[--this.#size] as Position);
  }

  #precedes(a: Position, b: Position): boolean {
    return compareBytes(a.key, a.start, a.end, b.key, b.start, b.end) < 0 !== this.#isReverse;
  }
}

function moveTo(position: Position, keys: KeyTable, slot: number): void {
  position.keys = keys;
  position.slot = slot;
  position.key = keys.keyChunk(slot);
  position.start = keys.keyOffset(slot);
  position.end = position.start + keys.keyLength(slot);
}

function release(position: Position): Position {
  position.keys = null;
  position.key = NO_BYTES;
  return position;
}

function compareSlot(keys: KeyTable, slot: number, bound: Uint8Array, start: number, end: number): number {
  const offset = keys.keyOffset(slot);
  return compareBytes(keys.keyChunk(slot), offset, offset + keys.keyLength(slot), bound, start, end);
}
