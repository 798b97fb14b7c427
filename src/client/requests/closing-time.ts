/**
 * Limits how long a shutdown waits for the cluster. A program closes its registrations and its client one after another.
 * If the cluster does not reply, these calls share one request timeout instead of each waiting for its own.
 */

import type { Clock, Timers } from '../../base/ports.ts';
import { withTimeout } from '../../waiting.ts';

export class ClosingTime {
  readonly #ports: { readonly clock: Clock; readonly timers: Timers };
  readonly #timeoutMs: () => number;
  readonly #isUnreachable: () => boolean;
  /** The start of the first wait since the cluster last replied, or null if there is none. */
  #sinceMs: number | null = null;
  #lastMs = 0;

  constructor(
    ports: { readonly clock: Clock; readonly timers: Timers },
    timeoutMs: () => number,
    isUnreachable: () => boolean,
  ) {
    this.#ports = ports;
    this.#timeoutMs = timeoutMs;
    this.#isUnreachable = isUnreachable;
  }

  /** How long the earlier steps of this shutdown have waited without a reply, in milliseconds. */
  get spentMs(): number {
    const isRecent = this.#ports.clock.monotonicMs() - this.#lastMs <= this.#timeoutMs();
    return isRecent && this.#sinceMs !== null ? this.#lastMs - this.#sinceMs : 0;
  }

  /**
   * Returns how long the next step of a shutdown may wait, in milliseconds.
   * @param share The fraction of the timeout that may be used up when this step ends.
   */
  leftMs(share: number): number {
    const nowMs = this.#ports.clock.monotonicMs();
    // Waits that ended long ago were not part of this shutdown.
    if (this.#sinceMs === null || nowMs - this.#lastMs > this.#timeoutMs()) this.#sinceMs = nowMs;
    this.#lastMs = nowMs;
    return this.#isUnreachable() ? 0 : Math.max(0, this.#sinceMs + share * this.#timeoutMs() - nowMs);
  }

  /**
   * Waits until `step` has ended, but leaves enough time to close the client afterwards. It never rejects.
   * @param step Resolves with true if the cluster has replied, after which later steps get the full time again.
   */
  async waitFor(step: Promise<boolean>): Promise<void> {
    const ms = Math.min(this.leftMs(1 / 2), 2 ** 31 - 1);
    const ended = step.then((hasReplied) => {
      if (hasReplied) this.#sinceMs = null;
    });
    await withTimeout(ended, { timers: this.#ports.timers, ms }).catch(() => undefined);
    this.#lastMs = this.#ports.clock.monotonicMs();
  }
}
