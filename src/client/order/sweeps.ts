/**
 * Orders a *sweep*, which lists keys and deletes them, among the other calls on those keys (R29).
 *
 * No call waits for a sweep to end. Instead, a key that is in use when the sweep starts, or that a later call is about to
 * use, is deleted at that moment and skipped in the listing. The order of the operations on that key does the rest.
 */
import { forEachInBatches } from '../requests/delete-prefix.ts';
import { awaitAllWrites } from '../requests/many-keys.ts';

/** The keys of a sweep, each of which is identified by a string. */
export interface SweptKeys {
  /** The keys that earlier calls may still write. */
  readonly unfinished: Iterable<string>;
  readonly listed: AsyncIterable<string>;
  includes(name: string): boolean;
  /** Deletes a key and returns true if it existed. It must take its position in the key's order synchronously. */
  remove(name: string): Promise<boolean>;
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

  /** Deletes the keys, and returns how many of them existed. After a failure, it waits for the deletions in flight. */
  async run(keys: SweptKeys): Promise<number> {
    const sweep: Sweep = { keys, early: new Map() };
    for (const name of [...keys.unfinished]) this.#removeEarly(sweep, name);
    this.#running.add(sweep);
    this.isActive = true;
    let count = 0;
    const listing = forEachInBatches(keys.listed, async (name) => {
      if (!sweep.early.has(name) && (await this.#remove(sweep, name))) count += 1;
    });
    await listing.catch(() => undefined);
    this.#running.delete(sweep);
    this.isActive = this.#running.size > 0;
    const existed = await awaitAllWrites<unknown>([listing, ...sweep.early.values()]);
    return count + existed.filter(Boolean).length;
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
    removing.catch(() => undefined); // `run` reports the failure.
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
