/**
 * Schedules operations at a fixed rate. Operation k is due at first + k · interval, whether or not earlier operations
 * have completed. Latency is measured from the due time, so that it includes the delay caused by a slow cluster. This
 * avoids "coordinated omission" (Gil Tene, "How NOT to Measure Latency"; wrk2).
 *
 *     slots     │    │    │    │    │          an idle loop waits for its slot;
 *     a loop    ├────────────┤├─┤├─┤           a late loop starts immediately, but is timed from its slot
 */

/** Latencies exclude up to this much timer delay, because the load generator causes it and not the cluster. */
const TIMER_ERROR_NS = 2_000_000;

/** A waiting loop checks at least this often whether the run has been stopped. */
const SLEEP_MS_MAX = 50;

const NS_PER_MS = 1_000_000;

export interface PacerOptions {
  /** The time of the first slot, and the interval between slots. */
  readonly firstNs: number;
  readonly intervalNs: number;
  /** A monotonic clock with the same origin as `firstNs`. */
  readonly nowNs: () => number;
  /** Calls `callback` after `delayMs`. */
  readonly after: (delayMs: number, callback: () => void) => void;
  /** Once this returns true, loops no longer wait for their slots. */
  readonly isStopped: () => boolean;
}

interface Waiting {
  readonly slotNs: number;
  readonly begin: (startNs: number) => void;
}

export class Pacer {
  readonly #options: PacerOptions;
  #taken = 0;
  /** The waiting loops, in the order of their slots. */
  readonly #waiting: Waiting[] = [];

  constructor(options: PacerOptions) {
    this.#options = options;
  }

  /** Waits for the next slot, and returns the time from which the operation's latency is measured. */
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
