/**
 * Detects followers that cannot keep up with their primary. A follower whose backlog stays too large is removed from
 * the in-sync set, if enough replicas remain, so that it does not delay writes. It may rejoin once it has caught up and
 * a penalty delay has passed. The delay doubles with each removal.
 */
import type { Follower } from '../../replication/follower.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';

/** The number of unacknowledged log bytes per partition above which a follower counts as lagging. */
export const IN_FLIGHT_PER_FOLLOWER_MAX: number = 8 * 1024 * 1024;
const LAG_TIMEOUT_MS = 1000;
const STUCK_MS = 2000;
const DELAY_MS = 1000;
const DELAY_MS_MAX = 60_000;
/** The penalty delay is reset for a member that has not been slow for this long. */
const FORGET_MS = 300_000;

interface Penalty {
  delayMs: number;
  untilMs: number;
}

export class SlowFollowers {
  /**
   * For each follower, the log position that it is expected to acknowledge next, and the time at which the wait
   * started.
   */
  readonly #goals: WeakMap<Follower, { goal: number; sinceMs: number }> = new WeakMap();
  /** For each lagging follower, the time at which its backlog exceeded the limit. */
  readonly #since: WeakMap<Follower, number> = new WeakMap();
  /** The current penalties, by member slot. */
  readonly #penalties: Map<number, Penalty> = new Map();

  /**
   * Returns whether the follower is stuck or its backlog has exceeded the limit for too long. Call it on every tick.
   */
  isTooSlow(follower: Follower, log: ReplicationLog, nowMs: number, roundTripMs = 0): boolean {
    // A backlog also lengthens the round trip, which must not excuse it.
    const allowanceMs = Math.min(roundTripMs, LAG_TIMEOUT_MS);
    if (this.#isStuck(follower, log, nowMs, STUCK_MS + allowanceMs)) return true;
    const isAbove = log.bytesFrom(Math.max(log.first, follower.match)) > IN_FLIGHT_PER_FOLLOWER_MAX;
    if (!isAbove) {
      this.#since.delete(follower);
      return false;
    }
    const since = this.#since.get(follower) ?? nowMs;
    this.#since.set(follower, since);
    return nowMs - since > LAG_TIMEOUT_MS + allowanceMs;
  }

  /**
   * Returns whether the follower has left an entry unacknowledged for longer than `limitMs`. This can happen even while
   * it sends heartbeats.
   */
  #isStuck(follower: Follower, log: ReplicationLog, nowMs: number, limitMs: number): boolean {
    const waited = this.#goals.get(follower);
    if (waited === undefined || follower.match >= waited.goal) {
      this.#goals.set(follower, { goal: log.next, sinceMs: nowMs });
      return false;
    }
    return nowMs - waited.sinceMs > limitMs;
  }

  /** Starts the penalty delay for a member that is being removed from an in-sync set for being slow. */
  penalize(member: number, nowMs: number): void {
    const before = this.#penalties.get(member);
    // Removals from several partitions at the same time count as one.
    if (before !== undefined && nowMs < before.untilMs) return;
    const isFresh = before === undefined || nowMs - before.untilMs > FORGET_MS;
    const delayMs = isFresh ? DELAY_MS : Math.min(DELAY_MS_MAX, before.delayMs * 2);
    this.#penalties.set(member, { delayMs, untilMs: nowMs + delayMs });
  }

  /** Returns whether the member has no active penalty and may rejoin an in-sync set. */
  mayReturn(member: number, nowMs: number): boolean {
    return nowMs >= (this.#penalties.get(member)?.untilMs ?? Number.NEGATIVE_INFINITY);
  }
}
