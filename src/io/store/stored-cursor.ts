/**
 * Walks the stored rows of a partition in key order for a comparison (S3), and holds one page of them at a time. The
 * transaction may meanwhile change any row up to the cursor, because the scan reads only the rows after it.
 */
import { compareBytes, compareKeys } from '../../base/byte-order.ts';
import { bytesEqual } from '../../base/bytes.ts';
import { StoreError } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { CopyScan } from './copy-scan.ts';
import type { Database } from './database.ts';
import { indexKey, KEY_BYTES_MAX } from './tables.ts';

export class StoredCursor {
  isDone = false;
  readonly #database: Database;
  readonly #scan: CopyScan;
  readonly #pages: AsyncGenerator<Uint8Array, void>;
  readonly #count: number;
  #row: RowReader = new RowReader(new Uint8Array(0));

  /** Creates a cursor over a partition that has `count` rows. Call `nextPage` to move to the first one. */
  constructor(database: Database, partition: number, count: number) {
    this.#database = database;
    this.#scan = new CopyScan(database, partition);
    this.#pages = this.#scan.pages();
    this.#count = count;
  }

  /** Returns a copy of the current key, which does not retain its page. */
  copyKey(): Uint8Array {
    return keyOf(this.#row).slice();
  }

  /** Compares the current key with the key of `other` in the order of the database. The end is above every key. */
  compare(other: RowReader): number {
    if (this.isDone) return 1;
    const { bytes, keyStart, keyEnd } = this.#row;
    if (Math.max(keyEnd - keyStart, other.keyEnd - other.keyStart) > KEY_BYTES_MAX)
      return compareKeys(indexKey(keyOf(this.#row)), indexKey(keyOf(other)));
    return compareBytes(bytes, keyStart, keyEnd, other.bytes, other.keyStart, other.keyEnd);
  }

  equals(other: RowReader): boolean {
    const { bytes, start, end } = this.#row;
    return end - start === other.end - other.start && bytesEqual(bytes, start, other.bytes, other.start, end - start);
  }

  /** Moves to the next row. If it returns false, the caller must call `nextPage`. */
  nextRow(): boolean {
    return this.#row.next();
  }

  /**
   * Moves to the first row of the next page, or sets `isDone`.
   * @throws StoreError if the scan has skipped or repeated rows, as it can in a corrupt index.
   */
  async nextPage(): Promise<void> {
    const { done = false, value } = await this.#pages.next();
    this.isDone = done;
    this.#row = new RowReader(value ?? new Uint8Array(0));
    if (this.#row.next() || this.#scan.intact === this.#count) return;
    throw new StoreError(
      this.#database.kind === 'local' ? 'damaged' : 'transient',
      `a comparison expected ${this.#count} rows, found ${this.#scan.intact}; the database is damaged or was modified by another program`,
    );
  }

  async close(): Promise<void> {
    await this.#pages.return();
  }
}

function keyOf({ bytes, keyStart, keyEnd }: RowReader): Uint8Array {
  return bytes.subarray(keyStart, keyEnd);
}
