/** Lets callers share the result of an expensive read, so that several dashboards cost little more than one. */
import type { Timers } from '../base/ports.ts';

/** The maximum number of retained results. Further reads are not shared. */
const RESULTS_MAX = 32;

export class SharedReads {
  readonly #timers: Pick<Timers, 'after'>;
  readonly #results: Map<string, Promise<unknown>> = new Map();

  constructor(timers: Pick<Timers, 'after'>) {
    this.#timers = timers;
  }

  /**
   * Returns the result of the read named `id` that is in flight or has just finished, and otherwise calls `read`.
   * `reuseMs` returns for how long a result is reused. An error is not reused. Check permissions before calling this.
   */
  share<T>(id: string, read: () => Promise<T>, reuseMs: (result: T) => number): Promise<T> {
    const shared = this.#results.get(id);
    if (shared !== undefined) return shared as Promise<T>;
    const result = read();
    if (this.#results.size >= RESULTS_MAX) return result;
    const forget = (): void => {
      if (this.#results.get(id) === result) this.#results.delete(id);
    };
    this.#results.set(id, result);
    result.then((value) => this.#timers.after(reuseMs(value), forget).keepProcess?.(false), forget);
    return result;
  }

  /** Makes all later callers read again, so that they see a change. */
  clear(): void {
    this.#results.clear();
  }
}
