/** Decides which items of `distribute` count as failing in this process, and when it tries them again. */
import type { Random, Timers } from '../../base/ports.ts';
import { afterOrOnAbort, Backoff, type BackoffPolicy, delay } from '../../waiting.ts';

const RESTART_BACKOFF: BackoffPolicy = { baseMs: 500, capMs: 30_000 };
/** An item is failing after this many errors in a row, or after one less if the last run was slow. */
const ERRORS_MAX = 3;
const SLOW_RUN_MS = 5000;
/** A failing item is no longer announced once a run has lasted this long, so that the others stop competing for it. */
const RECOVERY_MS = 10_000;
/** A run of this length ends a series of errors, and passes a trial. */
const HEALTHY_RUN_MS = 150_000;
const TRIAL_BACKOFF: BackoffPolicy = { baseMs: 300_000, capMs: 3_600_000 };

/** The errors of one member's callbacks, by the hashes of the items. */
export class Failures {
  /** The failing items, in the order in which they get a trial. */
  readonly failing: Set<number> = new Set();
  readonly #series: Map<number, { errors: number; readonly backoff: Backoff }> = new Map();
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
    if (!this.#series.has(hash)) return undefined;
    const cancels = [
      afterOrOnAbort(this.#timers, RECOVERY_MS, stop, (isAborted) => isAborted || this.#clear(hash)),
      afterOrOnAbort(this.#timers, HEALTHY_RUN_MS, stop, (isAborted) => isAborted || this.#series.delete(hash)),
    ];
    return () => {
      for (const cancel of cancels) cancel();
    };
  }

  onError(hash: number, runMs: number): void {
    const series = this.#series.get(hash) ?? { errors: 0, backoff: new Backoff(RESTART_BACKOFF, this.#random) };
    this.#series.set(hash, series);
    if (runMs > RESTART_BACKOFF.capMs) series.backoff.reset();
    series.errors += 1;
    if (series.errors < ERRORS_MAX - (runMs >= SLOW_RUN_MS ? 1 : 0) || this.failing.has(hash)) return;
    this.failing.add(hash);
    this.#onChange();
  }

  async backOff(hash: number, signal: AbortSignal): Promise<void> {
    await this.#series.get(hash)?.backoff.wait(this.#timers, signal);
  }

  /** Forgets the items that are not in `listed`. */
  retain(listed: ReadonlySet<number>): void {
    for (const hash of this.#series.keys()) if (!listed.has(hash) && this.#series.delete(hash)) this.#clear(hash);
  }

  /** While any item is failing, takes one back now and then, and the others too if that one works. */
  async runTrials(isOwn: (hash: number) => boolean, signal: AbortSignal): Promise<void> {
    const backoff = new Backoff(TRIAL_BACKOFF);
    while (this.failing.size > 0 && !signal.aborted) {
      await backoff.wait(this.#timers, signal);
      const hashes = [...this.failing];
      const sample = hashes.find(isOwn);
      if (sample !== undefined) {
        this.#clear(sample);
        await delay(this.#timers, HEALTHY_RUN_MS, signal);
        if (this.failing.has(sample)) continue;
      }
      for (const hash of hashes) this.#clear(hash);
    }
  }

  #clear(hash: number): void {
    if (this.failing.delete(hash)) this.#onChange();
  }
}
