/**
 * Calls a lock's event listeners. If a listener throws, the error is rethrown asynchronously and the other listeners
 * still run.
 */
import { KeyvalError } from '../../errors.ts';
import { runOutsideFlow } from './flows.ts';

export function notifyAll<T>(listeners: Iterable<(event: T) => void>, event: T): void {
  for (const listener of [...listeners]) {
    try {
      runOutsideFlow(() => listener(event));
    } catch (error) {
      queueMicrotask(() => {
        throw error instanceof Error ? error : new KeyvalError('KV_USAGE', String(error));
      });
    }
  }
}
