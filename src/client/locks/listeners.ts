/**
 * Calls the event listeners of locks, registrations and mirrors. If a listener throws, the error is rethrown
 * asynchronously and the other listeners still run.
 */
import type { EventEmitter } from 'node:events';
import { usage } from '../../errors.ts';
import { runWithoutContext } from '../connection/async-context.ts';

export function notifyAll<T>(listeners: Iterable<(event: T) => void>, event: T): void {
  for (const listener of [...listeners]) {
    try {
      runWithoutContext(() => listener(event));
    } catch (error) {
      queueMicrotask(() => {
        throw error instanceof Error ? error : usage(String(error));
      });
    }
  }
}

/** Emits an event in the same way. Returns false if the event has no listeners. */
export function emitSafely(emitter: Pick<EventEmitter, 'rawListeners'>, event: string, ...args: unknown[]): boolean {
  const listeners = emitter.rawListeners(event).map((listener) => () => Reflect.apply(listener, emitter, args));
  notifyAll(listeners, undefined);
  return listeners.length > 0;
}
