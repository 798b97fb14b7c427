/**
 * Limits the memory of all feed buffers on a node, by evicting from the largest buffers first (C9).
 *
 * With many feeds, the budget is normally full of changes that were delivered long ago, and a single large value can
 * make a buffer the largest. Recent chunks are therefore spared, so that watchers have time to fetch them.
 */
import type { Feed } from './feed.ts';

const BUFFER_BYTES_MAX: number = 64 * 1024 * 1024;
const SIZE_CLASSES = 33;
/** A chunk is recent for this many ticks, which is about 3 s and so covers a failover. */
export const RECENT_TICKS = 30;
/** A buffer with more than this share of the budget is never spared, so a flood cannot displace the other buffers. */
const SPARED_SHARE_MAX: number = 1 / 16;
/** The number of feeds per size class that one eviction examines. */
const CANDIDATES_MAX = 16;

/** Returns the limit for a node's feed buffers, given its --max-memory, where 0 means no limit. */
export function feedBytesFor(memoryBytesMax: number): number {
  return memoryBytesMax === 0 ? BUFFER_BYTES_MAX : Math.min(BUFFER_BYTES_MAX, memoryBytesMax / 32);
}

export class FeedBudget {
  bytes = 0;
  bytesMax: number;
  /** The node increments this on every tick. */
  ticks = 0;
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
      const victim = this.#findVictim() ?? (this.#oldest.findLast(isFeed) as Feed);
      const { bytes } = victim;
      victim.evictOldest();
      this.#move(victim, bytes);
    }
  }

  /** Returns the largest feed whose oldest chunk need not be spared, or null if it finds none. */
  #findVictim(): Feed | null {
    for (let sizeClass = SIZE_CLASSES - 1; sizeClass > 0; sizeClass -= 1) {
      for (let count = 0; count < CANDIDATES_MAX; count += 1) {
        const feed = this.#oldest[sizeClass] ?? null;
        if (feed === null) break;
        const isRecent = this.ticks - (feed.chunks?.[0]?.writtenAt ?? 0) < RECENT_TICKS;
        if (!isRecent || feed.bytes > this.bytesMax * SPARED_SHARE_MAX) return feed;
        if (feed.newer === null) break;
        this.#move(feed, feed.bytes);
      }
    }
    return null;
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
