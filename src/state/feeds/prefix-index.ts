/**
 * Finds the feeds whose prefix matches a key or channel, without allocating (C8). The feeds are sorted by their
 * prefixes, and each links to the feed with the longest shorter prefix that matches its own. A prefix of a key sorts
 * before the key, and is also a prefix of everything between the two, so a binary search and these links find all.
 */
import type { Feed } from './feed.ts';
import type { RangeMap } from './range-map.ts';

export class PrefixIndex {
  readonly #ranges: RangeMap<Feed>;
  /** The IDs of the feeds. Inserting into an array of objects would be several times slower during garbage collection. */
  #sorted: Int32Array = new Int32Array(0);
  #size = 0;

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
    return this.#feedAt(this.#countUpTo(name, start, end, false) - 1);
  }

  #feedAt(index: number): Feed | null {
    return index < 0 || index >= this.#size ? null : this.#ranges.at(this.#sorted[index] as number);
  }

  /** Adds a feed whose prefix is in the range map. */
  add(feed: Feed): void {
    const prefix = this.#ranges.rangeAt(feed.id);
    const index = this.#countUpTo(prefix, 0, prefix.length, false);
    feed.parent = this.#longestMatchFrom(this.#feedAt(index - 1), prefix, 0, prefix.length);
    this.#moveChildren(prefix, index, feed.parent, feed);
    if (this.#size === this.#sorted.length) {
      const larger = new Int32Array(Math.max(4, 2 * this.#size));
      larger.set(this.#sorted);
      this.#sorted = larger;
    }
    this.#sorted.copyWithin(index + 1, index, this.#size);
    this.#sorted[index] = feed.id;
    this.#size += 1;
  }

  /** Removes a feed whose prefix is still in the range map. */
  remove(feed: Feed): void {
    const prefix = this.#ranges.rangeAt(feed.id);
    const next = this.#countUpTo(prefix, 0, prefix.length, false);
    this.#moveChildren(prefix, next, feed, feed.parent);
    this.#sorted.copyWithin(next - 1, next, this.#size);
    this.#size -= 1;
  }

  /** Replaces the parent `from` with `to` in the feeds that extend `prefix`, which start at the index `first`. */
  #moveChildren(prefix: Uint8Array, first: number, from: Feed | null, to: Feed | null): void {
    const next = this.#feedAt(first);
    if (next === null || this.#ranges.commonLength(next.id, prefix, 0, prefix.length) < prefix.length) return;
    const end = this.#countUpTo(prefix, 0, prefix.length, true);
    for (let index = first; index < end; index += 1) {
      const feed = this.#feedAt(index) as Feed;
      if (feed.parent === from) feed.parent = to;
    }
  }

  /** Counts the prefixes that do not sort after `name[start, end)`, and optionally those that start with it. */
  #countUpTo(name: Uint8Array, start: number, end: number, includesLonger: boolean): number {
    const ranges = this.#ranges;
    let low = 0;
    for (let high = this.#size; low < high; ) {
      const middle = (low + high) >>> 1;
      const id = this.#sorted[middle] as number;
      const common = ranges.commonLength(id, name, start, end);
      const isCounted =
        common === ranges.lengthAt(id) ||
        (start + common === end ? includesLonger : ranges.byteAt(id, common) < (name[start + common] as number));
      if (isCounted) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
