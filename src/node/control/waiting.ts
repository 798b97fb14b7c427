/**
 * Logs what the node is waiting for while it bootstraps or joins a cluster. The first message comes after two seconds,
 * and further ones when the cause changes or every 30 seconds.
 */
import type { Clock, Log } from '../../base/ports.ts';

/** Shorter waits are normal at startup and are not logged. */
const LOG_AFTER_MS = 2000;
const LOG_AGAIN_MS = 30_000;

export class Waiting {
  readonly #clock: Clock;
  readonly #log: Log;
  #sinceMs = 0;
  #loggedMs = Number.NEGATIVE_INFINITY;
  #loggedCause = '';
  /** What the node is waiting for, or '' if it is not waiting. */
  cause = '';

  constructor(clock: Clock, log: Log) {
    this.#clock = clock;
    this.#log = log;
  }

  /** Records what the node is waiting for, and logs it when due. Call it repeatedly while the wait lasts. */
  for(cause: string): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.cause === '') this.#sinceMs = nowMs;
    this.cause = cause;
    const isQuiet = nowMs - this.#loggedMs < (cause === this.#loggedCause ? LOG_AGAIN_MS : LOG_AFTER_MS);
    if (isQuiet || nowMs - this.#sinceMs < LOG_AFTER_MS) return;
    this.#loggedMs = nowMs;
    this.#loggedCause = cause;
    this.#log.write('warn', 'waiting', { for: cause, sinceMs: Math.round(nowMs - this.#sinceMs) });
  }

  over(): void {
    this.cause = '';
    this.#loggedCause = '';
    this.#loggedMs = Number.NEGATIVE_INFINITY;
  }
}
