/** Limits the watches of a client's schedules, and polls the control keys of the schedules that have none (C50). */
import type { TimerHandle, Timers } from '../../base/ports.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';

/** A node has few watches for all its clients. A test cluster has no such limit, and polls would slow its clock. */
const WATCHES_MAX = { production: 50, testCluster: 4000 } as const;
/** At this interval, a poll costs no more requests than a watch, which is renewed about as often. */
const POLL_PAUSE_MS = 40_000;
/** The number of concurrent reads of a poll. */
const POLL_SLICE = 200;

/** @internal A schedule without a watch. Its `poll` never rejects. */
export interface Polled {
  poll(): Promise<void>;
}

const byClient: WeakMap<Dispatcher, ControlPolling> = new WeakMap();

/** @internal */
export class ControlPolling {
  /** The number of watches that further schedules may open. */
  spareWatches: number;
  readonly #timers: Timers;
  readonly #polled: Set<Polled> = new Set();
  #timer: TimerHandle | null = null;
  #isPolling = false;

  static of(dispatcher: Dispatcher): ControlPolling {
    const polling = byClient.get(dispatcher) ?? new ControlPolling(dispatcher.ports.timers);
    byClient.set(dispatcher, polling);
    return polling;
  }

  private constructor(timers: Timers) {
    this.#timers = timers;
    this.spareWatches = WATCHES_MAX[timers.pauses === undefined ? 'production' : 'testCluster'];
  }

  add(schedule: Polled): void {
    this.#polled.add(schedule);
    this.#planPoll();
  }

  delete(schedule: Polled): void {
    if (!this.#polled.delete(schedule) || this.#polled.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #planPoll(): void {
    if (this.#timer !== null || this.#isPolling || this.#polled.size === 0) return;
    this.#timer = this.#timers.after(POLL_PAUSE_MS, () => void this.#pollAll());
    this.#timer.markPeriodic?.();
  }

  async #pollAll(): Promise<void> {
    this.#timer = null;
    this.#isPolling = true;
    const all = [...this.#polled];
    for (let start = 0; start < all.length; start += POLL_SLICE)
      await Promise.all(all.slice(start, start + POLL_SLICE).map((one) => this.#polled.has(one) && one.poll()));
    this.#isPolling = false;
    this.#planPoll();
  }
}
