/**
 * Orders a *sweep*, which lists keys and deletes them, among the other calls on those keys (R29).
 *
 * No call waits for a sweep to end. Instead, a key that is in use when the sweep starts, or that a later call is about to
 * use, is deleted at that moment and skipped in the listing. The order of the operations on that key does the rest.
 */

/** The keys of a sweep, each of which is identified by a string. */
export interface SweptKeys {
  /** The keys that earlier calls may still write. */
  readonly unfinished: Iterable<string>;
  includes(name: string): boolean;
  /** Deletes a key and returns true if it existed. It must take its position in the key's order synchronously. */
  remove(name: string): Promise<boolean>;
}

export interface RunningSweep {
  /** Deletes a listed key, unless it was deleted early. Returns true if this call has deleted it. */
  removeListed(name: string): Promise<boolean>;
  /** Ends the sweep, and returns the results of the early deletions. It must be called exactly once. */
  end(): Promise<boolean>[];
}

interface Sweep {
  readonly keys: SweptKeys;
  /** The deletions that did not wait for the listing. */
  readonly early: Map<string, Promise<boolean>>;
}

export class Sweeps {
  /** True while there is a sweep. Otherwise `beforeUse` need not be called. */
  isActive = false;
  readonly #running: Set<Sweep> = new Set();
  #isRemoving = false;

  /** Starts a sweep at the current position in the order of the calls. */
  start(keys: SweptKeys): RunningSweep {
    const sweep: Sweep = { keys, early: new Map() };
    for (const name of [...keys.unfinished]) this.#removeEarly(sweep, name);
    this.#running.add(sweep);
    this.isActive = true;
    return {
      removeListed: async (name) => !sweep.early.has(name) && this.#remove(sweep, name),
      end: () => {
        this.#running.delete(sweep);
        this.isActive = this.#running.size > 0;
        return [...sweep.early.values()];
      },
    };
  }

  /** Returns true if a running sweep includes the key. */
  includes(name: string): boolean {
    return [...this.#running].some(({ keys }) => keys.includes(name));
  }

  /** Call this before an operation takes its position in the order of a key. */
  beforeUse(name: string): void {
    if (!this.#isRemoving) for (const sweep of this.#running) this.#removeEarly(sweep, name);
  }

  #removeEarly(sweep: Sweep, name: string): void {
    if (!sweep.keys.includes(name) || sweep.early.has(name)) return;
    const removing = this.#remove(sweep, name);
    removing.catch(() => undefined); // The caller of `end` reports the failure.
    sweep.early.set(name, removing);
  }

  #remove({ keys }: Sweep, name: string): Promise<boolean> {
    this.#isRemoving = true;
    try {
      return keys.remove(name);
    } finally {
      this.#isRemoving = false;
    }
  }
}
