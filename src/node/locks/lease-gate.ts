/**
 * Enforces the lease bound of one partition at its primary, for one epoch (L15). Each lock needs a bound of its
 * session's lease plus its lock-delay, capped at the longest lease that the cluster allows.
 *
 * Two invariants hold. No held or queued lock request, whether applied or only appended, needs more than `#limitMs`.
 * And neither the bound in the cluster map nor any bound in a pending proposal is below `#limitMs`. The limit is
 * therefore lowered before a lower bound is proposed, and raised only after a higher bound is committed. The
 * lock of a registration that was requested before the gate opened is exempt (C22).
 */
import type { LeaseBound } from '../../cluster/cluster-map.ts';
import type { LeaseBoundChange } from '../../cluster/lease-bounds.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

export class LeaseGate {
  readonly primary: PartitionPrimary;
  /** When the current observation period started, in monotonic milliseconds. */
  periodStartMs: number;
  readonly #maxLeaseMs: number;
  #bound: LeaseBound;
  #limitMs: number;
  /** The highest lease bound that a parked request needs, or 0 if no request is parked. */
  #wantedMs = 0;
  /**
   * The highest lease bound that an admitted request needed in the current observation period. `#periodStart` is the
   * log position at which that period started.
   */
  #admittedMs = 0;
  #periodStart: number;
  /**
   * The longest lease among the session attach entries that may not be applied yet. `#attachingUntil` is the log
   * position after the last of those entries.
   */
  #attachingMs = 0;
  #attachingUntil = 0;

  constructor(primary: PartitionPrimary, bound: LeaseBound, maxLeaseMs: number) {
    this.primary = primary;
    this.#maxLeaseMs = maxLeaseMs;
    this.#bound = bound;
    this.#limitMs = bound.leaseMs;
    this.periodStartMs = primary.nowMs;
    this.#periodStart = primary.log.next;
  }

  /**
   * True once the partition may grant locks, because the leases from before a restart have expired. Until then, the
   * lease bound must not change, in case the partition is lost again.
   */
  get isOpen(): boolean {
    return this.primary.nowMs >= this.primary.locksFromMs;
  }

  /**
   * Adopts the lease bound from the cluster map. A new version means that no earlier proposal can still take effect.
   */
  follow(bound: LeaseBound): void {
    if (bound.version === this.#bound.version) return;
    this.#bound = bound;
    this.#limitMs = bound.leaseMs;
    this.#wantedMs = 0;
    this.periodStartMs = this.primary.nowMs;
  }

  // ---- requests

  /**
   * Returns the lease bound that a lock with the lock-delay `delayMs` needs if it belongs to the session in slot
   * `attachment`, which is negative if its attach entry is not applied yet.
   */
  neededBy(attachment: number, delayMs: number): number {
    const { state, applied } = this.primary;
    // An attach entry that is not applied yet may extend the lease of this session.
    const attachingMs = applied < this.#attachingUntil ? this.#attachingMs : 0;
    if (attachment < 0) return attachingMs + delayMs;
    return Math.max(state.attachments.leaseMs(attachment), attachingMs) + delayMs;
  }

  /**
   * Returns whether a request that needs a lease bound of `neededMs` may be appended to the log now. The caller must
   * append it in this event-loop turn or not at all.
   */
  admits(neededMs: number): boolean {
    const cappedMs = Math.min(neededMs, this.#maxLeaseMs);
    if (cappedMs > this.#limitMs) return false;
    if (cappedMs > this.#admittedMs) this.#admittedMs = cappedMs;
    return true;
  }

  /** Records that a session attach entry with this lease is about to be appended. */
  attaching(leaseMs: number): void {
    const { applied, log } = this.primary;
    this.#attachingMs = applied < this.#attachingUntil ? Math.max(this.#attachingMs, leaseMs) : leaseMs;
    this.#attachingUntil = log.next + 1;
  }

  /**
   * Requests a lease bound of at least `neededMs`. Returns false if the current or an already requested bound is high
   * enough.
   */
  want(neededMs: number): boolean {
    const cappedMs = Math.min(neededMs, this.#maxLeaseMs);
    if (cappedMs <= Math.max(this.#limitMs, this.#wantedMs)) return false;
    this.#wantedMs = cappedMs;
    return true;
  }

  // ---- lowering

  /**
   * Ends the observation period and lowers the lease limit to what the existing locks and that period's requests need.
   * Returns true if the limit decreased.
   */
  endPeriod(): boolean {
    const { applied, log, nowMs } = this.primary;
    if (!this.isOpen || applied < this.#periodStart) return false;
    const limitMs = this.#limitMs;
    if (this.#admittedMs < limitMs) this.#limitMs = Math.min(limitMs, Math.max(this.#admittedMs, this.#heldMs()));
    this.#admittedMs = 0;
    this.#periodStart = log.next;
    this.periodStartMs = nowMs;
    return this.#limitMs < limitMs;
  }

  /** True if the lease bound in the cluster map is higher than the existing locks need. */
  get canLower(): boolean {
    return this.isOpen && this.#heldMs() < this.#bound.leaseMs;
  }

  /** Returns a lease bound that covers all held locks, queued lock requests and lock-delays in the applied state. */
  #heldMs(): number {
    const { attachments, locks } = this.primary.state;
    if (locks.size === 0) return 0;
    let leaseMs = 0;
    for (let slot = attachments.next(0); slot >= 0; slot = attachments.next(slot + 1)) {
      if (locks.heldCount(slot) + locks.waitCount(slot) > 0) leaseMs = Math.max(leaseMs, attachments.leaseMs(slot));
    }
    return leaseMs + locks.requests.longestDelayMs();
  }

  /**
   * Returns the lease bound change to propose, or null if there is none. Any change also records in the cluster map
   * that the wait after a restart has ended.
   */
  change(): LeaseBoundChange | null {
    const { leaseMs: currentMs, formerLeaseMs, version } = this.#bound;
    const isCurrent = this.#wantedMs === 0 && this.#limitMs === currentMs && formerLeaseMs === 0;
    if (isCurrent || !this.isOpen) return null;
    const { id: partition, epoch } = this.primary;
    return { partition, epoch, version, leaseMs: Math.max(this.#limitMs, this.#wantedMs) };
  }
}
