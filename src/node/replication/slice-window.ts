/**
 * Congestion control for the snapshot slices that are sent to one member (H8).
 *
 * Slices share the network and both nodes' event loops with client requests. The amount by which a slice's round trip
 * exceeds the fastest one therefore approximates the delay that the snapshot adds to requests (as in
 * node/bulk/row-window.ts). The window shrinks while this delay is above a target and grows otherwise. A window of less
 * than one slice becomes a pause between slices.
 *
 * A long link needs a larger window, and its jitter exceeds the target. There, the window changes once per round trip,
 * according to the fastest slice of that round, which is late only if a queue persists.
 */

/** The maximum number of unacknowledged slices of one snapshot on a short link. */
export const SLICES_MAX = 8;
/** A link is long if no slice is acknowledged sooner than this. */
const LONG_LINK_MS = 10;
/** The maximum window on a long link, which all snapshots for the member share. */
const LONG_SLICES_MAX = 256;
/** The extra latency that is allowed on a long link, as a fraction of its round trip. */
const LONG_TARGET = 1 / 2;
/**
 * The minimum number of slices in a round. A shorter round could consist only of slices that waited for each other on a
 * thin link.
 */
const ROUND_SLICES_MIN = 4;
/** The growth per round trip on a long link, before and after the first sign of a queue. */
const LONG_GROWTH = { initial: 2, steady: 1.15 } as const;
const SIZE_MIN = 1 / 4;
/** The extra latency that a snapshot transfer may add to requests. */
const TARGET_MS = 2;
const SHRINK = 0.7;
const GROWTH = 1.05;
/**
 * The minimum round-trip time is multiplied by this factor at each adjustment, so that it adapts if the network path
 * becomes slower.
 */
const SHORTEST_GROWTH = 1.001;

export class SliceWindow {
  /** True if the member accepted the last snapshot that it was offered. */
  isAccepting = false;
  #size = 1;
  #shortestMs: number = Number.POSITIVE_INFINITY;
  #roundSlices = 0;
  #roundShortestMs: number = Number.POSITIVE_INFINITY;
  #growth: number = LONG_GROWTH.initial;
  #heartbeatsMs = 0;

  get isLong(): boolean {
    return (Number.isFinite(this.#shortestMs) ? this.#shortestMs : this.#heartbeatsMs) >= LONG_LINK_MS;
  }

  /** Records the shortest recent round trip of heartbeats, and starts over if the link has become much longer. */
  observeHeartbeats(roundTripMs: number): void {
    this.#heartbeatsMs = roundTripMs;
    if (roundTripMs < Math.max(LONG_LINK_MS, 4 * this.#shortestMs)) return;
    this.#shortestMs = Number.POSITIVE_INFINITY;
    this.#growth = LONG_GROWTH.initial;
  }

  get slices(): number {
    return Math.max(1, Math.floor(this.#size));
  }

  /** The pause before the next slice. It is at most 6 ms, so that a snapshot finishes even if the nodes are busy. */
  get pauseMs(): number {
    return this.#size < 1 ? Math.round(TARGET_MS * (1 / this.#size - 1)) : 0;
  }

  /** Adjusts the window after a slice was acknowledged with a round-trip time of `tookMs`. */
  answered(tookMs: number): void {
    if (this.isLong && tookMs >= LONG_LINK_MS) return this.#addToRound(tookMs);
    this.#shortestMs = Math.min(this.#shortestMs * SHORTEST_GROWTH, tookMs);
    const factor = tookMs - this.#shortestMs > TARGET_MS ? SHRINK : GROWTH;
    this.#size = Math.min(SLICES_MAX, Math.max(SIZE_MIN, this.#size * factor));
  }

  #addToRound(tookMs: number): void {
    this.#roundShortestMs = Math.min(this.#roundShortestMs, tookMs);
    this.#roundSlices += 1;
    if (this.#roundSlices < Math.max(ROUND_SLICES_MIN, this.slices)) return;
    this.#shortestMs = Math.min(this.#shortestMs * SHORTEST_GROWTH, this.#roundShortestMs);
    const isQueued = this.#roundShortestMs > this.#shortestMs * (1 + LONG_TARGET);
    // A queue shows only a round later, so the doubling must end well before the target.
    if (this.#roundShortestMs > this.#shortestMs * (1 + LONG_TARGET / 4)) this.#growth = LONG_GROWTH.steady;
    this.#size = Math.min(LONG_SLICES_MAX, Math.max(SIZE_MIN, this.#size * (isQueued ? SHRINK : this.#growth)));
    this.#roundSlices = 0;
    this.#roundShortestMs = Number.POSITIVE_INFINITY;
  }
}
