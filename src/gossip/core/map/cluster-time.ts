/**
 * Maintains the cluster time, which gossip members use to timestamp writes. It is the local monotonic clock plus an
 * offset that is adjusted to agree with the other members (V13).
 */
import type { GossipContext } from '../context.ts';

const TOLERANCE_MS = 100;
/** The longest round trip of a precise clock sample. A slower sample corrects only the error that it proves. */
const PRECISE_REPLY_MS_MAX = 450;
const WALL_CLOCK_OFF_MS = 60_000;
const TEN_YEARS_MS = 3653 * 24 * 3_600_000;

export class ClusterTime {
  /**
   * True once this member has synced its clock with a peer. Until then, it has sent none of its timestamps to others.
   */
  isSettled = false;
  readonly #context: GossipContext;
  readonly #startedMs: number;
  #offsetMs: number;
  #lastSampleMs: number | null = null;
  #isWallClockOff = false;

  constructor(context: GossipContext) {
    this.#context = context;
    this.#startedMs = context.nowMs;
    this.#offsetMs = context.ports.clock.unixMs() - this.#startedMs;
  }

  get nowMs(): number {
    return Math.max(0, Math.floor(this.#context.nowMs + this.#offsetMs));
  }

  get upMs(): number {
    return Math.floor(this.#context.nowMs - this.#startedMs);
  }

  /**
   * Returns true if a timestamp is ten years or more in the future (V12). It must be that far ahead of both the cluster
   * time and the wall clock, because either one could be decades behind.
   */
  isTooFarAhead(timeMs: number): boolean {
    return timeMs - this.nowMs >= TEN_YEARS_MS && timeMs - this.#context.ports.clock.unixMs() >= TEN_YEARS_MS;
  }

  /**
   * Adopts a peer's time, which was read at some point in the last `sinceMs`. Keeps the local time if the two agree
   * within the measurement error, since synchronized clocks are more accurate than this estimate. Returns the
   * adjustment in milliseconds.
   */
  settle(timeMs: number, sinceMs: number): number {
    const aheadMs = Math.round(timeMs + sinceMs / 2 - this.nowMs);
    const shiftMs = Math.abs(aheadMs) < TOLERANCE_MS + sinceMs / 2 ? 0 : aheadMs;
    this.isSettled = true;
    this.#offsetMs += shiftMs;
    this.#checkWallClock();
    return shiftMs;
  }

  /**
   * Records the peer's time from the reply to a probe sent at `requestedMs`. Moves the local offset to the median of
   * itself and the last two samples if it is at least 100 ms off.
   */
  sample(timeMs: number, requestedMs: number): void {
    const { nowMs } = this.#context;
    const isPrecise = nowMs - requestedMs <= PRECISE_REPLY_MS_MAX;
    const nearestMs = Math.min(Math.max(this.#offsetMs, timeMs - nowMs), timeMs - requestedMs);
    if (!isPrecise && nearestMs === this.#offsetMs) return;
    const sampleMs = isPrecise ? timeMs - (requestedMs + nowMs) / 2 : nearestMs;
    const medianMs = [this.#offsetMs, sampleMs, this.#lastSampleMs ?? this.#offsetMs].sort(
      (a, b) => a - b,
    )[1] as number;
    this.#lastSampleMs = sampleMs;
    // Skip one adjustment in four at random. Otherwise two members that probe each other in lockstep could swap their
    // times forever.
    if (Math.abs(medianMs - this.#offsetMs) >= TOLERANCE_MS && this.#context.randomBelow(4) > 0)
      this.#offsetMs = medianMs;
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
