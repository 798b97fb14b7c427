/**
 * The allowance for clock drift in all lease calculations. The holder of a lease measures it on its own clock, from the
 * time it sent the request. The grantor measures it on another clock, from the time of the grant, and must wait longer.
 *
 * NTP daemons correct a clock by speeding it up or slowing it down, which also affects the monotonic clock. chrony does
 * so by up to one twelfth (8.3 %). If two machines are corrected in opposite directions, one counts 13 s while the
 * other counts 11 s, which is 18 % more. The rest of the 20 % allowance covers hardware drift.
 */
export const CLOCK_DRIFT = 0.2;
/** A fixed safety margin on leases, for late timers and for delays between reading the clock and acting on it. */
export const CLOCK_SLACK_MS = 50;

/** Returns how long the grantor of a lease of `leaseMs` must wait to be sure that it has expired for the holder. */
export function grantorWaitMs(leaseMs: number): number {
  return leaseMs * (1 + CLOCK_DRIFT) + CLOCK_SLACK_MS;
}

/**
 * Returns the longest lease that a holder may assume if the grantor waits `waitMs`. Use it instead of `grantorWaitMs`
 * where a longer wait would delay a failover.
 */
export function holderLeaseMs(waitMs: number): number {
  return Math.floor((waitMs - CLOCK_SLACK_MS) / (1 + CLOCK_DRIFT));
}
