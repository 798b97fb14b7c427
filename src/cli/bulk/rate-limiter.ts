/** Implements `--rate`: limits the number of rows per second, in batches of a quarter of a second. */

import { systemClock, systemTimers } from '../../io/process/clock.ts';
import { delay } from '../../waiting.ts';

const PORTIONS_PER_SECOND = 4;

export class RateLimiter {
  readonly #perSecond: number;
  #nextAtMs = 0;

  /** Pass undefined for no rate limit. */
  constructor(rowsPerSecond: number | undefined) {
    this.#perSecond = rowsPerSecond ?? Number.POSITIVE_INFINITY;
  }

  get limited(): boolean {
    return Number.isFinite(this.#perSecond);
  }

  /** The number of rows in one batch, or Infinity if there is no rate limit. */
  get batchSize(): number {
    return this.limited ? Math.max(1, Math.floor(this.#perSecond / PORTIONS_PER_SECOND)) : Number.POSITIVE_INFINITY;
  }

  /** Waits until the rate limit allows `rows` more rows. Returns early if the signal is aborted. */
  async take(rows: number, signal: AbortSignal): Promise<void> {
    if (!this.limited) return;
    const now = systemClock.monotonicMs();
    const at = Math.max(now, this.#nextAtMs);
    this.#nextAtMs = at + (rows / this.#perSecond) * 1000;
    if (at > now) await delay(systemTimers, at - now, signal);
  }
}
