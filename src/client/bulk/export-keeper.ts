/**
 * Sends keep-alive requests for an export while its consumer is paused, for example by a slow pipe, so that the node
 * retains the snapshot. The keep-alives eventually stop, because the snapshot uses memory on the node.
 */
import type { TimerHandle, Timers } from '../../base/ports.ts';

/** The interval between keep-alive requests: a third of the time after which a node discards an idle export. */
export const KEEP_PERIOD_MS = 10_000;
/** The maximum number of keep-alive requests between two pages of an export, which covers ten minutes. */
export const KEEPS_MAX = 60;

export class ExportKeeper {
  readonly #timers: Pick<Timers, 'after'>;
  readonly #keep: () => Promise<unknown>;
  #timer: TimerHandle | null = null;
  #left: number = KEEPS_MAX;

  /**
   * `keep` sends one keep-alive request. After a failure no more are sent, and the next page request reports the error.
   */
  constructor(timers: Pick<Timers, 'after'>, keep: () => Promise<unknown>) {
    this.#timers = timers;
    this.#keep = keep;
    this.#wait();
  }

  #wait(): void {
    this.#timer = this.#timers.after(KEEP_PERIOD_MS, () => {
      this.#left -= 1;
      this.#keep().catch(() => this.stop());
      if (this.#left > 0 && this.#timer !== null) this.#wait();
    });
    this.#timer.keepProcess?.(false);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }
}
