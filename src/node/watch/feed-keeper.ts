/**
 * Registers and drops the feeds of one partition, on its primary and for one epoch (C7). It also enforces the limits on
 * feeds, because replicas apply every committed registration.
 */
import { isPrefixKind } from '../../protocol/poll-codec.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { FEED_KIND, FEED_RANGE, FeedAction } from '../../replication/entry-layout.ts';
import type { Refusal } from '../connection/refusals.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Followers } from '../replication/followers.ts';
import { FEED_BYTES } from './feed-table.ts';
import { kindOfId } from './range-map.ts';

export const FEEDS_MAX = 16_384;
/** Each write looks up one prefix of its key for each distinct length. */
export const PREFIX_LENGTHS_MAX = 64;
/** A snapshot copies all ranges in one step. */
const RANGE_BYTES_MAX: number = 4 * 1024 * 1024;
/** A feed is dropped when it has had no poll for this long, or for the shorter time after a limit was reached. */
export const IDLE_SECONDS = { usual: 300, crowded: 10 } as const;
/** The number of feed IDs that one tick examines. */
const SWEEP_STEPS = { usual: 128, crowded: 4096 } as const;

/** A watched key, channel or prefix. `name` identifies it in a `Map`. */
export interface WatchedRange {
  readonly kind: number;
  readonly bytes: Uint8Array;
  readonly name: string;
}

export interface KeeperHost {
  readonly followers: Pick<Followers, 'hasRoom'>;
  /** Returns whether a poll for the range is waiting on this node. */
  isPolled(kind: number, range: Uint8Array): boolean;
  /** Returns whether the node's limit for the memory of feeds allows another one, and counts it if so. */
  admitFeed(rangeLength: number): boolean;
}

export class FeedKeeper {
  readonly primary: PartitionPrimary;
  /** When the primary became unable to serve polls, in monotonic milliseconds, or Infinity while it can. */
  unreadableSinceMs: number = Number.POSITIVE_INFINITY;
  readonly #host: KeeperHost;
  readonly #startedAtSeconds: number;
  /** The ranges whose registration has been appended and may not be applied yet. */
  readonly #pending: Set<string> = new Set();
  /** The lengths of the pending prefixes, by kind. */
  readonly #pendingLengths: Map<number, Set<number>> = new Map();
  #pendingBytes = 0;
  /** The log position after the last pending registration. */
  #pendingUntil = 0;
  #sweepAt = 0;
  /** The number of feed IDs that are still to be examined with the shorter idle time. */
  #crowdedSteps = 0;

  constructor(primary: PartitionPrimary, host: KeeperHost) {
    this.primary = primary;
    this.#host = host;
    this.#startedAtSeconds = secondsOf(primary.nowMs);
  }

  /** The memory of the partition's feeds without their buffers, including those that are being registered. */
  get bytes(): number {
    const { size, rangeBytes } = this.primary.state.feeds;
    return (size + this.#pending.size) * FEED_BYTES + rangeBytes + this.#pendingBytes;
  }

  /**
   * Starts to register a feed that the partition does not have. Returns the reason if a limit prevents that. The caller
   * must try again until the feed exists.
   */
  register(range: WatchedRange): Refusal | null {
    const { primary } = this;
    this.#forgetApplied();
    if (this.#pending.has(range.name) || !primary.writable || primary.isBackedUp) return null;
    const limit = this.#limitFor(range);
    // Pending registrations are counted twice while some of them are applied, so only an exact count is reported.
    if (limit !== null && this.#pending.size > 0) return null;
    if (limit !== null) return this.#crowded('KV_OVERLOADED', `${limit}; watch fewer ranges or a common prefix`);
    if (
      !this.#host.followers.hasRoom(FEED_BYTES + 2 * range.bytes.length, primary) ||
      !this.#host.admitFeed(range.bytes.length)
    )
      return this.#crowded(
        'KV_OUT_OF_MEMORY',
        'has no memory for another watch; close watches, delete keys or raise --max-memory',
      );
    this.#pending.add(range.name);
    if (isPrefixKind(range.kind))
      this.#pendingLengths.set(
        range.kind,
        (this.#pendingLengths.get(range.kind) ?? new Set<number>()).add(range.bytes.length),
      );
    this.#pendingBytes += range.bytes.length;
    this.#pendingUntil = primary.log.next + 1;
    this.#append(FeedAction.register, range.kind, range.bytes);
    return null;
  }

  #forgetApplied(): void {
    if (this.#pending.size === 0 || this.primary.applied < this.#pendingUntil) return;
    this.#pending.clear();
    this.#pendingLengths.clear();
    this.#pendingBytes = 0;
  }

  /** Describes the limit that another feed would exceed, or returns null if there is none. */
  #limitFor({ kind, bytes: { length } }: WatchedRange): string | null {
    const { feeds } = this.primary.state;
    const { size, rangeBytes } = feeds;
    if (size + this.#pending.size >= FEEDS_MAX) return `already has ${FEEDS_MAX} watched keys and prefixes`;
    if (rangeBytes + this.#pendingBytes + length > RANGE_BYTES_MAX)
      return `already has ${RANGE_BYTES_MAX} bytes of watched keys and prefixes`;
    const [prefixLengths, pendingLengths] = [feeds.prefixLengthsOf(kind), this.#pendingLengths.get(kind)];
    if (!isPrefixKind(kind) || prefixLengths.includes(length) || pendingLengths?.has(length)) return null;
    const hasRoom = prefixLengths.length + (pendingLengths?.size ?? 0) < PREFIX_LENGTHS_MAX;
    return hasRoom ? null : `already has watched prefixes of ${PREFIX_LENGTHS_MAX} different lengths`;
  }

  #crowded(code: Refusal[0], text: string): Refusal {
    this.sweepSooner();
    return [code, `partition ${this.primary.id} ${text}`];
  }

  /** Makes the next sweep over all feeds use the shorter idle time. */
  sweepSooner(): void {
    this.#crowdedSteps = this.primary.state.feeds.capacity;
  }

  /** Examines the next feeds, and drops those that are idle. Call it on every tick. */
  sweep(): void {
    const { primary } = this;
    const { feeds } = primary.state;
    this.#forgetApplied();
    if (feeds.size === 0) return;
    const pace = this.#crowdedSteps > 0 ? 'crowded' : 'usual';
    const usedBefore = secondsOf(primary.nowMs) - IDLE_SECONDS[pace];
    const steps = Math.min(SWEEP_STEPS[pace], feeds.capacity);
    this.#crowdedSteps -= steps;
    if (this.#startedAtSeconds >= usedBefore) return;
    for (let step = 0; step < steps && primary.writable && !primary.isBackedUp; step += 1) {
      this.#sweepAt = this.#sweepAt + 1 < feeds.capacity ? this.#sweepAt + 1 : 0;
      const feed = feeds.at(this.#sweepAt);
      if (feed === null || feed.usedAtSeconds >= usedBefore) continue;
      const [kind, range] = [kindOfId(feed.id), feeds.rangeOf(feed)];
      if (!this.#host.isPolled(kind, range)) this.#append(FeedAction.drop, kind, range);
    }
  }

  #append(action: number, kind: number, range: Uint8Array): void {
    const { primary } = this;
    if (body.length < FEED_RANGE + range.length) body = new Uint8Array(FEED_RANGE + range.length);
    body[0] = action;
    body[FEED_KIND] = kind;
    body.set(range, FEED_RANGE);
    primary.primary.append(EntryKind.feed, primary.logTimeMs(), body, 0, FEED_RANGE + range.length);
    primary.changed();
  }
}

/** A scratch array for the body of a log entry, shared by all partitions. */
let body: Uint8Array = new Uint8Array(0);

export function secondsOf(ms: number): number {
  return Math.floor(ms / 1000);
}
