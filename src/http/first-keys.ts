/**
 * Builds one page of a key listing: selects the smallest keys, in byte order, from an unsorted stream of any length,
 * using bounded memory.
 */

/** The maximum total size of the keys on one page. */
export const PAGE_BYTES_MAX: number = 1024 * 1024;

export class FirstKeys {
  readonly #limit: number;
  readonly #after: string;
  /** The candidate keys as latin1 strings (one character per byte), because strings compare faster than Buffers. */
  readonly #keys: string[] = [];
  #bytes = 0;
  /** The smallest key that did not fit on the page, or null if all keys have fit so far. */
  #firstExcluded: string | null = null;

  constructor(limit: number, after: Buffer | undefined) {
    this.#limit = limit;
    this.#after = after?.toString('latin1') ?? '';
  }

  add(bytes: Uint8Array): void {
    const key = Buffer.from(bytes).toString('latin1');
    if (key <= this.#after || (this.#firstExcluded !== null && key >= this.#firstExcluded)) return;
    this.#bytes += key.length;
    if (this.#keys.push(key) > 2 * this.#limit || this.#bytes > 2 * PAGE_BYTES_MAX) this.#trim();
  }

  #trim(): void {
    this.#keys.sort();
    while (this.#keys.length > this.#limit || this.#bytes > PAGE_BYTES_MAX) {
      this.#firstExcluded = this.#keys.pop() as string;
      this.#bytes -= this.#firstExcluded.length;
    }
  }

  page(): { readonly keys: Buffer[]; readonly hasMore: boolean } {
    this.#trim();
    // Remove duplicates: a key that was deleted and recreated during the scan may have been added twice.
    return {
      keys: [...new Set(this.#keys)].map((key) => Buffer.from(key, 'latin1')),
      hasMore: this.#firstExcluded !== null,
    };
  }
}
