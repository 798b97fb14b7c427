/**
 * The read leases that this node and one peer grant each other, for one pair of incarnations (R12; Gray & Cheriton
 * 1989).
 *
 * Every heartbeat is a lease request that carries the sender's clock, and the grant echoes that value. The holder
 * counts the lease from the time of its request, and the grantor from the later time of the grant. A grant includes the
 * grantor's cluster map version and takes effect only once the holder has applied that version, so a deposed primary
 * learns of its replacement first.
 */
import { holderLeaseMs } from '../../base/clock-drift.ts';
import { READ_LEASE_WAIT_MS } from '../../cluster/membership-changes.ts';

/**
 * How long the grantor honors a lease. When a primary dies, this period overlaps with the failure detection timeout
 * (peer.ts), so its successor barely has to wait.
 */
export const GRACE_MS = 600;
/** How long the holder relies on a lease: 458 ms, which allows for clock drift. */
export const LEASE_MS: number = holderLeaseMs(GRACE_MS);
/**
 * The grace period and the lease on a slow link. The lease, 791 ms, outlasts a round trip of 500 ms and a heartbeat
 * interval at each end. The grace period must not exceed the wait after the loss of a partition.
 */
const LONG_GRACE_MS = READ_LEASE_WAIT_MS;
const LONG_LEASE_MS: number = holderLeaseMs(LONG_GRACE_MS);
/** How long a peer counts as being in contact after one of its grants has arrived. */
const CONTACT_MS = 300;

export class PeerLease {
  /**
   * The send time of the peer's last heartbeat, in microseconds of its clock, to be echoed in the next heartbeat. 0 if
   * no request is pending.
   */
  heardSent = 0;
  /** The monotonic time until which the peer may rely on the lease that this node granted. */
  grantedUntilMs: number = Number.NEGATIVE_INFINITY;
  /**
   * The period in which grants have kept arriving, even if too late to be used. The peer can then confirm a primary
   * (R10). It includes the time in which the lease is valid.
   */
  contactFromMs: number = Number.NEGATIVE_INFINITY;
  contactUntilMs: number = Number.NEGATIVE_INFINITY;
  /** The time at which the lease from the peer expires. */
  untilMs: number = Number.NEGATIVE_INFINITY;
  /**
   * The expiry time of a newer grant that takes effect once this node has applied cluster map version `#nextVersion`.
   */
  #nextUntilMs: number = Number.NEGATIVE_INFINITY;
  #nextVersion = 0;

  /** Records that this node has just granted a lease to the peer. */
  granted(nowMs: number, isLong = false): void {
    this.grantedUntilMs = Math.max(this.grantedUntilMs, nowMs + (isLong ? LONG_GRACE_MS : GRACE_MS));
  }

  /**
   * Records a lease grant from the peer.
   * @param askedMs the time at which this node requested the lease
   * @param version the peer's cluster map version
   * @param applied this node's cluster map version
   */
  received(askedMs: number, version: number, applied: number, nowMs: number, isLong = false): void {
    const until = askedMs + (isLong ? LONG_LEASE_MS : LEASE_MS);
    if (this.contactUntilMs < nowMs) this.contactFromMs = nowMs;
    this.contactUntilMs = Math.max(this.contactUntilMs, until, nowMs + CONTACT_MS);
    if (version <= applied) this.untilMs = Math.max(this.untilMs, until);
    else {
      this.#nextUntilMs = until;
      this.#nextVersion = version;
    }
  }

  /** Returns true if the peer's latest grant has expired, whether or not it had taken effect. */
  hasLapsed(nowMs: number): boolean {
    const untilMs = Math.max(this.untilMs, this.#nextUntilMs);
    return untilMs > Number.NEGATIVE_INFINITY && untilMs < nowMs;
  }

  /** Activates a pending grant once this node has applied the cluster map version that it requires. */
  mapApplied(applied: number): void {
    if (this.#nextVersion <= applied) this.untilMs = Math.max(this.untilMs, this.#nextUntilMs);
  }

  /** Invalidates the lease from the peer, because the peer has restarted or the local clock has jumped. */
  void(): void {
    this.contactUntilMs = Number.NEGATIVE_INFINITY;
    this.untilMs = Number.NEGATIVE_INFINITY;
    this.#nextUntilMs = Number.NEGATIVE_INFINITY;
  }

  /** Resets the lease after the peer has restarted, and discards the lease request of its previous incarnation. */
  restart(): void {
    this.void();
    this.heardSent = 0;
  }
}
