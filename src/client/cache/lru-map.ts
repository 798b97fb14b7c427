/** An LRU map that is bounded by both its number of entries and their total size in bytes. */

interface Entry<T> {
  readonly name: string;
  readonly item: T;
  bytes: number;
  older: Entry<T> | null;
  newer: Entry<T> | null;
}

export class LruMap<T> {
  readonly #entries: Map<string, Entry<T>> = new Map();
  readonly #sizeMax: number;
  readonly #bytesMax: number;
  #bytes = 0;
  #oldest: Entry<T> | null = null;
  #newest: Entry<T> | null = null;

  constructor(sizeMax: number, bytesMax: number) {
    this.#sizeMax = sizeMax;
    this.#bytesMax = bytesMax;
  }

  /** Returns the item and marks it as most recently used, or returns undefined if there is none. */
  get(name: string): T | undefined {
    const entry = this.#entries.get(name);
    if (entry !== undefined && entry !== this.#newest) {
      this.#unlink(entry);
      this.#append(entry);
    }
    return entry?.item;
  }

  names(): Iterable<string> {
    return this.#entries.keys();
  }

  peek(name: string): T | undefined {
    return this.#entries.get(name)?.item;
  }

  /** Inserts or replaces an item, and evicts entries as needed. `bytes` is the size of the item, excluding its name. */
  set(name: string, item: T, bytes = 0): void {
    this.delete(name);
    const entry: Entry<T> = { name, item, bytes: 0, older: null, newer: null };
    this.#entries.set(name, entry);
    this.#append(entry);
    this.resize(name, bytes);
  }

  /**
   * Updates the recorded size of an existing item, and evicts the least recently used entries until the map is within
   * its limits.
   */
  resize(name: string, bytes: number): void {
    const entry = this.#entries.get(name) as Entry<T>;
    this.#bytes += name.length + bytes - entry.bytes;
    entry.bytes = name.length + bytes;
    while (this.#entries.size > this.#sizeMax || this.#bytes > this.#bytesMax)
      this.delete((this.#oldest as Entry<T>).name);
  }

  delete(name: string): void {
    const entry = this.#entries.get(name);
    if (entry === undefined) return;
    this.#entries.delete(name);
    this.#unlink(entry);
    this.#bytes -= entry.bytes;
  }

  clear(): void {
    while (this.#oldest !== null) this.delete(this.#oldest.name);
  }

  #append(entry: Entry<T>): void {
    entry.older = this.#newest;
    entry.newer = null;
    if (this.#newest === null) this.#oldest = entry;
    else this.#newest.newer = entry;
    this.#newest = entry;
  }

  #unlink({ older, newer }: Entry<T>): void {
    if (older === null) this.#oldest = newer;
    else older.newer = newer;
    if (newer === null) this.#newest = older;
    else newer.older = older;
  }
}
