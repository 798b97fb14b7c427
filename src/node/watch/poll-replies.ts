/**
 * Decides whether a poll can be answered, and writes its reply (C9, C11, C13). The first pass finds the state of each
 * partition, and the second writes a section for each partition that has something to report.
 */

import { readU16, readU32, writeU32 } from '../../base/bytes.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { PLLD } from '../../protocol/opcode.ts';
import * as codec from '../../protocol/poll-codec.ts';
import { POSITION_BYTES, PollFlag, PollStatus } from '../../protocol/poll-codec.ts';
import { type Feed, FeedReader, isLater } from '../../state/feeds/feed.ts';
import { TURN_UNITS, unitsOfBulk } from '../connection/fair-share.ts';
import type { Rejection } from '../connection/rejections.ts';
import { replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { LeasedReplies } from '../partition/leased-replies.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { StrictReads } from '../partition/strict-reads.ts';
import { queryAllowanceMs } from '../peers/peer.ts';
import { type FeedKeeper, secondsOf, type WatchedRange } from './feed-keeper.ts';
import type { Poll } from './poll.ts';

/** A reply gets no further batch once it has this size. */
export const POLL_REPLY_BYTES: number = 256 * 1024;
/** How long a poll waits for a partition to start, regain its lease or register a feed before it reports that. */
const PATIENCE_MS = 1000;
/** The work units for appending a feed's registration and for indexing the feed on every replica, apart from its range. */
const REGISTRATION_UNITS = 32;
/** 2^32 divided by the golden ratio. Every evenly spaced selection of its multiples is spread evenly over 32 bits. */
const ROTATION_STEP = 0x9e37_79b9;

/** The states of a partition that are not a `PollStatus`. `PollStatus.ok` means that a batch is ready. */
const State = {
  /** The poll has received every batch. */
  idle: 10,
  /** The next batch is not in the durable store yet. */
  unsettled: 11,
  /** The partition cannot serve the poll yet. */
  waiting: 12,
} as const;

export const PollResult = {
  answered: 0,
  /** Only a change to the range or the deadline can answer the poll. */
  idle: 1,
  /** The poll must be tried again when a partition has made progress. */
  blocked: 2,
} as const;

export interface ReplyHost {
  readonly leasedReplies: Pick<LeasedReplies, 'may'>;
  readonly strictReads: Pick<StrictReads, 'confirmedSince'>;
}

/** Returns whether the primary can serve polls, which requires contact with the other replicas (C13). */
export function isReadable(primary: PartitionPrimary, nowMs: number): boolean {
  return primary.serving && primary.lease.contactUntilAsOf(nowMs) > nowMs;
}

export class PollReplies {
  /** The number of batches that were sent, and of replies that told a watcher to list its keys again. */
  batches = 0;
  readonly resets: { lagged: number; dataLoss: number } = { lagged: 0, dataLoss: 0 };
  /** The work units that the last call of `answer` spent on registering feeds. */
  registrationUnits = 0;
  readonly #context: NodeContext;
  readonly #host: ReplyHost;
  readonly #keepers: readonly (FeedKeeper | null)[];
  readonly #reader: FeedReader = new FeedReader();
  // The results of the first pass for each position of the current poll.
  readonly #states: Uint8Array = new Uint8Array(codec.POLL_PARTITIONS_MAX);
  readonly #feeds: (Feed | null)[] = new Array(codec.POLL_PARTITIONS_MAX).fill(null);
  #range: WatchedRange | null = null;
  #rejection: Rejection | null = null;
  #rotation = 0;
  #clusterId = '';
  #clusterHash = 0;

  constructor(context: NodeContext, host: ReplyHost, keepers: readonly (FeedKeeper | null)[]) {
    this.#context = context;
    this.#host = host;
    this.#keepers = keepers;
  }

  /** Answers the poll if it has something to report or its deadline has passed. Returns a `PollResult`. */
  reply(poll: Poll): number {
    const { nowMs } = this.#context;
    const count = readU16(poll.body, codec.POLL_COUNT);
    let hasNews = false;
    let isWaiting = false;
    let isUnsettled = false;
    this.#range = null;
    this.#rejection = null;
    this.registrationUnits = 0;
    for (let index = 0; index < count && this.#rejection === null; index += 1) {
      const state = this.#stateOf(poll, index);
      this.#states[index] = state;
      hasNews ||= state < State.idle;
      isWaiting ||= state === State.waiting;
      isUnsettled ||= state === State.unsettled;
    }
    if (this.#rejection !== null) return this.#reject(poll, this.#rejection);
    poll.waitingSinceMs = isWaiting ? Math.min(poll.waitingSinceMs, nowMs) : Number.POSITIVE_INFINITY;
    const isLate =
      nowMs >= poll.untilMs ||
      (isWaiting && nowMs - poll.waitingSinceMs >= PATIENCE_MS + queryAllowanceMs(this.#context.peers));
    const isReady = poll.has(PollFlag.confirm) ? !isWaiting : hasNews;
    if (!isReady && !isLate) return isWaiting || isUnsettled ? PollResult.blocked : PollResult.idle;
    this.#write(poll, count);
    return PollResult.answered;
  }

  #reject({ to, messageId }: Poll, [code, text]: Rejection): number {
    replyFail(to, messageId, code, text);
    return PollResult.answered;
  }

  get #cluster(): number {
    const clusterId = this.#context.clusterMap?.settings.clusterId ?? '';
    if (clusterId !== this.#clusterId) this.#clusterHash = codec.clusterHashOf(clusterId);
    this.#clusterId = clusterId;
    return this.#clusterHash;
  }

  #stateOf(poll: Poll, index: number): number {
    const { body, positionsAt } = poll;
    const { nowMs, elected } = this.#context;
    const at = positionsAt + index * POSITION_BYTES;
    const keeper = this.#keepers[readU16(body, at)] ?? null;
    if (keeper === null) return elected.has(readU16(body, at)) ? State.waiting : PollStatus.moved;
    const { primary } = keeper;
    if (!isReadable(primary, nowMs) || !this.#isConfirmed(poll, primary)) return State.waiting;
    const feed = primary.state.feeds.find(poll.kind, body, codec.POLL_RANGE, positionsAt);
    this.#feeds[index] = feed;
    if (feed !== null) {
      feed.usedAtSeconds = secondsOf(nowMs);
      feed.isAwaited = true;
    }
    const epoch = readU32(body, at + 2);
    if (epoch !== 0) return this.#stateAfter(poll, primary, feed, epoch, readU32(body, at + 6));
    if (feed !== null) return State.idle;
    // A long range is registered in a few partitions at a time. Each applied registration wakes the poll again.
    if (this.registrationUnits >= TURN_UNITS) return State.waiting;
    this.#range ??= poll.describeRange();
    this.registrationUnits += REGISTRATION_UNITS + unitsOfBulk(this.#range.bytes.length);
    this.#rejection = keeper.register(this.#range, poll.owner);
    return State.waiting;
  }

  /** Returns false if the poll needs a confirmation of the primary that the other replicas have not given yet. */
  #isConfirmed(poll: Poll, primary: PartitionPrimary): boolean {
    if (!poll.has(PollFlag.confirm)) return true;
    if (!primary.reads.isStrict(poll.flags) && primary.lease.holds) return true;
    return this.#host.strictReads.confirmedSince(primary, poll.roundsBefore);
  }

  /** Returns the state of a partition for a watcher that has received everything up to a revision. */
  #stateAfter(poll: Poll, primary: PartitionPrimary, feed: Feed | null, epoch: number, operation: number): number {
    const firstEpoch = this.#context.clusterMap?.partitions[primary.id]?.firstEpoch ?? 0;
    if (readU32(poll.body, codec.POLL_CLUSTER) !== this.#cluster || epoch < firstEpoch) return PollStatus.dataLoss;
    // Only a confirmed primary can rule out that the watcher has the revision from a successor.
    if (isLater(epoch, operation, primary.state.appliedEpoch, primary.state.appliedOperation))
      return poll.has(PollFlag.confirm) ? PollStatus.dataLoss : PollStatus.unavailable;
    if (feed === null || isLater(feed.floorEpoch, feed.floorOperation, epoch, operation)) return PollStatus.lagged;
    if (!isLater(feed.headEpoch, feed.headOperation, epoch, operation)) return State.idle;
    const settled = settledOf(primary);
    if (settled === Number.POSITIVE_INFINITY || this.#reader.seek(feed, epoch, operation).position <= settled)
      return PollStatus.ok;
    return primary.replica.gate?.stall ? State.waiting : State.unsettled;
  }

  #write(poll: Poll, count: number): void {
    const { frames } = poll.to;
    frames.begin(PLLD, poll.messageId);
    frames.u32(this.#cluster);
    const first = this.#firstIndex(count);
    for (let step = 0; step < count; step += 1) {
      const index = (first + step) % count;
      const state = this.#states[index] as number;
      // The next poll would wait again for a partition that is not reported, so a busy partition could hide it forever.
      const isNews = state < State.idle || state === State.waiting;
      if (isNews || poll.has(PollFlag.confirm)) this.#writeSection(poll, index, state);
    }
    frames.end();
  }

  /**
   * Chooses the position at which a reply starts, from those that have a batch ready. Each is chosen equally often,
   * however the polls of several watchers alternate, so that a partition with a large backlog cannot starve the others.
   */
  #firstIndex(count: number): number {
    let ready = 0;
    for (let index = 0; index < count; index += 1) if (this.#states[index] === PollStatus.ok) ready += 1;
    this.#rotation = (this.#rotation + ROTATION_STEP) | 0;
    let skipped = ((this.#rotation >>> 16) * ready) >>> 16;
    for (let index = 0; index < count; index += 1)
      if (this.#states[index] === PollStatus.ok && skipped-- === 0) return index;
    return 0;
  }

  #writeSection(poll: Poll, index: number, state: number): void {
    const { to, body } = poll;
    const { frames } = to;
    const at = poll.positionsAt + index * POSITION_BYTES;
    const primary = this.#keepers[readU16(body, at)]?.primary ?? null;
    const status = this.#statusOf(poll, primary, state);
    const feed = status === PollStatus.ok ? (this.#feeds[index] as Feed) : null;
    frames.u16(readU16(body, at));
    frames.u8(status);
    frames.u32(feed?.headEpoch ?? 0);
    frames.u32(feed?.headOperation ?? 0);
    frames.u32(0);
    if (status === PollStatus.moved) to.turnedAway = true;
    if (status === PollStatus.lagged) this.resets.lagged += 1;
    if (status === PollStatus.dataLoss) this.resets.dataLoss += 1;
    if (feed === null || state !== PollStatus.ok) return;
    const batchesAt = frames.length;
    const settled = settledOf(primary as PartitionPrimary);
    const batch = this.#reader.seek(feed, readU32(body, at + 2), readU32(body, at + 6));
    for (let hasBatch = true; hasBatch; hasBatch = batch.next()) {
      if (frames.frameBytes >= POLL_REPLY_BYTES || batch.position > settled) break;
      if (poll.has(PollFlag.values)) frames.bytes(batch.bytes, batch.start, batch.end);
      else writeWithoutValues(frames, batch);
      this.batches += 1;
    }
    writeU32(frames.buffer, batchesAt - 4, frames.length - batchesAt);
  }

  #statusOf(poll: Poll, primary: PartitionPrimary | null, state: number): number {
    if (state === PollStatus.moved) return state;
    if (state === State.waiting || !this.#mayReply(poll, primary as PartitionPrimary)) return PollStatus.unavailable;
    return state < State.idle ? state : PollStatus.ok;
  }

  /**
   * Returns true if the primary may reply to the poll now. Without a lease, a confirming poll needs a confirmation,
   * because its reply claims to be current. Other polls only return committed changes, so contact is enough.
   */
  #mayReply(poll: Poll, primary: PartitionPrimary): boolean {
    if (this.#host.leasedReplies.may(primary.lease, poll.to)) return true;
    if (!poll.has(PollFlag.confirm)) return primary.lease.isInContact;
    return this.#host.strictReads.confirmedSince(primary, poll.roundsBefore);
  }
}

/** Returns the log position up to which batches may be delivered. In `through` mode, they must be in the store (S11). */
function settledOf({ replica: { gate } }: PartitionPrimary): number {
  return gate?.isUnsettled ? gate.settled : Number.POSITIVE_INFINITY;
}

function writeWithoutValues(frames: FrameWriter, { bytes, start, end }: FeedReader): void {
  frames.bytes(bytes, start, start + codec.BATCH_EVENTS);
  const eventsAt = frames.length;
  for (let at = start + codec.BATCH_EVENTS; at < end;) {
    const keyEnd = at + codec.EVENT_KEY + readU16(bytes, at + codec.EVENT_KEY_LENGTH);
    frames.bytes(bytes, at, keyEnd);
    at = keyEnd + codec.includedBytes(bytes[at] as number, readU32(bytes, at + codec.EVENT_VALUE_LENGTH));
  }
  writeU32(frames.buffer, eventsAt - 4, frames.length - eventsAt);
}
