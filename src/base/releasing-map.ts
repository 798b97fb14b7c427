/**
 * A map for large values that come and go quickly. It lets a minor garbage collection free a removed value.
 *
 * A `Map` replaces its hash table every few insertions and deletions, and each discarded table still refers to its
 * entries and to the next table. Once one table is in the old generation, all later ones and their values therefore
 * survive until a full collection. Here the tables refer only to cells, which are emptied when their entry is removed.
 */

interface Cell<V> {
  /** Undefined only after the cell has left the map. */
  value: V | undefined;
}

export class ReleasingMap<K, V> {
  readonly #cells: Map<K, Cell<V>> = new Map();

  get size(): number {
    return this.#cells.size;
  }

  has(key: K): boolean {
    return this.#cells.has(key);
  }

  get(key: K): V | undefined {
    return this.#cells.get(key)?.value;
  }

  set(key: K, value: V): this {
    const cell = this.#cells.get(key);
    if (cell === undefined) this.#cells.set(key, { value });
    else cell.value = value;
    return this;
  }

  /** Removes the entry of `key`, and returns false if there was none. */
  delete(key: K): boolean {
    const cell = this.#cells.get(key);
    if (cell === undefined) return false;
    cell.value = undefined;
    return this.#cells.delete(key);
  }

  clear(): void {
    for (const cell of this.#cells.values()) cell.value = undefined;
    this.#cells.clear();
  }

  forEach(visit: (value: V, key: K) => void): void {
    for (const [key, cell] of this.#cells) visit(cell.value as V, key);
  }

  keys(): MapIterator<K> {
    return this.#cells.keys();
  }

  *values(): Generator<V> {
    for (const cell of this.#cells.values()) yield cell.value as V;
  }

  *[Symbol.iterator](): Generator<[K, V]> {
    for (const [key, cell] of this.#cells) yield [key, cell.value as V];
  }
}
