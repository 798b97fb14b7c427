/**
 * Decides how long a process lets the others go first when a run is due (C49). The delay grows with the number of
 * schedules that the client runs, so that schedules spread, and it is longest after a failure, so that failing work
 * moves. An attempt that must not be wasted prefers a process in which the job has worked. The processes exchange
 * nothing for this, and only the lock prevents overlaps.
 */
import { delay } from '../../waiting.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { isSameAttempt, type ScheduleAttempt } from './schedule-state.ts';

/** The upper bound of the delay for a client's load. A client with `HALF_LOAD` schedules waits half as long. */
const LOAD_MS_MAX = 500;
const HALF_LOAD = 10;
/**
 * The range of the random load, in schedules, that a process adds if it did not have the last run. It always adds one
 * more schedule on top.
 */
const STANDBY_JITTER = 4;
/** The delay of a call whose own last attempt has failed. A recent failure adds up to as much again. */
const FAILURE_MS = 1000;
/** @internal The longest time for which a process lets the others go first. */
export const TURN_MS_MAX: number = 2 * FAILURE_MS;
/**
 * The factor by which the extra delay for a recent failure shrinks with each later attempt of another process. The
 * process with the oldest failure therefore goes first.
 */
const FAILURE_DECAY = 0.7;
/** The spare time before a run at which the full delays apply. With less, all delays shrink in proportion. */
const FULL_WINDOW_MS = 3000;
/** The minimum interval at which a waiting call recomputes its delay from the client's growing load. */
const RECHECK_MS_MIN = 5;

/** The calls of `schedule` on one client. */
interface Calls {
  readonly signalsByName: Map<string, readonly AbortSignal[]>;
  /**
   * The calls that had their schedule's last run, have failed in it, or have a turn. The last one is the first to move.
   */
  readonly load: Turns[];
}

const callsByClient: WeakMap<Dispatcher, Calls> = new WeakMap();

function failureDelayMs(attemptsSince: number): number {
  return FAILURE_MS * (1 + FAILURE_DECAY ** attemptsSince);
}

/** @internal The turns of one call of `schedule`. */
export class Turns implements Disposable {
  /** True if the client already had a live call with this name. */
  readonly isDuplicate: boolean;
  /** True from the end of `wait` until the call has made an attempt or has found that it need not. */
  hasTurn = false;
  readonly #ports: Dispatcher['ports'];
  readonly #calls: Calls;
  readonly #name: string;
  readonly #signal: AbortSignal;
  #role: 'new' | 'standby' | 'probation' | 'runner' | 'failed' = 'new';
  /** The first and the latest attempt that the call has seen in the state, and its own latest attempt. */
  #first: ScheduleAttempt | null | undefined;
  #seen: ScheduleAttempt | null = null;
  #own: ScheduleAttempt | null = null;
  #attemptsSinceOwn = 0;
  #isCounted = false;

  constructor(dispatcher: Dispatcher, name: string, signal: AbortSignal) {
    this.#ports = dispatcher.ports;
    this.#name = name;
    this.#signal = signal;
    this.#calls = callsByClient.get(dispatcher) ?? { signalsByName: new Map(), load: [] };
    callsByClient.set(dispatcher, this.#calls);
    const signals = this.#calls.signalsByName.get(name) ?? [];
    this.isDuplicate = signals.some(({ aborted }) => !aborted);
    this.#calls.signalsByName.set(name, signals.concat(signal));
  }

  /** Takes note of the last attempt in the schedule's state. */
  observe(last: ScheduleAttempt | null): void {
    if (this.#first === undefined) this.#first = last;
    if (last === null || last.attempt === 0) return;
    if (!isSameAttempt(last, this.#seen) && !isSameAttempt(last, this.#own)) {
      this.#attemptsSinceOwn += 1;
      if (this.#role === 'new' || this.#role === 'runner') this.#role = 'standby';
      this.end();
    }
    this.#seen = last;
    // A call that started during or after a failed attempt may be the restart of the process that failed.
    if (this.#role === 'standby' && last.result === 'failed' && isSameAttempt(last, this.#first))
      this.#role = 'probation';
  }

  onAttemptEnded(attempt: ScheduleAttempt): void {
    this.#own = attempt;
    this.#attemptsSinceOwn = 0;
    this.#role = attempt.result === 'failed' ? 'failed' : 'runner';
    this.end();
  }

  /**
   * Waits for the call's turn at a run that became due `lateMs` ago, and must start within `leftMs`.
   * @param isCritical True for a retry, and for an attempt that has none.
   * @returns False if it did not have to wait.
   */
  async wait(lateMs: number, leftMs: number, isCritical: boolean): Promise<boolean> {
    const { timers, random } = this.#ports;
    // A job that nearly fills its interval must not be pushed into the next one.
    const spareMs = Math.max(0, leftMs / 10, leftMs - (this.#seen?.durationMs ?? 0));
    const scale = Math.min(1, spareMs / FULL_WINDOW_MS);
    const extraLoad = this.#role === 'new' ? 0 : 1 + (STANDBY_JITTER * random.u32()) / 2 ** 32;
    // After a slow failure, the others learn only now that the next run can start.
    const hasFailed = this.#role === 'failed' || this.#role === 'probation';
    const defers = !hasFailed && this.#defersToOthers(isCritical);
    const creditMs = hasFailed || defers ? 0 : lateMs;
    let waitedMs = 0;
    while (!this.#signal.aborted) {
      const missingMs = Math.floor(
        scale * (this.#delayMs(extraLoad) + (defers ? LOAD_MS_MAX : 0)) - creditMs - waitedMs,
      );
      if (missingMs <= 0) break;
      const ms = waitedMs === 0 ? missingMs : Math.max(missingMs, RECHECK_MS_MIN);
      await delay(timers.pauses === undefined ? timers : (timers.ranks ?? timers), ms, this.#signal);
      waitedMs += ms;
    }
    this.hasTurn = true;
    this.#setCounted(true);
    return waitedMs > 0;
  }

  /**
   * Returns true if the call has never had a run, and must let those that may have succeeded go first. That also applies
   * to the occurrence after a failed one, which takes the place of a retry in a frequent schedule.
   */
  #defersToOthers(isCritical: boolean): boolean {
    return this.#own === null && this.#seen !== null && (isCritical || this.#seen.result === 'failed');
  }

  #delayMs(extraLoad: number): number {
    if (this.#role === 'failed') return failureDelayMs(this.#attemptsSinceOwn);
    const { load } = this.#calls;
    const rank = this.#role === 'runner' ? load.indexOf(this) : load.length + extraLoad;
    const fraction = rank / (rank + HALF_LOAD);
    // Probation ranks between the process that has failed in that attempt and the one that failed before it.
    return this.#role === 'probation'
      ? failureDelayMs(this.#attemptsSinceOwn - 0.25 - fraction / 2)
      : LOAD_MS_MAX * fraction;
  }

  /**
   * Ends the call's turn, if it has one. A failed schedule remains a load, or a broken process would attract all
   * others.
   */
  end(): void {
    this.hasTurn = false;
    this.#setCounted(this.#role === 'runner' || this.#role === 'failed');
  }

  #setCounted(isCounted: boolean): void {
    const { load } = this.#calls;
    if (isCounted && !this.#isCounted) load.push(this);
    if (!isCounted && this.#isCounted) load.splice(load.lastIndexOf(this), 1);
    this.#isCounted = isCounted;
  }

  [Symbol.dispose](): void {
    this.#setCounted(false);
    const { signalsByName } = this.#calls;
    const others = signalsByName.get(this.#name)?.filter((signal) => signal !== this.#signal) ?? [];
    if (others.length > 0) signalsByName.set(this.#name, others);
    else signalsByName.delete(this.#name);
  }
}
