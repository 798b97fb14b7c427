/**
 * The feeds of one partition. Every replica registers them from log entries and fills them as it applies changes, so a
 * failover loses no event (C7, C8). Keys and channels have separate feeds (C31). A table without feeds of keys does
 * not listen to changes, so it costs writes nothing.
 */

import type { Arena } from '../../base/arena.ts';
import { copyBytes, readU32, writeU16, writeU32 } from '../../base/bytes.ts';
import { NO_USER } from '../../base/shares.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import * as codec from '../../protocol/poll-codec.ts';
import { RangeKind } from '../../protocol/poll-codec.ts';
import { FEED_HAS_OWNER, FEED_KIND, FEED_RANGE, FeedAction, feedOwnerBytes } from '../../replication/entry-layout.ts';
import { KeyChange, type KeyListener } from '../operations/key-listeners.ts';
import type { PartitionState } from '../partition-state.ts';
import { type Chunk, Feed } from './feed.ts';
import type { FeedBudget } from './feed-budget.ts';
import { PrefixIndex } from './prefix-index.ts';
import { kindOfId, RangeMap } from './range-map.ts';
import { WatchShares } from './watch-shares.ts';

/** The memory of a feed, apart from its range and its buffer. */
export const FEED_BYTES = 160;
/**
 * Limits the work for an event that matches very many nested prefixes. It is buffered for the shortest `feeds` of them,
 * or for as many as make `bytes` if those are more.
 */
const COPIES_MAX = { feeds: 64, bytes: 1024 * 1024 } as const;

const CAUSES: Readonly<Record<number, number>> = {
  [KeyChange.written]: codec.EventCause.written,
  [KeyChange.removed]: codec.EventCause.removed,
  [KeyChange.expired]: codec.EventCause.expired,
  [KeyChange.evicted]: codec.EventCause.evicted,
  [KeyChange.released]: codec.EventCause.released,
};

/** Receives the range `bytes[start, end)` of a feed, which is valid only during the call. */
export type FeedListener = (kind: number, bytes: Uint8Array, start: number, end: number) => void;

export class FeedTable {
  /** Called when a feed is registered or dropped, or gets a batch while it is awaited. Only a primary sets it. */
  listener: FeedListener | null = null;
  readonly #arena: Arena;
  readonly #budget: FeedBudget;
  readonly #state: PartitionState;
  readonly #onChange: KeyListener = (change, bytes, start, end) => this.#record(change, bytes, start, end);
  /** Null while there are no feeds, so that a partition without watches has no memory for them. */
  #feeds: Feeds | null = null;
  /** The log position that must be settled before the current event may be delivered (S11). */
  #position = 0;

  constructor(arena: Arena, budget: FeedBudget, state: PartitionState) {
    this.#arena = arena;
    this.#budget = budget;
    this.#state = state;
  }

  get size(): number {
    return this.#feeds?.ranges.size ?? 0;
  }

  /** The number of feeds of each owner. */
  get counts(): WatchShares {
    return this.#feeds?.counts ?? NO_SHARES;
  }

  /** The total length of the ranges of each owner. */
  get rangeBytes(): WatchShares {
    return this.#feeds?.rangeBytes ?? NO_SHARES;
  }

  /** True if a message may have a subscriber. */
  get hasChannels(): boolean {
    return this.#feeds !== null && this.#feeds.channels.size > 0;
  }

  /** The memory of the feeds without their buffers, which the budget counts. */
  get bytes(): number {
    return this.#feeds === null ? 0 : this.#feeds.ranges.bytes + this.size * FEED_BYTES;
  }

  /** An exclusive upper limit for the IDs of the feeds. */
  get capacity(): number {
    return this.#feeds?.ranges.capacity ?? 0;
  }

  find(kind: number, bytes: Uint8Array, start: number, end: number): Feed | null {
    return this.#feeds?.ranges.get(kind, bytes, start, end) ?? null;
  }

  at(id: number): Feed | null {
    return this.#feeds?.ranges.at(id) ?? null;
  }

  /** Returns a view of the feed's range, which is valid until a feed is registered or dropped. */
  rangeOf({ id }: Feed): Uint8Array {
    return (this.#feeds as Feeds).ranges.rangeAt(id);
  }

  /** Applies the current entry, which registers or drops a feed. */
  apply(): void {
    const { data, body, end, epoch, operation } = this.#state.entry;
    const kind = (data[body + FEED_KIND] as number) & ~FEED_HAS_OWNER;
    const ownerAt = body + FEED_RANGE;
    const start = ownerAt + feedOwnerBytes(data[body + FEED_KIND] as number);
    const owner = start === ownerAt ? NO_USER : readU32(data, ownerAt);
    const feed = this.find(kind, data, start, end);
    if (data[body] === FeedAction.register) {
      if (feed === null) this.add(kind, data, start, end, epoch, operation, owner);
    } else if (feed !== null) this.#drop(feed);
    this.listener?.(kind, data, start, end);
  }

  /** Adds a feed that does not exist yet, with the given revision as its head and floor. */
  add(
    kind: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    epoch: number,
    operation: number,
    owner: number = NO_USER,
  ): void {
    this.#feeds ??= new Feeds(this.#arena);
    const feed = this.#feeds.ranges.add(kind, bytes, start, end, (id) => new Feed(id, epoch, operation, owner));
    this.#count(feed, 1);
  }

  #drop(feed: Feed): void {
    this.#freeBuffer(feed);
    this.#count(feed, -1);
    this.#feeds?.ranges.remove(feed.id);
    if (this.size === 0) this.discard();
  }

  /** Frees the memory of all feeds. */
  discard(): void {
    for (let id = 0; id < this.capacity; id += 1) this.#freeBuffer(this.at(id));
    this.#feeds?.ranges.discard();
    this.#feeds = null;
    this.#state.keyListeners.remove(this.#onChange);
  }

  #freeBuffer(feed: Feed | null): void {
    if (feed === null) return;
    const { bytes } = feed;
    feed.evictAll();
    this.#budget.onResized(feed, bytes);
  }

  #count(feed: Feed, change: 1 | -1): void {
    const feeds = this.#feeds as Feeds;
    const hadKeys = feeds.keys.size > 0;
    feeds.count(feed, change);
    if (hadKeys === feeds.keys.size > 0) return;
    if (hadKeys) this.#state.keyListeners.remove(this.#onChange);
    else this.#state.keyListeners.add(this.#onChange);
  }

  #record(change: number, key: Uint8Array, start: number, end: number): void {
    if (change === KeyChange.ttl) return;
    const { notes } = this.#state.keys;
    // An entry that is no change for the store has only written or removed ephemeral keys (C21).
    if (notes === null) this.#position = 0;
    else this.#position = notes.lastChange === notes.position ? notes.position : notes.lastRemovalOf(key, start, end);
    this.#appendToAll(RangeKind.key, change, key, start, end, end);
  }

  /**
   * Adds the message `bytes[end, messageEnd)` to every feed whose range contains the channel `bytes[start, end)`. In
   * `through` mode, it is delivered once the log position `position` is settled.
   */
  publish(bytes: Uint8Array, start: number, end: number, messageEnd: number, position: number): void {
    this.#position = position;
    this.#appendToAll(RangeKind.channel, KeyChange.written, bytes, start, end, messageEnd);
  }

  /**
   * Adds an event to every feed whose range contains `name[start, end)` (C8). The value of a message is
   * `name[end, messageEnd)`, and that of a written key comes from the key table.
   */
  #appendToAll(kind: number, change: number, name: Uint8Array, start: number, end: number, messageEnd: number): void {
    const feeds = this.#feeds as Feeds;
    const { singles, prefixes } = feeds.namespaceOf(kind);
    const single = singles > 0 ? feeds.ranges.get(kind, name, start, end) : null;
    const longest = prefixes.longestMatch(name, start, end);
    if (single === null && longest === null) return;
    const { keys, entry } = this.#state;
    const slot = change === KeyChange.written && kind === RangeKind.key ? keys.find(name, start, end) : -1;
    const valueLength = slot < 0 ? messageEnd - end : keys.valueLength(slot);
    const cause =
      messageEnd - end > INLINE_VALUE_BYTES_MAX ? codec.EventCause.largeMessage : (CAUSES[change] as number);
    const valueBytes = codec.includedBytes(cause, valueLength);
    const eventBytes = codec.EVENT_KEY + end - start + valueBytes;
    const copiesMax = Math.max(COPIES_MAX.feeds, Math.floor(COPIES_MAX.bytes / eventBytes));
    let prefixesLeft = 0;
    for (let feed = longest; feed !== null; feed = feed.parent) prefixesLeft += 1;
    for (let feed = single ?? longest; feed !== null; feed = feed === single ? longest : feed.parent) {
      const { bytes: previousBytes } = feed;
      let chunk: Chunk | null = null;
      if (feed !== single && prefixesLeft-- > copiesMax) feed.skip(entry.epoch, entry.operation);
      else chunk = feed.append(entry.epoch, entry.operation, this.#position, eventBytes);
      if (chunk !== null) {
        const at = chunk.length - eventBytes;
        chunk.writtenAt = this.#budget.ticks;
        chunk.bytes[at] = cause;
        writeU16(chunk.bytes, at + codec.EVENT_KEY_LENGTH, end - start);
        writeU32(chunk.bytes, at + codec.EVENT_VALUE_LENGTH, valueLength);
        copyBytes(name, start, messageEnd, chunk.bytes, at + codec.EVENT_KEY);
        if (slot >= 0 && valueBytes > 0) keys.copyValue(slot, chunk.bytes, chunk.length - valueBytes);
      }
      if (feed.bytes !== previousBytes) this.#budget.onResized(feed, previousBytes);
      if (feed.isAwaited) this.listener?.(kindOfId(feed.id), name, start, start + feeds.ranges.lengthAt(feed.id));
      feed.isAwaited = false;
    }
  }
}

const NO_SHARES: WatchShares = new WatchShares();

/** The feeds of keys, or those of channels. */
interface Namespace {
  size: number;
  /** The number of ranges that are not prefixes. */
  singles: number;
  readonly prefixes: PrefixIndex;
}

/** The indexes and counts of a table that has feeds. */
class Feeds {
  readonly ranges: RangeMap<Feed>;
  readonly keys: Namespace;
  readonly channels: Namespace;
  readonly counts: WatchShares = new WatchShares();
  readonly rangeBytes: WatchShares = new WatchShares();

  constructor(arena: Arena) {
    this.ranges = new RangeMap(arena);
    this.keys = { size: 0, singles: 0, prefixes: new PrefixIndex(this.ranges) };
    this.channels = { size: 0, singles: 0, prefixes: new PrefixIndex(this.ranges) };
  }

  namespaceOf(kind: number): Namespace {
    return (kind & RangeKind.channel) === 0 ? this.keys : this.channels;
  }

  /** Counts a feed that has been added to `ranges`, or that is about to be removed from it. */
  count(feed: Feed, change: 1 | -1): void {
    const kind = kindOfId(feed.id);
    const namespace = this.namespaceOf(kind);
    this.counts.add(feed.owner, change);
    this.rangeBytes.add(feed.owner, change * this.ranges.lengthAt(feed.id));
    namespace.size += change;
    if (!codec.isPrefixKind(kind)) namespace.singles += change;
    else if (change > 0) namespace.prefixes.add(feed);
    else namespace.prefixes.remove(feed);
  }
}
