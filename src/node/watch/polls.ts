/**
 * Holds the polls of all watchers on a node, and tries to answer each one when something has changed for it (C12). A
 * write only marks the polls' range as changed. The replies are written at the end of the event-loop turn, a bounded
 * number per turn, so that neither many watchers nor slow ones delay writers.
 */
import { readU16 } from '../../base/bytes.ts';
import { SHARE_MAX } from '../../base/shares.ts';
import * as codec from '../../protocol/poll-codec.ts';
import { FEED_BYTES, type FeedListener } from '../../state/feeds/feed-table.ts';
import { RangeMap } from '../../state/feeds/range-map.ts';
import { isFairShare, WatchShares } from '../../state/feeds/watch-shares.ts';
import type { Connection } from '../connection/connection.ts';
import { TURN_UNITS, unitsOf, unitsOfSlots } from '../connection/fair-share.ts';
import { replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { StrictReads } from '../partition/strict-reads.ts';
import type { Followers } from '../replication/followers.ts';
import { FeedKeeper, type KeeperHost } from './feed-keeper.ts';
import { bytesOfPoll, ownerOfPoll, Poll, type PollGroup, Watcher } from './poll.ts';
import { PollQueue } from './poll-queue.ts';
import { isReadable, PollReplies, PollResult, type ReplyHost } from './poll-replies.ts';

export const POLLS_PER_CONNECTION_MAX = 16_384;
export const POLLS_MAX = 500_000;
/** The limit for the memory of waiting polls. With --max-memory, it is at most 1/16 of that. */
const POLL_BYTES_MAX: number = 512 * 1024 * 1024;
/** The share of --max-memory that the feeds of a node's primaries may use, so that readers cannot fill the node. */
const FEED_MEMORY_SHARE = 1 / 4;
/** The polls are told about a partition that has been unable to serve them for this long. */
const UNREADABLE_MS = 500;
const DEADLINE_CHECK_MS = 1000;
/** The fair-share cost of registering, waking and removing a poll, in addition to its lookups and its reply. */
const POLL_UNITS = 3;

export interface PollsHost extends ReplyHost {
  readonly followers: Pick<Followers, 'hasMemory'>;
  readonly strictReads: Pick<StrictReads, 'confirmedSince' | 'started' | 'rounds'>;
}

export class Polls implements KeeperHost {
  readonly replies: PollReplies;
  readonly #context: NodeContext;
  readonly #host: PollsHost;
  /** The keeper of each partition of which this node is the primary, by partition. */
  readonly #keepers: (FeedKeeper | null)[] = [];
  readonly #groups: RangeMap<PollGroup>;
  readonly #byConnection: Map<Connection, Watcher> = new Map();
  readonly #changed: PollGroup[] = [];
  readonly #queue: PollQueue = new PollQueue((poll) => this.#serve(poll));
  readonly #blocked: Set<Poll> = new Set();
  readonly #bytesMax: number;
  /** The number and the memory of each owner's waiting polls. */
  readonly #counts: WatchShares = new WatchShares();
  readonly #bytes: WatchShares = new WatchShares();
  /** The memory of each owner's feeds in this node's primaries, or null if it has not been counted in this tick. */
  #feedBytes: WatchShares | null = null;
  /** The part of the node's replicas that were primaries at that count. The rest of the reserve is for its backups. */
  #primaryShare = 1;
  /** The owners for whose feeds there was no memory in this tick. */
  readonly #rejectedOwners: Set<number> = new Set();
  #wakesAll = false;
  /** A number that changes whenever a blocked poll may be able to continue. */
  #progress = 0;
  /** The fair-share work units that were spent since the node last polled its sockets. */
  #spent = 0;
  #deadlinesCheckedMs = 0;

  constructor(context: NodeContext, host: PollsHost) {
    this.#context = context;
    this.#host = host;
    this.#groups = new RangeMap(context.arena);
    this.replies = new PollReplies(context, host, this.#keepers);
    this.#bytesMax = Math.min(POLL_BYTES_MAX, context.memory.limits.writes / 16);
  }

  /** The number of waiting polls. */
  get size(): number {
    return this.#counts.used;
  }

  get bytes(): number {
    return this.#bytes.used + this.#groups.bytes;
  }

  // ---- requests

  /** Handles the valid POLL request in `bytes[start, end)`. */
  poll(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    this.cancel(from, messageId);
    const own = this.#byConnection.get(from) ?? new Watcher(from);
    if (own.polls.size >= POLLS_PER_CONNECTION_MAX) {
      const text = `the connection already has ${POLLS_PER_CONNECTION_MAX} watches; spread them over several clients`;
      return replyFail(from, messageId, 'KV_OVERLOADED', text);
    }
    const owner = ownerOfPoll(from, bytes, start, end);
    if (
      !this.#counts.admits(owner, 1, POLLS_MAX) ||
      !this.#bytes.admits(owner, bytesOfPoll(end - start), this.#bytesMax)
    ) {
      const text = `this node cannot hold more than its ${this.size} watches, and this user has ${this.#counts.heldBy(owner)} of them; close some or raise --max-memory`;
      return replyFail(from, messageId, 'KV_OVERLOADED', text);
    }
    const body = bytes.slice(start, end);
    const poll = new Poll(
      own,
      messageId,
      body,
      this.#groupOf(body),
      this.#context.nowMs,
      this.#host.strictReads.started,
    );
    this.#byConnection.set(from, own);
    own.polls.set(messageId, poll);
    poll.group.size += 1;
    this.#counts.add(owner, 1);
    this.#bytes.add(owner, bytesOfPoll(body.length));
    from.units += this.#try(poll);
  }

  /** Removes the poll that the connection sent with `messageId`, without a reply. */
  cancel(from: Connection, messageId: number): void {
    const poll = this.#byConnection.get(from)?.polls.get(messageId);
    if (poll !== undefined) this.#remove(poll);
  }

  closed(connection: Connection): void {
    const watcher = this.#byConnection.get(connection);
    if (watcher === undefined) return;
    for (const poll of watcher.polls.values()) this.#remove(poll);
    this.#queue.onClosed(watcher);
    this.#byConnection.delete(connection);
  }

  isPolled(kind: number, range: Uint8Array): boolean {
    return this.#groups.get(kind, range, 0, range.length) !== null;
  }

  admitFeed(primary: PartitionPrimary, owner: number, rangeLength: number): boolean {
    this.#feedBytes ??= this.#countFeedBytes();
    const held = this.#feedBytes;
    const bytes = FEED_BYTES + rangeLength;
    const isAdmitted =
      held.admits(owner, bytes, this.#context.memory.limits.writes * FEED_MEMORY_SHARE) &&
      (this.#host.followers.hasMemory(bytes + rangeLength, primary) || this.#fitsReserve(held, owner, bytes));
    if (isAdmitted) held.add(owner, bytes);
    else this.#rejectedOwners.add(owner);
    return isAdmitted;
  }

  get feedReserveBytes(): number {
    return this.#context.memory.limits.feedReserve;
  }

  #countFeedBytes(): WatchShares {
    const bytes = new WatchShares();
    for (const keeper of this.#keepers) keeper?.addBytesTo(bytes);
    const { primaries, replicas } = this.#context;
    this.#primaryShare = primaries.filter(Boolean).length / replicas.filter(Boolean).length;
    return bytes;
  }

  /** Returns whether a feed fits the reserve, which lets watches start when a replica is full (C7). */
  #fitsReserve(held: WatchShares, owner: number, bytes: number): boolean {
    const limit = this.#context.memory.limits.feedReserve * SHARE_MAX * this.#primaryShare;
    const own = held.heldBy(owner) + bytes;
    // An owner with more than the limit got its feeds while there was memory, so they do not use up the reserve.
    return own <= limit && isFairShare(own, held.usedUpTo(limit) + bytes, limit);
  }

  #groupOf(body: Uint8Array): PollGroup {
    const kind = codec.rangeKindOf(body[codec.POLL_FLAGS] as number);
    const end = codec.positionsAt(body, 0);
    const known = this.#groups.get(kind, body, codec.POLL_RANGE, end);
    return known ?? this.#groups.add(kind, body, codec.POLL_RANGE, end, newGroup);
  }

  #remove(poll: Poll): void {
    const { group, watcher, messageId, body, owner } = poll;
    poll.isDone = true;
    this.#blocked.delete(poll);
    watcher.polls.delete(messageId);
    group.listening.delete(poll);
    group.size -= 1;
    if (group.size === 0) this.#groups.remove(group.id);
    this.#counts.add(owner, -1);
    if (!poll.isQueued) this.#bytes.add(owner, -bytesOfPoll(body.length));
  }

  /** Handles a poll that has left the queue. The memory of a cancelled poll counts until then. */
  #serve(poll: Poll): number {
    if (!poll.isDone) return this.#try(poll);
    this.#bytes.add(poll.owner, -bytesOfPoll(poll.body.length));
    return 1;
  }

  /** Answers a poll if possible, and returns the work units that the attempt took. */
  #try(poll: Poll): number {
    const { to, body } = poll;
    const { length } = to.frames;
    const result = this.replies.reply(poll);
    if (result === PollResult.answered) this.#remove(poll);
    else poll.group.listening.add(poll);
    if (result === PollResult.blocked) this.#blocked.add(poll);
    else this.#blocked.delete(poll);
    // Each partition looks up the range.
    const lookups = readU16(body, codec.POLL_COUNT) * unitsOf(poll.positionsAt);
    return POLL_UNITS + unitsOf(to.frames.length - length) + unitsOfSlots(4 * lookups) + this.replies.registrationUnits;
  }

  // ---- events

  onEpochStarted(primary: PartitionPrimary): void {
    while (this.#keepers.length <= primary.id) this.#keepers.push(null);
    this.#keepers[primary.id] = new FeedKeeper(primary, this);
    primary.state.feeds.listener = this.#onFeedChanged;
  }

  epochEnded(primary: PartitionPrimary): void {
    this.#keepers[primary.id] = null;
    primary.state.feeds.listener = null;
    this.#wakesAll = this.size > 0;
  }

  readonly #onFeedChanged: FeedListener = (kind, bytes, start, end) => {
    const group = this.#groups.get(kind, bytes, start, end);
    if (group === null || group.isChanged) return;
    group.isChanged = true;
    this.#changed.push(group);
    this.#context.ports.turn.wake();
  };

  /** Moves polls to the queue. Those that cannot be answered return to their sets when they have been tried. */
  #wake(polls: Set<Poll>): void {
    if (polls.size === 0) return;
    for (const poll of polls) this.#queue.push(poll);
    polls.clear();
  }

  #wakeDueBy(untilMs: number): void {
    for (const { polls } of this.#byConnection.values())
      for (const poll of polls.values()) if (poll.untilMs <= untilMs) this.#queue.push(poll);
  }

  // ---- time

  /** Answers the polls for which something has changed. Call it before the turn's log entries are replicated. */
  endOfTurn(): void {
    if (this.size === 0 && this.#changed.length === 0 && !this.#queue.hasWork) return;
    if (this.#wakesAll) this.#wakeDueBy(Number.POSITIVE_INFINITY);
    this.#wakesAll = false;
    if (this.#blocked.size > 0 && this.#hasProgressed()) this.#wake(this.#blocked);
    while (this.#spent < TURN_UNITS) {
      this.#wakeChanged();
      if (!this.#queue.hasWork) return;
      this.#spent += this.#queue.serveNext();
      if (this.#spent >= TURN_UNITS) this.#context.ports.timers.atTurnEnd(this.#resume);
    }
  }

  readonly #resume = (): void => {
    this.#spent = 0;
    this.#context.touch();
    this.#context.ports.turn.wake();
  };

  #wakeChanged(): void {
    for (let group = this.#changed.pop(); group !== undefined; group = this.#changed.pop()) {
      group.isChanged = false;
      this.#wake(group.listening);
    }
  }

  /** Returns whether a partition has become readable, settled a change or been confirmed since the last call. */
  #hasProgressed(): boolean {
    const { nowMs } = this.#context;
    const before = this.#progress;
    this.#progress = this.#host.strictReads.rounds;
    for (const keeper of this.#keepers)
      if (keeper !== null && isReadable(keeper.primary, nowMs))
        this.#progress += 1 + (keeper.primary.replica.gate?.settled ?? 0);
    return this.#progress !== before;
  }

  tick(): void {
    const { nowMs, stopping, ports } = this.#context;
    this.#feedBytes = null;
    for (const keeper of this.#keepers) {
      if (keeper === null) continue;
      if (this.#rejectedOwners.size > 0) for (const owner of this.#rejectedOwners) keeper.sweepSooner(owner);
      if (!stopping) keeper.sweep();
      if (this.size > 0) this.#checkReadable(keeper, nowMs);
    }
    if (this.#rejectedOwners.size > 0) this.#rejectedOwners.clear();
    this.#queue.resumeReaders();
    this.#wake(this.#blocked);
    if (nowMs - this.#deadlinesCheckedMs >= DEADLINE_CHECK_MS) {
      this.#deadlinesCheckedMs = nowMs;
      this.#wakeDueBy(nowMs);
    }
    if (this.#wakesAll || this.#queue.hasWork) ports.turn.wake();
  }

  /** Wakes the idle polls when a partition has been unreadable for a while, so that they can report it (C13). */
  #checkReadable(keeper: FeedKeeper, nowMs: number): void {
    if (isReadable(keeper.primary, nowMs)) keeper.unreadableSinceMs = Number.POSITIVE_INFINITY;
    else if (nowMs - keeper.unreadableSinceMs < UNREADABLE_MS)
      keeper.unreadableSinceMs = Math.min(keeper.unreadableSinceMs, nowMs);
    else {
      keeper.unreadableSinceMs = nowMs;
      this.#wakesAll = true;
    }
  }
}

function newGroup(id: number): PollGroup {
  return { id, size: 0, listening: new Set(), isChanged: false };
}
