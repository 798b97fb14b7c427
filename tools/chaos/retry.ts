/** Retries a request until it succeeds or a deadline passes. */
import { setTimeout as delay } from 'node:timers/promises';
import { KeyvalError } from '../../src/index.ts';

/** Retries `send` every `againMs` after a KeyvalError. Returns null once `performance.now()` has passed `untilMs`. */
export async function retryUntil<T>(send: () => Promise<T>, untilMs: number, againMs: number): Promise<T | null> {
  for (;;) {
    try {
      return await send();
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      if (performance.now() > untilMs) return null;
      await delay(againMs);
    }
  }
}
