/** An abortable sleep for the retry and polling loops of `kv.vine`. */
import type { Timers } from '../../base/ports.ts';

/** Resolves after `ms`, or as soon as `signal` is aborted. Never rejects. */
export function pause(timers: Timers, ms: number, signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel();
      signal.removeEventListener('abort', end);
      resolve();
    };
    const timer = timers.after(ms, end);
    signal.addEventListener('abort', end);
  });
}
