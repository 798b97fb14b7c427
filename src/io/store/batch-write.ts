/**
 * Writes the rows and watermarks of one batch to the database. It runs inside a transaction that has already locked the
 * batch's partitions (S1, S3).
 */
import type { BatchPart, Page, RejectedRow } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { Comparison } from './comparison.ts';
import { CopyScan } from './copy-scan.ts';
import type { Database, Row } from './database.ts';
import { type Changes, indexKey, putOf } from './key-rows.ts';
import { markRow } from './tables.ts';

/** Buffered changes are sent to the database once this many bytes of rows have arrived. */
const FLUSH_BYTES = 512 * 1024;
/**
 * Buffered changes are flushed at least this often, even if there are none, because the database aborts a transaction
 * that looks idle (S7).
 */
const FLUSH_MS = 1000;
const REMOVALS_MAX = 5000;

export async function deleteRows(database: Database, partition: number): Promise<void> {
  await database.query('DELETE FROM keyval_keys WHERE partition = ?', partition);
  await database.query('DELETE FROM keyval_pieces WHERE partition = ?', partition);
}

export class BatchWrite {
  readonly refused: RejectedRow[] = [];
  readonly #database: Database;
  readonly #parts: readonly BatchPart[];
  /** The index in `#parts` of the part whose rows are currently arriving. */
  #partIndex = -1;
  #comparison: Comparison | null = null;
  #changes: Changes = { removals: [], puts: [] };
  #bytes = 0;
  #flushedMs: number = performance.now();

  /** @param parts The parts of the batch that the store has accepted. Rows of other partitions are ignored. */
  constructor(database: Database, parts: readonly BatchPart[]) {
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
      await this.#addRows(page.rows);
      if (page.isLast) break;
      if (this.#bytes >= FLUSH_BYTES || performance.now() - this.#flushedMs >= FLUSH_MS) await this.#flush();
    }
    while (this.#partIndex < this.#parts.length) await this.#nextPart();
    while (!(await this.#database.finish(this.#changes, this.#markRows()))) await this.#flush();
    return true;
  }

  async #addRows(rows: Uint8Array): Promise<void> {
    this.#bytes += rows.length;
    for (const row = new RowReader(rows); row.next(); ) {
      const { partition } = row;
      while ((this.#parts[this.#partIndex + 1]?.partition ?? Infinity) <= partition) await this.#nextPart();
      if (this.#parts[this.#partIndex]?.partition !== partition) continue;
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
    for (const key of this.#comparison?.staleKeys() ?? []) {
      this.#remove(key);
      if (this.#changes.removals.length >= REMOVALS_MAX) await this.#flush();
    }
    this.#comparison = null;
    this.#partIndex += 1;
    const part = this.#parts[this.#partIndex];
    if (!part?.isWhole) return;
    const comparison = new Comparison();
    const scan = new CopyScan(this.#database, part.partition);
    await scan.run((rows) => comparison.add(rows));
    // Even the key of a corrupt row cannot be trusted, so all rows of the partition are deleted and rewritten.
    if (scan.damaged > 0) await deleteRows(this.#database, part.partition);
    else if (scan.intact > 0) this.#comparison = comparison;
  }

  async #flush(): Promise<void> {
    for (const row of await this.#database.apply(this.#changes)) this.refused.push(row);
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
