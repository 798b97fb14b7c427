/** The time that stamps are taken from: the monotonic clock plus an offset on which the members agree (V13). */
import type { GossipContext } from '../context.ts';

const TOLERANCE_MS = 100;
/** A slower answer says too little about when it was given. */
const ROUND_TRIP_MS_MAX = 450;
const WALL_CLOCK_OFF_MS = 60_000;
const TEN_YEARS_MS = 3653 * 24 * 3_600_000;

export class ClusterTime {
  /** This member has met another. Before that, none of its stamps has left it. */
  isSettled = false;
  readonly #context: GossipContext;
  readonly #beganMs: number;
  #offsetMs: number;
  #lastSampleMs: number | null = null;
  #isWallClockOff = false;

  constructor(context: GossipContext) {
    this.#context = context;
    this.#beganMs = context.nowMs;
    this.#offsetMs = context.ports.clock.unixMs() - this.#beganMs;
  }

  get nowMs(): number {
    return Math.max(0, Math.floor(this.#context.nowMs + this.#offsetMs));
  }

  get upMs(): number {
    return Math.floor(this.#context.nowMs - this.#beganMs);
  }

  /** V12. Either clock may be the one that is decades behind. */
  isTooFarAhead(timeMs: number): boolean {
    return timeMs - this.nowMs >= TEN_YEARS_MS && timeMs - this.#context.ports.clock.unixMs() >= TEN_YEARS_MS;
  }

  /**
   * Takes over a time that was read within the last `sinceMs`, unless the own one agrees with it: clocks that are
   * synchronized are closer than the network can tell. Returns the shift.
   */
  settle(timeMs: number, sinceMs: number): number {
    const aheadMs = Math.round(timeMs + sinceMs / 2 - this.nowMs);
    const shiftMs = Math.abs(aheadMs) < TOLERANCE_MS + sinceMs / 2 ? 0 : aheadMs;
    this.isSettled = true;
    this.#offsetMs += shiftMs;
    this.#checkWallClock();
    return shiftMs;
  }

  /** The answer to a probe that left at `askedMs`. */
  sample(timeMs: number, askedMs: number): void {
    const { nowMs } = this.#context;
    if (nowMs - askedMs > ROUND_TRIP_MS_MAX) return;
    const sampleMs = timeMs - (askedMs + nowMs) / 2;
    const medianMs = [this.#offsetMs, sampleMs, this.#lastSampleMs ?? this.#offsetMs].sort(
      (a, b) => a - b,
    )[1] as number;
    this.#lastSampleMs = sampleMs;
    // Not every time: two members that probe each other in step would swap their times for ever.
    if (Math.abs(medianMs - this.#offsetMs) >= TOLERANCE_MS && this.#context.below(4) > 0) this.#offsetMs = medianMs;
    this.#checkWallClock();
  }

  #checkWallClock(): void {
    const aheadMs = this.#context.ports.clock.unixMs() - this.nowMs;
    const isOff = Math.abs(aheadMs) >= WALL_CLOCK_OFF_MS;
    if (isOff && !this.#isWallClockOff) {
      this.#context.warn("this machine's clock is off the cluster's time; gossip stamps with the cluster's", {
        aheadMs,
      });
    }
    this.#isWallClockOff = isOff;
  }
}
