/**
 * Congestion control for the snapshot slices that are sent to one member (H8).
 *
 * Slices share the network and both nodes' event loops with client requests. The amount by which a slice's round trip
 * exceeds the fastest one therefore approximates the delay that the snapshot adds to requests (as in
 * bulk/row-window.ts). The window shrinks while this delay is above a target and grows otherwise. A window of less than
 * one slice becomes a pause between slices.
 */

/** The maximum number of unacknowledged snapshot slices. */
export const SLICES_MAX = 8;
const SIZE_MIN = 1 / 4;
/** The extra latency that a snapshot transfer may add to requests. */
const TARGET_MS = 2;
const SHRINK = 0.7;
const GROWTH = 1.05;
/**
 * The minimum round-trip time is multiplied by this factor for each slice, so that it adapts if the network path
 * becomes slower.
 */
const SHORTEST_GROWTH = 1.001;

export class SliceWindow {
  #size = 1;
  #shortestMs: number = Number.POSITIVE_INFINITY;

  get slices(): number {
    return Math.max(1, Math.floor(this.#size));
  }

  /** The pause before the next slice. It is at most 6 ms, so that a snapshot finishes even if the nodes are busy. */
  get pauseMs(): number {
    return this.#size < 1 ? Math.round(TARGET_MS * (1 / this.#size - 1)) : 0;
  }

  /** Adjusts the window after a slice was acknowledged with a round-trip time of `tookMs`. */
  answered(tookMs: number): void {
    this.#shortestMs = Math.min(this.#shortestMs * SHORTEST_GROWTH, tookMs);
    const factor = tookMs - this.#shortestMs > TARGET_MS ? SHRINK : GROWTH;
    this.#size = Math.min(SLICES_MAX, Math.max(SIZE_MIN, this.#size * factor));
  }
}
