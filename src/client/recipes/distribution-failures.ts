/** Decides which items of `distribute` count as failing in this process, and when it tries them again. */
import type { Random, Timers } from '../../base/ports.ts';
import { afterOrOnAbort, Backoff, type BackoffPolicy, delay } from '../../waiting.ts';
import type { Duties } from './distribution-group.ts';

const RESTART_BACKOFF: BackoffPolicy = { baseMs: 500, capMs: 30_000 };
/**
 * The number of consecutive errors that mark an item as failing. One fewer suffices if they look like the same timeout.
 */
const ERRORS_MAX = 3;
/**
 * The thresholds at which two failed runs look like the same timeout: their minimum length, and the fraction by which
 * their lengths may differ.
 */
const SLOW_RUN_MS = 5000;
const TIMEOUT_TOLERANCE = 0.1;
/** The length of a run above which its error starts a new series, unless it looks like the same timeout again. */
const LONG_RUN_MS = 30_000;
/** How long a run must last before its item is no longer announced as failing, and the others stop competing for it. */
const RECOVERY_MS = 10_000;
/** How long a run must last before the item's earlier errors are forgotten. */
const HEALTHY_RUN_MS = 150_000;
const TRIAL_BACKOFF: BackoffPolicy = { baseMs: 25_000, capMs: 3_600_000 };

/** The recent errors of one item. */
interface Series {
  errors: number;
  /** The length of the last failed run. */
  runMs: number;
  isRunning: boolean;
  /** How many more times the item returns to this member without a trial. */
  returns: number;
  readonly backoff: Backoff;
}

/** The errors of one member's callbacks, by the hashes of the items. */
export class Failures {
  /** The failing items, in the order in which they get a trial. */
  readonly failing: Set<number> = new Set();
  readonly #series: Map<number, Series> = new Map();
  readonly #trials: Backoff = new Backoff(TRIAL_BACKOFF);
  #failingEverywhere: ReadonlySet<number> = new Set();
  #sharedFailures: Duties['sharedFailures'] = new Map();
  /** For each own item that has also failed in other members, the function that cancels its return to this one. */
  readonly #returns: Map<number, () => void> = new Map();
  /** Ends the wait for the next trial. */
  #skipWait: (() => void) | null = null;
  readonly #timers: Timers;
  readonly #random: Random;
  readonly #onChange: () => void;

  constructor({ timers, random }: { readonly timers: Timers; readonly random: Random }, onChange: () => void) {
    this.#timers = timers;
    this.#random = random;
    this.#onChange = onChange;
  }

  /** Takes note that a run has started, and returns a function to call at its end. */
  onStart(hash: number, stop: AbortSignal): (() => void) | undefined {
    const series = this.#series.get(hash);
    if (series === undefined) return undefined;
    series.isRunning = true;
    const cancels = [
      afterOrOnAbort(this.#timers, RECOVERY_MS, stop, (isAborted) => isAborted || this.#clear(hash)),
      afterOrOnAbort(this.#timers, HEALTHY_RUN_MS, stop, (isAborted) => isAborted || this.#series.delete(hash)),
    ];
    return () => {
      series.isRunning = false;
      for (const cancel of cancels) cancel();
    };
  }

  onError(hash: number, runMs: number, signal: AbortSignal): void {
    const series = this.#series.get(hash) ?? {
      errors: 0,
      runMs: 0,
      isRunning: false,
      returns: 0,
      backoff: new Backoff(RESTART_BACKOFF, this.#random),
    };
    this.#series.set(hash, series);
    if (runMs > LONG_RUN_MS) series.backoff.reset();
    const isTimeout = runMs >= SLOW_RUN_MS && Math.abs(runMs - series.runMs) <= TIMEOUT_TOLERANCE * runMs;
    series.errors = runMs > LONG_RUN_MS && !isTimeout ? 1 : series.errors + 1;
    series.runMs = runMs;
    if (series.errors < ERRORS_MAX - (isTimeout ? 1 : 0) || this.failing.has(hash)) return;
    this.failing.add(hash);
    this.#planReturn(hash, signal);
    this.#onChange();
  }

  async backOff(hash: number, signal: AbortSignal): Promise<void> {
    await this.#series.get(hash)?.backoff.wait(this.#timers, signal);
  }

  /** Forgets the items that are not in `listed`. */
  retain(listed: ReadonlySet<number>): void {
    for (const hash of this.#series.keys()) if (!listed.has(hash) && this.#series.delete(hash)) this.#clear(hash);
  }

  /** Takes note of the items that also fail in other members. Such a failure says nothing about this process. */
  onOthersChanged({ failingEverywhere, sharedFailures }: Duties, signal: AbortSignal): void {
    const wasShared = this.#isFailureShared;
    for (const hash of new Set([...sharedFailures.keys(), ...this.#sharedFailures.keys()])) {
      const hasSpread = (sharedFailures.get(hash) ?? 0) > (this.#sharedFailures.get(hash) ?? 1);
      const series = this.#series.get(hash);
      if (series === undefined || failingEverywhere.has(hash)) this.#cancelReturn(hash);
      else if (hasSpread || this.#failingEverywhere.has(hash)) {
        // A slow run may start just before the recovery and still fail, and a trial would then take minutes.
        series.returns = series.runMs > LONG_RUN_MS ? 2 : 1;
        this.#planReturn(hash, signal);
      }
    }
    this.#failingEverywhere = failingEverywhere;
    this.#sharedFailures = sharedFailures;
    if (this.#isFailureShared && !wasShared) this.#skipWait?.();
  }

  /** Takes an item back without a trial, once its substitute has had the time to fail as this member did. */
  #planReturn(hash: number, signal: AbortSignal): void {
    this.#cancelReturn(hash);
    const series = this.#series.get(hash);
    if (!series?.returns || !this.failing.has(hash)) return;
    const ms = Math.max(RESTART_BACKOFF.capMs, Math.ceil((1 + 2 * TIMEOUT_TOLERANCE) * series.runMs));
    const cancel = afterOrOnAbort(this.#timers, ms, signal, (isAborted) => {
      if (isAborted) return;
      series.returns -= 1;
      this.#clear(hash);
      this.#trials.reset();
    });
    this.#returns.set(hash, cancel);
  }

  #cancelReturn(hash: number): void {
    this.#returns.get(hash)?.();
    this.#returns.delete(hash);
  }

  get #isFailureShared(): boolean {
    return this.failing.values().every((hash) => this.#failingEverywhere.has(hash));
  }

  async #awaitTrial(signal: AbortSignal): Promise<void> {
    if (this.#isFailureShared) this.#trials.reset();
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = afterOrOnAbort(this.#timers, this.#trials.next(), signal, () => resolve());
    this.#skipWait = resolve;
    await promise;
    cancel();
  }

  /**
   * Periodically retries one failing item as a trial. If that item works, the others stop counting as failing too. There
   * is no trial while the items fail everywhere, because all members retry those anyway.
   */
  async runTrials(isOwn: (hash: number) => boolean, signal: AbortSignal): Promise<void> {
    while (this.failing.size > 0 && !signal.aborted) {
      await this.#awaitTrial(signal);
      if (this.#isFailureShared) continue;
      const hashes = [...this.failing];
      const sample = hashes.find((hash) => isOwn(hash) && !this.#failingEverywhere.has(hash));
      if (sample !== undefined) {
        this.#clear(sample);
        const series = this.#series.get(sample);
        await delay(this.#timers, RECOVERY_MS + Math.ceil(2 * (series?.runMs ?? 0)), signal);
        if (this.failing.has(sample) || series?.isRunning === false) continue;
        this.#trials.reset();
      }
      for (const hash of hashes) this.#clear(hash);
    }
  }

  #clear(hash: number): void {
    this.#cancelReturn(hash);
    if (this.failing.delete(hash)) this.#onChange();
  }
}
