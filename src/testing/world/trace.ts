/**
 * The human-readable log of a simulation run. It retains only the most recent lines unless a full trace is requested,
 * for example when replaying a seed.
 */

/** The number of trace lines that are retained by default. `LINES_MAX` applies when a full trace is requested. */
const LINES_KEPT = 400;
const LINES_MAX = 500_000;

export class Trace {
  readonly #now: () => number;
  readonly #all: boolean;
  #lines: string[] = [];

  constructor(now: () => number, all: boolean) {
    this.#now = now;
    this.#all = all;
  }

  /** True if a full trace was requested, so callers should also log details that are expensive to format. */
  get wanted(): boolean {
    return this.#all;
  }

  line(who: string, text: string): void {
    this.#lines.push(`${(this.#now() / 1000).toFixed(4).padStart(9)} s  ${who.padEnd(8)} ${text}`);
    const kept = this.#all ? LINES_MAX : LINES_KEPT;
    if (this.#lines.length > 2 * kept) this.#lines = this.#lines.slice(-kept);
  }

  get lines(): readonly string[] {
    return this.#lines;
  }
}
