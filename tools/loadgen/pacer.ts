/**
 * Schedules operations at a fixed rate. Operation k is due at first + k · interval, whether or not earlier operations
 * have completed. Latency is measured from the due time, so that it includes the delay caused by a slow cluster. This
 * avoids "coordinated omission" (Gil Tene, "How NOT to Measure Latency"; wrk2).
 *
 *     due times │    │    │    │    │          an idle loop waits for the next due time;
 *     a loop    ├────────────┤├─┤├─┤           a late loop starts immediately, but is timed from its due time
 */

/** A timer may fire late. Up to this much of that delay is not counted as latency, as the cluster did not cause it. */
const TIMER_ERROR_NS = 2_000_000;

/**
 * A request loop that waits for the scheduled time of its next operation checks at least this often whether the run has
 * been stopped.
 */
const SLEEP_MS_MAX = 50;

const NS_PER_MS = 1_000_000;

export interface PacerOptions {
  /** The time at which the first operation is due, and the interval between operations. */
  readonly firstNs: number;
  readonly intervalNs: number;
  /** A monotonic clock with the same origin as `firstNs`. */
  readonly nowNs: () => number;
  /** Calls `callback` after `delayMs`. */
  readonly after: (delayMs: number, callback: () => void) => void;
  /** Once this function returns true, loops stop waiting for their next operation to become due. */
  readonly isStopped: () => boolean;
}

interface Waiting {
  readonly slotNs: number;
  readonly begin: (startNs: number) => void;
}

export class Pacer {
  readonly #options: PacerOptions;
  #taken = 0;
  /** The loops that wait for their next operation to become due, earliest first. */
  readonly #waiting: Waiting[] = [];

  constructor(options: PacerOptions) {
    this.#options = options;
  }

  /** Waits until the next operation is due, and returns the time from which its latency is measured. */
  turn(): Promise<number> {
    const { firstNs, intervalNs, nowNs, isStopped } = this.#options;
    const slotNs = firstNs + this.#taken * intervalNs;
    this.#taken += 1;
    if (slotNs <= nowNs() || isStopped()) return Promise.resolve(slotNs);
    return new Promise((begin) => {
      this.#waiting.push({ slotNs, begin });
      if (this.#waiting.length === 1) this.#sleep();
    });
  }

  #sleep(): void {
    const next = this.#waiting[0];
    if (next === undefined) return;
    const leftMs = Math.ceil((next.slotNs - this.#options.nowNs()) / NS_PER_MS);
    this.#options.after(Math.min(SLEEP_MS_MAX, Math.max(1, leftMs)), () => this.#wake());
  }

  #wake(): void {
    const nowNs = this.#options.nowNs();
    const untilNs = this.#options.isStopped() ? Number.POSITIVE_INFINITY : nowNs;
    for (let next = this.#waiting[0]; next !== undefined && next.slotNs <= untilNs; next = this.#waiting[0]) {
      this.#waiting.shift();
      next.begin(Math.min(nowNs, next.slotNs + TIMER_ERROR_NS));
    }
    this.#sleep();
  }
}
