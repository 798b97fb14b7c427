/** Follows the control key of a schedule for one call, and ends the call's sleeps when that key changes. */
import { onAbort } from '../../base/abort-listeners.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { delay } from '../../waiting.ts';
import type { Lock } from '../locks/lock.ts';
import { ControlPolling, type Polled } from './schedule-polling.ts';
import { type Control, type ManualRun, parseControl } from './schedule-state.ts';
import type { StateView } from './state-view.ts';

const MINUTE_MS = 60_000;
/**
 * The longest sleep between two reads of the keys. The reads find a state that is lost or whose spec was rolled back.
 */
const SLEEP_MS_MAX = 5 * MINUTE_MS;
/** The interval at which a process reads the key and retries the watch, while the nodes reject that watch. */
const WATCH_RETRY_MS = 30_000;

/** @internal */
export class ControlReader implements Disposable, Polled {
  /** The result of the last read. */
  value: Control = parseControl(null);
  revision = 0n;
  readonly #view: StateView;
  readonly #key: string;
  readonly #signal: AbortSignal;
  /** Ends the watch, or is null if there is none. */
  #watching: AbortController | null = null;
  /** The monotonic time from which `value` must be read again. */
  #outdatedAtMs: number = -Infinity;
  #hasChanged = false;
  #timer: TimerHandle | null = null;
  #endSleep: ((hasElapsed: false) => void) | null = null;

  constructor(view: StateView, key: string, signal: AbortSignal) {
    this.#view = view;
    this.#key = key;
    this.#signal = signal;
    onAbort(signal, () => this.#wake());
  }

  /** True if the client has no watch left for this key. */
  get isPolled(): boolean {
    return this.#watching === null && ControlPolling.of(this.#view.dispatcher).spareWatches === 0;
  }

  /** Returns true if `value` may be outdated. Only changes after this call end the next sleep. */
  takeChange(): boolean {
    if (this.#hasChanged) this.#outdatedAtMs = -Infinity;
    this.#hasChanged = false;
    return this.#view.dispatcher.ports.clock.monotonicMs() >= this.#outdatedAtMs;
  }

  async read(): Promise<void> {
    const entry = await this.#view.getEntry(this.#key, { signal: this.#signal });
    this.value = parseControl(entry?.value);
    this.revision = entry?.revision ?? 0n;
    this.#markCurrent();
  }

  #markCurrent(): void {
    this.#outdatedAtMs = this.#view.dispatcher.ports.clock.monotonicMs() + SLEEP_MS_MAX - MINUTE_MS;
  }

  /** Replaces the manual run. It throws KV_CONFLICT if the key has changed since the last read. */
  async write(manual: ManualRun, fence: Lock<unknown>): Promise<void> {
    this.#hasChanged = true;
    await this.#view.put(this.#key, JSON.stringify({ ...this.value, manual }), { fence, ifRevision: this.revision });
  }

  /** Returns true after `ms`, or false as soon as the key has changed or the call has ended. */
  sleep(ms: number): Promise<boolean> | false {
    if (this.#hasChanged || this.#signal.aborted) return false;
    this.#follow();
    return new Promise((resolve) => {
      this.#timer = this.#view.dispatcher.ports.timers.after(ms, () => resolve(true));
      this.#endSleep = resolve;
    });
  }

  /**
   * Sleeps for a limited time, and returns true if it has reached the Unix time `dueMs`. Timers miss clock changes and
   * suspends, so it checks more often as that time nears.
   */
  async sleepUntil(dueMs: number): Promise<boolean> {
    const { clock, timers } = this.#view.dispatcher.ports;
    // The clock of `testCluster` needs no checks.
    if (timers.pauses !== undefined) return this.sleep(dueMs - clock.unixMs());
    for (let budgetMs = SLEEP_MS_MAX; ;) {
      const leftMs = dueMs - clock.unixMs();
      if (leftMs <= 0) return true;
      const sleepMs = Math.ceil(Math.min(leftMs, budgetMs, Math.max(MINUTE_MS, leftMs / 4)));
      if (sleepMs <= 0 || !(await this.sleep(sleepMs))) return false;
      budgetMs -= sleepMs;
    }
  }

  /** Watches the key if the client has a spare watch, and otherwise polls it. */
  #follow(): void {
    if (this.#watching !== null) return;
    const polling = ControlPolling.of(this.#view.dispatcher);
    if (polling.spareWatches === 0) return polling.add(this);
    polling.delete(this);
    void this.#watch(polling);
  }

  async poll(): Promise<void> {
    this.#follow();
    // The call's own reads report every error that matters.
    const entry = await this.#view.getEntry(this.#key, { signal: this.#signal }).catch(() => undefined);
    if (entry === undefined) return;
    if ((entry?.revision ?? 0n) === this.revision) this.#markCurrent();
    else this.#onChange();
  }

  async #watch(polling: ControlPolling): Promise<void> {
    const { dispatcher } = this.#view;
    polling.spareWatches -= 1;
    this.#watching = new AbortController();
    const { signal } = this.#watching;
    try {
      // A listing has no event for a key that was deleted.
      for await (const { type } of this.#view.watch({ key: this.#key, values: false, signal }))
        if (type === 'changes' || (type === 'synced' && this.revision !== 0n)) this.#onChange();
    } catch {
      // The watch only shortens sleeps, and the reads report every error that matters.
    }
    await delay(dispatcher.ports.timers, WATCH_RETRY_MS, signal);
    polling.spareWatches += 1;
    this.#watching = null;
    this.#onChange();
  }

  #onChange(): void {
    this.#hasChanged = true;
    this.#wake();
  }

  #wake(): void {
    this.#timer?.cancel();
    this.#endSleep?.(false);
  }

  [Symbol.dispose](): void {
    this.#watching?.abort();
    ControlPolling.of(this.#view.dispatcher).delete(this);
  }
}
