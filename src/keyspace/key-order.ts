/**
 * The ordered index of one key table: a B+tree of slot numbers, sorted by the bytes of their keys. Its nodes are arena
 * blocks (order-nodes.ts), so it allocates no JavaScript objects and returns memory as keys are removed.
 *
 * An entry takes 8 bytes. To stay below 16 bytes per key, nodes must be more than half full on average:
 *
 * - A full node shares its entries with a sibling that has free space, and splits only if there is none.
 * - When keys arrive in ascending order, a full node stays full and a new one is started. Such an insertion also skips
 *   the search.
 * - A sparse node is dissolved into its two siblings, or takes entries from one of them.
 *
 * Every replica maintains the tree as it applies entries. Building it on demand would make insertions cheaper, but the
 * first listing after a restart or failover would block the node while it sorts all keys.
 */

import type { Arena } from '../base/arena.ts';
import { assert } from '../base/assert.ts';
import type { KeyIndex } from '../base/key-index.ts';
import { BRANCH_STRIDE, LEAF_STRIDE, NODE_ENTRIES_MAX, OrderNodes } from './order-nodes.ts';

const NONE = -1;

/** An amortized upper bound on the memory that the index needs per key, apart from its first leaf. */
export const ORDER_BYTES_PER_KEY_MAX = 16;

/** A removal that leaves a node with fewer entries rebalances it. */
const SPARSE_ENTRIES = 36;
/** A full node shares its entries with a sibling that has at most this many. */
const SHARING_ENTRIES_MAX = 40;
/** Dissolving a node fills its siblings up to this count, so that the next insertion does not split them again. */
const MERGED_ENTRIES_MAX = 60;
/** Enough levels for 2³¹ keys. */
const LEVELS_MAX = 8;

/**
 * Iterates over a table's keys in byte order. Every method returns a slot, or -1 if there is no such key.
 *
 * A table has only one cursor. Its position is lost when a key is added or removed, and when a method returns -1. To
 * resume later, remember the last key and seek it again. A search key may be empty or of any length.
 */
export interface KeyCursor {
  /** Moves to the first key that is greater than or equal to `key[start, end)`. */
  seek(key: Uint8Array, start: number, end: number): number;
  /** Moves to the last key that is less than `key[start, end)`. */
  seekBefore(key: Uint8Array, start: number, end: number): number;
  /** Moves to the greatest key. */
  seekLast(): number;
  next(): number;
  previous(): number;
}

export class KeyOrder implements KeyCursor {
  readonly #keys: KeyIndex;
  readonly #nodes: OrderNodes;
  #root: number = NONE;
  /** The level of the root. Leaves are at level 0. */
  #top = 0;
  /** The current position: a node and the index of one of its entries for each level. */
  readonly #path = new Int32Array(LEVELS_MAX);
  readonly #indexes = new Int32Array(LEVELS_MAX);
  #hasPosition = false;
  /** The slot of the greatest key if it was the last one inserted and the path still leads to it, otherwise NONE. */
  #appended: number = NONE;

  constructor(arena: Arena, keys: KeyIndex) {
    this.#keys = keys;
    this.#nodes = new OrderNodes(arena, keys);
  }

  /** The memory used by the index, in bytes. */
  get bytes(): number {
    return this.#nodes.bytes;
  }

  /** Adds `slot`, which holds the new key `key[start, end)`. */
  insert(slot: number, key: Uint8Array, start: number, end: number): void {
    const nodes = this.#nodes;
    let isGreatest = this.#appended !== NONE && nodes.compare(key, start, end, this.#appended, 0) > 0;
    if (!isGreatest) {
      if (this.#root === NONE) this.#root = nodes.allocate(LEAF_STRIDE);
      this.#descend(key, start, end);
      isGreatest = this.#isAtEnd();
    }
    const leaf = this.#path[0] as number;
    const index = (this.#indexes[0] as number) + 1;
    nodes.insertKey(leaf, index, slot, key, start, end);
    this.#indexes[0] = index;
    this.#hasPosition = false;
    this.#appended = isGreatest ? slot : NONE;
    if (index === 0) this.#updateSeparators(0);
    if (nodes.count(leaf) === NODE_ENTRIES_MAX) this.#splitFullNodes(isGreatest);
  }

  /** Removes `slot`, whose key must still be readable. */
  remove(slot: number): void {
    const nodes = this.#nodes;
    const start = this.#keys.keyOffset(slot);
    this.#descend(this.#keys.keyChunk(slot), start, start + this.#keys.keyLength(slot));
    assert(this.#current() === slot, 'key is missing from the ordered index');
    this.#hasPosition = false;
    for (let level = 0; level <= this.#top; level++) {
      const node = this.#path[level] as number;
      nodes.remove(node, strideOf(level), this.#indexes[level] as number, 1);
      if (nodes.count(node) > 0 && this.#indexes[level] === 0) this.#updateSeparators(level);
      if (level < this.#top && nodes.count(node) > 0 && nodes.count(node) < SPARSE_ENTRIES) this.#rebalance(level);
      if (nodes.count(node) > 0) break;
      nodes.free(node);
      if (level === this.#top) this.#root = NONE;
    }
    while (this.#top > 0 && nodes.count(this.#root) === 1) {
      const root = this.#root;
      this.#root = nodes.child(root, 0);
      this.#top--;
      nodes.free(root);
    }
  }

  /** Removes all slots and frees all nodes. */
  clear(): void {
    if (this.#root !== NONE) this.#nodes.freeTree(this.#root, this.#top);
    this.#root = NONE;
    this.#top = 0;
    this.#hasPosition = false;
    this.#appended = NONE;
  }

  seek(key: Uint8Array, start: number, end: number): number {
    if (this.#root === NONE) return NONE;
    this.#descend(key, start, end);
    return this.#isAt(key, start, end) ? this.#current() : this.next();
  }

  seekBefore(key: Uint8Array, start: number, end: number): number {
    if (this.#root === NONE) return NONE;
    this.#descend(key, start, end);
    return this.#indexes[0] === NONE || this.#isAt(key, start, end) ? this.previous() : this.#current();
  }

  seekLast(): number {
    if (this.#root === NONE) return NONE;
    this.#resetPosition();
    this.#indexes[this.#top] = this.#nodes.count(this.#root) - 1;
    return this.#descendEdge(this.#top, true);
  }

  next(): number {
    assert(this.#hasPosition, 'the key cursor has no position');
    for (let level = 0; level <= this.#top; level++) {
      const index = (this.#indexes[level] as number) + 1;
      if (index === this.#nodes.count(this.#path[level] as number)) continue;
      this.#indexes[level] = index;
      return this.#descendEdge(level, false);
    }
    this.#hasPosition = false;
    return NONE;
  }

  previous(): number {
    assert(this.#hasPosition, 'the key cursor has no position');
    for (let level = 0; level <= this.#top; level++) {
      const index = (this.#indexes[level] as number) - 1;
      if (index < 0) continue;
      this.#indexes[level] = index;
      return this.#descendEdge(level, true);
    }
    this.#hasPosition = false;
    return NONE;
  }

  #current(): number {
    return this.#nodes.slot(this.#path[0] as number, LEAF_STRIDE, this.#indexes[0] as number);
  }

  #isAt(key: Uint8Array, start: number, end: number): boolean {
    return this.#indexes[0] !== NONE && this.#nodes.compare(key, start, end, this.#current(), 0) === 0;
  }

  #isAtEnd(): boolean {
    for (let level = 0; level <= this.#top; level++) {
      if (this.#indexes[level] !== this.#nodes.count(this.#path[level] as number) - 1) return false;
    }
    return true;
  }

  #resetPosition(): void {
    this.#path[this.#top] = this.#root;
    this.#hasPosition = true;
    this.#appended = NONE;
  }

  /** Moves to the last key that is not greater than `key[start, end)`, or to index -1 of the first leaf. */
  #descend(key: Uint8Array, start: number, end: number): void {
    const nodes = this.#nodes;
    let node = this.#root;
    this.#resetPosition();
    if (nodes.count(node) === 0 || nodes.compare(key, start, end, nodes.slot(node, strideOf(this.#top), 0), 0) < 0) {
      this.#indexes[this.#top] = 0;
      this.#descendEdge(this.#top, false);
      this.#indexes[0] = NONE;
      return;
    }
    for (let level = this.#top; ; level--) {
      const index = nodes.search(node, strideOf(level), key, start, end);
      this.#indexes[level] = index;
      if (level === 0) return;
      node = nodes.child(node, index);
      this.#path[level - 1] = node;
    }
  }

  /** Moves to the first or last key below the current entry of level `from`, and returns its slot. */
  #descendEdge(from: number, toLast: boolean): number {
    for (let level = from; level > 0; level--) {
      const child = this.#nodes.child(this.#path[level] as number, this.#indexes[level] as number);
      this.#path[level - 1] = child;
      this.#indexes[level - 1] = toLast ? this.#nodes.count(child) - 1 : 0;
    }
    return this.#current();
  }

  /** Updates the ancestors of the current node of level `changed`, whose smallest key has changed. */
  #updateSeparators(changed: number): void {
    for (let level = changed + 1; level <= this.#top; level++) {
      this.#nodes.updateSeparator(this.#path[level] as number, this.#indexes[level] as number);
      if (this.#indexes[level] !== 0) return;
    }
  }

  /** Frees an entry in the current leaf, which is full, and in each ancestor that becomes full as a result. */
  #splitFullNodes(isAscending: boolean): void {
    const nodes = this.#nodes;
    this.#appended = NONE;
    for (let level = 0; nodes.count(this.#path[level] as number) === NODE_ENTRIES_MAX; level++) {
      if (level === this.#top) this.#addRoot();
      else if (!isAscending && (this.#shareWith(level, -1) || this.#shareWith(level, 1))) return;
      const right = nodes.allocate(strideOf(level));
      nodes.moveRight(this.#path[level] as number, right, strideOf(level), isAscending ? 1 : NODE_ENTRIES_MAX >> 1);
      nodes.insertChild(this.#path[level + 1] as number, (this.#indexes[level + 1] as number) + 1, right);
    }
  }

  #addRoot(): void {
    const root = this.#nodes.allocate(BRANCH_STRIDE);
    this.#nodes.insertChild(root, 0, this.#root);
    this.#root = root;
    this.#top++;
    this.#path[this.#top] = root;
    this.#indexes[this.#top] = 0;
  }

  /** Moves entries from a full node to its left (-1) or right (1) sibling. Returns false if that has too many. */
  #shareWith(level: number, side: number): boolean {
    const count = this.#siblingCount(level, side);
    if (count === NONE || count > SHARING_ENTRIES_MAX) return false;
    this.#transfer(level, 0, side, (NODE_ENTRIES_MAX - count) >> 1);
    return true;
  }

  /** Empties a sparse node into its siblings if they have the space. Otherwise refills it from the fuller one. */
  #rebalance(level: number): void {
    const count = this.#nodes.count(this.#path[level] as number);
    const left = this.#siblingCount(level, -1);
    const right = this.#siblingCount(level, 1);
    if (count <= spaceIn(left) + spaceIn(right)) {
      const toLeft = Math.min(count, spaceIn(left));
      this.#transfer(level, 0, -1, toLeft);
      this.#transfer(level, 0, 1, count - toLeft);
    } else {
      this.#transfer(level, left > right ? -1 : 1, 0, (Math.max(left, right) - count) >> 1);
    }
  }

  /** Returns the number of entries in the left (-1) or right (1) sibling of the current node, or NONE. */
  #siblingCount(level: number, side: number): number {
    const parent = this.#path[level + 1] as number;
    const index = (this.#indexes[level + 1] as number) + side;
    if (index < 0 || index === this.#nodes.count(parent)) return NONE;
    return this.#nodes.count(this.#nodes.child(parent, index));
  }

  /** Moves up to `count` entries between adjacent nodes, which are given as offsets from the current node. */
  #transfer(level: number, from: number, to: number, count: number): void {
    if (count <= 0) return;
    const nodes = this.#nodes;
    const parent = this.#path[level + 1] as number;
    const index = this.#indexes[level + 1] as number;
    const source = nodes.child(parent, index + from);
    const target = nodes.child(parent, index + to);
    if (to < from) nodes.moveLeft(source, target, strideOf(level), count);
    else nodes.moveRight(source, target, strideOf(level), count);
    const right = index + Math.max(from, to);
    if (nodes.count(nodes.child(parent, right)) > 0) nodes.updateSeparator(parent, right);
  }
}

function strideOf(level: number): number {
  return level === 0 ? LEAF_STRIDE : BRANCH_STRIDE;
}

/** Returns how many entries a sibling with `count` entries can take from a dissolved node. */
function spaceIn(count: number): number {
  return count === NONE ? 0 : Math.max(0, MERGED_ENTRIES_MAX - count);
}
