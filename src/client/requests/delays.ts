/** Cancellable client-side delays between two attempts to acquire a lock. */
import type { Timers } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { onAbort } from './abort-listeners.ts';

type Next = (error: KeyvalError | null) => void;

export class Pauses {
  readonly #timers: Timers;
  readonly #ends: Set<Next> = new Set();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /**
   * Calls `next` with null after `ms` milliseconds, or earlier with an error if `signal` aborts or `endAll` is called.
   */
  begin(ms: number, signal: AbortSignal | undefined, next: Next): void {
    const end = (error: KeyvalError | null): void => {
      timer.cancel();
      unlisten?.();
      this.#ends.delete(end);
      next(error);
    };
    const aborted = (): void =>
      end(new KeyvalError('KV_ABORTED', 'the wait for the lock was aborted', { cause: signal?.reason }));
    const timer = this.#timers.after(ms, () => end(null));
    const unlisten = signal && onAbort(signal, aborted);
    this.#ends.add(end);
  }

  endAll(error: KeyvalError): void {
    for (const end of [...this.#ends]) end(error);
  }
}
