/**
 * Computes retry delays with decorrelated jitter (Marc Brooker, "Exponential Backoff And Jitter", AWS Architecture
 * Blog, 2015):
 *
 *     next = random between base and min(cap, 3 · previous)
 *
 * Unlike the article, this caps the upper end of the range instead of the result. With a capped result, a client at the
 * cap would wait exactly `cap` two times out of three, so clients that failed together would retry together.
 */

import { assert } from './assert.ts';

const GROWTH = 3;

/**
 * Returns the next retry delay, an integer from `baseMs` to `capMs`.
 * @param previousMs The previous delay, or at most `baseMs` for the first retry.
 * @param random Returns a random number in [0, 1).
 */
export function nextDelayMs(previousMs: number, baseMs: number, capMs: number, random: () => number): number {
  const upperMs = Math.max(baseMs, Math.min(capMs, previousMs * GROWTH));
  return baseMs + Math.floor(random() * (upperMs - baseMs + 1));
}

export interface BackoffOptions {
  /** The minimum delay in milliseconds, an integer of at least 1. */
  readonly baseMs: number;
  /** The maximum delay in milliseconds, an integer of at least `baseMs`. */
  readonly capMs: number;
  /** Returns a random number in [0, 1). */
  readonly random: () => number;
}

/** Generates the growing, randomized delays between the retries of one operation. */
export class Backoff {
  readonly #options: BackoffOptions;
  #previousMs: number;

  constructor(options: BackoffOptions) {
    const { baseMs, capMs } = options;
    assert(Number.isInteger(baseMs) && baseMs >= 1, 'baseMs must be an integer of at least 1');
    assert(Number.isInteger(capMs) && capMs >= baseMs, 'capMs must be an integer of at least baseMs');
    this.#options = options;
    this.#previousMs = baseMs;
  }

  /** Returns the number of milliseconds to wait before the next attempt. */
  next(): number {
    const { baseMs, capMs, random } = this.#options;
    this.#previousMs = nextDelayMs(this.#previousMs, baseMs, capMs, random);
    return this.#previousMs;
  }

  /** Resets the delay to its minimum, typically after a successful attempt. */
  reset(): void {
    this.#previousMs = this.#options.baseMs;
  }
}
