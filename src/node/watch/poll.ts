/** One poll of a watcher: the changes to a key or prefix that it waits for in several partitions of this node (C12). */
import { readU32 } from '../../base/bytes.ts';
import { FixedQueue } from '../../base/fixed-queue.ts';
import { NO_USER } from '../../base/shares.ts';
import * as codec from '../../protocol/poll-codec.ts';
import type { Connection } from '../connection/connection.ts';
import type { WatchedRange } from './feed-keeper.ts';

/** The memory of a waiting poll, apart from its body. */
const POLL_BYTES = 600;

/** The polls for one range. */
export interface PollGroup {
  /** The ID of the range in the map of groups. */
  readonly id: number;
  /** The number of polls. */
  size: number;
  /** The polls that the next change must queue. A change empties the set, so further changes cost nothing per poll. */
  readonly listening: Set<Poll>;
  /** True if a feed of the range has changed and the polls have not been queued yet. */
  isChanged: boolean;
}

/** The polls of one connection. */
export class Watcher {
  readonly to: Connection;
  /** The waiting polls by message ID. */
  readonly polls: Map<number, Poll> = new Map();
  /** The polls to try next. It can include polls that were cancelled after they were queued. */
  readonly queue: FixedQueue<Poll> = new FixedQueue();
  /** True while the node's `PollQueue` refers to this connection. */
  isScheduled = false;

  constructor(to: Connection) {
    this.to = to;
  }
}

export class Poll {
  readonly watcher: Watcher;
  readonly to: Connection;
  readonly messageId: number;
  /** A copy of the request's body. */
  readonly body: Uint8Array;
  readonly group: PollGroup;
  /** The user against whose share of the limits the poll counts (C32). */
  readonly owner: number;
  readonly untilMs: number;
  /** The number of confirmation rounds that had started when the poll arrived (R10). */
  readonly roundsBefore: number;
  /** Since when a partition has been unable to serve the poll, or Infinity if all are able to. */
  waitingSinceMs: number = Number.POSITIVE_INFINITY;
  isQueued = false;
  isDone = false;

  constructor(watcher: Watcher, messageId: number, body: Uint8Array, group: PollGroup, nowMs: number, rounds: number) {
    this.watcher = watcher;
    this.to = watcher.to;
    this.messageId = messageId;
    this.body = body;
    this.group = group;
    this.owner = ownerOfPoll(watcher.to, body, 0, body.length);
    this.untilMs = nowMs + Math.min(readU32(body, 0), codec.POLL_WAIT_MS_MAX);
    this.roundsBefore = rounds;
  }

  get flags(): number {
    return this.body[codec.POLL_FLAGS] as number;
  }

  /** The `RangeKind` of the range. */
  get kind(): number {
    return codec.rangeKindOf(this.flags);
  }

  has(flag: number): boolean {
    return (this.flags & flag) !== 0;
  }

  /** The offset in `body` of the first position, which is also the end of the range. */
  get positionsAt(): number {
    return codec.positionsAt(this.body, 0);
  }

  /** Creates a description of the range, for registering its feeds. */
  describeRange(): WatchedRange {
    const { kind } = this;
    const bytes = this.body.subarray(codec.POLL_RANGE, this.positionsAt);
    const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
    return { kind, bytes, name: `${kind} ${text}` };
  }
}

/** Returns the owner of the POLL request in `bytes[start, end)`. Only a privileged client can name another user. */
export function ownerOfPoll({ user }: Connection, bytes: Uint8Array, start: number, end: number): number {
  if (user !== null) return user.id;
  const hasOwner = ((bytes[start + codec.POLL_FLAGS] as number) & codec.PollFlag.owner) !== 0;
  return hasOwner ? readU32(bytes, end - codec.POLL_OWNER_BYTES) : NO_USER;
}

export function bytesOfPoll(bodyLength: number): number {
  return POLL_BYTES + bodyLength;
}
