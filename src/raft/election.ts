/**
 * The Raft election timer. By default, a follower starts an election after 600 ms without a message from the leader,
 * plus 100 ms and a round trip for each voter with a longer uptime, plus a random 0 to 50 ms. The timer restarts when
 * the process resumes from a pause, because the node could not receive heartbeats during the pause. Timing affects
 * only availability, never safety. After a split vote, a candidate also waits for a random number of round trips.
 */

import type { NodeId } from './messages.ts';
import { pauseMs, type RaftSettings, stickyMs } from './settings.ts';

/** A source of random 32-bit integers, such as the system's generator or a seeded generator in tests. */
export interface RandomSource {
  u32(): number;
}

const TWO_TO_32 = 0x1_0000_0000;
/** The random part of the timeout grows by two round trips with each split vote, up to this many. */
const BACKOFF_ROUND_TRIPS_MAX = 6;
/** The round-trip time that the backoff assumes if none has been measured. */
const ASSUMED_ROUND_TRIP_MS = 100;

/**
 * Returns the number of voters that should try to become leader before `self`. Voters are ranked in `seniority` order
 * (longest uptime first), followed by the voters that are not in that list. The previous `leader` is excluded.
 */
export function seniorityRank(
  seniority: readonly NodeId[],
  voters: readonly NodeId[],
  self: NodeId,
  leader: NodeId,
): number {
  const listed = seniority.filter((id) => voters.includes(id));
  const ordered = [...listed, ...voters.filter((id) => !listed.includes(id))].filter((id) => id !== leader);
  const position = ordered.indexOf(self);
  return position < 0 ? ordered.length : position;
}

/** Returns a randomized election timeout: electionMs + seniorityMs × rank + a jitter of 0 to jitterMs. */
export function electionTimeoutMs(settings: RaftSettings, rank: number, random: RandomSource): number {
  const jitter = Math.floor((random.u32() / TWO_TO_32) * (settings.jitterMs + 1));
  return settings.electionMs + settings.seniorityMs * rank + jitter;
}

export class ElectionClock {
  readonly #settings: RaftSettings;
  readonly #random: RandomSource;
  /** The current time, which never decreases. */
  nowMs: number;
  /** The time of the last message from a leader, or -Infinity if there has been none. */
  heardMs: number;
  /** The round-trip time to the other voters. Candidates that start less than this far apart can split the vote. */
  roundTripMs = 0;
  /** The number of terms for which this node has stood since it last knew a leader. */
  candidacies = 0;
  #countingFromMs: number;
  #timeoutMs = 0;
  #rank = 0;
  #backoffMs = 0;
  #votingMs: number = Number.NEGATIVE_INFINITY;
  /**
   * The value of `#countingFromMs` after the last pause. While both are equal, nothing else has restarted the timer.
   */
  #excusedFromMs: number = Number.NaN;

  constructor(settings: RaftSettings, random: RandomSource, nowMs: number) {
    this.#settings = settings;
    this.#random = random;
    this.nowMs = nowMs;
    this.heardMs = Number.NEGATIVE_INFINITY;
    this.#countingFromMs = nowMs;
  }

  /**
   * Updates the current time. Returns true, and restarts the election timer, if the gap since the last update shows
   * that the process was paused. Further pauses only suspend the timer, or a throttled node would never stand.
   */
  observe(nowMs: number): boolean {
    const gapMs = nowMs - this.nowMs;
    this.nowMs = Math.max(this.nowMs, nowMs);
    if (gapMs <= pauseMs(this.#settings)) return false;
    const isRepeated = this.#countingFromMs === this.#excusedFromMs;
    this.#countingFromMs = isRepeated ? this.#countingFromMs + gapMs - this.#settings.heartbeatMs : this.nowMs;
    this.#excusedFromMs = this.#countingFromMs;
    return true;
  }

  /** Records that a message from the leader has arrived, and restarts the election timer. */
  onLeaderContact(): void {
    this.heardMs = this.nowMs;
    this.candidacies = 0;
    this.#backoffMs = 0;
    this.#countingFromMs = this.nowMs;
  }

  /** Restarts the election timer because this node's vote is still being written, and so has not been sent yet. */
  onVotePending(): void {
    this.#votingMs = this.nowMs;
    this.#countingFromMs = this.nowMs;
  }

  /** True if this node's vote is so recent that it must not help to start another election. */
  get isVoting(): boolean {
    return this.nowMs - this.#votingMs < stickyMs(this.#settings);
  }

  /**
   * Restarts the election timer with a new random timeout, for example after granting a vote or starting an election.
   */
  restart(rank: number): void {
    this.#countingFromMs = this.nowMs;
    this.randomizeTimeout(rank);
  }

  /** Picks a new random election timeout without changing the time at which the timer started. */
  randomizeTimeout(rank: number): void {
    this.#rank = rank;
    this.#timeoutMs = electionTimeoutMs(this.#settings, rank, this.#random);
    // Pauses can cancel the distance between two ranks, and on a long link the jitter is too short to separate them.
    const roundTrips = Math.min(2 * (this.candidacies - 1), BACKOFF_ROUND_TRIPS_MAX);
    const spreadMs = roundTrips * (this.roundTripMs || ASSUMED_ROUND_TRIP_MS);
    this.#backoffMs = spreadMs > 0 ? (this.#random.u32() / TWO_TO_32) * spreadMs : 0;
  }

  get dueMs(): number {
    return this.#countingFromMs + this.#timeoutMs + this.#rank * this.roundTripMs + this.#backoffMs;
  }

  get isDue(): boolean {
    return this.nowMs >= this.dueMs;
  }

  /** True if the leader's last message is so recent that this node ignores vote requests (leader stickiness). */
  get isSticky(): boolean {
    return this.nowMs - this.heardMs < stickyMs(this.#settings);
  }
}
