/** Applies {@link Sweeps} to the keys of a client's requests, for `deletePrefix`. A key's name is its `keyText`. */
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import type { Operation } from '../requests/operation.ts';
import { Access, type KeyLists, type KeyUse } from './key-lists.ts';
import { type RunningSweep, Sweeps } from './sweeps.ts';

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
        for (const step = row.keys.keysIn(payload, 0, payload.length); step.next(); )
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
