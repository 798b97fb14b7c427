/**
 * The lease that lets a primary serve reads without contacting other replicas (R12). Every other replica that could be
 * elected primary must grant it, and each grant counts from when the primary requested it. The lease is checked against
 * the clock after the state is read and before the reply is sent (leased-replies.ts), so a process that was paused
 * never returns stale data.
 */
import type { NodeContext } from '../context.ts';

export class EpochLease {
  readonly #context: NodeContext;
  /** The slots of the members that must grant the lease. */
  #grantors: readonly number[] = [];
  /** A cached lower bound on the lease's expiry time. It stays valid because new grants only extend the lease. */
  #untilMs = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Sets the members that must grant the primary's lease from now on. */
  setGrantors(slots: readonly number[]): void {
    this.#grantors = slots;
    this.#untilMs = 0;
  }

  get grantors(): readonly number[] {
    return this.#grantors;
  }

  /** Discards the cached expiry time, so that the next check recomputes it from the members' grants. */
  void(): void {
    this.#untilMs = 0;
  }

  get holds(): boolean {
    const now = this.#context.touch();
    return now < this.#untilMs || now < this.#recomputeExpiry();
  }

  /**
   * Returns the lease's expiry time. The cached value is used if it is later than `nowMs`, and is recomputed otherwise.
   */
  untilAsOf(nowMs: number): number {
    return nowMs < this.#untilMs ? this.#untilMs : this.#recomputeExpiry();
  }

  /** The time at which the lease expires or expired, in milliseconds on this node's monotonic clock. */
  get untilMs(): number {
    return this.#recomputeExpiry();
  }

  /** The time since which all grantors have been in contact. It is meaningful only while they are. */
  get contactFromMs(): number {
    let from = Number.NEGATIVE_INFINITY;
    for (const slot of this.#grantors) from = Math.max(from, this.#context.members.contactFromMs(slot));
    return from;
  }

  /** Returns a time until which the primary holds the lease or can expect all grantors to confirm it (R10). */
  contactUntilAsOf(nowMs: number): number {
    const leasedUntil = this.untilAsOf(nowMs);
    if (nowMs < leasedUntil) return leasedUntil;
    let until = Number.POSITIVE_INFINITY;
    for (const slot of this.#grantors) until = Math.min(until, this.#context.members.contactUntilMs(slot));
    return Math.max(until, leasedUntil);
  }

  /** True if all grantors reply, however late. That suffices for work that takes effect only through the log. */
  get isInContact(): boolean {
    const { nowMs } = this.#context;
    return nowMs < this.contactUntilAsOf(nowMs);
  }

  #recomputeExpiry(): number {
    const { members } = this.#context;
    let until = Number.POSITIVE_INFINITY;
    for (let index = 0; index < this.#grantors.length; index += 1) {
      const one = members.leaseUntilMs(this.#grantors[index] as number);
      if (one < until) until = one;
    }
    this.#untilMs = until;
    return until;
  }
}
