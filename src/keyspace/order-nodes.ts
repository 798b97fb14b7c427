/**
 * The nodes of the ordered key index (key-order.ts). A node is an arena block of 32-bit words:
 *
 *     leaf    [count][prefix length] [head, slot] …            512 bytes
 *     branch  [count][prefix length] [head, slot, child] …     768 bytes; the slot is the child's smallest key
 *
 * A node stores no keys, so its size does not depend on their length. Reading a key through its slot costs two cache
 * misses, which the heads avoid: all keys of a node start with the same `prefix length` bytes, and a head caches the
 * next four, padded with zeros. A search reads a key only if its head equals that of the search key.
 *
 * Methods take a node's `stride`, the number of words per entry.
 */

import { type Arena, blockBytes } from '../base/arena.ts';
import type { KeyIndex } from '../base/key-index.ts';

export const NODE_ENTRIES_MAX = 63;
export const LEAF_STRIDE = 2;
export const BRANCH_STRIDE = 3;

const COUNT = 0;
const PREFIX_LENGTH = 1;
const ENTRIES = 2;
const SLOT = 1;
const CHILD = 2;

/** The number of leaf entries in a cache line. */
const SAMPLE_STEP = 8;

/** The number of equal neighbouring heads that a node tolerates before it extends its prefix. */
const TIES_MAX = 1;

const HEAD_BYTES = 4;
/** Heads are stored with the top bit inverted, so that their order as signed integers is the order of their bytes. */
const SIGN = 1 << 31;

export class OrderNodes {
  /** The total size of the allocated nodes. */
  bytes = 0;
  /** The number of leading bytes that the search key shares with the key that `compare` or `search` last selected. */
  matched = 0;
  readonly #arena: Arena;
  readonly #keys: KeyIndex;

  constructor(arena: Arena, keys: KeyIndex) {
    this.#arena = arena;
    this.#keys = keys;
  }

  /** Allocates an empty node. */
  allocate(stride: number): number {
    const node = this.#arena.allocate(nodeBytes(stride));
    this.#arena.words(node)[this.#start(node) + COUNT] = 0;
    this.bytes += nodeBytes(stride);
    this.#arena.orderBytes += nodeBytes(stride);
    return node;
  }

  free(node: number): void {
    this.bytes -= this.#arena.capacity(node);
    this.#arena.orderBytes -= this.#arena.capacity(node);
    this.#arena.free(node);
  }

  /** Frees all nodes, given the root and its level. */
  freeTree(root: number, level: number): void {
    this.#arena.orderBytes -= this.bytes;
    this.#arena.discard(this.#postOrder(root, level), this.bytes);
    this.bytes = 0;
  }

  *#postOrder(node: number, level: number): Generator<number> {
    const children = level === 0 ? 0 : this.count(node);
    for (let index = 0; index < children; index++) yield* this.#postOrder(this.child(node, index), level - 1);
    yield node;
  }

  count(node: number): number {
    return this.#arena.words(node)[this.#start(node) + COUNT] as number;
  }

  slot(node: number, stride: number, index: number): number {
    return this.#arena.words(node)[this.#start(node) + ENTRIES + index * stride + SLOT] as number;
  }

  child(branch: number, index: number): number {
    return this.#arena.words(branch)[this.#start(branch) + ENTRIES + index * BRANCH_STRIDE + CHILD] as number;
  }

  /**
   * Compares `key[start, end)` with the key in `slot`, given that their first `known` bytes are equal. Returns a
   * negative number, zero or a positive number, and sets `matched`.
   */
  compare(key: Uint8Array, start: number, end: number, slot: number, known: number): number {
    const other = this.#keys.locateKey(slot);
    const offset = this.#keys.keyStart;
    const length = this.#keys.keyEnd - offset;
    const shorter = Math.min(length, end - start);
    let at = known;
    while (at < shorter && key[start + at] === other[offset + at]) at++;
    this.matched = at;
    return at < shorter ? (key[start + at] as number) - (other[offset + at] as number) : end - start - length;
  }

  /**
   * Returns the index of the last entry that is not greater than `key[start, end)`. The key must not be less than the
   * node's first entry, and `matched` must refer to that entry. Afterwards `matched` refers to the returned entry,
   * which is the first entry of its child, so a descent never has to read a node's prefix.
   */
  search(node: number, stride: number, key: Uint8Array, start: number, end: number): number {
    const words = this.#arena.words(node);
    const at = this.#start(node);
    const prefixLength = words[at + PREFIX_LENGTH] as number;
    let high = words[at + COUNT] as number;
    if (this.matched < prefixLength) return high - 1;
    const head = headOf(key, start + prefixLength, end);
    // Sample one head per cache line first. Unlike the steps of a binary search, these reads do not depend on each other
    // and need no branches, so their cache misses overlap.
    let less = 0;
    let notGreater = 0;
    for (let index = SAMPLE_STEP; index < high; index += SAMPLE_STEP) {
      const other = words[at + ENTRIES + index * stride] as number;
      less += Number(other < head);
      notGreater += Number(other <= head);
    }
    let low = less * SAMPLE_STEP;
    high = Math.min(high, (notGreater + 1) * SAMPLE_STEP);
    let matchedLow = this.matched;
    let matchedHigh = prefixLength;
    while (high - low > 1) {
      const middle = (low + high) >> 1;
      const entry = at + ENTRIES + middle * stride;
      const other = words[entry] as number;
      if (other < head) {
        low = middle;
      } else if (other > head) {
        high = middle;
      } else {
        // Every key between the bounds shares with the search key at least as much as both bounds do.
        const known = Math.min(matchedLow, matchedHigh);
        const order = this.compare(key, start, end, words[entry + SLOT] as number, known);
        const { matched } = this;
        if (order < 0) {
          high = middle;
          matchedHigh = matched;
        } else {
          low = middle;
          matchedLow = matched;
        }
      }
    }
    const difference = (words[at + ENTRIES + low * stride] as number) ^ head;
    this.matched = difference === 0 ? matchedLow : prefixLength + (Math.clz32(difference) >> 3);
    return low;
  }

  /** Inserts `key[start, end)` into a leaf that is not full. `matched` must refer to one of its entries, if any. */
  insertKey(leaf: number, index: number, slot: number, key: Uint8Array, start: number, end: number): void {
    const words = this.#arena.words(leaf);
    const at = this.#start(leaf);
    if (words[at + COUNT] === 0) words[at + PREFIX_LENGTH] = end - start;
    else if (this.matched < (words[at + PREFIX_LENGTH] as number)) this.#shortenPrefix(leaf, LEAF_STRIDE, this.matched);
    this.#openGap(leaf, LEAF_STRIDE, index, 1);
    const entry = at + ENTRIES + index * LEAF_STRIDE;
    words[entry] = headOf(key, start + (words[at + PREFIX_LENGTH] as number), end);
    words[entry + SLOT] = slot;
  }

  /** Inserts a child that is not empty into a branch that is not full. */
  insertChild(branch: number, index: number, child: number): void {
    const slot = this.#firstSlot(child);
    const words = this.#arena.words(branch);
    const at = this.#start(branch);
    if (words[at + COUNT] === 0) words[at + PREFIX_LENGTH] = this.#keys.keyLength(slot);
    else this.#fitPrefix(branch, BRANCH_STRIDE, slot);
    this.#openGap(branch, BRANCH_STRIDE, index, 1);
    words[at + ENTRIES + index * BRANCH_STRIDE + CHILD] = child;
    this.#setSeparator(branch, index, slot);
  }

  /** Updates an entry of a branch after the smallest key of its child has changed. */
  updateSeparator(branch: number, index: number): void {
    const slot = this.#firstSlot(this.child(branch, index));
    this.#fitPrefix(branch, BRANCH_STRIDE, slot);
    this.#setSeparator(branch, index, slot);
  }

  /** Removes `count` entries, starting at `index`. */
  remove(node: number, stride: number, index: number, count: number): void {
    const words = this.#arena.words(node);
    const at = this.#start(node);
    const before = words[at + COUNT] as number;
    const entry = at + ENTRIES + index * stride;
    if (index + count < before) words.copyWithin(entry, entry + count * stride, at + ENTRIES + before * stride);
    words[at + COUNT] = before - count;
  }

  /** Moves the first `count` entries of `from` to the end of its left sibling `to`. */
  moveLeft(from: number, to: number, stride: number, count: number): void {
    this.#move(from, 0, to, this.count(to), stride, count);
  }

  /** Moves the last `count` entries of `from` to the start of its right sibling `to`, which may be empty. */
  moveRight(from: number, to: number, stride: number, count: number): void {
    this.#move(from, this.count(from) - count, to, 0, stride, count);
  }

  #move(from: number, fromIndex: number, to: number, toIndex: number, stride: number, count: number): void {
    const source = this.#arena.words(from);
    const target = this.#arena.words(to);
    const sourcePrefix = source[this.#start(from) + PREFIX_LENGTH] as number;
    const prefixAt = this.#start(to) + PREFIX_LENGTH;
    if (this.count(to) === 0) target[prefixAt] = sourcePrefix;
    else this.#fitPrefix(to, stride, this.#firstSlot(from));
    if (sourcePrefix < (target[prefixAt] as number)) this.#shortenPrefix(to, stride, sourcePrefix);
    this.#openGap(to, stride, toIndex, count);
    const sourceAt = this.#start(from) + ENTRIES + fromIndex * stride;
    const targetAt = this.#start(to) + ENTRIES + toIndex * stride;
    for (let word = 0; word < count * stride; word++) target[targetAt + word] = source[sourceAt + word] as number;
    this.#shiftHeads(target, targetAt, stride, count, sourcePrefix, target[prefixAt] as number);
    this.remove(from, stride, fromIndex, count);
    this.#extendPrefix(from, stride);
    this.#extendPrefix(to, stride);
  }

  #start(node: number): number {
    return this.#arena.offset(node) >> 2;
  }

  #firstSlot(node: number): number {
    return this.slot(node, 0, 0);
  }

  #openGap(node: number, stride: number, index: number, count: number): void {
    const words = this.#arena.words(node);
    const at = this.#start(node);
    const before = words[at + COUNT] as number;
    const entry = at + ENTRIES + index * stride;
    if (index < before) words.copyWithin(entry + count * stride, entry, at + ENTRIES + before * stride);
    words[at + COUNT] = before + count;
  }

  #setSeparator(branch: number, index: number, slot: number): void {
    const words = this.#arena.words(branch);
    const at = this.#start(branch);
    const entry = at + ENTRIES + index * BRANCH_STRIDE;
    words[entry] = this.#headOfSlot(slot, words[at + PREFIX_LENGTH] as number);
    words[entry + SLOT] = slot;
  }

  /** Shortens the prefix of a node that is not empty until the key in `slot` starts with it. */
  #fitPrefix(node: number, stride: number, slot: number): void {
    const shared = this.#sharedLength(slot, this.#firstSlot(node), 0);
    const prefixLength = this.#arena.words(node)[this.#start(node) + PREFIX_LENGTH] as number;
    if (shared < prefixLength) this.#shortenPrefix(node, stride, shared);
  }

  #shortenPrefix(node: number, stride: number, length: number): void {
    const words = this.#arena.words(node);
    const at = this.#start(node);
    const before = words[at + PREFIX_LENGTH] as number;
    this.#shiftHeads(words, at + ENTRIES, stride, words[at + COUNT] as number, before, length);
    words[at + PREFIX_LENGTH] = length;
  }

  /**
   * Converts the heads of `count` entries to a shorter prefix. The bytes that move into the heads come from the old
   * prefix and are the same for all entries, so only one key is read.
   */
  #shiftHeads(words: Int32Array, first: number, stride: number, count: number, before: number, after: number): void {
    if (after === before) return;
    const bits = 8 * Math.min(before - after, HEAD_BYTES);
    const leading = this.#headOfSlot(words[first + SLOT] as number, after) & (-1 << (32 - bits));
    for (let entry = first; entry < first + count * stride; entry += stride) {
      words[entry] = bits === 32 ? leading : leading | (((words[entry] as number) ^ SIGN) >>> bits);
    }
  }

  /**
   * Extends the prefix as far as possible. That reads every key, so it is done only if some heads are equal or the node
   * has one entry. A node that ascending keys fill starts with one entry, and so never needs another extension.
   */
  #extendPrefix(node: number, stride: number): void {
    const words = this.#arena.words(node);
    const at = this.#start(node);
    const first = at + ENTRIES;
    const last = first + ((words[at + COUNT] as number) - 1) * stride;
    let ties = 0;
    for (let entry = first; entry < last; entry += stride) ties += Number(words[entry] === words[entry + stride]);
    if (ties <= TIES_MAX && first !== last) return;
    const before = words[at + PREFIX_LENGTH] as number;
    const length = this.#sharedLength(words[first + SLOT] as number, words[last + SLOT] as number, before);
    if (length === before) return;
    words[at + PREFIX_LENGTH] = length;
    // This loop is short enough for the processor to overlap its cache misses, which the next one then avoids.
    for (let entry = first; entry <= last; entry += stride) {
      words[entry] = this.#keys.keyLength(words[entry + SLOT] as number);
    }
    for (let entry = first; entry <= last; entry += stride) {
      words[entry] = this.#headOfSlot(words[entry + SLOT] as number, length);
    }
  }

  #sharedLength(slot: number, other: number, known: number): number {
    const key = this.#keys.locateKey(slot);
    this.compare(key, this.#keys.keyStart, this.#keys.keyEnd, other, known);
    return this.matched;
  }

  #headOfSlot(slot: number, prefixLength: number): number {
    const key = this.#keys.locateKey(slot);
    return headOf(key, this.#keys.keyStart + prefixLength, this.#keys.keyEnd);
  }
}

/** Returns the size of a node's arena block. */
function nodeBytes(stride: number): number {
  return blockBytes(4 * (ENTRIES + NODE_ENTRIES_MAX * stride));
}

/** Short keys take the same path as others, because the first use of a rare path makes V8 recompile all callers. */
function headOf(key: Uint8Array, start: number, end: number): number {
  let head = 0;
  for (let at = start; at < start + HEAD_BYTES; at++) head = (head << 8) | (at < end ? (key[at] as number) : 0);
  return head ^ SIGN;
}
