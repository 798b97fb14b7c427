/** Ends a long-running recipe call when its signal aborts or its client closes, and retries its steps during outages. */

import { onAbort } from '../../base/abort-listeners.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { captureStack, KeyvalError, withCaller } from '../../errors.ts';
import { Backoff } from '../../waiting.ts';
import type { ClientCore } from '../client-core.ts';
import { isOutage, OUTAGE_BACKOFF } from '../requests/error-classification.ts';

/** The interval at which a call checks whether a drain still needs it. */
const CHECK_MS = 100;

/** The part of a client that recipes with locks use. */
export type RecipeCore<V> = Pick<ClientCore<V>, 'dispatcher' | 'lock' | 'onClose' | 'onDrain' | 'drain'>;

export class CallScope implements Disposable {
  /** The error of the last step that `retry` repeated, or undefined if there was none. */
  lastOutage: unknown;
  readonly #ports: RecipeCore<unknown>['dispatcher']['ports'];
  readonly #controller: AbortController = new AbortController();
  readonly #cleanups: (() => void)[] = [];
  readonly #backoff: Backoff;
  /** The reason of `signal`, if an event ended the call. */
  #interruption: unknown;
  /** Ends the call because its client shuts down. */
  readonly close: () => void;

  /**
   * @param subject Names the call in error messages, as in "the wait for the latch 'a'".
   * @param isBusy Returns true if the call must outlast the client's first signals.
   */
  constructor(
    core: Pick<RecipeCore<unknown>, 'dispatcher' | 'onClose'>,
    subject: string,
    signal: AbortSignal | undefined,
    isBusy?: () => boolean,
  ) {
    this.#ports = core.dispatcher.ports;
    this.#backoff = new Backoff(OUTAGE_BACKOFF, this.#ports.random);
    const close = (): void => this.#interrupt(new KeyvalError('KV_CLOSED', `the client was closed during ${subject}`));
    this.close = close;
    this.#cleanups.push(core.onClose(isBusy === undefined ? close : () => isBusy() || close()));
    if (signal !== undefined)
      this.endOn(signal, () => new KeyvalError('KV_ABORTED', `${subject} was aborted`, { cause: signal.reason }));
  }

  /** Aborts when the call must end. Its reason is the call's error. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Ends the call with `error`. */
  end(error: unknown): void {
    this.#controller.abort(error);
  }

  /** Ends the call with the error of one of its background tasks, whose stack lacks the caller. */
  fail(error: unknown): void {
    this.#interrupt(withCaller(error));
  }

  /** Ends the call when `signal` aborts, by default with that signal's reason. */
  endOn(signal: AbortSignal, createError: () => unknown = () => signal.reason): void {
    if (signal.aborted) this.end(createError());
    else this.#cleanups.push(onAbort(signal, () => this.#interrupt(createError())));
  }

  /** Ends the call as soon as the client drains, unless `isBusy` then returns true. */
  endOnDrain(core: Pick<RecipeCore<unknown>, 'onDrain'>, isBusy?: () => boolean): void {
    this.#cleanups.push(core.onDrain(() => isBusy?.() || this.close()));
  }

  /** Like `endOnDrain`, but ends the call as soon as `isNeeded` returns false during the drain. */
  endWhenUnneeded(core: Pick<RecipeCore<unknown>, 'onDrain'>, isNeeded: () => boolean): void {
    let timer: TimerHandle | undefined;
    const check = (): void => {
      if (isNeeded()) timer = this.#ports.timers.after(CHECK_MS, check);
      else this.close();
    };
    this.#cleanups.push(core.onDrain(check), () => timer?.cancel());
  }

  /** Ends the call after `waitMs`, with the error that `createError` returns at that time. */
  endAfter(waitMs: number, createError: () => KeyvalError): void {
    if (waitMs === Number.POSITIVE_INFINITY) return;
    const timer = this.#ports.timers.after(waitMs, () => this.#interrupt(createError()));
    this.#cleanups.push(() => timer.cancel());
  }

  /** Waits for a growing random time, or until the call ends. */
  backOff(): Promise<void> {
    return this.#backoff.wait(this.#ports.timers, this.signal);
  }

  /**
   * Returns the result of `step`, which it repeats after each outage until the monotonic time `untilMs`.
   * @param isTemporary Decides which errors count as an outage.
   * @throws the reason of {@link CallScope.signal} if the call has ended, or else the last error of `step`.
   */
  async retry<T>(
    step: () => Promise<T>,
    untilMs: number = Number.POSITIVE_INFINITY,
    isTemporary: (error: unknown) => boolean = isOutage,
  ): Promise<T> {
    for (this.#backoff.reset(); ; await this.backOff()) {
      this.signal.throwIfAborted();
      try {
        return await step();
      } catch (error) {
        this.signal.throwIfAborted();
        if (!isTemporary(error) || this.#ports.clock.monotonicMs() >= untilMs) throw error;
        this.lastOutage = error;
      }
    }
  }

  [Symbol.dispose](): void {
    for (const cleanup of this.#cleanups) cleanup();
    // This runs in the function that throws the reason, so V8 finds its callers. A copy would not be `signal.reason`.
    if (this.#interruption instanceof KeyvalError) captureStack(this.#interruption);
  }

  #interrupt(error: unknown): void {
    if (!this.signal.aborted) this.#interruption = error;
    this.end(error);
  }
}

/**
 * Creates the error for a wait whose `waitMs` elapsed while the cluster was unavailable.
 * @param failure What did not happen, as in "the latch 'a' did not open within 50 ms".
 * @param cause The error that reported the outage, or undefined if no request has failed yet.
 */
export function unavailableError(failure: string, cause: unknown): KeyvalError {
  const text = `${failure}; the cluster was unavailable or did not reply in time; check 'keyval cluster status'`;
  return new KeyvalError('KV_LOCK_BUSY', text, {
    cause: cause ?? new KeyvalError('KV_DEADLINE', 'the cluster did not reply before waitMs elapsed'),
  });
}

/** Returns the reason of `signal` if `error` only reports that the signal has aborted, and otherwise `error`. */
export function unwrapAbort(error: unknown, signal: AbortSignal): unknown {
  return signal.aborted && (error as Error | null)?.cause === signal.reason ? signal.reason : error;
}
