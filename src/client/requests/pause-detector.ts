/**
 * Detects that this process did not run for a while: a blocking step, SIGSTOP, a serverless freeze or a suspended machine.
 *
 * The client calls `observe` for each request, at each deadline check and at each keep-alive check, so a long gap between two
 * calls is a pause. The monotonic clock may stop while a machine is suspended; that pause shows only on the wall clock. A wall
 * clock that is set forward looks the same, and costs one needless renewal.
 */
import type { Clock, TimerHandle, Timers } from '../../base/ports.ts';
import type { Operation } from './operation.ts';

/** While requests are in flight, their deadlines are checked, and the clock is observed, at this interval. */
export const SWEEP_MS = 50;
/** A shorter gap is ordinary scheduling delay, and counts against deadlines. */
const PAUSE_MS_MIN = 200;
/** A pause is long if it takes this share of the lease. That is more than the interval of the keep-alive checks. */
const LONG_PAUSE_SHARE = 1 / 5;
const LONG_PAUSE_MS_MIN = 500;
/** The wall clock is read at most this often. Suspending a machine takes longer than this on the monotonic clock. */
const WALL_CLOCK_EVERY_MS = 1;
/** The wall clock may run this much faster than the monotonic clock while one of them is being corrected. */
const WALL_CLOCK_RATE_MAX = 1.1;

export class PauseDetector {
  /** The sum of all pauses on the monotonic clock. It is an integer, so that requests can copy it without an allocation. */
  pausedMs = 0;
  /** The monotonic time at which the last long pause was detected. */
  resumedAtMs: number = Number.NEGATIVE_INFINITY;
  #longPauseFromMs: number = Number.NEGATIVE_INFINITY;
  #observedAtMs: number = Number.NEGATIVE_INFINITY;
  #observedUnixMs = 0;
  readonly #lease: { readonly leaseMs: number };
  readonly #listeners: (() => void)[] = [];

  constructor(lease: { readonly leaseMs: number }) {
    this.#lease = lease;
  }

  /** Calls `listener` after each long pause, which is one that may have cost the session or a connection. */
  onLongPause(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Records that the process is running, and returns the monotonic time. */
  observe(clock: Clock): number {
    const nowMs = clock.monotonicMs();
    if (nowMs - this.#observedAtMs >= WALL_CLOCK_EVERY_MS) this.#measureGap(nowMs, clock.unixMs());
    return nowMs;
  }

  #measureGap(nowMs: number, unixMs: number): void {
    const fromMs = this.#observedAtMs;
    const gapMs = nowMs - fromMs;
    const wallGapMs = (unixMs - this.#observedUnixMs) / WALL_CLOCK_RATE_MAX;
    this.#observedAtMs = nowMs;
    this.#observedUnixMs = unixMs;
    if (fromMs === Number.NEGATIVE_INFINITY) return;
    // One interval of each gap still counts, so that deadlines also pass in a process that blocks again and again.
    if (gapMs >= PAUSE_MS_MIN) this.pausedMs += Math.round(gapMs - SWEEP_MS);
    if (Math.max(gapMs, wallGapMs) < Math.max(LONG_PAUSE_MS_MIN, this.#lease.leaseMs * LONG_PAUSE_SHARE)) return;
    this.#longPauseFromMs = fromMs;
    this.resumedAtMs = nowMs;
    for (const listener of this.#listeners) listener();
  }

  /** Postpones the deadlines of `operation` by the pauses since the previous call for it. */
  extendDeadlines(operation: Operation): void {
    if (operation.pausedMs === this.pausedMs) return;
    const byMs = operation.pausedMs < 0 ? this.#pauseBeforeSubmit(operation) : this.pausedMs - operation.pausedMs;
    operation.pausedMs = this.pausedMs;
    if (byMs === 0) return;
    operation.deadlineMs += byMs;
    operation.queuedUntilMs += byMs;
    if (operation.storeWaitUntilMs !== null) operation.storeWaitUntilMs += byMs;
  }

  /** A new request whose deadline passed during the last long pause was created before that pause. */
  #pauseBeforeSubmit({ deadlineMs }: Operation): number {
    const hasPassed = deadlineMs <= this.resumedAtMs && deadlineMs > this.#longPauseFromMs;
    return hasPassed ? this.resumedAtMs - this.#longPauseFromMs : 0;
  }

  /**
   * Returns timers for time-outs on requests in flight. Like deadlines, they do not count pauses, and fire only after pending
   * input has been read.
   */
  timeouts({ clock, timers }: { readonly clock: Clock; readonly timers: Timers }): Pick<Timers, 'after'> {
    const after = (afterMs: number, run: () => void): TimerHandle => {
      let timer: TimerHandle | null = null;
      const start = (ms: number): void => {
        const { pausedMs } = this;
        timer = timers.after(ms, () => {
          const nowMs = this.observe(clock);
          untilMs += this.pausedMs - pausedMs;
          if (untilMs > nowMs) start(untilMs - nowMs);
          else timers.atTurnEnd(() => timer !== null && run());
        });
      };
      let untilMs = this.observe(clock) + afterMs;
      start(afterMs);
      return {
        cancel: (): void => {
          timer?.cancel();
          timer = null;
        },
      };
    };
    return { after };
  }
}
