/**
 * What the log says of refused logins: each cause once, and no more than a few lines in a while, whatever names, addresses
 * and frames strangers send. All others are counted, and told in one line when the while is over.
 */
import type { Log } from '../../base/ports.ts';
import type { Code } from '../../errors.ts';

export const LINES_MAX = 10;
export const PERIOD_MS = 600_000;
const CAUSES_MAX = 1000;

export class RefusalLog {
  /** All refusals, logged or not. */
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

  /** `from`: host:port. */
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

  /** To be called now and then. */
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
