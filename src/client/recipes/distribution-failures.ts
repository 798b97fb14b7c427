/** Decides which items of `distribute` count as failing in this process, and when it tries them again. */
import { largestOf } from '../../base/arrays.ts';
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
/** The shortest wait before an item returns after a shared failure. It lets the substitute finish its backoff. */
const RETURN_MS_MIN = RESTART_BACKOFF.capMs;
/** The shortest and the longest wait for a trial. */
const TRIAL_MS_MIN = 25_000;
const TRIAL_MS_MAX = 3_600_000;

/** The recent errors of one item. */
interface Series {
  errors: number;
  /** The length of the last failed run. */
  runMs: number;
  isRunning: boolean;
  /** How many more times the item returns to this member without a trial. */
  returns: number;
  /** The number of trials for which the item has counted against this process, since its last shared failure. */
  trials: number;
  readonly backoff: Backoff;
}

/** The errors of one member's callbacks, by the hashes of the items. */
export class Failures {
  /** The failing items, in the order in which they get a trial. */
  readonly failing: Set<number> = new Set();
  readonly #series: Map<number, Series> = new Map();
  #failingEverywhere: ReadonlySet<number> = new Set();
  /** For each item whose failure was shared a moment ago, the function that cancels its return. */
  readonly #returns: Map<number, () => void> = new Map();
  readonly #timers: Timers;
  readonly #random: Random;
  readonly #signal: AbortSignal;
  readonly #isOwn: (hash: number) => boolean;
  readonly #onChange: () => void;

  constructor(
    { timers, random }: { readonly timers: Timers; readonly random: Random },
    signal: AbortSignal,
    isOwn: (hash: number) => boolean,
    onChange: () => void,
  ) {
    this.#timers = timers;
    this.#random = random;
    this.#signal = signal;
    this.#isOwn = isOwn;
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

  onError(hash: number, runMs: number): void {
    const series = this.#series.get(hash) ?? {
      errors: 0,
      runMs: 0,
      isRunning: false,
      returns: 0,
      trials: 0,
      backoff: new Backoff(RESTART_BACKOFF, this.#random),
    };
    this.#series.set(hash, series);
    if (runMs > LONG_RUN_MS) series.backoff.reset();
    const isTimeout = runMs >= SLOW_RUN_MS && Math.abs(runMs - series.runMs) <= TIMEOUT_TOLERANCE * runMs;
    series.errors = runMs > LONG_RUN_MS && !isTimeout ? 1 : series.errors + 1;
    series.runMs = runMs;
    if (series.errors < ERRORS_MAX - (isTimeout ? 1 : 0) || this.failing.has(hash)) return;
    this.failing.add(hash);
    this.#planReturn(hash);
    this.#onChange();
  }

  async backOff(hash: number, signal: AbortSignal): Promise<void> {
    await this.#series.get(hash)?.backoff.wait(this.#timers, signal);
  }

  /** Forgets the items that are not in `listed`. */
  retain(listed: ReadonlySet<number>): void {
    for (const hash of this.#series.keys()) if (!listed.has(hash) && this.#series.delete(hash)) this.#clear(hash);
  }

  /** Takes note of the failures that other members share, which say nothing about this process. */
  onOthersChanged({ failingEverywhere, spreading }: Duties): void {
    for (const hash of this.#failingEverywhere.union(failingEverywhere).union(spreading)) {
      const series = this.#series.get(hash);
      if (series === undefined) continue;
      series.trials = 0;
      // With slow failures, a substitute needs a second turn to announce the item, and a trial would take minutes.
      series.returns = ERRORS_MAX * series.runMs > RETURN_MS_MIN ? 2 : 1;
      if (failingEverywhere.has(hash)) this.#cancelReturn(hash);
      else this.#planReturn(hash);
    }
    this.#failingEverywhere = failingEverywhere;
  }

  /** Takes an own item back without a trial, once its substitute has had the time to fail as this member did. */
  #planReturn(hash: number): void {
    this.#cancelReturn(hash);
    const series = this.#series.get(hash);
    if (!series?.returns || !this.failing.has(hash)) return;
    const ms = Math.max(RETURN_MS_MIN, Math.ceil((1 + 2 * TIMEOUT_TOLERANCE) * series.runMs));
    const cancel = afterOrOnAbort(this.#timers, ms, this.#signal, (isAborted) => {
      if (isAborted) return;
      series.returns -= 1;
      this.#returns.delete(hash);
      if (this.#isOwn(hash)) this.#clear(hash);
    });
    this.#returns.set(hash, cancel);
  }

  #cancelReturn(hash: number): void {
    this.#returns.get(hash)?.();
    this.#returns.delete(hash);
  }

  /** Returns the items that count against this process, because they fail here and seem to work in another member. */
  #listEvidence(): [number, Series][] {
    return [...this.failing]
      .filter((hash) => !this.#failingEverywhere.has(hash) && !this.#returns.has(hash))
      .flatMap((hash) => {
        const series = this.#series.get(hash);
        return series === undefined ? [] : [[hash, series]];
      });
  }

  /**
   * Periodically retries one own item as a trial. If that item works, or there is none, the others stop counting as
   * failing too. The wait doubles with each trial for which an item has counted against this process.
   */
  async runTrials(): Promise<void> {
    for (let waitedMs = TRIAL_MS_MIN; this.failing.size > 0 && !this.#signal.aborted; waitedMs += TRIAL_MS_MIN) {
      await delay(this.#timers, TRIAL_MS_MIN, this.#signal);
      const evidence = this.#listEvidence();
      const own = evidence.filter(([hash]) => this.#isOwn(hash));
      if (own.length === 0 && (await this.#tryEarlyReturn())) continue;
      const trials = largestOf(
        (own.length > 0 ? own : evidence).map(([, series]) => series.trials),
        0,
      );
      if (waitedMs < Math.min(TRIAL_MS_MIN * 2 ** trials, TRIAL_MS_MAX)) continue;
      waitedMs = 0;
      for (const [, series] of evidence) series.trials += 1;
      const [sample] = own;
      if (sample !== undefined) {
        if (!(await this.#passesTrial(...sample))) continue;
        for (const series of this.#series.values()) series.trials = 0;
      }
      for (const [hash] of evidence) this.#clear(hash);
    }
  }

  /** Takes back one item that is about to return, and the others if it works. Returns false if there is none. */
  async #tryEarlyReturn(): Promise<boolean> {
    const [sample = -1, ...others] = this.#returns.keys().filter(this.#isOwn);
    const series = this.#series.get(sample);
    if (series === undefined) return false;
    series.returns -= 1;
    if (await this.#passesTrial(sample, series)) for (const hash of others) this.#clear(hash);
    return true;
  }

  async #passesTrial(hash: number, series: Series): Promise<boolean> {
    const { errors, runMs } = series;
    this.#clear(hash);
    await delay(this.#timers, RECOVERY_MS + Math.ceil(2 * runMs), this.#signal);
    return series.isRunning && series.errors === errors;
  }

  #clear(hash: number): void {
    this.#cancelReturn(hash);
    if (this.failing.delete(hash)) this.#onChange();
  }
}
