/**
 * The feeds of one partition. Every replica registers them from log entries and fills them as it applies changes, so a
 * failover loses no event (C7, C8). Keys and channels have separate feeds (C31). A table without feeds of keys does
 * not listen to changes, so it costs writes nothing.
 */
import type { Arena } from '../../base/arena.ts';
import { copyBytes, writeU16, writeU32 } from '../../base/bytes.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import * as codec from '../../protocol/poll-codec.ts';
import { RangeKind } from '../../protocol/poll-codec.ts';
import { FEED_KIND, FEED_RANGE, FeedAction } from '../../replication/entry-layout.ts';
import { KeyChange, type KeyListener, type KeyListeners } from '../operations/key-listeners.ts';
import type { EntryView } from '../partition/entry-view.ts';
import { Feed } from './feed.ts';
import type { FeedBudget } from './feed-budget.ts';
import { kindOfId, RangeMap } from './range-map.ts';

/** The memory of a feed, apart from its range and its buffer. */
export const FEED_BYTES = 160;

const CAUSES: Readonly<Record<number, number>> = {
  [KeyChange.written]: codec.EventCause.written,
  [KeyChange.removed]: codec.EventCause.removed,
  [KeyChange.expired]: codec.EventCause.expired,
  [KeyChange.evicted]: codec.EventCause.evicted,
  [KeyChange.released]: codec.EventCause.released,
};

/** Receives the range `bytes[start, end)` of a feed, which is valid only during the call. */
export type FeedListener = (kind: number, bytes: Uint8Array, start: number, end: number) => void;

interface FeedState {
  readonly keys: KeyTable;
  readonly entry: EntryView;
  readonly keyListeners: KeyListeners;
}

export class FeedTable {
  /** Called when a feed is registered, gets a new batch or is dropped. Only a primary sets it. */
  listener: FeedListener | null = null;
  /** The total length of the feeds' ranges. */
  rangeBytes = 0;
  readonly #arena: Arena;
  readonly #budget: FeedBudget;
  readonly #state: FeedState;
  readonly #onChange: KeyListener = (change, bytes, start, end) => this.#record(change, bytes, start, end);
  readonly #keyRanges: RangeCounts = new RangeCounts();
  readonly #channelRanges: RangeCounts = new RangeCounts();
  #feeds: RangeMap<Feed> | null = null;
  /** The log position that must be settled before the current event may be delivered (S11). */
  #position = 0;

  constructor(arena: Arena, budget: FeedBudget, state: FeedState) {
    this.#arena = arena;
    this.#budget = budget;
    this.#state = state;
  }

  get size(): number {
    return this.#feeds?.size ?? 0;
  }

  /** True if a message may have a subscriber. */
  get hasChannels(): boolean {
    return this.#channelRanges.size > 0;
  }

  /** Returns the distinct lengths of the prefixes of keys or of channels, depending on `kind`, in ascending order. */
  prefixLengthsOf(kind: number): readonly number[] {
    return this.#rangesOf(kind).prefixLengths;
  }

  /** The memory of the feeds without their buffers, which the budget counts. */
  get bytes(): number {
    return this.#feeds === null ? 0 : this.#feeds.bytes + this.#feeds.size * FEED_BYTES;
  }

  /** An exclusive upper limit for the IDs of the feeds. */
  get capacity(): number {
    return this.#feeds?.capacity ?? 0;
  }

  find(kind: number, bytes: Uint8Array, start: number, end: number): Feed | null {
    return this.#feeds?.get(kind, bytes, start, end) ?? null;
  }

  at(id: number): Feed | null {
    return this.#feeds?.at(id) ?? null;
  }

  /** Returns a view of the feed's range, which is valid until a feed is registered or dropped. */
  rangeOf({ id }: Feed): Uint8Array {
    return (this.#feeds as RangeMap<Feed>).rangeAt(id);
  }

  /** Applies the current entry, which registers or drops a feed. */
  apply(): void {
    const { data, body, end, epoch, operation } = this.#state.entry;
    const kind = data[body + FEED_KIND] as number;
    const start = body + FEED_RANGE;
    const feed = this.find(kind, data, start, end);
    if (data[body] === FeedAction.register) {
      if (feed === null) this.add(kind, data, start, end, epoch, operation);
    } else if (feed !== null) this.#drop(feed, end - start);
    this.listener?.(kind, data, start, end);
  }

  /** Adds a feed that does not exist yet, with the given revision as its head and floor. */
  add(kind: number, bytes: Uint8Array, start: number, end: number, epoch: number, operation: number): void {
    this.#feeds ??= new RangeMap(this.#arena);
    this.#feeds.add(kind, bytes, start, end, (id) => new Feed(id, epoch, operation));
    this.#count(kind, end - start, 1);
  }

  #drop(feed: Feed, length: number): void {
    this.#freeBuffer(feed);
    this.#feeds?.remove(feed.id);
    this.#count(kindOfId(feed.id), length, -1);
    if (this.size === 0) this.discard();
  }

  /** Frees the memory of all feeds. */
  discard(): void {
    for (let id = 0; id < this.capacity; id += 1) this.#freeBuffer(this.at(id));
    this.#feeds?.discard();
    this.#feeds = null;
    this.#state.keyListeners.remove(this.#onChange);
  }

  #freeBuffer(feed: Feed | null): void {
    if (feed === null) return;
    const { bytes } = feed;
    feed.evictAll();
    this.#budget.onResized(feed, bytes);
  }

  #count(kind: number, length: number, change: number): void {
    const hadKeys = this.#keyRanges.size > 0;
    this.rangeBytes += change * length;
    this.#rangesOf(kind).count(codec.isPrefixKind(kind), length, change);
    if (hadKeys === this.#keyRanges.size > 0) return;
    if (hadKeys) this.#state.keyListeners.remove(this.#onChange);
    else this.#state.keyListeners.add(this.#onChange);
  }

  #rangesOf(kind: number): RangeCounts {
    return (kind & RangeKind.channel) === 0 ? this.#keyRanges : this.#channelRanges;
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

  /** Adds an event to every feed whose range contains `name[start, end)`. This takes one lookup per prefix length (C8). */
  #appendToAll(kind: number, change: number, name: Uint8Array, start: number, end: number, messageEnd: number): void {
    const { singles, prefixLengths: lengths } = this.#rangesOf(kind);
    if (singles > 0) this.#append(kind, change, name, start, end, end, messageEnd);
    for (let index = 0; index < lengths.length && start + (lengths[index] as number) <= end; index += 1)
      this.#append(kind | RangeKind.prefix, change, name, start, start + (lengths[index] as number), end, messageEnd);
  }

  /**
   * Appends an event for `name[start, end)` to the feed of the range `name[start, rangeEnd)`, if there is one. The value
   * of a message is `name[end, messageEnd)`, and that of a written key comes from the key table.
   */
  #append(
    kind: number,
    change: number,
    name: Uint8Array,
    start: number,
    rangeEnd: number,
    end: number,
    messageEnd: number,
  ): void {
    const feed = this.find(kind, name, start, rangeEnd);
    if (feed === null) return;
    const { keys, entry } = this.#state;
    const slot = change === KeyChange.written && (kind & RangeKind.channel) === 0 ? keys.find(name, start, end) : -1;
    const valueLength = slot < 0 ? messageEnd - end : keys.valueLength(slot);
    const valueBytes = codec.includedBytes(valueLength);
    const eventBytes = codec.EVENT_KEY + end - start + valueBytes;
    const { bytes: previousBytes } = feed;
    const chunk = feed.append(entry.epoch, entry.operation, this.#position, eventBytes);
    if (chunk !== null) {
      const at = chunk.length - eventBytes;
      chunk.writtenAt = this.#budget.ticks;
      chunk.bytes[at] = CAUSES[change] as number;
      writeU16(chunk.bytes, at + codec.EVENT_KEY_LENGTH, end - start);
      writeU32(chunk.bytes, at + codec.EVENT_VALUE_LENGTH, valueLength);
      copyBytes(name, start, messageEnd, chunk.bytes, at + codec.EVENT_KEY);
      if (slot >= 0 && valueBytes > 0) keys.copyValue(slot, chunk.bytes, chunk.length - valueBytes);
    }
    if (feed.bytes !== previousBytes) this.#budget.onResized(feed, previousBytes);
    this.listener?.(kind, name, start, rangeEnd);
  }
}

/** Counts the ranges of keys, or those of channels, so that an event needs only the lookups that can match. */
class RangeCounts {
  size = 0;
  /** The number of ranges that are not prefixes. */
  singles = 0;
  /** The distinct lengths of the prefixes, in ascending order. */
  prefixLengths: readonly number[] = [];
  /** Maps each prefix length to its number of ranges. */
  readonly #prefixCounts: Map<number, number> = new Map();

  count(isPrefix: boolean, length: number, change: number): void {
    this.size += change;
    if (!isPrefix) {
      this.singles += change;
      return;
    }
    const counts = this.#prefixCounts;
    const count = (counts.get(length) ?? 0) + change;
    if (count === 0) counts.delete(length);
    else counts.set(length, count);
    if (counts.size !== this.prefixLengths.length) this.prefixLengths = [...counts.keys()].sort((a, b) => a - b);
  }
}
