/**
 * Registers and drops the feeds of one partition, on its primary and for one epoch (C7). It also enforces the limits on
 * feeds, because replicas apply every committed registration.
 */
import { writeU32 } from '../../base/bytes.ts';
import { NO_USER } from '../../base/shares.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { FEED_HAS_OWNER, FEED_KIND, FEED_RANGE, FeedAction, feedOwnerBytes } from '../../replication/entry-layout.ts';
import type { Feed } from '../../state/feeds/feed.ts';
import { FEED_BYTES } from '../../state/feeds/feed-table.ts';
import { kindOfId } from '../../state/feeds/range-map.ts';
import { WatchShares } from '../../state/feeds/watch-shares.ts';
import type { Rejection } from '../connection/rejections.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

/** The maximum number of feeds in a partition. */
const FEEDS_MAX = 524_288;
/** A sweep takes `SWEEP_STEPS` for each this many feeds. */
const SWEPT_FEEDS = 16_384;
/**
 * The total size that a partition's watched keys and prefixes may always have. A snapshot copies them in one step, so
 * they may exceed it only within the node's reserve for feeds.
 */
const RANGE_BYTES_MIN: number = 4 * 1024 * 1024;
/** The limit of that size with any reserve. It leaves 64 bytes for each feed. */
const RANGE_BYTES_MAX: number = 64 * FEEDS_MAX;
/**
 * A feed is dropped when it has had no poll for this long. After a limit was reached, the time is `crowded`, or
 * `crowding` for the feeds of the rejected user and of those who have at least as many.
 */
export const IDLE_SECONDS = { usual: 300, crowded: 10, crowding: 2 } as const;
/** The number of feed IDs that one tick examines. */
const SWEEP_STEPS = { usual: 128, crowded: 4096 } as const;
/** The number of feeds that one tick drops. Every replica applies the drops in one step, which delays its requests. */
const DROPS_MAX = 128;

/** A watched key, channel or prefix. `name` identifies it in a `Map`. */
export interface WatchedRange {
  readonly kind: number;
  readonly bytes: Uint8Array;
  readonly name: string;
}

export interface KeeperHost {
  readonly feedReserveBytes: number;
  /** Returns whether a poll for the range is waiting on this node. */
  isPolled(kind: number, range: Uint8Array): boolean;
  /** Returns whether the node has memory for another feed of `owner`, and counts it if so. */
  admitFeed(primary: PartitionPrimary, owner: number, rangeLength: number): boolean;
}

export class FeedKeeper {
  readonly primary: PartitionPrimary;
  /** When the primary became unable to serve polls, in monotonic milliseconds, or Infinity while it can. */
  unreadableSinceMs: number = Number.POSITIVE_INFINITY;
  readonly #host: KeeperHost;
  readonly #startedAtSeconds: number;
  /** The ranges whose registration has been appended and may not be applied yet. */
  readonly #pending: Set<string> = new Set();
  readonly #pendingCounts: WatchShares = new WatchShares();
  readonly #pendingBytes: WatchShares = new WatchShares();
  /** The log position after the last pending registration. */
  #pendingUntil = 0;
  #sweepAt = 0;
  /** The number of feed IDs that are still to be examined with the shorter idle times. */
  #crowdedSteps = 0;
  /** An owner with at least this many feeds gets the shortest idle time. */
  #crowdingCount: number = Number.POSITIVE_INFINITY;

  constructor(primary: PartitionPrimary, host: KeeperHost) {
    this.primary = primary;
    this.#host = host;
    this.#startedAtSeconds = secondsOf(primary.nowMs);
  }

  /** Adds the memory of each owner's feeds without their buffers, including those that are being registered. */
  addBytesTo(bytes: WatchShares): void {
    const { counts, rangeBytes } = this.primary.state.feeds;
    this.#forgetApplied();
    bytes.addAll(counts, FEED_BYTES);
    bytes.addAll(this.#pendingCounts, FEED_BYTES);
    bytes.addAll(rangeBytes);
    bytes.addAll(this.#pendingBytes);
  }

  /**
   * Starts to register a feed that the partition does not have. Returns the reason if a limit prevents that. The caller
   * must try again until the feed exists.
   */
  register(range: WatchedRange, owner: number): Rejection | null {
    const { primary } = this;
    this.#forgetApplied();
    if (this.#pending.has(range.name) || !primary.writable || primary.isBackedUp) return null;
    const limit = this.#limitFor(owner, range.bytes.length);
    // Pending registrations are counted twice while some of them are applied, so only an exact count is reported.
    if (limit !== null && this.#pending.size > 0) return null;
    if (limit !== null) return this.#crowded(owner, 'KV_OVERLOADED', `${limit}; watch fewer ranges or a common prefix`);
    if (!this.#host.admitFeed(primary, owner, range.bytes.length))
      return this.#crowded(
        owner,
        'KV_OUT_OF_MEMORY',
        'has no memory for another watch; close watches, delete keys or raise --max-memory',
      );
    this.#pending.add(range.name);
    this.#pendingCounts.add(owner, 1);
    this.#pendingBytes.add(owner, range.bytes.length);
    this.#pendingUntil = primary.log.next + 1;
    this.#append(FeedAction.register, range.kind, range.bytes, owner);
    return null;
  }

  #forgetApplied(): void {
    if (this.#pending.size === 0 || this.primary.applied < this.#pendingUntil) return;
    this.#pending.clear();
    this.#pendingCounts.clear();
    this.#pendingBytes.clear();
  }

  /** Describes the limit that another feed of `owner` would exceed, or returns null if there is none. */
  #limitFor(owner: number, length: number): string | null {
    const { counts, rangeBytes } = this.primary.state.feeds;
    const bytesMax = Math.max(RANGE_BYTES_MIN, Math.min(RANGE_BYTES_MAX, this.#host.feedReserveBytes));
    if (!counts.admits(owner, 1, FEEDS_MAX, this.#pendingCounts))
      return `already has ${counts.used} watched keys and prefixes, and this user has ${counts.heldBy(owner)} of them`;
    if (!rangeBytes.admits(owner, length, bytesMax, this.#pendingBytes))
      return `already has ${rangeBytes.used} bytes of watched keys and prefixes, and this user has ${rangeBytes.heldBy(owner)} of them`;
    return null;
  }

  #crowded(owner: number, code: Rejection[0], text: string): Rejection {
    this.sweepSooner(owner);
    return [code, `partition ${this.primary.id} ${text}`];
  }

  /** Makes the next sweep over all feeds use the shorter idle times, because a feed of `owner` was rejected. */
  sweepSooner(owner: number): void {
    const { capacity, counts } = this.primary.state.feeds;
    this.#crowdedSteps = capacity;
    this.#crowdingCount = Math.min(this.#crowdingCount, counts.heldBy(owner));
  }

  /** Examines the next feeds, and drops those that are idle. Call it on every tick. */
  sweep(): void {
    const { primary } = this;
    const { feeds } = primary.state;
    this.#forgetApplied();
    if (feeds.size === 0) return;
    if (this.#crowdedSteps <= 0) this.#crowdingCount = Number.POSITIVE_INFINITY;
    const pace = this.#crowdedSteps > 0 ? 'crowded' : 'usual';
    // A large table is examined as quickly as if its feeds were spread over several partitions.
    const scale = Math.max(1, Math.floor(feeds.size / SWEPT_FEEDS));
    const steps = Math.min(scale * SWEEP_STEPS[pace], feeds.capacity);
    const until = primary.log.next + DROPS_MAX;
    for (let step = 0; step < steps && primary.log.next < until && primary.writable && !primary.isBackedUp; step += 1) {
      this.#crowdedSteps -= 1;
      this.#sweepAt = this.#sweepAt + 1 < feeds.capacity ? this.#sweepAt + 1 : 0;
      const feed = feeds.at(this.#sweepAt);
      if (feed === null || !this.#isIdle(feed, pace)) continue;
      const [kind, range] = [kindOfId(feed.id), feeds.rangeOf(feed)];
      if (!this.#host.isPolled(kind, range)) this.#append(FeedAction.drop, kind, range, NO_USER);
    }
  }

  #isIdle({ usedAtSeconds, owner }: Feed, pace: 'usual' | 'crowded'): boolean {
    const { nowMs, state } = this.primary;
    const seconds = secondsOf(nowMs) - Math.max(usedAtSeconds, this.#startedAtSeconds);
    if (seconds > IDLE_SECONDS[pace]) return true;
    return (
      pace === 'crowded' && seconds > IDLE_SECONDS.crowding && state.feeds.counts.heldBy(owner) >= this.#crowdingCount
    );
  }

  #append(action: number, kind: number, range: Uint8Array, owner: number): void {
    const { primary } = this;
    const kindByte = owner === NO_USER ? kind : kind | FEED_HAS_OWNER;
    const start = FEED_RANGE + feedOwnerBytes(kindByte);
    if (body.length < start + range.length) body = new Uint8Array(start + range.length);
    body[0] = action;
    body[FEED_KIND] = kindByte;
    if (owner !== NO_USER) writeU32(body, FEED_RANGE, owner);
    body.set(range, start);
    primary.primary.append(EntryKind.feed, primary.logTimeMs(), body, 0, start + range.length);
    primary.changed();
  }
}

/** A scratch array for the body of a log entry, shared by all partitions. */
let body: Uint8Array = new Uint8Array(0);

export function secondsOf(ms: number): number {
  return Math.floor(ms / 1000);
}
