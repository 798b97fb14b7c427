/**
 * Detects stalls of the main thread from the liveness thread. The main thread increments a counter in shared memory,
 * and this class measures, with its own clock, how long the counter has not changed.
 */

/** The interval between checks of the main thread's progress counter. */
export const CHECK_MS = 50;
/**
 * The main thread counts as stalled after this long without progress. It normally increments its counter every 100 ms.
 */
export const STALLED_AFTER_MS = 250;
/** The interval at which an ongoing stall is reported to peers. */
export const REPORT_MS = 100;
/**
 * A longer gap between two checks means that the liveness thread itself was paused, probably with the whole process.
 */
const OWN_PAUSE_MS: number = 3 * CHECK_MS;

export class LivenessWatch {
  #rounds: number;
  #progressMs: number;
  #checkedMs: number;
  #sentMs: number = Number.NEGATIVE_INFINITY;

  constructor(nowMs: number, rounds: number) {
    this.#rounds = rounds;
    this.#progressMs = nowMs;
    this.#checkedMs = nowMs;
  }

  /**
   * Checks the main thread's counter. Returns the stall duration in milliseconds if a report is due now, otherwise 0.
   */
  check(nowMs: number, rounds: number): number {
    const hasPaused = nowMs - this.#checkedMs > OWN_PAUSE_MS;
    this.#checkedMs = nowMs;
    if (rounds !== this.#rounds) {
      this.#rounds = rounds;
      this.#progressMs = nowMs;
      return 0;
    }
    const stalledMs = nowMs - this.#progressMs;
    // After the whole process resumes from a pause, threads wake in any order, so wait one more check before reporting.
    if (hasPaused || stalledMs <= STALLED_AFTER_MS || nowMs - this.#sentMs < REPORT_MS - CHECK_MS / 2) return 0;
    this.#sentMs = nowMs;
    return stalledMs;
  }
}
