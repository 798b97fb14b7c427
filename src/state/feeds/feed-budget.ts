/**
 * Limits the memory of all feed buffers on a node, by evicting from the largest buffers first (C9). If several users
 * have feeds, it evicts from users who hold at least an equal share of the memory (C32).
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
  /** The buffers of each owner that has any. */
  readonly #byOwner: Map<number, Buffers> = new Map();
  /** The owner's buffers from which chunks were last evicted. */
  #shrinking: Buffers | null = null;

  constructor(bytesMax: number = BUFFER_BYTES_MAX) {
    this.bytesMax = bytesMax;
  }

  /** Records that the buffer of `feed` no longer has `previousBytes`, and evicts chunks of any feed if necessary. */
  onResized(feed: Feed, previousBytes: number): void {
    this.#count(feed, previousBytes);
    while (this.bytes > this.bytesMax) {
      const victim = this.#findVictim();
      const { bytes } = victim;
      victim.evictOldest();
      this.#count(victim, bytes);
    }
  }

  #count(feed: Feed, previousBytes: number): void {
    if (feed.bytes === previousBytes) return;
    const buffers = this.#byOwner.get(feed.owner) ?? new Buffers();
    if (buffers.bytes === 0) this.#byOwner.set(feed.owner, buffers);
    buffers.move(feed, previousBytes);
    if (buffers.bytes === 0) this.#byOwner.delete(feed.owner);
    this.bytes += feed.bytes - previousBytes;
  }

  #findVictim(): Feed {
    const equalShare = this.bytes / this.#byOwner.size;
    const sparedBytesMax = this.bytesMax * SPARED_SHARE_MAX;
    const recentAfter = this.ticks - RECENT_TICKS;
    if (this.#shrinking === null || this.#shrinking.bytes < equalShare) this.#shrinking = this.#findLargestOwner();
    const buffers = this.#shrinking;
    let feed = buffers.findUnspared(recentAfter, sparedBytesMax);
    if (feed !== null || buffers.bytes > sparedBytesMax) return feed ?? buffers.largest;
    // Among many users, one large value exceeds an equal share, so the old chunks of any user are evicted before it.
    for (const other of this.#byOwner.values()) {
      feed = other.findUnspared(recentAfter, sparedBytesMax);
      if (feed !== null) return feed;
    }
    this.#shrinking = this.#findLargestOwner();
    return this.#shrinking.largest;
  }

  #findLargestOwner(): Buffers {
    let largest: Buffers | null = null;
    for (const buffers of this.#byOwner.values()) if (buffers.bytes > (largest?.bytes ?? 0)) largest = buffers;
    return largest as Buffers;
  }
}

/** The feeds of one owner that have a buffer. */
class Buffers {
  bytes = 0;
  /**
   * The ends of a linked list for each size class, which holds the feeds whose size has that many binary digits. Within
   * a class, the feed whose size has been unchanged for longest is evicted first.
   */
  readonly #oldest: (Feed | null)[] = new Array(SIZE_CLASSES).fill(null);
  readonly #newest: (Feed | null)[] = new Array(SIZE_CLASSES).fill(null);

  /** A feed of the largest size class. `bytes` must not be 0. */
  get largest(): Feed {
    return this.#oldest.findLast(isFeed) as Feed;
  }

  /** Returns the largest feed whose oldest chunk need not be spared, or null if it finds none. */
  findUnspared(recentAfter: number, sparedBytesMax: number): Feed | null {
    for (let sizeClass = SIZE_CLASSES - 1; sizeClass > 0; sizeClass -= 1) {
      for (let count = 0; count < CANDIDATES_MAX; count += 1) {
        const feed = this.#oldest[sizeClass] ?? null;
        if (feed === null) break;
        if ((feed.chunks?.[0]?.writtenAt ?? 0) <= recentAfter || feed.bytes > sparedBytesMax) return feed;
        if (feed.newer === null) break;
        this.move(feed, feed.bytes);
      }
    }
    return null;
  }

  move(feed: Feed, previousBytes: number): void {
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
