/**
 * Holds the polls of all watchers on a node, and tries to answer each one when something has changed for it (C12). A
 * write only marks the polls' range as changed. The replies are written at the end of the event-loop turn, a bounded
 * number per turn, so that neither many watchers nor slow ones delay writers.
 */
import { readU16 } from '../../base/bytes.ts';
import { FixedQueue } from '../../base/fixed-queue.ts';
import * as codec from '../../protocol/poll-codec.ts';
import type { Connection } from '../connection/connection.ts';
import { TURN_UNITS, unitsOf, unitsOfSlots } from '../connection/fair-share.ts';
import { replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { StrictReads } from '../partition/strict-reads.ts';
import { FeedKeeper, type KeeperHost } from './feed-keeper.ts';
import type { FeedListener } from './feed-table.ts';
import { bytesOfPoll, Poll, type PollGroup } from './poll.ts';
import { isReadable, PollReplies, PollResult, type ReplyHost } from './poll-replies.ts';
import { RangeMap } from './range-map.ts';

export const POLLS_PER_CONNECTION_MAX = 16_384;
export const POLLS_MAX = 500_000;
/** The limit for the memory of waiting polls. With --max-memory, it is at most 1/16 of that. */
const POLL_BYTES_MAX: number = 512 * 1024 * 1024;
/** The polls are told about a partition that has been unable to serve them for this long. */
const UNREADABLE_MS = 500;
const DEADLINE_CHECK_MS = 1000;

export interface PollsHost extends ReplyHost, Pick<KeeperHost, 'followers'> {
  readonly strictReads: Pick<StrictReads, 'confirmedSince' | 'started' | 'rounds'>;
}

export class Polls implements KeeperHost {
  /** The number of waiting polls. */
  size = 0;
  readonly replies: PollReplies;
  readonly followers: KeeperHost['followers'];
  readonly #context: NodeContext;
  readonly #host: PollsHost;
  /** The keeper of each partition of which this node is the primary, by partition. */
  readonly #keepers: (FeedKeeper | null)[] = [];
  readonly #groups: RangeMap<PollGroup>;
  readonly #byConnection: Map<Connection, Map<number, Poll>> = new Map();
  readonly #changed: PollGroup[] = [];
  readonly #queue: FixedQueue<Poll> = new FixedQueue();
  readonly #blocked: Set<Poll> = new Set();
  readonly #bytesMax: number;
  #bytes = 0;
  #wakesAll = false;
  /** A number that changes whenever a blocked poll may be able to continue. */
  #progress = 0;
  /** The fair-share work units that were spent since the node last polled its sockets. */
  #spent = 0;
  #deadlinesCheckedMs = 0;

  constructor(context: NodeContext, host: PollsHost) {
    this.#context = context;
    this.#host = host;
    this.followers = host.followers;
    this.#groups = new RangeMap(context.arena);
    this.replies = new PollReplies(context, host, this.#keepers);
    this.#bytesMax = Math.min(POLL_BYTES_MAX, context.memory.limits.writes / 16);
  }

  get bytes(): number {
    return this.#bytes + this.#groups.bytes;
  }

  // ---- requests

  /** Handles the valid POLL request in `bytes[start, end)`. */
  poll(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    this.cancel(from, messageId);
    const own = this.#byConnection.get(from) ?? new Map<number, Poll>();
    if (own.size >= POLLS_PER_CONNECTION_MAX) {
      const text = `the connection already has ${POLLS_PER_CONNECTION_MAX} watches; spread them over several clients`;
      return replyFail(from, messageId, 'KV_OVERLOADED', text);
    }
    if (this.size >= POLLS_MAX || this.#bytes + bytesOfPoll(end - start) > this.#bytesMax) {
      const text = `this node cannot hold more than its ${this.size} watches; close some or raise --max-memory`;
      return replyFail(from, messageId, 'KV_OVERLOADED', text);
    }
    const body = bytes.slice(start, end);
    const poll = new Poll(
      from,
      messageId,
      body,
      this.#groupOf(body),
      this.#context.nowMs,
      this.#host.strictReads.started,
    );
    this.#byConnection.set(from, own.set(messageId, poll));
    poll.group.polls.add(poll);
    this.size += 1;
    this.#bytes += bytesOfPoll(body.length);
    from.units += this.#try(poll);
  }

  /** Removes the poll that the connection sent with `messageId`, without a reply. */
  cancel(from: Connection, messageId: number): void {
    const poll = this.#byConnection.get(from)?.get(messageId);
    if (poll !== undefined) this.#remove(poll);
  }

  closed(connection: Connection): void {
    for (const poll of this.#byConnection.get(connection)?.values() ?? []) this.#remove(poll);
    this.#byConnection.delete(connection);
  }

  isPolled(isPrefix: boolean, range: Uint8Array): boolean {
    return this.#groups.get(isPrefix, range, 0, range.length) !== null;
  }

  #groupOf(body: Uint8Array): PollGroup {
    const isPrefix = ((body[codec.POLL_FLAGS] as number) & codec.PollFlag.prefix) !== 0;
    const end = codec.positionsAt(body, 0);
    const known = this.#groups.get(isPrefix, body, codec.POLL_RANGE, end);
    return known ?? this.#groups.add(isPrefix, body, codec.POLL_RANGE, end, newGroup);
  }

  #remove(poll: Poll): void {
    const { group, to, messageId, body } = poll;
    poll.isDone = true;
    this.#blocked.delete(poll);
    this.#byConnection.get(to)?.delete(messageId);
    group.polls.delete(poll);
    if (group.polls.size === 0) this.#groups.remove(group.id);
    this.size -= 1;
    this.#bytes -= bytesOfPoll(body.length);
  }

  /** Answers a poll if possible, and returns the work units that the attempt took. */
  #try(poll: Poll): number {
    const { to, body } = poll;
    const { length } = to.frames;
    const result = to.full ? PollResult.blocked : this.replies.answer(poll);
    if (result === PollResult.answered) this.#remove(poll);
    else if (result === PollResult.blocked) this.#blocked.add(poll);
    else this.#blocked.delete(poll);
    // Each partition looks up the range.
    const lookups = readU16(body, codec.POLL_COUNT) * unitsOf(poll.positionsAt);
    return unitsOf(to.frames.length - length) + unitsOfSlots(4 * lookups);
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

  readonly #onFeedChanged: FeedListener = (isPrefix, bytes, start, end) => {
    const group = this.#groups.get(isPrefix, bytes, start, end);
    if (group === null || group.isChanged) return;
    group.isChanged = true;
    this.#changed.push(group);
    this.#context.ports.turn.wake();
  };

  #wake(poll: Poll): void {
    if (poll.isQueued) return;
    poll.isQueued = true;
    this.#queue.push(poll);
  }

  #wakeDueBy(untilMs: number): void {
    for (const polls of this.#byConnection.values())
      for (const poll of polls.values()) if (poll.untilMs <= untilMs) this.#wake(poll);
  }

  // ---- time

  /** Answers the polls for which something has changed. Call it before the turn's log entries are replicated. */
  endOfTurn(): void {
    if (this.size === 0 && this.#changed.length + this.#queue.size === 0) return;
    if (this.#wakesAll) this.#wakeDueBy(Number.POSITIVE_INFINITY);
    this.#wakesAll = false;
    if (this.#blocked.size > 0 && this.#hasProgressed()) for (const poll of this.#blocked) this.#wake(poll);
    while (this.#spent < TURN_UNITS) {
      this.#wakeChanged();
      const poll = this.#queue.shift();
      if (poll === null) return;
      poll.isQueued = false;
      this.#spent += poll.isDone ? 1 : this.#try(poll);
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
      for (const poll of group.polls) this.#wake(poll);
    }
  }

  /** Returns whether a partition has become readable, settled a change or been confirmed since the last call. */
  #hasProgressed(): boolean {
    const { nowMs } = this.#context;
    const before = this.#progress;
    this.#progress = this.#host.strictReads.rounds;
    for (const keeper of this.#keepers)
      if (keeper !== null && isReadable(keeper.primary, nowMs))
        this.#progress += 1 + (keeper.primary.kept.gate?.settled ?? 0);
    return this.#progress !== before;
  }

  tick(): void {
    const { nowMs, stopping, ports } = this.#context;
    for (const keeper of this.#keepers) {
      if (keeper === null) continue;
      if (!stopping) keeper.sweep();
      if (this.size > 0) this.#checkReadable(keeper, nowMs);
    }
    if (this.size === 0) return;
    for (const poll of this.#blocked) if (!poll.to.full) this.#wake(poll);
    if (nowMs - this.#deadlinesCheckedMs >= DEADLINE_CHECK_MS) {
      this.#deadlinesCheckedMs = nowMs;
      this.#wakeDueBy(nowMs);
    }
    if (this.#wakesAll || this.#queue.size > 0) ports.turn.wake();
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
  return { id, polls: new Set(), isChanged: false };
}
