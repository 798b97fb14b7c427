/** One poll of a watcher: the changes to a key or prefix that it waits for in several partitions of this node (C12). */
import { readU32 } from '../../base/bytes.ts';
import * as codec from '../../protocol/poll-codec.ts';
import type { Connection } from '../connection/connection.ts';
import type { WatchedRange } from './feed-keeper.ts';

/** The memory of a waiting poll, apart from its body. */
const POLL_BYTES = 600;

/** The polls for one range. */
export interface PollGroup {
  /** The ID of the range in the map of groups. */
  readonly id: number;
  readonly polls: Set<Poll>;
  /** True if a feed of the range has changed and the polls have not been queued yet. */
  isChanged: boolean;
}

export class Poll {
  readonly to: Connection;
  readonly messageId: number;
  /** A copy of the request's body. */
  readonly body: Uint8Array;
  readonly group: PollGroup;
  readonly untilMs: number;
  /** The number of confirmation rounds that had started when the poll arrived (R10). */
  readonly roundsBefore: number;
  /** Since when a partition has been unable to serve the poll, or Infinity if all are able to. */
  waitingSinceMs: number = Number.POSITIVE_INFINITY;
  isQueued = false;
  isDone = false;

  constructor(to: Connection, messageId: number, body: Uint8Array, group: PollGroup, nowMs: number, rounds: number) {
    this.to = to;
    this.messageId = messageId;
    this.body = body;
    this.group = group;
    this.untilMs = nowMs + Math.min(readU32(body, 0), codec.POLL_WAIT_MS_MAX);
    this.roundsBefore = rounds;
  }

  get flags(): number {
    return this.body[codec.POLL_FLAGS] as number;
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
    const isPrefix = this.has(codec.PollFlag.prefix);
    const bytes = this.body.subarray(codec.POLL_RANGE, this.positionsAt);
    const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
    return { isPrefix, bytes, name: `${isPrefix ? 'prefix' : 'key'} ${text}` };
  }
}

export function bytesOfPoll(bodyLength: number): number {
  return POLL_BYTES + bodyLength;
}
