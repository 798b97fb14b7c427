/**
 * Enforces the lease bound of one partition at its primary, for one epoch (L15). The invariant is that every lock and every
 * wait for a lock, applied or only appended, needs at most `#limitMs`, and that no value that the cluster map has or may still
 * get from a proposal in flight is below `#limitMs`. So the limit falls before a lower bound is proposed, and rises only after a
 * higher bound is committed.
 *
 * A lock needs its session's lease plus its lock-delay, but never more than the longest lease that the cluster allows.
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
  /** The highest bound that a parked request needs; 0 if there is none. */
  #wantedMs = 0;
  /** The most that a request needed in the current period, and the log position at which that period started. */
  #admittedMs = 0;
  #periodStart: number;
  /** The longest lease in attach entries that may not be applied yet, and the position after the last of them. */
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

  /** The wait for previous holders has ended. Until then the bound must stay, in case the partition is lost again. */
  get isOpen(): boolean {
    return this.primary.nowMs >= this.primary.locksFromMs;
  }

  /** Takes over the bound from the cluster map. A new version means that no earlier proposal can still take effect. */
  follow(bound: LeaseBound): void {
    if (bound.version === this.#bound.version) return;
    this.#bound = bound;
    this.#limitMs = bound.leaseMs;
    this.#wantedMs = 0;
    this.periodStartMs = this.primary.nowMs;
  }

  // ---- requests

  /** Returns the bound that a lock of the session in slot `attachment` needs. */
  neededBy(attachment: number, delayMs: number): number {
    const { state, applied } = this.primary;
    // An attach entry that is not applied yet may extend the lease of this session.
    const attachingMs = applied < this.#attachingUntil ? this.#attachingMs : 0;
    return Math.max(state.attachments.leaseMs(attachment), attachingMs) + delayMs;
  }

  /** Returns whether a request that needs `neededMs` may be appended now. The caller must append it in this turn or not at all. */
  admits(neededMs: number): boolean {
    const cappedMs = Math.min(neededMs, this.#maxLeaseMs);
    if (cappedMs > this.#limitMs) return false;
    if (cappedMs > this.#admittedMs) this.#admittedMs = cappedMs;
    return true;
  }

  /** Notes that an attach entry with this lease is about to be appended. */
  attaching(leaseMs: number): void {
    const { applied, log } = this.primary;
    this.#attachingMs = applied < this.#attachingUntil ? Math.max(this.#attachingMs, leaseMs) : leaseMs;
    this.#attachingUntil = log.next + 1;
  }

  /** Requests a bound of at least `neededMs`. Returns false if that was requested before or is not necessary. */
  want(neededMs: number): boolean {
    const cappedMs = Math.min(neededMs, this.#maxLeaseMs);
    if (cappedMs <= Math.max(this.#limitMs, this.#wantedMs)) return false;
    this.#wantedMs = cappedMs;
    return true;
  }

  // ---- lowering

  /** Ends the observation period: lowers the limit to what the locks and that period's requests need. Returns true if it fell. */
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

  /** The bound in the cluster map is higher than the applied locks need. */
  get canLower(): boolean {
    return this.isOpen && this.#heldMs() < this.#bound.leaseMs;
  }

  /** Returns a bound that covers all applied locks, waits and lock-delays. */
  #heldMs(): number {
    const { attachments, locks } = this.primary.state;
    if (locks.size === 0) return 0;
    let leaseMs = 0;
    for (let slot = attachments.next(0); slot >= 0; slot = attachments.next(slot + 1)) {
      if (locks.heldOf(slot) + locks.waitsOf(slot) > 0) leaseMs = Math.max(leaseMs, attachments.leaseMs(slot));
    }
    return leaseMs + locks.requests.longestDelayMs();
  }

  /** Returns the change that the cluster map still lacks, or null. Any change also records that the wait has ended. */
  change(): LeaseBoundChange | null {
    const { leaseMs: currentMs, formerLeaseMs, version } = this.#bound;
    const isCurrent = this.#wantedMs === 0 && this.#limitMs === currentMs && formerLeaseMs === 0;
    if (isCurrent || !this.isOpen) return null;
    const { id: partition, epoch } = this.primary;
    return { partition, epoch, version, leaseMs: Math.max(this.#limitMs, this.#wantedMs) };
  }
}
