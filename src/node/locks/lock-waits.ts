/**
 * Tracks the reply target and the timeout of each waiting lock request at the primary (L5). The wait queues themselves
 * are replicated in the lock table. The state in this file is local, and a new primary starts without it.
 */

import { BinaryHeap } from '../../base/binary-heap.ts';
import { MovedFlag } from '../../protocol/client-codec.ts';
import { WAIT_FOREVER } from '../../protocol/write.ts';
import { type ReplyTarget, replyFail, replyMoved } from '../connection/reply.ts';
import { BUSY_TEXT, NO_SESSION_TEXT } from '../connection/texts.ts';
import type { GrantReplies } from './grant-replies.ts';

/** The number of stale timeout entries that are tolerated before the heap is rebuilt. */
const STALE_MAX = 1024;

export class LockWaits {
  // These arrays are indexed by the waiter's request number.
  readonly #replyTargets: (ReplyTarget | null)[] = [];
  readonly #messageIds: number[] = [];
  /** True if the grant reply should include the key's value. */
  readonly #fetches: boolean[] = [];
  readonly #deadlines: number[] = [];
  /** The log time at which the request was queued, or −1 once the duration of its wait has been recorded. */
  readonly #queuedAtMs: number[] = [];
  /**
   * The timeouts, as (deadline, waiter) pairs. A pair is stale if its deadline differs from the waiter's current
   * deadline.
   */
  readonly #heap: BinaryHeap = new BinaryHeap();
  #stale = 0;
  /** The waiters that were chosen as deadlock victims, with the error message that each will receive (L10). */
  readonly #victims: Map<number, string> = new Map();
  readonly #grants: GrantReplies;
  readonly #stats: LockWaitStats;

  constructor(grants: GrantReplies, stats: LockWaitStats) {
    this.#stats = stats;
    this.#grants = grants;
  }

  /**
   * Registers a lock request that was queued at log time `nowMs` and times out after `spanMs`. Its reply will be sent
   * to `to`.
   */
  queued(
    waiter: number,
    to: ReplyTarget | null,
    messageId: number,
    fetches: boolean,
    nowMs: number,
    spanMs: number,
  ): void {
    this.setReplyTarget(waiter, to, messageId, fetches);
    this.#queuedAtMs[waiter] = nowMs;
    const deadline = spanMs >= WAIT_FOREVER ? Number.POSITIVE_INFINITY : nowMs + spanMs;
    this.#deadlines[waiter] = deadline;
    if (deadline !== Number.POSITIVE_INFINITY) this.#heap.push(deadline, waiter);
  }

  /**
   * Returns whether this primary has registered the waiter. Returns false if the waiter was queued under a previous
   * primary.
   */
  isKnown(waiter: number): boolean {
    return this.#replyTargets[waiter] !== undefined;
  }

  /** Returns whether the waiter has an open connection on which it can receive its reply. */
  isConnected(waiter: number): boolean {
    return this.#replyTargets[waiter]?.closed === false;
  }

  /** Redirects all clients that are waiting for a lock to the partition's new primary. */
  moved(partition: number, primary: number): void {
    this.#replyTargets.forEach((to, waiter) => {
      if (to !== null) replyMoved(to, this.#messageIds[waiter] as number, partition, primary, MovedFlag.unknown);
    });
    this.#replyTargets.length = 0;
  }

  /**
   * Sets where the waiter's reply is sent. A retried request uses this to take over its existing place in the queue.
   */
  setReplyTarget(waiter: number, to: ReplyTarget | null, messageId: number, fetches: boolean): void {
    this.#replyTargets[waiter] = to;
    this.#messageIds[waiter] = messageId;
    this.#fetches[waiter] = fetches;
  }

  /** Returns the connection and the message ID to which a waiter's reply is sent. */
  recipientOf(waiter: number): [to: ReplyTarget | null, messageId: number] {
    return [this.#replyTargets[waiter] ?? null, this.#messageIds[waiter] as number];
  }

  /**
   * Marks a waiter as a deadlock victim, so that it fails with KV_DEADLOCK and `text` unless it is granted first.
   * Returns false if the waiter has no open connection.
   */
  condemn(waiter: number, text: string): boolean {
    if (!this.isConnected(waiter)) return false;
    this.#victims.set(waiter, text);
    return true;
  }

  /** Records the duration of a wait that the log entry `endedBy` has ended, if this primary has registered the waiter. */
  recordDuration(waiter: number, endedBy: { readonly timeMs: number }): void {
    const queuedAtMs = this.#queuedAtMs[waiter] ?? -1;
    if (queuedAtMs < 0) return;
    this.#queuedAtMs[waiter] = -1;
    this.#stats.record(endedBy.timeMs - queuedAtMs);
  }

  /** Sends the grant reply to a waiter that has received the lock. */
  granted(waiter: number): void {
    const to = this.#replyTargets[waiter] ?? null;
    if (to !== null) this.#grants.reply(waiter, to, this.#messageIds[waiter] as number, this.#fetches[waiter] === true);
    this.#forget(waiter);
  }

  /**
   * Sends the error reply to a waiter that timed out, was cancelled or was a deadlock victim. `withSession` is true if
   * the wait ended because its session ended.
   */
  ended(waiter: number, withSession: boolean): void {
    const to = this.#replyTargets[waiter] ?? null;
    const messageId = this.#messageIds[waiter] as number;
    const deadlock = this.#victims.get(waiter);
    const code = deadlock === undefined ? 'KV_LOCK_BUSY' : 'KV_DEADLOCK';
    if (to !== null && withSession) replyFail(to, messageId, 'KV_NO_SESSION', NO_SESSION_TEXT);
    else if (to !== null) replyFail(to, messageId, code, deadlock ?? BUSY_TEXT);
    this.#forget(waiter);
  }

  #forget(waiter: number): void {
    this.#replyTargets[waiter] = null;
    this.#victims.delete(waiter);
    if (this.#deadlines[waiter] === Number.POSITIVE_INFINITY) return;
    this.#deadlines[waiter] = Number.POSITIVE_INFINITY;
    this.#stale += 1;
    if (this.#stale > STALE_MAX && this.#stale * 2 > this.#heap.size) this.#rebuild();
  }

  /** Rebuilds the timeout heap without its stale entries, which would otherwise remain until their deadlines. */
  #rebuild(): void {
    this.#heap.clear();
    this.#stale = 0;
    this.#deadlines.forEach((deadline, waiter) => {
      if (deadline !== Number.POSITIVE_INFINITY) this.#heap.push(deadline, waiter);
    });
  }

  /** The log time before which no wait times out. */
  get earliestDeadlineMs(): number {
    return this.#heap.peekDeadline();
  }

  /** Removes and returns the next waiter that has timed out at log time `nowMs`, or −1 if there is none. */
  takeDue(nowMs: number): number {
    while (this.#heap.size > 0 && this.#heap.peekDeadline() <= nowMs) {
      const deadline = this.#heap.peekDeadline();
      const waiter = this.#heap.pop();
      if (this.#deadlines[waiter] !== deadline) {
        this.#stale -= 1;
        continue;
      }
      this.#deadlines[waiter] = Number.POSITIVE_INFINITY;
      return waiter;
    }
    return -1;
  }
}

/** The upper bounds of the histogram's buckets. One more bucket counts everything above the last bound. */
export const WAIT_BUCKETS_MS: readonly number[] = [
  1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, 60_000, 300_000,
];

/** Measures how long lock requests wait in the queues of the partitions for which a node is primary. */
export class LockWaitStats {
  readonly buckets: Float64Array = new Float64Array(WAIT_BUCKETS_MS.length + 1);

  record(waitedMs: number): void {
    let bucket = 0;
    while (bucket < WAIT_BUCKETS_MS.length && waitedMs > (WAIT_BUCKETS_MS[bucket] as number)) bucket += 1;
    this.buckets[bucket] = (this.buckets[bucket] as number) + 1;
  }
}
