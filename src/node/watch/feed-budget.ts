/** Limits the memory of all feed buffers on a node, by evicting from the largest buffers first (C9). */
import type { Feed } from './feed.ts';

const BUFFER_BYTES_MAX: number = 64 * 1024 * 1024;
const SIZE_CLASSES = 33;

/** Returns the limit for a node's feed buffers, given its --max-memory, where 0 means no limit. */
export function feedBytesFor(memoryBytesMax: number): number {
  return memoryBytesMax === 0 ? BUFFER_BYTES_MAX : Math.min(BUFFER_BYTES_MAX, memoryBytesMax / 32);
}

export class FeedBudget {
  bytes = 0;
  bytesMax: number;
  /**
   * The ends of a linked list for each size class, which holds the feeds whose size has that many binary digits. Within
   * a class, the feed whose size has been unchanged for longest is evicted first.
   */
  readonly #oldest: (Feed | null)[] = new Array(SIZE_CLASSES).fill(null);
  readonly #newest: (Feed | null)[] = new Array(SIZE_CLASSES).fill(null);

  constructor(bytesMax: number = BUFFER_BYTES_MAX) {
    this.bytesMax = bytesMax;
  }

  /** Records that the buffer of `feed` no longer has `previousBytes`, and evicts chunks of any feed if necessary. */
  onResized(feed: Feed, previousBytes: number): void {
    this.#move(feed, previousBytes);
    while (this.bytes > this.bytesMax) {
      const largest = this.#oldest.findLast(isFeed) as Feed;
      const { bytes } = largest;
      largest.evictOldest();
      this.#move(largest, bytes);
    }
  }

  #move(feed: Feed, previousBytes: number): void {
    this.bytes += feed.bytes - previousBytes;
    if (previousBytes > 0) this.#unlink(feed, classOf(previousBytes));
    if (feed.bytes > 0) this.#link(feed, classOf(feed.bytes));
  }

  #link(feed: Feed, sizeClass: number): void {
    const newest = this.#newest[sizeClass] ?? null;
    feed.older = newest;
    if (newest === null) this.#oldest[sizeClass] = feed;
    else newest.newer = feed;
    this.#newest[sizeClass] = feed;
  }

  #unlink(feed: Feed, sizeClass: number): void {
    const { older, newer } = feed;
    if (older === null) this.#oldest[sizeClass] = newer;
    else older.newer = newer;
    if (newer === null) this.#newest[sizeClass] = older;
    else newer.older = older;
    feed.older = null;
    feed.newer = null;
  }
}

function classOf(bytes: number): number {
  return 32 - Math.clz32(bytes);
}

function isFeed(feed: Feed | null): boolean {
  return feed !== null;
}
