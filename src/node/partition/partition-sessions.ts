/**
 * Tracks the leases of the sessions that are attached to a partition, and ends the sessions whose lease expires (L3,
 * R22). Only the primary tracks renewals. The log records just the start and the end of a session.
 */

import { hexOf } from '../../base/bytes.ts';
import { CLOCK_DRIFT } from '../../base/clock-drift.ts';
import { LOCK_OWNER } from '../../protocol/hello-codec.ts';
import type { Attachment, Attachments } from '../../replication/attachments.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import { isLeaseExpired, SessionClock } from './session-clock.ts';

/**
 * The maximum delay before session leases are checked again after a session attaches, because its lease may be short.
 */
const CHECK_MS = 100;
const NONE = -1;
/** The connection id that means "no connection". */
const NO_CONNECTION = 0;
/** The start of the ID of every session that a gateway opens for a lock handle. */
const HANDLE_PREFIX: string = hexOf(LOCK_OWNER, 0, LOCK_OWNER.length);
/** The time that a disconnected gateway has to renew a session whose waiting request has been granted (L21). */
const UNDELIVERED_LEASE_MS = 1000;

/** Returns the log time for which a session certainly does not expire after it has attached with `leaseMs`. */
export function shortestLeaseMs(session: Uint8Array, leaseMs: number): number {
  return hexOf(session, 0, LOCK_OWNER.length) === HANDLE_PREFIX ? Math.min(leaseMs, UNDELIVERED_LEASE_MS) : leaseMs;
}

export class PartitionSessions {
  readonly #attachments: Attachments;
  readonly #partition: PartitionPrimary;
  readonly #clock: SessionClock;
  /** True if the primary was accepting renewals when the session clock was last advanced. */
  #wasRenewing = false;
  #nextCheckMs = 0;
  /**
   * The sessions whose first write follows an unapplied attach entry, and whether their client has closed them (R31).
   */
  readonly #opening: Map<string, boolean> = new Map();

  constructor(partition: PartitionPrimary) {
    this.#attachments = partition.state.attachments;
    this.#partition = partition;
    this.#clock = new SessionClock(partition.nowMs);
  }

  /** Advances the session clock, which runs only while renewals are possible, and returns its current time. */
  #advanceClock(): number {
    const { nowMs, lease, acceptsRenewals } = this.#partition;
    const fromMs = this.#wasRenewing ? lease.contactFromMs : nowMs;
    this.#clock.advance(nowMs, fromMs, acceptsRenewals ? lease.contactUntilAsOf(nowMs) : Number.NEGATIVE_INFINITY);
    this.#wasRenewing = acceptsRenewals;
    return this.#clock.nowMs;
  }

  /**
   * Returns the time since a session's last renewal, counting only the periods in which the primary could accept
   * renewals.
   */
  silentMs({ slot }: Attachment): number {
    return this.#advanceClock() - this.#attachments.renewals.renewedAtMs(slot);
  }

  /**
   * Starts the lease of the session that attached at revision (epoch, operation), on the connection with id
   * `connectionId`.
   */
  attached(epoch: number, operation: number, via: number): void {
    const slot = this.#attachments.find(epoch, operation);
    if (slot !== NONE) this.#recordRenewal(slot, via);
    this.#nextCheckMs = Math.min(this.#nextCheckMs, this.#clock.nowMs + CHECK_MS);
    if (slot === NONE || this.#opening.size === 0) return;
    const session = this.#attachments.session(slot);
    if (this.#opening.get(session)) this.#end(slot, false);
    this.#opening.delete(session);
  }

  #recordRenewal(slot: number, via: number): void {
    const { renewals } = this.#attachments;
    renewals.renew(slot, this.#advanceClock());
    if (via === NO_CONNECTION || renewals.connectionId(slot) === via) return;
    renewals.setConnectionId(slot, via);
    this.#partition.locks.breaks.onSessionReconnected(this.#attachments.atSlot(slot) as Attachment);
  }

  /**
   * Renews a session's lease (L3). `via` is the id of the connection on which the renewal arrived. Returns false if the
   * session is not attached, is already ending, or the primary is not serving yet.
   */
  renew(session: Uint8Array, via: number = NO_CONNECTION): boolean {
    const slot = this.#attachments.findSession(session, 0);
    if (slot === NONE || this.#attachments.renewals.isEnding(slot) || !this.#partition.primary.serving) return false;
    this.#recordRenewal(slot, via);
    return true;
  }

  /** Returns the lease of a session, which must be attached. */
  leaseMsOf(session: Uint8Array): number {
    return this.#attachments.leaseMs(this.#attachments.findSession(session, 0));
  }

  /**
   * Shortens the lease of a handle's session whose grant could not be sent, until its next renewal (L21). Other sessions
   * retain their lease, because a native client may use a grant without renewing first (L4).
   */
  onGrantUndelivered(slot: number): void {
    const attachments = this.#attachments;
    if (!attachments.hasSessionPrefix(slot, HANDLE_PREFIX)) return;
    const { renewals } = attachments;
    const cutMs = (attachments.leaseMs(slot) - UNDELIVERED_LEASE_MS) * (1 + CLOCK_DRIFT);
    renewals.renew(slot, Math.min(renewals.renewedAtMs(slot), this.#advanceClock() - cutMs));
    this.#nextCheckMs = 0;
  }

  /** Prepares for a session to attach. If the same session is still being ended, that is completed first. */
  attaching(session: Uint8Array, hasFirstWrite = false): void {
    if (hasFirstWrite) this.#opening.set(hexOf(session), false);
    const slot = this.#attachments.findSession(session, 0);
    if (slot !== NONE) this.#partition.sessionEnds.finish(slot);
  }

  /**
   * Ends a session at the client's request. Returns true if the session is ending or was not attached, so that its
   * locks are available to later requests. Returns false if the partition is not writable.
   */
  leave(session: Uint8Array): boolean {
    const slot = this.#attachments.findSession(session, 0);
    if (slot === NONE) {
      // The attach request and the first write may be in the log, or still on another connection (R31).
      this.#partition.state.endedSessions.add(session, this.#partition.logTimeMs());
      if (this.#opening.has(hexOf(session))) this.#opening.set(hexOf(session), true);
    }
    if (slot === NONE || this.#attachments.renewals.isEnding(slot)) return true;
    // A gateway releases a handle's lock by closing its session, which must not be recorded as a loss (L20).
    if (this.#attachments.hasSessionPrefix(slot, HANDLE_PREFIX)) this.#partition.sessionEnds.releaseFirst(slot);
    return this.#end(slot, false);
  }

  #end(slot: number, isLoss: boolean): boolean {
    if (!this.#partition.writable) return false;
    this.#attachments.renewals.end(slot);
    this.#partition.sessionEnds.begin(slot, isLoss);
    this.#partition.changed();
    return true;
  }

  /**
   * Ends the sessions whose lease has expired. Renewals only extend leases, so the next check can wait until the
   * earliest expiry time found.
   */
  tick(): void {
    if (this.#attachments.size === 0) return;
    const now = this.#advanceClock();
    if (now < this.#nextCheckMs || !this.#partition.writable || !this.#partition.lease.isInContact) return;
    const attachments = this.#attachments;
    const { renewals } = attachments;
    let next = Number.POSITIVE_INFINITY;
    for (let slot = attachments.next(0); slot !== NONE; slot = attachments.next(slot + 1)) {
      if (renewals.isEnding(slot)) continue;
      const leaseMs = attachments.leaseMs(slot);
      const heardAtMs = renewals.renewedAtMs(slot);
      if (!isLeaseExpired(leaseMs, heardAtMs, now)) next = Math.min(next, heardAtMs + leaseMs);
      else if (this.#partition.writable) {
        this.#partition.locks.onSessionExpired(attachments.atSlot(slot) as Attachment);
        this.#end(slot, true);
      } else next = now; // Ending the previous sessions used up the epoch's operation numbers.
    }
    this.#nextCheckMs = next;
  }
}
