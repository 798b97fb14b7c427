/**
 * Detects stalls of the main thread from the liveness thread. The main thread writes the time of each tick to shared
 * memory, and the liveness thread sleeps until that time could be old enough to count as a stall.
 */

/** The shortest interval between two checks, which applies while the main thread is late. */
export const CHECK_MS = 50;
/** The main thread counts as stalled after this long without a tick. It normally ticks every 100 ms. */
export const STALLED_AFTER_MS = 250;
/** The interval at which an ongoing stall is reported to peers. */
export const REPORT_MS = 100;
/**
 * While the main thread is late, a longer gap between two checks means that the liveness thread itself was paused,
 * probably with the whole process.
 */
const OWN_PAUSE_MS: number = 3 * CHECK_MS;

/** Returns the time until the next check, given that the main thread last ticked `silentMs` ago. */
export function checkDelayMs(silentMs: number): number {
  return Math.max(CHECK_MS, STALLED_AFTER_MS - Math.max(0, silentMs));
}

export class LivenessWatch {
  /** The time of the last check that found the main thread late. */
  #suspectedMs: number = Number.NEGATIVE_INFINITY;
  #sentMs: number = Number.NEGATIVE_INFINITY;

  /** Returns true if a stall report is due, given that the main thread last ticked `silentMs` ago. */
  check(nowMs: number, silentMs: number): boolean {
    // After the whole process resumes from a pause, threads wake in any order, so a stall must be seen by two checks.
    const isConfirmed = nowMs - this.#suspectedMs <= OWN_PAUSE_MS;
    if (silentMs >= STALLED_AFTER_MS - CHECK_MS) this.#suspectedMs = nowMs;
    if (!isConfirmed || silentMs <= STALLED_AFTER_MS || nowMs - this.#sentMs < REPORT_MS - CHECK_MS / 2) return false;
    this.#sentMs = nowMs;
    return true;
  }
}
