/**
 * The retry loop of imports, exports, backups and restores. Transient errors are retried until `--retry-for` has
 * elapsed without progress.
 */
import { type Code, hasReason, hasTrait, KeyvalError } from '../../errors.ts';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import { Backoff } from '../../waiting.ts';
import type { Values } from '../shared/values.ts';

/** This is longer than the client's default, because a request may carry thousands of rows or a value of 64 MiB. */
const DEFAULT_TIMEOUT_MS = 30_000;
const DEFAULT_RETRY_FOR_MS = 60_000;
const RETRY_BACKOFF = { baseMs: 50, capMs: 2000 };
/** The minimum timeout of a request, even when the retry period is almost over. */
const REQUEST_MS_MIN = 1000;

export interface LoaderOptions {
  /** The timeout of a single request. */
  readonly timeoutMs: number;
  readonly retryForMs: number;
  readonly signal: AbortSignal;
}

export type RequestOptions = Omit<LoaderOptions, 'retryForMs'>;

/** Reads `--timeout` and `--retry-for`. */
export function retryLimitsOf(values: Values): Omit<LoaderOptions, 'signal'> {
  return {
    timeoutMs: values.durationMs('timeout') ?? DEFAULT_TIMEOUT_MS,
    retryForMs: values.durationMs('retry-for', 0) ?? DEFAULT_RETRY_FOR_MS,
  };
}

/**
 * Returns true if an error is worth retrying. That includes an unknown outcome, because storing a row is idempotent.
 */
export function isTransient(code: Code): boolean {
  return hasTrait(code, 'transient');
}

/**
 * Returns true if the error says that a partition rejects writes because its nodes restarted. Retrying does not help.
 */
export function reportsRestart(error: KeyvalError): boolean {
  return error.code === 'KV_RESTARTED' || hasReason(error, 'restarted');
}

export class Attempts {
  readonly #options: LoaderOptions;
  readonly #backoff: Backoff = new Backoff(RETRY_BACKOFF);
  #progressAtMs: number = systemClock.monotonicMs();

  constructor(options: LoaderOptions) {
    this.#options = options;
  }

  get #leftMs(): number {
    return this.#options.retryForMs - (systemClock.monotonicMs() - this.#progressAtMs);
  }

  /** The timeout for the next request, which is shortened so that it does not far exceed the retry period. */
  get requestMs(): number {
    const { retryForMs, timeoutMs } = this.#options;
    // Without retries, the only attempt gets the full timeout.
    return retryForMs === 0 ? timeoutMs : Math.min(timeoutMs, Math.max(REQUEST_MS_MIN, this.#leftMs));
  }

  /** True if no progress has been made for longer than `--retry-for`, so no further attempt should be made. */
  get isExhausted(): boolean {
    return this.#leftMs < 0;
  }

  /** Records progress, which restarts the retry period and the backoff. */
  recordProgress(): void {
    this.#progressAtMs = systemClock.monotonicMs();
    this.#backoff.reset();
  }

  /** Waits for a delay that doubles with each call, or until the signal aborts. */
  backOff(): Promise<void> {
    return this.#backoff.wait(systemTimers, this.#options.signal);
  }

  /**
   * Runs `attempt` and retries it on transient errors. `lines` describes the work in error messages, such as "lines 1
   * to 20".
   * @throws KeyvalError on a permanent error or when the retry period ends, or KV_ABORTED if the signal is aborted.
   */
  async run<T>(lines: string, attempt: (options: RequestOptions) => Promise<T>): Promise<T> {
    const { signal } = this.#options;
    for (;;) {
      this.#checkSignal();
      try {
        return await attempt({ timeoutMs: this.requestMs, signal });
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
    if (this.isExhausted) {
      const unsure =
        why.code === 'KV_AMBIGUOUS'
          ? '; the rows may or may not have been stored, and it is safe to store them again'
          : '';
      const gaveUp = `gave up after ${this.#options.retryForMs / 1000} s without progress (--retry-for)`;
      throw new KeyvalError(why.code, `${lines}: ${why.message}; ${gaveUp}${unsure}`);
    }
    await this.backOff();
    this.#checkSignal();
  }

  #checkSignal(): void {
    if (this.#options.signal.aborted) throw new KeyvalError('KV_ABORTED', 'the import was interrupted');
  }
}

export function linesText(first: number, last: number): string {
  return first === last ? `line ${first}` : `lines ${first} to ${last}`;
}
