/** Lets the wait of `keyval lock` for a busy lock continue across outages of the cluster. */
import { isOutage, OUTAGE_BACKOFF } from '../../client/requests/error-classification.ts';
import { codes, ExitCode, hasReason, type KeyvalError } from '../../errors.ts';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import { systemRandom } from '../../io/process/random.ts';
import { Backoff } from '../../waiting.ts';
import { noteInBackground } from './notes.ts';

/**
 * Calls `acquire` until it succeeds or `waitMs` has elapsed. The first attempt does not wait, so that a cluster which
 * is unavailable from the start is reported as an error. Once the lock has been found busy, outages only delay the wait.
 * @throws KeyvalError the error of the last attempt.
 */
export async function waitAcrossOutages<T>(
  acquire: (waitMs: number) => Promise<T>,
  waitMs: number,
  signal: AbortSignal,
): Promise<T> {
  const untilMs = systemClock.monotonicMs() + waitMs;
  const leftMs = (): number => Math.max(0, Math.ceil(untilMs - systemClock.monotonicMs()));
  try {
    return await acquire(0);
  } catch (error) {
    const isBusy = (error as KeyvalError).code === 'KV_LOCK_BUSY' || hasReason(error, 'too-early');
    if (!isBusy || waitMs === 0) throw error;
  }
  const backoff = new Backoff(OUTAGE_BACKOFF, systemRandom);
  for (let attempts = 1; ; attempts += 1) {
    try {
      return await acquire(leftMs());
    } catch (error) {
      const { code, message } = error as KeyvalError;
      if (!isOutage(error) || codes[code].exitCode === ExitCode.lock || leftMs() === 0) throw error;
      if (attempts === 1)
        noteInBackground(`the cluster is unavailable, and the wait for the lock continues: ${message}`);
      await backoff.wait(systemTimers, signal);
    }
  }
}
