/**
 * How fast the slices of snapshots go to one member (H8). They wait where requests wait, for the network and for both nodes'
 * threads; so what a slice takes longer than the fastest one did is about what it costs a request (as in bulk/row-window.ts).
 * The window shrinks while that is above a target and grows while it is not. Below one slice it becomes a pause between two.
 */

/** Slices on their way that have not been told to have come. */
export const SLICES_MAX = 8;
const SIZE_MIN = 1 / 4;
/** Delay that a fill may cause. */
const TARGET_MS = 2;
const SHRINK = 0.7;
const GROWTH = 1.05;
/** The shortest time grows by so much with each slice, so that it follows when the way becomes longer. */
const SHORTEST_GROWTH = 1.001;

export class SliceWindow {
  #size = 1;
  #shortestMs: number = Number.POSITIVE_INFINITY;

  get slices(): number {
    return Math.max(1, Math.floor(this.#size));
  }

  /** Before the next slice: 6 ms at most, so that a fill ends however busy the nodes are. */
  get pauseMs(): number {
    return this.#size < 1 ? Math.round(TARGET_MS * (1 / this.#size - 1)) : 0;
  }

  /** A slice was answered so long after it was sent. */
  answered(tookMs: number): void {
    this.#shortestMs = Math.min(this.#shortestMs * SHORTEST_GROWTH, tookMs);
    const factor = tookMs - this.#shortestMs > TARGET_MS ? SHRINK : GROWTH;
    this.#size = Math.min(SLICES_MAX, Math.max(SIZE_MIN, this.#size * factor));
  }
}
