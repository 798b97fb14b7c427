/**
 * Delays, timeouts and backoff for nodes, clients and commands. Timers and random numbers come from the caller's ports,
 * so the simulator controls them.
 */

import { onAbort } from './base/abort-listeners.ts';
import { assert } from './base/assert.ts';
import type { Random, Timers } from './base/ports.ts';
import { KeyvalError, rejectWithCaller } from './errors.ts';

type Scheduler = Pick<Timers, 'after'>;
type RandomSource = Pick<Random, 'u32'>;

/** Another name for `Date`, for simulated code (see `instantAt`). */
export type Instant = Date;

/**
 * Converts a Unix time for simulated code, which may not use the `Date` constructor because that can read the clock.
 */
export function instantAt(unixMs: number): Instant {
  return new Date(unixMs);
}

/**
 * Calls `run` once, after `ms` milliseconds or when `signal` aborts, and returns a function that cancels the call. A
 * signal that has already aborted is ignored.
 */
export function afterOrOnAbort(
  timers: Scheduler,
  ms: number,
  signal: AbortSignal | undefined,
  run: (isAborted: boolean) => void,
): () => void {
  const cancel = (): void => {
    timer.cancel();
    unlisten?.();
  };
  const end = (isAborted: boolean): void => {
    cancel();
    run(isAborted);
  };
  const timer = timers.after(ms, () => end(false));
  const unlisten = signal && onAbort(signal, () => end(true));
  return cancel;
}

/** Resolves after `ms` milliseconds, or as soon as `signal` has aborted. It never rejects. */
export function delay(timers: Scheduler, ms: number, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => afterOrOnAbort(timers, ms, signal, () => resolve()));
}

/** Resolves at the end of the current event-loop turn, so that pending I/O is served first. */
export function turnEnd(timers: Pick<Timers, 'atTurnEnd'>): Promise<void> {
  return new Promise((resolve) => timers.atTurnEnd(resolve));
}

interface Timeout {
  readonly timers: Scheduler;
  readonly ms: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Returns the result of `work`, but waits for at most `ms` milliseconds. The work is not cancelled when the wait ends.
 * @throws the error from `timeoutError` when the time is up; KV_ABORTED if `signal` aborts; the rejection of `work`.
 */
export function withTimeout<T>(work: Promise<T>, timeout: Timeout & { timeoutError(): KeyvalError }): Promise<T>;
/** Without `timeoutError`, the result is undefined when the time is up. */
export function withTimeout<T>(work: Promise<T>, timeout: Timeout): Promise<T | undefined>;
export function withTimeout<T>(
  work: Promise<T>,
  { timers, ms, signal, timeoutError }: Timeout & { timeoutError?(): KeyvalError },
): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const cancel = afterOrOnAbort(timers, ms, signal, (isAborted) => {
      const message = 'the request was aborted before the reply arrived';
      if (isAborted) rejectWithCaller(resolve, new KeyvalError('KV_ABORTED', message, { cause: signal?.reason }));
      else if (timeoutError === undefined) resolve(undefined);
      else rejectWithCaller(resolve, timeoutError());
    });
    work.then(resolve, reject).then(cancel);
  });
}

/**
 * Returns the next retry delay, an integer from `baseMs` to `capMs`. It uses decorrelated jitter (Marc Brooker,
 * "Exponential Backoff And Jitter", AWS Architecture Blog, 2015):
 *
 *     next = random between base and min(cap, 3 · previous)
 *
 * Unlike the article, this caps the upper end of the range instead of the result. With a capped result, a client at the
 * cap would wait exactly `cap` two times out of three, so clients that failed together would retry together.
 */
export function nextDelayMs(previousMs: number, baseMs: number, capMs: number, random: RandomSource): number {
  const upperMs = Math.max(baseMs, Math.min(capMs, 3 * previousMs));
  return baseMs + Math.floor((random.u32() / 2 ** 32) * (upperMs - baseMs + 1));
}

export interface BackoffPolicy {
  /** The minimum delay in milliseconds, an integer of at least 1. */
  readonly baseMs: number;
  /** The maximum delay in milliseconds, an integer of at least `baseMs`. */
  readonly capMs: number;
  /** Whether the first delay already grows from `baseMs`. By default it is exactly `baseMs`. */
  readonly growsFirstDelay?: boolean;
}

/** Generates the growing delays between the retries of one operation. */
export class Backoff {
  readonly #policy: BackoffPolicy;
  readonly #random: RandomSource | undefined;
  #previousMs = 0;

  /** With `random`, the delays are those of `nextDelayMs`. Without it, each is twice the previous one. */
  constructor(policy: BackoffPolicy, random?: RandomSource) {
    const { baseMs, capMs } = policy;
    assert(Number.isInteger(baseMs) && baseMs >= 1, 'baseMs must be an integer of at least 1');
    assert(Number.isInteger(capMs) && capMs >= baseMs, 'capMs must be an integer of at least baseMs');
    this.#policy = policy;
    this.#random = random;
    this.reset();
  }

  /** Returns the number of milliseconds to wait before the next attempt. */
  next(): number {
    const { baseMs, capMs } = this.#policy;
    this.#previousMs =
      this.#random === undefined
        ? Math.max(baseMs, Math.min(capMs, 2 * this.#previousMs))
        : nextDelayMs(this.#previousMs, baseMs, capMs, this.#random);
    return this.#previousMs;
  }

  /** Waits for the next delay, or until `signal` has aborted. */
  async wait(timers: Scheduler, signal?: AbortSignal): Promise<void> {
    if (!signal?.aborted) await delay(timers, this.next(), signal);
  }

  /** Starts again with the first delay, typically after a successful attempt. */
  reset(): void {
    this.#previousMs = this.#policy.growsFirstDelay ? this.#policy.baseMs : 0;
  }
}
