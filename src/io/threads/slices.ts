/** Runs a long computation on the main thread without delaying heartbeats, lease renewals and requests. */
import { setImmediate } from 'node:timers/promises';

const SLICE_MS = 4;

/**
 * Runs the iterator `steps` to completion, yielding to the event loop every few milliseconds, and returns its result.
 */
export async function inSlices<T>(steps: Iterator<void, T, void>): Promise<T> {
  for (;;) {
    const endMs = performance.now() + SLICE_MS;
    do {
      const step = steps.next();
      if (step.done) return step.value;
    } while (performance.now() < endMs);
    await setImmediate();
  }
}
