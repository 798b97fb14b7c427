/**
 * Checks the primary's lease for read replies in batches (R12). Reading the clock costs as much as a key lookup, so it
 * is read once per event-loop turn, after the last read of the state and before any reply is sent. A connection that
 * flushes earlier, because its socket has drained or it is sending a large value, runs the check first.
 *
 * If the process was paused for so long that a lease may have expired, none of the replies is sent. Their connections
 * are closed with an error, and the clients retry. When a lease is about to expire, the clock is read for each reply.
 */

import { FixedQueue } from '../../base/fixed-queue.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { Leases } from '../peers/leases.ts';
import type { EpochLease } from './epoch-lease.ts';

/**
 * The minimum remaining lease for which the lease check is deferred to the end of the event-loop turn. A turn can take
 * this long on a busy machine.
 */
const LEASE_LEFT_MS_MIN = 250;
export const STALLED_TEXT = 'the node stalled for longer than its read lease and discarded its replies; connect again';

export class LeasedReplies {
  readonly #context: NodeContext;
  readonly #leases: Pick<Leases, 'checkClocks'>;
  /** The connections with read replies that are waiting for the lease check at the end of this event-loop turn. */
  readonly #targets: FixedQueue<ReplyTarget> = new FixedQueue();
  /** The earliest expiry time among the leases that the pending replies depend on. */
  #untilMs: number = Number.POSITIVE_INFINITY;
  readonly #checkEarly = (): void => this.endOfTurn();

  constructor(context: NodeContext, leases: Pick<Leases, 'checkClocks'>) {
    this.#context = context;
    this.#leases = leases;
  }

  /**
   * Returns whether a read reply that depends on `lease` may be written to `to`. The reply may still be discarded if
   * the lease expires before the end of the event-loop turn.
   */
  may(lease: EpochLease, to: ReplyTarget): boolean {
    // Forwarded requests share a link between nodes, which is too costly to close, so their lease is checked
    // immediately.
    if (to.peer >= 0) return this.mayNow(lease);
    const { nowMs } = this.#context;
    const untilMs = lease.untilAsOf(nowMs);
    if (untilMs - nowMs < LEASE_LEFT_MS_MIN) return this.mayNow(lease);
    if (untilMs < this.#untilMs) this.#untilMs = untilMs;
    const { frames } = to;
    if (frames.beforeFlush === null) {
      frames.beforeFlush = this.#checkEarly;
      this.#targets.push(to);
    }
    return true;
  }

  /**
   * Checks `lease` against the clock immediately. If it is valid, state that is read right afterwards may be sent at
   * any later time.
   */
  mayNow(lease: EpochLease): boolean {
    this.#leases.checkClocks();
    return lease.holds;
  }

  /** Invalidates all leases for this event-loop turn, so that the pending read replies are discarded. */
  void(): void {
    if (this.#targets.size > 0) this.#untilMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * Closes the connections with pending read replies if a lease has expired. Call it at the end of each event-loop
   * turn, after all replies are encoded and before any is sent.
   */
  endOfTurn(): void {
    const targets = this.#targets;
    const { size } = targets;
    if (size === 0) return;
    this.#leases.checkClocks();
    const isExpired = this.#context.nowMs >= this.#untilMs;
    while (targets.size > 0) {
      const to = targets.shift() as ReplyTarget;
      to.frames.beforeFlush = null;
      if (isExpired) to.abort(STALLED_TEXT);
    }
    if (isExpired) this.#context.log.write('warn', 'this process slept past its leases', { connectionsClosed: size });
    this.#untilMs = Number.POSITIVE_INFINITY;
  }
}
