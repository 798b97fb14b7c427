/** The retry policy of the bulk commands: which errors are transient, and exponential backoff within `--retry-for`. */
import { type Code, codes, hasReason, type KeyvalError } from '../../errors.ts';

export const DEFAULT_RETRY_FOR_MS = 60_000;

const DELAY_MS_MIN = 50;
const DELAY_MS_MAX = 2000;
/** The minimum timeout of a request, even when the retry period is almost over. */
const REQUEST_MS_MIN = 1000;

/**
 * Returns true if an error is worth retrying. That includes an unknown outcome, because storing a row is idempotent.
 */
export function isTransient(code: Code): boolean {
  return codes[code].retryable || code === 'KV_AMBIGUOUS';
}

/**
 * Returns true if the error says that a partition rejects writes because its nodes restarted. Retrying does not help.
 */
export function reportsRestart(error: KeyvalError): boolean {
  return error.code === 'KV_RESTARTED' || hasReason(error, 'restarted');
}

/** Tracks the time since the last progress and computes the backoff delay before the next retry. */
export class RetryBudget {
  readonly #forMs: number;
  readonly #now: () => number;
  #sinceMs: number;
  #delayMs = DELAY_MS_MIN;

  constructor(forMs: number, now: () => number) {
    this.#forMs = forMs;
    this.#now = now;
    this.#sinceMs = now();
  }

  /** Records progress, which restarts the retry period and resets the backoff delay. */
  recordProgress(): void {
    this.#sinceMs = this.#now();
    this.#delayMs = DELAY_MS_MIN;
  }

  /**
   * Returns the timeout for the next request: `timeoutMs`, shortened so that it does not far exceed the retry period.
   */
  requestMs(timeoutMs: number): number {
    if (this.#forMs === 0) return timeoutMs; // Without retries, the only attempt gets the full timeout.
    return Math.min(timeoutMs, Math.max(REQUEST_MS_MIN, this.#forMs - (this.#now() - this.#sinceMs)));
  }

  get isExhausted(): boolean {
    return this.#now() - this.#sinceMs > this.#forMs;
  }

  /** Returns the next backoff delay, which doubles with each call up to a maximum. */
  nextDelayMs(): number {
    const delay = this.#delayMs;
    this.#delayMs = Math.min(DELAY_MS_MAX, delay * 2);
    return delay;
  }
}
