/**
 * The clock on which a primary measures how long sessions have gone without a renewal (L3). It runs only while renewals
 * are possible: the partition is serving, the other replicas reply to the primary, and the process is not stalled.
 *
 * An interruption pauses the clock without resetting it. A dead client's session therefore expires even if
 * interruptions are frequent, and a live client is not penalized for time in which it could not renew.
 *
 *   replicas reply    ├────────┤  ├─────┤    ├──────►
 *   this clock        0 ···· 3 s  3 · 5 s    5 s ···
 *
 * The clock never runs ahead of real time. A holder counts its lease from when it sent a renewal (L4), whereas the
 * primary counts from when it received the renewal and adds a margin. The holder therefore always considers its lock
 * lost before the primary does.
 */
import { grantorWaitMs } from '../../base/clock-drift.ts';

/**
 * The maximum time that the session clock advances in one update. Updates are normally one or a few heartbeats apart. A
 * longer gap means that this process was stalled and has not yet read the renewals sent in the meantime.
 */
const GAP_MS_MAX = 500;

export class SessionClock {
  /** The current time on the session clock. */
  nowMs = 0;
  #updatedAtMs: number;

  /** `monotonicMs` is the current time on the node's monotonic clock. */
  constructor(monotonicMs: number) {
    this.#updatedAtMs = monotonicMs;
  }

  /**
   * Advances the session clock by the part of the time since the last call in which renewals were possible, which is
   * from `fromMs` to `untilMs`.
   */
  advance(monotonicMs: number, fromMs: number, untilMs: number): void {
    const passedMs = Math.min(monotonicMs, untilMs) - Math.max(this.#updatedAtMs, fromMs);
    this.#updatedAtMs = monotonicMs;
    if (passedMs > 0) this.nowMs += Math.min(passedMs, GAP_MS_MAX);
  }
}

/**
 * Returns whether a session's lease has expired, including a margin for clock drift. Both times are on the session
 * clock.
 */
export function isLeaseExpired(leaseMs: number, renewedAtMs: number, nowMs: number): boolean {
  return nowMs > renewedAtMs + grantorWaitMs(leaseMs);
}
