/**
 * Detects that this process did not run for a while: a blocking step, SIGSTOP, a serverless freeze or a suspended
 * machine.
 *
 * The client calls `observe` for each request, at each deadline check and at each keep-alive check, so a long gap
 * between two calls is a pause. The monotonic clock may stop while a machine is suspended; that pause shows only on the
 * wall clock. A wall clock that is set forward looks the same, and costs one needless renewal.
 */
import type { Clock, TimerHandle, Timers } from '../../base/ports.ts';
import type { Operation } from './operation.ts';

/** While requests are in flight, their deadlines are checked, and the clock is observed, at this interval. */
export const SWEEP_MS = 50;
/**
 * The shortest gap between clock readings that counts as a process pause. A shorter gap is ordinary scheduling delay
 * and counts against deadlines.
 */
const PAUSE_MS_MIN = 200;
/**
 * A process pause counts as long if it lasts this fraction of the session's lease. That is longer than the interval
 * between keep-alive checks.
 */
const LONG_PAUSE_SHARE = 1 / 5;
const LONG_PAUSE_MS_MIN = 500;
/**
 * The minimum interval between readings of the wall clock. No suspension of the machine is missed, because suspending
 * advances the monotonic clock by more than this.
 */
const WALL_CLOCK_EVERY_MS = 1;
/** The factor by which the wall clock may run faster than the monotonic clock while either clock is being adjusted. */
const WALL_CLOCK_RATE_MAX = 1.1;

export class PauseDetector {
  /**
   * The total time for which the process has been paused, by the monotonic clock. It is an integer so that requests can
   * copy it without a heap allocation.
   */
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

  /** Calls `listener` after each process pause that is long enough to put the session or a connection at risk. */
  onLongPause(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Records that the process is running, and returns the monotonic time. Pass `nowMs` if it has just been read. */
  observe(clock: Clock, nowMs: number = clock.monotonicMs()): number {
    if (nowMs - this.#observedAtMs >= WALL_CLOCK_EVERY_MS) this.#measureGap(nowMs, clock.unixMs());
    return nowMs;
  }

  /** Keeps the time since the last observation from counting as a pause, because a test has skipped it. */
  ignoreGap(): void {
    this.#observedAtMs = Number.NEGATIVE_INFINITY;
  }

  #measureGap(nowMs: number, unixMs: number): void {
    const fromMs = this.#observedAtMs;
    const gapMs = nowMs - fromMs;
    const wallGapMs = (unixMs - this.#observedUnixMs) / WALL_CLOCK_RATE_MAX;
    this.#observedAtMs = nowMs;
    this.#observedUnixMs = unixMs;
    if (fromMs === Number.NEGATIVE_INFINITY) return;
    // One check interval of each pause still counts against deadlines, so that requests also time out in a process that
    // blocks repeatedly.
    if (gapMs >= PAUSE_MS_MIN) this.pausedMs += Math.round(gapMs - SWEEP_MS);
    if (Math.max(gapMs, wallGapMs) < Math.max(LONG_PAUSE_MS_MIN, this.#lease.leaseMs * LONG_PAUSE_SHARE)) return;
    this.#longPauseFromMs = fromMs;
    this.resumedAtMs = nowMs;
    for (const listener of this.#listeners) listener();
  }

  /**
   * Extends the deadlines of `operation` by the time for which the process has been paused since they were last
   * extended.
   */
  extendDeadlines(operation: Operation): void {
    if (operation.pausedMs === this.pausedMs) return;
    const byMs = operation.pausedMs < 0 ? this.#pauseBeforeSubmit(operation) : this.pausedMs - operation.pausedMs;
    operation.pausedMs = this.pausedMs;
    if (byMs === 0) return;
    operation.deadlineMs += byMs;
    operation.queuedUntilMs += byMs;
    if (operation.storeWaitUntilMs !== null) operation.storeWaitUntilMs += byMs;
  }

  /**
   * Returns the length of the last long pause if a new request's deadline fell within it, and 0 otherwise. Such a
   * request must have been created before the pause.
   */
  #pauseBeforeSubmit({ deadlineMs }: Operation): number {
    const hasPassed = deadlineMs <= this.resumedAtMs && deadlineMs > this.#longPauseFromMs;
    return hasPassed ? this.resumedAtMs - this.#longPauseFromMs : 0;
  }

  /**
   * Returns timers for request timeouts. Like request deadlines, they ignore time during which the process was paused,
   * and they fire only after pending socket input has been read.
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
