/** Reads the stored rows of one partition, verifies their checksums, and packs the intact rows into pages (S24). */
import { crc32 } from 'node:zlib';
import { RowWriter } from '../../durable/stored-rows.ts';
import type { Database } from './database.ts';
import { indexKey, type KeyRow, PIECE_BYTES } from './tables.ts';

export type TakePage = (rows: Uint8Array) => void | Promise<void>;

export class CopyScan {
  intact = 0;
  damaged = 0;
  readonly #database: Database;
  readonly #page: RowWriter = new RowWriter();

  constructor(database: Database, partition: number) {
    this.#database = database;
    this.#page.partition = partition;
  }

  /**
   * Passes all intact rows to `take`, page by page. The caller must have started a transaction. If the scan fails,
   * `take` still receives the intact rows read before the failure.
   */
  async run(take: TakePage): Promise<void> {
    for await (const rows of this.pages()) await take(rows);
  }

  /** Yields the pages of `run`, none of which is empty. */
  async *pages(): AsyncGenerator<Uint8Array, void> {
    const page = this.#page;
    try {
      for await (const chunk of this.#database.scan(page.partition)) {
        if ('count' in chunk) {
          this.intact += chunk.count;
          yield* this.#flush();
          yield chunk.rows;
          continue;
        }
        for (const row of chunk) {
          if (this.#add(row, row[7] ?? (await this.#readChunkedValue(row)))) this.intact += 1;
          else this.damaged += 1;
          if (page.isFull) yield page.take();
        }
      }
    } catch (cause) {
      yield* this.#flush();
      throw cause;
    }
    yield* this.#flush();
  }

  *#flush(): Generator<Uint8Array> {
    const rows = this.#page.take();
    if (rows.length > 0) yield rows;
  }

  /**
   * Adds a row to the page, or returns false if the row is corrupt. Column types are checked too, because a corrupt
   * SQLite file can return any type.
   */
  #add([key, longKey, epoch, operation, deadlineMs, checksum, length]: KeyRow, value: Uint8Array): boolean {
    const fullKey = longKey ?? key;
    if (!(key instanceof Uint8Array && fullKey instanceof Uint8Array && value instanceof Uint8Array)) return false;
    if (value.length !== length || (longKey !== null && Buffer.compare(indexKey(fullKey), key) !== 0)) return false;
    this.#page.entry(fullKey, 0, fullKey.length, value, 0, length, epoch, operation, deadlineMs);
    if (crc32(this.#page.last) === checksum) return true;
    this.#page.dropLast();
    return false;
  }

  async #readChunkedValue([key, , , , , , length]: KeyRow): Promise<Uint8Array> {
    const text = 'SELECT bytes FROM keyval_pieces WHERE partition = ? AND key = ? AND piece = ?';
    const pieces: Uint8Array[] = [];
    while (pieces.length * PIECE_BYTES < length) {
      const bytes = (await this.#database.query(text, this.#page.partition, key, pieces.length))[0]?.[0];
      if (!(bytes instanceof Uint8Array)) break;
      pieces.push(bytes);
    }
    return Buffer.concat(pieces);
  }
}
