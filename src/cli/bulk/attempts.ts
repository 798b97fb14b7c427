/**
 * The retry loop of imports, backups and restores. Transient errors are retried until `--retry-for` has elapsed without
 * progress.
 */
import { KeyvalError } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import { pause } from './rate-limiter.ts';
import { isTransient, RetryBudget, reportsRestart } from './retry-policy.ts';

export interface LoaderOptions {
  /** The timeout of a single request. */
  readonly timeoutMs: number;
  readonly retryForMs: number;
  readonly signal: AbortSignal;
}

export class Attempts {
  readonly #options: LoaderOptions;
  readonly #budget: RetryBudget;

  constructor(options: LoaderOptions) {
    this.#options = options;
    this.#budget = new RetryBudget(options.retryForMs, () => systemClock.monotonicMs());
  }

  /** True if no progress has been made for longer than `--retry-for`, so no further attempt should be made. */
  get isExhausted(): boolean {
    return this.#budget.isExhausted;
  }

  /** Records progress, which restarts the retry period and the backoff. */
  recordProgress(): void {
    this.#budget.recordProgress();
  }

  /**
   * Runs `attempt` and retries it on transient errors. `lines` describes the work in error messages, such as "lines 1
   * to 20".
   * @throws KeyvalError on a permanent error or when the retry period ends, or KV_ABORTED if the signal is aborted.
   */
  async run<T>(
    lines: string,
    attempt: (options: { timeoutMs: number; signal: AbortSignal }) => Promise<T>,
  ): Promise<T> {
    const { signal, timeoutMs } = this.#options;
    for (;;) {
      this.#checkSignal();
      try {
        return await attempt({ timeoutMs: this.#budget.requestMs(timeoutMs), signal });
      } catch (error) {
        this.#checkSignal();
        if (!(error instanceof KeyvalError) || !isTransient(error.code)) throw error;
        await this.wait(lines, error);
      }
    }
  }

  /**
   * Sleeps for the backoff delay before the next attempt. `why` is the error of the previous attempt.
   * @throws KeyvalError if the retry period has ended, the error reports a restart, or the signal is aborted.
   */
  async wait(lines: string, why: KeyvalError): Promise<void> {
    if (reportsRestart(why)) throw new KeyvalError('KV_RESTARTED', why.message);
    if (this.#budget.isExhausted) {
      const unsure =
        why.code === 'KV_AMBIGUOUS'
          ? '; the rows may or may not have been stored, and it is safe to store them again'
          : '';
      const gaveUp = `gave up after ${this.#options.retryForMs / 1000} s without progress (--retry-for)`;
      throw new KeyvalError(why.code, `${lines}: ${why.message}; ${gaveUp}${unsure}`);
    }
    await pause(this.#budget.nextDelayMs(), this.#options.signal);
    this.#checkSignal();
  }

  #checkSignal(): void {
    if (this.#options.signal.aborted) throw new KeyvalError('KV_ABORTED', 'the import was interrupted');
  }
}

export function linesText(first: number, last: number): string {
  return first === last ? `line ${first}` : `lines ${first} to ${last}`;
}
