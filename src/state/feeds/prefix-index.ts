/**
 * Finds the feeds whose prefix matches a key or channel, without allocating (C8). The feeds are sorted by their
 * prefixes, and each links to the feed with the longest shorter prefix that matches its own. A prefix of a key sorts
 * before the key, and is also a prefix of everything between the two, so a binary search and these links find all.
 */
import type { Feed } from './feed.ts';
import type { RangeMap } from './range-map.ts';

const BLOCK_BITS = 9;
/** A block is split when it reaches this size, which bounds the IDs that an insertion or removal moves. */
const BLOCK_SIZE: number = 1 << BLOCK_BITS;

export class PrefixIndex {
  readonly #ranges: RangeMap<Feed>;
  /**
   * The sorted IDs of the feeds, in blocks that are not empty. Each block has `BLOCK_SIZE` indexes, and the unused ones
   * repeat its last ID, so that one binary search covers all blocks.
   */
  readonly #blocks: number[][] = [];
  /** The index after the last feed. */
  #end = 0;

  constructor(ranges: RangeMap<Feed>) {
    this.#ranges = ranges;
  }

  /** Returns the feed with the longest prefix of `name[start, end)`. The other matches follow through `parent`. */
  longestMatch(name: Uint8Array, start: number, end: number): Feed | null {
    return this.#longestMatchFrom(this.#lastUpTo(name, start, end), name, start, end);
  }

  /** Like `longestMatch`, given the `last` feed that does not sort after the name. */
  #longestMatchFrom(last: Feed | null, name: Uint8Array, start: number, end: number): Feed | null {
    if (last === null) return null;
    const ranges = this.#ranges;
    let feed: Feed | null = last;
    let common = ranges.commonLength(feed.id, name, start, end);
    if (feed.parent !== null && ranges.lengthAt(feed.parent.id) > common) {
      // A second search skips the nested prefixes of a neighbouring range, which may be another user's and very many.
      feed = this.#lastUpTo(name, start, start + common);
      if (feed !== null) common = ranges.commonLength(feed.id, name, start, end);
    }
    while (feed !== null && ranges.lengthAt(feed.id) > common) feed = feed.parent;
    return feed;
  }

  #lastUpTo(name: Uint8Array, start: number, end: number): Feed | null {
    return this.#feedAt(this.#indexAfter(name, start, end, false) - 1);
  }

  #feedAt(index: number): Feed | null {
    return index < 0 || index >= this.#end ? null : this.#ranges.at(this.#idAt(index));
  }

  #idAt(index: number): number {
    const block = this.#blocks[index >> BLOCK_BITS] as number[];
    return block[Math.min(index % BLOCK_SIZE, block.length - 1)] as number;
  }

  /** Adds a feed whose prefix is in the range map. */
  add(feed: Feed): void {
    const prefix = this.#ranges.rangeAt(feed.id);
    const index = this.#indexAfter(prefix, 0, prefix.length, false);
    feed.parent = this.#longestMatchFrom(this.#feedAt(index - 1), prefix, 0, prefix.length);
    this.#moveChildren(prefix, index, feed.parent, feed);
    if (this.#end === 0) this.#blocks.push([]);
    this.#blocks[index >> BLOCK_BITS]?.splice(index % BLOCK_SIZE, 0, feed.id);
    this.#onResized(index >> BLOCK_BITS);
  }

  /** Removes a feed whose prefix is still in the range map. */
  remove(feed: Feed): void {
    const prefix = this.#ranges.rangeAt(feed.id);
    const next = this.#indexAfter(prefix, 0, prefix.length, false);
    this.#moveChildren(prefix, next, feed, feed.parent);
    const at = (next - 1) >> BLOCK_BITS;
    const block = this.#blocks[at] as number[];
    block.splice(block.indexOf(feed.id), 1);
    this.#onResized(at);
  }

  /** Splits the block number `at` if it is full, and removes it if it is empty. */
  #onResized(at: number): void {
    const blocks = this.#blocks;
    const block = blocks[at] as number[];
    if (block.length === BLOCK_SIZE) blocks.splice(at + 1, 0, block.splice(BLOCK_SIZE / 2));
    else if (block.length === 0) blocks.splice(at, 1);
    const last = blocks.at(-1);
    this.#end = last === undefined ? 0 : (blocks.length - 1) * BLOCK_SIZE + last.length;
  }

  /** Replaces the parent `from` with `to` in the feeds that extend `prefix`, which start at the index `first`. */
  #moveChildren(prefix: Uint8Array, first: number, from: Feed | null, to: Feed | null): void {
    const next = this.#feedAt(first);
    if (next === null || this.#ranges.commonLength(next.id, prefix, 0, prefix.length) < prefix.length) return;
    const end = this.#indexAfter(prefix, 0, prefix.length, true);
    for (let index = first; index < end; index += 1) {
      const feed = this.#feedAt(index) as Feed;
      if (feed.parent === from) feed.parent = to;
      if (feed.id === this.#blocks[index >> BLOCK_BITS]?.at(-1)) index |= BLOCK_SIZE - 1; // Skips the unused indexes.
    }
  }

  /** Returns the index after the prefixes up to `name[start, end)`, and optionally after those that start with it. */
  #indexAfter(name: Uint8Array, start: number, end: number, includesLonger: boolean): number {
    const ranges = this.#ranges;
    let low = 0;
    for (let high = this.#end; low < high;) {
      const middle = (low + high) >>> 1;
      const id = this.#idAt(middle);
      const common = ranges.commonLength(id, name, start, end);
      const isBefore =
        common === ranges.lengthAt(id) ||
        (start + common === end ? includesLonger : ranges.byteAt(id, common) < (name[start + common] as number));
      if (isBefore) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
