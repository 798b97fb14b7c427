/**
 * Calls a lock's event listeners. If a listener throws, the error is rethrown asynchronously and the other listeners
 * still run.
 */
import { KeyvalError } from '../../errors.ts';
import { outside } from './flows.ts';

export function tellAll<T>(listeners: Iterable<(event: T) => void>, event: T): void {
  for (const listener of [...listeners]) {
    try {
      outside(() => listener(event));
    } catch (error) {
      queueMicrotask(() => {
        throw error instanceof Error ? error : new KeyvalError('KV_USAGE', String(error));
      });
    }
  }
}
