/**
 * Finds the feeds whose prefix matches a key or channel, without allocating (C8). The feeds are sorted by their
 * prefixes, and each links to the feed with the longest shorter prefix that matches its own. A prefix of a key sorts
 * before the key, and is also a prefix of everything between the two, so a binary search and these links find all.
 */
import type { Feed } from './feed.ts';
import type { RangeMap } from './range-map.ts';

export class PrefixIndex {
  readonly #ranges: RangeMap<Feed>;
  readonly #sorted: Feed[] = [];

  constructor(ranges: RangeMap<Feed>) {
    this.#ranges = ranges;
  }

  /** Returns the feed with the longest prefix of `name[start, end)`. The other matches follow through `parent`. */
  longestMatch(name: Uint8Array, start: number, end: number): Feed | null {
    const ranges = this.#ranges;
    let feed = this.#lastUpTo(name, start, end);
    if (feed === null) return null;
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
    const count = this.#countUpTo(name, start, end, false);
    return count === 0 ? null : (this.#sorted[count - 1] as Feed);
  }

  /** Adds a feed whose prefix is in the range map. */
  add(feed: Feed): void {
    const prefix = this.#ranges.rangeAt(feed.id);
    const index = this.#countUpTo(prefix, 0, prefix.length, false);
    feed.parent = this.longestMatch(prefix, 0, prefix.length);
    this.#moveChildren(prefix, index, feed.parent, feed);
    this.#sorted.splice(index, 0, feed);
  }

  /** Removes a feed whose prefix is still in the range map. */
  remove(feed: Feed): void {
    const prefix = this.#ranges.rangeAt(feed.id);
    const next = this.#countUpTo(prefix, 0, prefix.length, false);
    this.#moveChildren(prefix, next, feed, feed.parent);
    this.#sorted.splice(next - 1, 1);
  }

  /** Replaces the parent `from` with `to` in the feeds that extend `prefix`, which start at the index `first`. */
  #moveChildren(prefix: Uint8Array, first: number, from: Feed | null, to: Feed | null): void {
    const end = this.#countUpTo(prefix, 0, prefix.length, true);
    for (let index = first; index < end; index += 1) {
      const feed = this.#sorted[index] as Feed;
      if (feed.parent === from) feed.parent = to;
    }
  }

  /** Counts the prefixes that do not sort after `name[start, end)`, and optionally those that start with it. */
  #countUpTo(name: Uint8Array, start: number, end: number, includesLonger: boolean): number {
    const ranges = this.#ranges;
    let low = 0;
    for (let high = this.#sorted.length; low < high; ) {
      const middle = (low + high) >>> 1;
      const { id } = this.#sorted[middle] as Feed;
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
