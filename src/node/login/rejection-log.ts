/**
 * Logs rejected logins with a rate limit, so that unauthenticated clients cannot flood the log. Each distinct cause is
 * logged once, up to LINES_MAX lines per period. All other rejections are counted and summarized in one line at the end
 * of the period.
 */
import type { Log } from '../../base/ports.ts';
import type { Code } from '../../errors.ts';

export const LINES_MAX = 10;
export const PERIOD_MS = 600_000;
const CAUSES_MAX = 1000;

export class RejectionLog {
  /** The number of rejected logins, including those that were not logged. */
  total = 0;
  readonly #log: Log;
  readonly #logged: Set<string> = new Set();
  readonly #omitted: Map<Code, number> = new Map();
  #lines = 0;
  #sinceMs: number;

  constructor(log: Log, nowMs: number) {
    this.#log = log;
    this.#sinceMs = nowMs;
  }

  /** Records a rejected login from the address `from` (`host:port`). */
  refused(from: string, code: Code, message: string): void {
    this.total += 1;
    const cause = `${code} ${from.replace(/:\d+$/, '')} ${message}`;
    if (this.#logged.has(cause) || this.#lines >= LINES_MAX) {
      this.#omitted.set(code, (this.#omitted.get(code) ?? 0) + 1);
      return;
    }
    if (this.#logged.size >= CAUSES_MAX) this.#logged.clear();
    this.#logged.add(cause);
    this.#lines += 1;
    this.#log.write('warn', 'login refused', { from, code, message });
  }

  /** Logs the summary of suppressed rejections when the period has ended. Call it on every tick. */
  tick(nowMs: number): void {
    const forMs = Math.round(nowMs - this.#sinceMs);
    if (forMs < PERIOD_MS) return;
    this.#sinceMs = nowMs;
    this.#lines = 0;
    if (this.#omitted.size === 0) return;
    this.#log.write('warn', 'more logins refused', { forMs, times: Object.fromEntries(this.#omitted) });
    this.#omitted.clear();
  }
}
