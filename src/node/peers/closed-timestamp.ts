/**
 * Tracks the time up to which a primary has sent this node all its commits, which bounds the staleness of reads from a
 * backup (R13).
 *
 * A heartbeat with the `vouches` flag asserts that, when it was sent, no other node could have been primary of the
 * partitions that this node replicates from the sender. On each tick, the peer sends its heartbeat and then all unsent
 * commit points on the same connection:
 *
 *     peer's clock   ── BEAT n−1 ── commit points ─────────── BEAT n ──►
 *                           └ all earlier commits are sent now
 *
 * After two consecutive heartbeats with the flag, this node therefore has everything that was committed before the
 * first. To convert that moment to the local clock, it uses the fact that BEAT n echoes a local heartbeat and so was
 * sent after it, and subtracts the interval between the two heartbeats on the peer's clock.
 */
import { CLOCK_DRIFT } from '../../base/clock-drift.ts';

export class ClosedTimestamp {
  /**
   * The local monotonic time up to which all of the peer's commits have been received, or −Infinity if there is no such
   * guarantee.
   */
  untilMs: number = Number.NEGATIVE_INFINITY;
  /** The version of the cluster map that the peer had applied at `untilMs`. */
  version = 0;
  // The previous heartbeat's send time (peer's clock, microseconds), map version and `vouches` flag.
  #sent = 0;
  #sentVersion = 0;
  #hasVouched = false;
  /** Echoes of heartbeats that this node sent before this time are ignored. */
  #fromMs: number = Number.NEGATIVE_INFINITY;

  /**
   * Handles a heartbeat from the peer.
   * @param askedMs the local time at which this node sent the heartbeat that the peer echoes
   * @param applied the version of the cluster map that this node has applied
   */
  onHeartbeat(vouches: boolean, sent: number, askedMs: number, version: number, applied: number): void {
    const lagMs = (sent - this.#sent) / 1000;
    const isPair = vouches && this.#hasVouched && lagMs >= 0;
    const before = this.#sentVersion;
    this.#sent = sent;
    this.#sentVersion = version;
    this.#hasVouched = vouches;
    // As with a lease, the guarantee counts only once this node has applied the peer's version of the cluster map
    // (R12).
    if (!isPair || version > applied || askedMs < this.#fromMs) return;
    const untilMs = askedMs - lagMs * (1 + CLOCK_DRIFT);
    if (untilMs < this.untilMs) return;
    this.untilMs = untilMs;
    this.version = before;
  }

  /**
   * Discards the previous heartbeat after a reconnect, because commit points sent on the old connection may have been
   * lost.
   */
  linkChanged(): void {
    this.#hasVouched = false;
  }

  /** Invalidates the timestamp because the peer has restarted or the local clock has jumped. */
  void(nowMs: number): void {
    this.untilMs = Number.NEGATIVE_INFINITY;
    this.#hasVouched = false;
    this.#fromMs = nowMs;
  }
}
