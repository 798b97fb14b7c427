/** Limits how long a caller waits for a promise. The underlying request is not cancelled when the wait ends. */
import type { Timers } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { onAbort } from './abort-listeners.ts';

export interface WaitLimit {
  readonly timers: Pick<Timers, 'after'>;
  readonly ms: number;
  /** Creates the error to reject with when the timeout expires. */
  readonly late: () => KeyvalError;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Waits for `answer` for at most `ms` milliseconds.
 * @throws KeyvalError KV_ABORTED if `signal` fires, the error from `late` on timeout, or the rejection of `answer`.
 */
export function within<T>(answer: Promise<T>, { timers, ms, late, signal }: WaitLimit): Promise<T> {
  return new Promise((resolve, reject) => {
    const aborted = (): void => {
      reject(
        new KeyvalError('KV_ABORTED', 'the request was aborted before the reply arrived', { cause: signal?.reason }),
      );
      end();
    };
    const timer = timers.after(ms, () => {
      reject(late());
      end();
    });
    const end = (): void => {
      timer.cancel();
      unlisten?.();
    };
    const unlisten = signal && onAbort(signal, aborted);
    answer.then(resolve, reject).then(end);
  });
}
