/** A map whose keys are watched ranges, each of which is one key, one channel, or a prefix of either. */
import type { Arena } from '../../base/arena.ts';
import { KeyIndex } from '../../base/key-index.ts';
import { RANGE_KINDS } from '../../protocol/poll-codec.ts';

const EMPTY: Uint8Array = new Uint8Array(0);

/**
 * Each range has an ID, which is stable while the range is in the map. An ID modulo `RANGE_KINDS` is the range's
 * `RangeKind`, and the ID of an empty prefix is just its kind.
 */
export class RangeMap<T> {
  size = 0;
  readonly #arena: Arena;
  /** The ranges of each kind, or null if the map has never had one. */
  readonly #indexes: (KeyIndex | null)[] = new Array(RANGE_KINDS).fill(null);
  readonly #values: (T | null)[] = [];

  constructor(arena: Arena) {
    this.#arena = arena;
  }

  get bytes(): number {
    let bytes = 8 * this.#values.length;
    for (let kind = 0; kind < RANGE_KINDS; kind += 1) bytes += this.#indexes[kind]?.bytes ?? 0;
    return bytes;
  }

  /** An exclusive upper limit for the IDs in use. */
  get capacity(): number {
    return this.#values.length;
  }

  get(kind: number, bytes: Uint8Array, start: number, end: number): T | null {
    if (start === end) return this.at(kind);
    const slot = this.#indexes[kind]?.find(bytes, start, end) ?? -1;
    return slot < 0 ? null : this.at(idOf(kind, slot));
  }

  at(id: number): T | null {
    return this.#values[id] ?? null;
  }

  /** Adds a range that is not in the map yet. Its value is the result of calling `create` with its ID. */
  add(kind: number, bytes: Uint8Array, start: number, end: number, create: (id: number) => T): T {
    const id = start === end ? kind : idOf(kind, this.#indexOf(kind).insert(bytes, start, end, 0));
    const value = create(id);
    while (this.#values.length <= id) this.#values.push(null);
    this.#values[id] = value;
    this.size += 1;
    return value;
  }

  remove(id: number): void {
    if (id >= RANGE_KINDS) this.#indexOf(kindOfId(id)).remove(slotOf(id));
    this.#values[id] = null;
    this.size -= 1;
  }

  /** Returns a view of the range's bytes, which is valid until the map changes. */
  rangeAt(id: number): Uint8Array {
    if (id < RANGE_KINDS) return EMPTY;
    const index = this.#indexOf(kindOfId(id));
    const slot = slotOf(id);
    const start = index.keyOffset(slot);
    return index.keyChunk(slot).subarray(start, start + index.keyLength(slot));
  }

  lengthAt(id: number): number {
    return id < RANGE_KINDS ? 0 : this.#indexOf(kindOfId(id)).keyLength(slotOf(id));
  }

  /** Returns one byte of a range. `offset` must be less than its length. */
  byteAt(id: number, offset: number): number {
    const index = this.#indexOf(kindOfId(id));
    const slot = slotOf(id);
    return index.keyChunk(slot)[index.keyOffset(slot) + offset] as number;
  }

  /** Returns the length of the longest common prefix of a range and `bytes[start, end)`. */
  commonLength(id: number, bytes: Uint8Array, start: number, end: number): number {
    if (id < RANGE_KINDS) return 0;
    const index = this.#indexOf(kindOfId(id));
    const slot = slotOf(id);
    const chunk = index.keyChunk(slot);
    const offset = index.keyOffset(slot);
    const limit = Math.min(index.keyLength(slot), end - start);
    let length = 0;
    while (length < limit && chunk[offset + length] === bytes[start + length]) length += 1;
    return length;
  }

  /** Frees the memory of the ranges. The map must not be used afterwards. */
  discard(): void {
    for (const index of this.#indexes) index?.clear();
  }

  #indexOf(kind: number): KeyIndex {
    this.#indexes[kind] ??= new KeyIndex(this.#arena);
    return this.#indexes[kind];
  }
}

export function kindOfId(id: number): number {
  return id % RANGE_KINDS;
}

function idOf(kind: number, slot: number): number {
  return RANGE_KINDS * (slot + 1) + kind;
}

function slotOf(id: number): number {
  return Math.floor(id / RANGE_KINDS) - 1;
}
