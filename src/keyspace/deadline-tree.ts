/**
 * A tournament tree that finds the earliest deadline in a column, and the lowest slot among equal deadlines. Each node
 * holds the earliest deadline of its eight children, or 0 if they have none.
 *
 *     level 2                     [ 3 ]
 *     level 1            [ 5               3 ]
 *     level 0   [ 0 7 5 0 0 9 0 5 | 4 0 3 0 0 0 8 3 ]      the deadlines, by slot
 *
 * A change visits at most one node's children per level. Unlike a heap, the tree has no stale entries to clean up, and
 * needs little more than one byte per slot.
 */
import { FloatColumn } from '../base/column.ts';

const CHILD_BITS = 3;
const CHILDREN = 1 << CHILD_BITS;
const NEVER = Number.POSITIVE_INFINITY;

export class DeadlineTree {
  /** The earliest deadline that has not been taken, or Infinity if there is none. */
  earliestMs: number = NEVER;
  readonly deadlines: FloatColumn;
  readonly #sign: number;
  /** The levels from 1 upwards. The last one holds only the root. */
  readonly #levels: FloatColumn[] = [];
  /** The deadline and slot that were taken last. The tree ignores everything up to them. */
  #takenMs = 0;
  #takenSlot = 0;
  /** The deadline of the child that `#earliestChild` last returned. */
  #childMs: number = NEVER;

  /** Covers the positive elements of `deadlines` if `sign` is 1, and the negative ones, negated, if it is -1. */
  constructor(deadlines: FloatColumn, sign: number) {
    this.deadlines = deadlines;
    this.#sign = sign;
  }

  /** The memory of the levels above the deadlines. */
  get bytes(): number {
    let bytes = 0;
    for (const level of this.#levels) bytes += level.bytes;
    return bytes;
  }

  /** Updates the tree after `slot` has got the deadline `deadlineMs`. */
  add(slot: number, deadlineMs: number): void {
    const levels = this.#levels;
    while (levels.length === 0 || slot >> (CHILD_BITS * levels.length) > 0) this.#addRoot();
    for (let level = 0, node = slot >> CHILD_BITS; level < levels.length; level++, node >>= CHILD_BITS) {
      const nodes = levels[level] as FloatColumn;
      const earliestMs = nodes.get(node);
      if (earliestMs !== 0 && earliestMs <= deadlineMs) return;
      nodes.set(node, deadlineMs);
    }
    this.earliestMs = deadlineMs;
  }

  /** Updates the tree after `slot` has lost the deadline `deadlineMs`. Call `add` first if it has a new one. */
  remove(slot: number, deadlineMs: number): void {
    const levels = this.#levels;
    for (let level = 0, node = slot >> CHILD_BITS; level < levels.length; level++, node >>= CHILD_BITS) {
      const page = (levels[level] as FloatColumn).pageOf(node);
      if (page[node & (page.length - 1)] !== deadlineMs) return;
      const child = this.#earliestChild(level, node);
      if (this.#childMs === deadlineMs) return;
      page[node & (page.length - 1)] = child < 0 ? 0 : this.#childMs;
    }
    this.earliestMs = this.#childMs;
  }

  /** Returns the lowest slot with the deadline `earliestMs`, or -1 if there is none. */
  peek(): number {
    if (this.earliestMs === NEVER) return -1;
    let node = 0;
    for (let level = this.#levels.length - 1; level >= 0; level--) node = this.#earliestChild(level, node);
    return node;
  }

  /** Like `peek`, but hides the slot until it is restored. No deadline may change in between. */
  take(): number {
    const slot = this.peek();
    if (slot < 0) return slot;
    this.#takenMs = this.earliestMs;
    this.#takenSlot = slot;
    this.remove(slot, this.earliestMs);
    return slot;
  }

  /** Reverses `take`. All taken slots must be restored together. */
  restore(slot: number): void {
    this.#takenMs = 0;
    this.add(slot, this.#sign * this.deadlines.get(slot));
  }

  /** Returns the first child of `parent` on `level` that has the earliest deadline, or -1 if none has a deadline. */
  #earliestChild(level: number, parent: number): number {
    const first = parent * CHILDREN;
    const page = (level === 0 ? this.deadlines : (this.#levels[level - 1] as FloatColumn)).pageOf(first);
    const end = first + Math.min(CHILDREN, page.length);
    const mask = page.length - 1;
    const sign = level === 0 ? this.#sign : 1;
    const takenMs = level === 0 ? this.#takenMs : 0;
    let earliest = -1;
    let earliestMs = Number.POSITIVE_INFINITY;
    for (let child = first; child < end; child++) {
      const childMs = sign * (page[child & mask] as number);
      if (childMs >= earliestMs || childMs <= 0) continue;
      if (childMs < takenMs || (childMs === takenMs && child <= this.#takenSlot)) continue;
      earliest = child;
      earliestMs = childMs;
    }
    this.#childMs = earliestMs;
    return earliest;
  }

  #addRoot(): void {
    const root = new FloatColumn();
    if (this.earliestMs !== NEVER) root.set(0, this.earliestMs);
    this.#levels.push(root);
  }
}
