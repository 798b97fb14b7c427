/**
 * Limits the number of bulk-import rows in flight, so that the queues shared with other requests stay short. With w
 * rows in flight, every other request waits for about w rows. The window therefore shrinks when rows take longer than
 * they would without queuing, and grows otherwise. Like LEDBAT (RFC 6817), it aims at a target for the added delay.
 *
 * A batch of rows counts as the number of single rows that would cost as much.
 *
 * The window is adjusted after each round, which is as many rows as the window allows:
 *
 *     delay  = mean latency of the round's rows − lowest known latency
 *     window ← window · max(1/2, target / delay)     if delay > target
 *     window ← window + window / 8                   otherwise
 */

export const WINDOW_MIN = 8;
export const WINDOW_MAX = 256;
const WINDOW_INITIAL = 32;
/** The queuing delay that bulk imports may add to other requests. */
export const TARGET_MS = 2;
/** The target on a long link, whose jitter exceeds `TARGET_MS`, as a fraction of the lowest known latency. */
const TARGET_FRACTION = 1 / 4;
/**
 * The fraction by which the lowest known latency is raised per second, so that it adapts when the base latency
 * increases.
 */
const SHORTEST_GROWTH = 0.005;
const SHRINK_MIN = 0.5;

export class RowWindow {
  #size: number = WINDOW_INITIAL;
  #shortestMs: number = Number.POSITIVE_INFINITY;
  #sumMs = 0;
  #count = 0;
  #roundAtMs = 0;

  /** The number of rows that may currently be in flight. */
  get size(): number {
    return this.#size;
  }

  /** Records that a row write finished at `nowMs` with a latency of `tookMs`. */
  onRowDone(tookMs: number, nowMs: number): void {
    this.#shortestMs = Math.min(this.#shortestMs, tookMs);
    this.#sumMs += tookMs;
    this.#count += 1;
    if (this.#count >= this.#size) this.#endRound(nowMs);
  }

  #endRound(nowMs: number): void {
    const delayMs = this.#sumMs / this.#count - this.#shortestMs;
    this.#size = nextWindow(this.#size, delayMs, Math.max(TARGET_MS, this.#shortestMs * TARGET_FRACTION));
    // Cap the round's duration, so that idle time between imports does not inflate the lowest known latency.
    const roundMs = Math.min(1000, nowMs - this.#roundAtMs);
    this.#shortestMs *= 1 + (SHORTEST_GROWTH * roundMs) / 1000;
    this.#roundAtMs = nowMs;
    this.#sumMs = 0;
    this.#count = 0;
  }
}

export function nextWindow(size: number, delayMs: number, targetMs: number = TARGET_MS): number {
  const next =
    delayMs > targetMs ? Math.floor(size * Math.max(SHRINK_MIN, targetMs / delayMs)) : size + Math.ceil(size / 8);
  return Math.min(WINDOW_MAX, Math.max(WINDOW_MIN, next));
}
