/** A map whose keys are watched ranges, each of which is either one key or a prefix. */
import type { Arena } from '../../base/arena.ts';
import { KeyIndex } from '../../base/key-index.ts';

const EMPTY: Uint8Array = new Uint8Array(0);

/**
 * Each range has an ID, which is stable while the range is in the map. ID 0 is the empty prefix, odd IDs are single
 * keys, and the other even IDs are prefixes.
 */
export class RangeMap<T> {
  size = 0;
  readonly #keys: KeyIndex;
  readonly #prefixes: KeyIndex;
  readonly #values: (T | null)[] = [null];

  constructor(arena: Arena) {
    this.#keys = new KeyIndex(arena);
    this.#prefixes = new KeyIndex(arena);
  }

  get bytes(): number {
    return this.#keys.bytes + this.#prefixes.bytes + 8 * this.#values.length;
  }

  /** An exclusive upper limit for the IDs in use. */
  get capacity(): number {
    return this.#values.length;
  }

  get(isPrefix: boolean, bytes: Uint8Array, start: number, end: number): T | null {
    if (start === end) return this.at(0);
    const slot = (isPrefix ? this.#prefixes : this.#keys).find(bytes, start, end);
    return slot < 0 ? null : this.at(idOf(isPrefix, slot));
  }

  at(id: number): T | null {
    return this.#values[id] ?? null;
  }

  /** Adds a range that is not in the map yet. Its value is the result of calling `create` with its ID. */
  add(isPrefix: boolean, bytes: Uint8Array, start: number, end: number, create: (id: number) => T): T {
    const index = isPrefix ? this.#prefixes : this.#keys;
    const id = start === end ? 0 : idOf(isPrefix, index.insert(bytes, start, end, 0));
    const value = create(id);
    while (this.#values.length <= id) this.#values.push(null);
    this.#values[id] = value;
    this.size += 1;
    return value;
  }

  remove(id: number): void {
    if (id > 0) this.#indexOf(id).remove(slotOf(id));
    this.#values[id] = null;
    this.size -= 1;
  }

  /** Returns a view of the range's bytes, which is valid until the map changes. */
  rangeAt(id: number): Uint8Array {
    if (id === 0) return EMPTY;
    const index = this.#indexOf(id);
    const slot = slotOf(id);
    const start = index.keyOffset(slot);
    return index.keyChunk(slot).subarray(start, start + index.keyLength(slot));
  }

  /** Frees the memory of the ranges. The map must not be used afterwards. */
  discard(): void {
    this.#keys.clear();
    this.#prefixes.clear();
  }

  #indexOf(id: number): KeyIndex {
    return isPrefixId(id) ? this.#prefixes : this.#keys;
  }
}

export function isPrefixId(id: number): boolean {
  return id % 2 === 0;
}

function idOf(isPrefix: boolean, slot: number): number {
  return 2 * slot + (isPrefix ? 2 : 1);
}

function slotOf(id: number): number {
  return (id - 1) >>> 1;
}
