/**
 * Writes the rows and watermarks of one batch to the database. It runs inside a transaction that has already locked the
 * batch's partitions (S1, S3).
 */

import { type BatchPart, type Page, type RejectedRow, StoreError } from '../../durable/store-port.ts';
import { PAGE_BYTES, RowReader, splitByPartition } from '../../durable/stored-rows.ts';
import type { ChangeLog } from './change-log.ts';
import { CopyScan } from './copy-scan.ts';
import type { Database, Row } from './database.ts';
import { StoredCursor } from './stored-cursor.ts';
import { type Changes, indexKey, markRow, putOf } from './tables.ts';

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
  /** The rows that the database rejected, by `rowName`. */
  readonly #refused: Map<string, RejectedRow> = new Map();
  readonly #database: Database;
  readonly #log: ChangeLog | null;
  readonly #parts: BatchPart[];
  /** The index in `#parts` of the part whose rows are currently arriving. */
  #partIndex = -1;
  /** The first stored row that the current comparison has not passed, or null if there is nothing to compare. */
  #stored: StoredCursor | null = null;
  #changes: Changes = { removals: [], puts: [] };
  /** The pages of the current part that have not been offered to the change log yet. */
  readonly #pages: Uint8Array[] = [];
  #bytes = 0;
  #flushedMs: number = performance.now();

  /** @param parts The parts of the batch that the store has accepted. Rows of other partitions are ignored. */
  constructor(database: Database, log: ChangeLog | null, parts: readonly BatchPart[]) {
    this.#log = log;
    this.#database = database;
    this.#parts = [...parts];
  }

  get refused(): RejectedRow[] {
    return [...this.#refused.values()];
  }

  /**
   * Writes all pages that `next` yields, commits and returns true. Returns false, with the transaction still open, if
   * the node aborted the batch.
   */
  async run(next: () => Promise<Page | null>): Promise<boolean> {
    for (;;) {
      const page = await next();
      if (page === null) {
        await this.#stored?.close();
        return false;
      }
      await this.#addPage(page.rows);
      if (page.compared) await this.#onCompared(page.compared);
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
      const part = await this.#moveTo(partition);
      if (part === null) continue;
      if (this.#stored !== null) await this.#compareRows(rows, this.#stored);
      else if (part.isWhole || this.#log === null) this.#addRows(rows);
      else if (this.#pages.push(rows) === OFFERED_PAGES_MAX || rows.length > 2 * PAGE_BYTES) await this.#offerPages();
    }
  }

  async #offerPages(): Promise<void> {
    const pages = this.#pages.splice(0);
    if (pages.length === 0 || (await this.#log?.offer((this.#parts[this.#partIndex] as BatchPart).partition, pages)))
      return;
    for (const rows of pages) this.#addRows(rows);
  }

  /** Finishes the parts before `partition`. Returns its part, or null if the store has not accepted it. */
  async #moveTo(partition: number): Promise<BatchPart | null> {
    while ((this.#parts[this.#partIndex + 1]?.partition ?? Infinity) <= partition) await this.#nextPart();
    const part = this.#parts[this.#partIndex];
    return part?.partition === partition ? part : null;
  }

  #addRows(rows: Uint8Array): void {
    for (const row = new RowReader(rows); row.next();) {
      if (this.#refused.size > 0) this.#refused.delete(rowName(row.partition, rows.subarray(row.keyStart, row.keyEnd)));
      if (row.isRemoval) this.#remove(rows.subarray(row.keyStart, row.keyEnd));
      else this.#changes.puts.push(putOf(row));
    }
  }

  /**
   * Writes the rows that differ, and deletes the stored rows between them. A row that arrives after a greater one, as
   * keys that are indexed by a hash can, has been deleted by then and is written again.
   */
  async #compareRows(rows: Uint8Array, stored: StoredCursor): Promise<void> {
    for (const row = new RowReader(rows); row.next();) {
      if (!stored.equals(row)) {
        while (stored.compare(row) < 0) await this.#removeStored(stored);
        if (!stored.equals(row)) this.#changes.puts.push(putOf(row));
        if (stored.compare(row) > 0) continue;
      }
      if (!stored.nextRow()) await stored.nextPage();
    }
  }

  async #removeStored(stored: StoredCursor): Promise<void> {
    this.#remove(stored.copyKey());
    if (this.#changes.removals.length >= REMOVALS_MAX) await this.#flush();
    if (!stored.nextRow()) await stored.nextPage();
  }

  async #endComparison(): Promise<void> {
    while (this.#stored?.isDone === false) await this.#removeStored(this.#stored);
    this.#stored = null;
  }

  async #onCompared(part: BatchPart): Promise<void> {
    if ((await this.#moveTo(part.partition)) === null) return;
    this.#parts[this.#partIndex] = part;
    await this.#endComparison();
    // The difference that follows may name the same keys as the buffered changes.
    await this.#flush();
  }

  #remove(key: Uint8Array): void {
    this.#changes.removals.push({
      partition: (this.#parts[this.#partIndex] as BatchPart).partition,
      key: indexKey(key),
    });
  }

  async #nextPart(): Promise<void> {
    await this.#offerPages();
    if (this.#stored !== null) await this.#endComparison();
    this.#partIndex += 1;
    const part = this.#parts[this.#partIndex];
    if (!part?.isWhole) return;
    await this.#log?.discard(part.partition);
    // Even the key of a corrupt row cannot be trusted, so all rows of the partition are then deleted and rewritten.
    // That must be known before the first row is skipped as unchanged.
    const scan = new CopyScan(this.#database, part.partition);
    await scan.run(() => undefined);
    if (scan.damaged > 0) await deleteRows(this.#database, part.partition);
    else if (scan.intact > 0) this.#stored = new StoredCursor(this.#database, part.partition, scan.intact);
    await this.#stored?.nextPage();
  }

  async #flush(): Promise<void> {
    for (const row of await this.#database.apply(this.#changes)) {
      if (this.#parts.some(({ isRequired }) => isRequired))
        throw new StoreError('unfit', `the database rejected a key: ${row.reason}`);
      this.#refused.set(rowName(row.partition, row.key), row);
    }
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

function rowName(partition: number, key: Uint8Array): string {
  return `${partition} ${Buffer.from(key).toString('latin1')}`;
}
