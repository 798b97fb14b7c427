/**
 * Orders a *sweep*, which lists keys and deletes them, among the other calls on those keys (R29).
 *
 * No call waits for a sweep to end. Instead, a key that is in use when the sweep starts, or that a later call is about to
 * use, is deleted at that moment and skipped in the listing. The order of the operations on that key does the rest.
 */
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import type { Operation } from '../requests/operation.ts';
import { Access, type KeyLists, type KeyUse } from './key-lists.ts';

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

/** Applies {@link Sweeps} to the keys of a client's requests, for `deletePrefix`. A key's name is its `keyText`. */
export class PrefixSweeps extends Sweeps {
  readonly #lists: KeyLists;
  /** The keys of each reservation, of which the lists have only the hashes. */
  readonly #reservations: Set<readonly Key[]> = new Set();

  constructor(lists: KeyLists) {
    super();
    this.#lists = lists;
  }

  /** Starts a sweep of the keys with `prefix`. */
  startForPrefix(prefix: Uint8Array, remove: (key: Buffer) => Promise<boolean>): RunningSweep {
    const start = keyText(prefix);
    return this.start({
      unfinished: Array.from(this.#unfinishedKeys(), nameOf),
      includes: (name) => name.startsWith(start),
      remove: (name) => remove(Buffer.from(name, 'latin1')),
    });
  }

  includesKey(key: Key): boolean {
    return this.isActive && this.includes(nameOf(key));
  }

  beforeUseOfKey(key: Key): void {
    this.beforeUse(nameOf(key));
  }

  /** Call this before a position on `keys` is reserved, and call the returned function when it is released. */
  beforeReservation(keys: readonly Key[]): () => void {
    if (this.isActive) for (const key of keys) this.beforeUseOfKey(key);
    this.#reservations.add(keys);
    return () => void this.#reservations.delete(keys);
  }

  *#unfinishedKeys(): Generator<Key> {
    for (const keys of this.#reservations) yield* keys;
    const writes = new Set<Operation>();
    for (const last of this.#lists.lasts())
      for (let use: KeyUse | null = last; use !== null; use = use.previous)
        if (use.access === Access.write && use.operation !== null) writes.add(use.operation);
    for (const { row, key, payload } of writes) {
      if (row.keys === null || payload === null) yield key;
      else
        for (const step = row.keys.keysIn(payload, 0, payload.length); step.next();)
          yield payload.subarray(step.keyStart, step.keyEnd);
    }
  }
}

/** An invalid key, which its own request rejects, has the empty name. No prefix includes that. */
function nameOf(key: Key): string {
  const isKey = typeof key === 'string' || key instanceof Uint8Array;
  if (!isKey || key.length > KEY_BYTES_MAX || Buffer.byteLength(key) > KEY_BYTES_MAX) return '';
  return typeof key === 'string' && !key.isWellFormed() ? '' : keyText(key);
}
