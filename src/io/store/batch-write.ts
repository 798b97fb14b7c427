/**
 * Writes the rows and watermarks of one batch to the database. It runs inside a transaction that has already locked the
 * batch's partitions (S1, S3).
 */

import { hashBytes } from '../../base/bytes.ts';
import { type BatchPart, type Page, type RejectedRow, StoreError } from '../../durable/store-port.ts';
import { PAGE_BYTES, RowReader, splitByPartition } from '../../durable/stored-rows.ts';
import type { ChangeLog } from './change-log.ts';
import { CopyScan } from './copy-scan.ts';
import type { Database, Row } from './database.ts';
import { type Changes, checksumOf, indexKey, markRow, putOf } from './tables.ts';

/** Buffered changes are sent to the database once this many bytes of rows have arrived. */
const FLUSH_BYTES = 512 * 1024;
/**
 * Buffered changes are flushed at least this often, even if there are none, because the database aborts a transaction
 * that looks idle (S7).
 */
const FLUSH_MS = 1000;
/** The change log receives up to this many pages of a difference together, and sorts them by key (S38). */
const OFFERED_PAGES_MAX = 32;
const REMOVALS_MAX = 5000;

export async function deleteRows(database: Database, partition: number): Promise<void> {
  await database.query('DELETE FROM keyval_keys WHERE partition = ?', partition);
  await database.query('DELETE FROM keyval_pieces WHERE partition = ?', partition);
}

export class BatchWrite {
  readonly refused: RejectedRow[] = [];
  readonly #database: Database;
  readonly #log: ChangeLog | null;
  readonly #parts: readonly BatchPart[];
  /** The index in `#parts` of the part whose rows are currently arriving. */
  #partIndex = -1;
  #comparison: Comparison | null = null;
  #changes: Changes = { removals: [], puts: [] };
  /** The pages of the current part that have not been offered to the change log yet. */
  readonly #pages: Uint8Array[] = [];
  #bytes = 0;
  #flushedMs: number = performance.now();

  /** @param parts The parts of the batch that the store has accepted. Rows of other partitions are ignored. */
  constructor(database: Database, log: ChangeLog | null, parts: readonly BatchPart[]) {
    this.#log = log;
    this.#database = database;
    this.#parts = parts;
  }

  /**
   * Writes all pages that `next` yields, commits and returns true. Returns false, with the transaction still open, if
   * the node aborted the batch.
   */
  async run(next: () => Promise<Page | null>): Promise<boolean> {
    for (;;) {
      const page = await next();
      if (page === null) return false;
      await this.#addPage(page.rows);
      if (page.isLast) break;
      if (this.#bytes >= FLUSH_BYTES || performance.now() - this.#flushedMs >= FLUSH_MS) await this.#flush();
    }
    while (this.#partIndex < this.#parts.length) await this.#nextPart();
    while (!(await this.#database.finish(this.#changes, this.#markRows()))) await this.#flush();
    return true;
  }

  async #addPage(page: Uint8Array): Promise<void> {
    this.#bytes += page.length;
    for (const { partition, rows } of splitByPartition(page)) {
      while ((this.#parts[this.#partIndex + 1]?.partition ?? Infinity) <= partition) await this.#nextPart();
      const part = this.#parts[this.#partIndex];
      if (part?.partition !== partition) continue;
      if (part.isWhole || this.#log === null) this.#addRows(rows);
      else if (this.#pages.push(rows) === OFFERED_PAGES_MAX || rows.length > 2 * PAGE_BYTES) await this.#offerPages();
    }
  }

  async #offerPages(): Promise<void> {
    const pages = this.#pages.splice(0);
    if (pages.length === 0 || (await this.#log?.offer((this.#parts[this.#partIndex] as BatchPart).partition, pages)))
      return;
    for (const rows of pages) this.#addRows(rows);
  }

  #addRows(rows: Uint8Array): void {
    for (const row = new RowReader(rows); row.next(); ) {
      if (!row.isRemoval) {
        if (!this.#comparison?.match(row)) this.#changes.puts.push(putOf(row));
      } else if (this.#comparison === null) this.#remove(rows.subarray(row.keyStart, row.keyEnd));
    }
  }

  #remove(key: Uint8Array): void {
    this.#changes.removals.push({
      partition: (this.#parts[this.#partIndex] as BatchPart).partition,
      key: indexKey(key),
    });
  }

  async #nextPart(): Promise<void> {
    await this.#offerPages();
    for (const key of this.#comparison?.staleKeys() ?? []) {
      this.#remove(key);
      if (this.#changes.removals.length >= REMOVALS_MAX) await this.#flush();
    }
    this.#comparison = null;
    this.#partIndex += 1;
    const part = this.#parts[this.#partIndex];
    if (!part?.isWhole) return;
    await this.#log?.discard(part.partition);
    const comparison = new Comparison();
    const scan = new CopyScan(this.#database, part.partition);
    await scan.run((rows) => comparison.add(rows));
    // Even the key of a corrupt row cannot be trusted, so all rows of the partition are deleted and rewritten.
    if (scan.damaged > 0) await deleteRows(this.#database, part.partition);
    else if (scan.intact > 0) this.#comparison = comparison;
  }

  async #flush(): Promise<void> {
    for (const row of await this.#database.apply(this.#changes)) this.refused.push(row);
    if (this.refused[0] && this.#parts.some(({ isRequired }) => isRequired))
      throw new StoreError('unfit', `the database rejected a key: ${this.refused[0].reason}`);
    this.#changes = { removals: [], puts: [] };
    this.#bytes = 0;
    this.#flushedMs = performance.now();
  }

  #markRows(): Row[] {
    return this.#parts.map(({ partition, to }) => {
      const refused = to.refused + this.refused.filter((row) => row.partition === partition).length;
      return markRow(partition, { ...to, refused });
    });
  }
}

/**
 * The index is sharded over this many Maps, because a Map holds at most 2^24 entries and a partition may have more
 * keys.
 */
const SHARDS = 16;

/**
 * Compares a partition's in-memory state with its stored rows, to find the rows that must be written and the stale rows
 * that must be deleted (S3). It indexes the revision and checksum of each stored key, but not its value.
 */
class Comparison {
  /** Maps each stored key to the index in `#rowInfo` at which its epoch, operation and checksum start. */
  readonly #indexes: Map<string, number>[] = Array.from({ length: SHARDS }, () => new Map());
  readonly #rowInfo: number[] = [];
  #page: Uint8Array | null = null;
  #buffer: Buffer = Buffer.alloc(0);

  /** Adds a page of intact stored rows to the index. */
  add(rows: Uint8Array): void {
    for (const row = new RowReader(rows); row.next(); ) {
      this.#indexFor(row).set(this.#keyOf(row), this.#rowInfo.length);
      this.#rowInfo.push(row.epoch, row.operation, checksumOf(row));
    }
  }

  /** Records that the row's key exists in memory. Returns true if the store already has an identical row. */
  match(row: RowReader): boolean {
    const rowInfo = this.#rowInfo;
    const at = this.#indexFor(row).get(this.#keyOf(row));
    if (at === undefined) return false;
    const isSame =
      rowInfo[at] === row.epoch && rowInfo[at + 1] === row.operation && rowInfo[at + 2] === checksumOf(row);
    rowInfo[at] = -1;
    return isSame;
  }

  /** Yields the stored keys that were never passed to `match`, and thus no longer exist in memory. */
  *staleKeys(): Generator<Uint8Array> {
    for (const index of this.#indexes) {
      for (const [key, at] of index) if (this.#rowInfo[at] !== -1) yield Buffer.from(key, 'latin1');
    }
  }

  #indexFor({ bytes, keyStart, keyEnd }: RowReader): Map<string, number> {
    return this.#indexes[hashBytes(bytes, keyStart, keyEnd) & (SHARDS - 1)] as Map<string, number>;
  }

  #keyOf({ bytes, keyStart, keyEnd }: RowReader): string {
    if (bytes !== this.#page) this.#buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#page = bytes;
    return this.#buffer.toString('latin1', keyStart, keyEnd);
  }
}
