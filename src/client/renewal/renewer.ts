/**
 * Renews one client's leases from the renewal thread (L4). It renews only the leases that the main thread has not
 * renewed in time, and stops once the main thread has been blocked for longer than `hangBudgetMs`. While the main
 * thread is responsive, it keeps its connections open but sends no renewals.
 */
import { KEEP } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { CHECKS_PER_LEASE, isSessionLost, sendSessionRequest } from './keep.ts';
import type { LeaseBoard } from './lease-board.ts';
import type { Pulse } from './pulse.ts';

/** The fraction of a lease after which the renewal thread takes over. The main thread normally renews at 4/12. */
const LATE_FRACTION = 5 / 12;
const CHECKS_PER_BUDGET = 10;
const CHECK_MS_MIN = 20;
const CHECK_MS_MAX = 500;
/**
 * A gap between two checks counts as at most this many check intervals, because a longer gap means that the whole
 * process was paused.
 */
const GAP_CHECKS_MAX = 3;
/**
 * The minimum timeout of a renewal; for long leases, the timeout is a third of the lease. If the node stays silent for
 * that long, the thread reconnects.
 */
const SILENCE_MS = 2000;

interface PendingRenewal {
  readonly link: NodeLink;
  readonly sentAtMs: number;
}

export interface RenewerParts {
  readonly dispatcher: Dispatcher;
  readonly board: LeaseBoard;
  readonly pulse: Pulse;
  readonly hangBudgetMs: number;
}

export class Renewer {
  readonly #parts: RenewerParts;
  readonly #checkMs: number;
  #checkedAtMs: number;
  /** The latest unacknowledged renewal request for each partition. */
  readonly #pending: Map<number, PendingRenewal> = new Map();
  #isClosed = false;

  constructor(parts: RenewerParts) {
    this.#parts = parts;
    const { dispatcher, hangBudgetMs } = parts;
    this.#checkMs = checkIntervalMs(dispatcher.session.leaseMs, hangBudgetMs);
    this.#checkedAtMs = dispatcher.ports.clock.monotonicMs();
    this.#scheduleCheck();
  }

  #scheduleCheck(): void {
    if (this.#isClosed) return;
    const { dispatcher, pulse, hangBudgetMs } = this.#parts;
    const { clock, timers } = dispatcher.ports;
    // During a stall, one check falls on the moment at which the stall exceeds the budget.
    const leftMs = hangBudgetMs - pulse.stalledMs;
    timers.after(leftMs < 0 ? this.#checkMs : Math.min(this.#checkMs, leftMs + 1), () => {
      const nowMs = clock.monotonicMs();
      pulse.ran(Math.min(nowMs - this.#checkedAtMs, GAP_CHECKS_MAX * this.#checkMs), nowMs);
      this.#checkedAtMs = nowMs;
      this.#scheduleCheck();
      this.#checkLeases(nowMs);
    });
  }

  #checkLeases(nowMs: number): void {
    const { dispatcher, board, pulse, hangBudgetMs } = this.#parts;
    const { router, session } = dispatcher;
    if (pulse.stalledMs > hangBudgetMs) return;
    if (pulse.isPastLimit(nowMs)) return;
    const late = board.endingBefore(nowMs + session.leaseMs * (1 - LATE_FRACTION));
    if (late.length === 0) return;
    for (const link of router.links) {
      const due = router.ownedBy(link, late).filter((partition) => !this.#isPending(partition, link, nowMs));
      if (link.up && due.length > 0) this.#renew(due, { link, sentAtMs: nowMs });
    }
  }

  /**
   * Returns true if a renewal for the partition was sent on this connection recently. An older request is repeated,
   * because its reply may be lost.
   */
  #isPending(partition: number, link: NodeLink, nowMs: number): boolean {
    const request = this.#pending.get(partition);
    const { leaseMs } = this.#parts.dispatcher.session;
    return request !== undefined && request.link === link && nowMs - request.sentAtMs < leaseMs / CHECKS_PER_LEASE;
  }

  #renew(partitions: readonly number[], pending: PendingRenewal): void {
    const { link, sentAtMs } = pending;
    const { dispatcher, board } = this.#parts;
    const { leaseMs } = dispatcher.session;
    const requested = partitions.map((partition) => ({ partition, stamp: board.stamp(partition) }));
    for (const partition of partitions) this.#pending.set(partition, pending);
    const timeoutMs = Math.max(leaseMs / 3, SILENCE_MS);
    sendSessionRequest(dispatcher, { opcode: KEEP, link, partitions, timeoutMs }, (keepReply) => {
      for (const { partition, stamp } of requested) {
        if (this.#pending.get(partition) === pending) this.#pending.delete(partition);
        if (keepReply?.renewed.has(partition)) board.renew(partition, stamp, sentAtMs + leaseMs);
        else if (keepReply && isSessionLost(dispatcher, partition, link, keepReply)) board.forget(partition, stamp);
      }
      if (keepReply === null && link.up && link.lastReceivedAtMs < sentAtMs) link.reset();
    });
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.#parts.dispatcher.close(0);
  }
}

/**
 * Returns the interval between lease checks, in milliseconds. It is short enough to renew on time and to detect a hang
 * promptly.
 */
export function checkIntervalMs(leaseMs: number, hangBudgetMs: number): number {
  const wantedMs = Math.min(leaseMs / CHECKS_PER_LEASE, hangBudgetMs / CHECKS_PER_BUDGET);
  return Math.min(CHECK_MS_MAX, Math.max(CHECK_MS_MIN, wantedMs));
}
