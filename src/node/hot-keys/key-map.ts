/** A map from binary keys to objects. Lookups do not allocate. */
import type { Arena } from '../../base/arena.ts';
import { KeyIndex } from '../../base/key-index.ts';

export class KeyMap<T extends { readonly key: Uint8Array }> {
  readonly #index: KeyIndex;
  #bySlot: (T | null)[] = [];

  constructor(arena: Arena) {
    this.#index = new KeyIndex(arena);
  }

  get size(): number {
    return this.#index.size;
  }

  get(bytes: Uint8Array, start = 0, end: number = bytes.length): T | null {
    const slot = this.size === 0 ? -1 : this.#index.find(bytes, start, end);
    return slot < 0 ? null : (this.#bySlot[slot] as T);
  }

  /** Adds an item. Its key must not already be in the map. */
  add(item: T): void {
    this.#bySlot[this.#index.insert(item.key, 0, item.key.length, 0)] = item;
  }

  /** Removes an item. Its key must be in the map. */
  delete({ key }: T): void {
    const slot = this.#index.find(key, 0, key.length);
    this.#index.remove(slot);
    this.#bySlot[slot] = null;
    if (this.size > 0) return;
    this.#index.clear();
    this.#bySlot = [];
  }

  values(): T[] {
    return this.#bySlot.filter((item) => item !== null);
  }
}

/** Estimates the memory of one `KeyMap` item in bytes: two copies of the key plus JavaScript object overhead. */
export function bytesInMap(keyLength: number): number {
  return 2 * keyLength + 512;
}
