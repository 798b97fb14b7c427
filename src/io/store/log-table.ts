/**
 * Reads and writes the change log of a SQLite store (S38), in the caller's transaction. `keyval_log` has chunks of
 * encoded rows (stored-rows.ts) with their CRC-32. Each partition's watermark row has the total size and the sum of the
 * checksums of its chunks, so a missing or foreign chunk is detected.
 */
import { crc32 } from 'node:zlib';
import { StoreError } from '../../durable/store-port.ts';
import { hasCompleteRows } from '../../durable/stored-rows.ts';
import type { Database, Value } from './database.ts';
import type { LogIndex, StoredChunk } from './log-index.ts';
import { createTableSql, LOG_FORMAT, MARK_COLUMNS, SELECT_COPIES, UPDATE_FORMAT } from './tables.ts';

const SUM_COLUMNS = ['log_bytes', 'log_checksum'];
const CREATE = [
  'CREATE TABLE keyval_log (id integer PRIMARY KEY, partition integer NOT NULL, checksum integer NOT NULL, rows blob NOT NULL) STRICT',
  'CREATE INDEX keyval_log_partition ON keyval_log (partition)',
  ...SUM_COLUMNS.map((name) => `ALTER TABLE keyval_partitions ADD COLUMN ${name} integer NOT NULL DEFAULT 0`),
  UPDATE_FORMAT,
];
const SELECT_SCHEMA = `SELECT (SELECT format FROM keyval_store), (SELECT count(*) FROM sqlite_schema WHERE name = 'keyval_log'),
  (SELECT count(*) FROM pragma_table_info('keyval_partitions') WHERE name IN ('${SUM_COLUMNS.join("', '")}'))`;
const ADD_TO_SUMS = `UPDATE keyval_partitions SET log_bytes = log_bytes + ?, log_checksum = log_checksum + ?
  WHERE partition = ?`;
const SELECT_SUMS = `SELECT ${SUM_COLUMNS.join()} FROM keyval_partitions WHERE partition = ?`;
const SELECT_NEXT = 'SELECT id, checksum, rows FROM keyval_log WHERE partition = ? AND id > ? ORDER BY id LIMIT 8';
const SELECT_CHECKSUMS = 'SELECT id, checksum FROM keyval_log WHERE partition = ?';
const SELECT_USED_BYTES = `SELECT (page_count - freelist_count) * page_size
  FROM pragma_page_count, pragma_freelist_count, pragma_page_size`;
const MISSING_TEXT =
  'the table keyval_log, which holds the latest writes, or its columns in keyval_partitions are missing';

/** Reports that one partition's log lacks writes (S24). */
export class DamagedLog extends StoreError {
  constructor(partition: number) {
    super(
      'damaged',
      `the table keyval_log, which holds the latest writes, has missing, corrupt or foreign rows for partition ${partition}`,
    );
  }
}

function isIntact(rows: Value | undefined, checksum: number): rows is Uint8Array {
  return rows instanceof Uint8Array && crc32(rows) === checksum && hasCompleteRows(rows);
}

export class LogTable {
  readonly #database: Database;

  constructor(database: Database) {
    this.#database = database;
  }

  async #state(): Promise<'absent' | 'present' | 'incomplete'> {
    const [[format, tables, columns] = []] = await this.#database.query(SELECT_SCHEMA);
    if (tables === 1 && columns === SUM_COLUMNS.length) return 'present';
    return tables === 0 && columns === 0 && format !== LOG_FORMAT ? 'absent' : 'incomplete';
  }

  /**
   * Returns the size of each partition's log that is not empty, or null if the store has no log.
   * @throws StoreError if the log's table or columns were dropped.
   */
  async sizes(): Promise<Map<number, number> | null> {
    const state = await this.#state();
    if (state === 'incomplete') throw new StoreError('damaged', MISSING_TEXT);
    if (state === 'absent') return null;
    const rows = await this.#database.query('SELECT partition, log_bytes FROM keyval_partitions WHERE log_bytes <> 0');
    return new Map(rows as [number, number][]);
  }

  /** Returns the size of the database without its free pages, and each partition's number of keys. */
  async usage(): Promise<{ usedBytes: number; keyCounts: [partition: number, keys: number][] }> {
    const [[usedBytes] = []] = await this.#database.query(SELECT_USED_BYTES);
    const keyCounts = await this.#database.query('SELECT partition, keys FROM keyval_partitions');
    return { usedBytes: usedBytes as number, keyCounts: keyCounts as [number, number][] };
  }

  async create(): Promise<void> {
    for (const statement of CREATE) await this.#database.query(statement);
  }

  /** Removes the log, which must be empty, and returns the store to its previous format. */
  async drop(): Promise<void> {
    // DROP COLUMN would fail if the database has any invalid view, so the table of watermarks is created again.
    const statements = [
      'DROP TABLE keyval_log',
      `CREATE TEMP TABLE copies AS ${SELECT_COPIES}`,
      'DROP TABLE keyval_partitions',
      createTableSql('keyval_partitions', this.#database.dialect),
      `INSERT INTO keyval_partitions (writer_epoch, writer, ${MARK_COLUMNS.join()}) SELECT * FROM temp.copies`,
      'DROP TABLE temp.copies',
      UPDATE_FORMAT,
    ];
    for (const statement of statements) await this.#database.query(statement);
  }

  /** Returns true if the store has a copy of the partition, without which it can have no log. */
  async hasCopy(partition: number): Promise<boolean> {
    return (await this.#database.query('SELECT 1 FROM keyval_partitions WHERE partition = ?', partition)).length > 0;
  }

  /** Inserts a chunk after all others, or in the position of the removed chunk `previousId`. */
  async insert(partition: number, rows: Uint8Array, previousId: number | null = null): Promise<StoredChunk> {
    const checksum = crc32(rows);
    await this.#database.query(ADD_TO_SUMS, rows.length, checksum, partition);
    await this.#database.query('INSERT INTO keyval_log VALUES (?, ?, ?, ?)', previousId, partition, checksum, rows);
    const [[id] = []] = await this.#database.query('SELECT last_insert_rowid()');
    return { id: id as number, bytes: rows.length, checksum };
  }

  /**
   * Passes the intact chunks of a partition's log to `take`, oldest first. Returns why the log lacks writes, or null if
   * it is intact or the store has none (S24).
   */
  async scan(partition: number, take?: (chunk: StoredChunk, rows: Uint8Array) => void): Promise<string | null> {
    const state = await this.#state();
    if (state !== 'present') return state === 'absent' ? null : MISSING_TEXT;
    const found = { bytes: 0, checksum: 0 };
    for (let after: Value | undefined = Number.NEGATIVE_INFINITY; after !== undefined;) {
      const chunks = await this.#database.query(SELECT_NEXT, partition, after);
      for (const [id, checksum, rows] of chunks as [number, number, Value][]) {
        if (!isIntact(rows, checksum)) continue;
        take?.({ id, bytes: rows.length, checksum }, rows);
        found.bytes += rows.length;
        found.checksum += checksum;
      }
      after = chunks.at(-1)?.[0];
    }
    return (await this.#hasSums(partition, found)) ? null : new DamagedLog(partition).message;
  }

  async #hasSums(partition: number, expected: Omit<StoredChunk, 'id'>): Promise<boolean> {
    const [[bytes = 0, checksum = 0] = []] = await this.#database.query(SELECT_SUMS, partition);
    return bytes === expected.bytes && checksum === expected.checksum;
  }

  /**
   * Updates `index` after a rollback or a restore, reading only the chunks that it lacks. Deletes stray corrupt rows.
   * @throws DamagedLog if the log lacks writes. The caller must then roll back.
   */
  async reconcile(partition: number, index: LogIndex): Promise<void> {
    const [[count] = []] = await this.#database.query('SELECT count(*) FROM keyval_log WHERE partition = ?', partition);
    if (!index.isSuspect && count === index.chunks.length && (await this.#hasSums(partition, index))) return;
    index.loose = [];
    const unknown = new Map((await this.#database.query(SELECT_CHECKSUMS, partition)) as [number, number][]);
    index.remove(index.chunks.filter(({ id, checksum }) => !(unknown.get(id) === checksum && unknown.delete(id))));
    for (const [id, checksum] of unknown) {
      const [[rows] = []] = await this.#database.query('SELECT rows FROM keyval_log WHERE id = ?', id);
      if (isIntact(rows, checksum)) index.add({ id, bytes: rows.length, checksum }, rows, 0);
      else await this.#database.query('DELETE FROM keyval_log WHERE id = ?', id);
    }
    if (!(await this.#hasSums(partition, index))) throw new DamagedLog(partition);
    index.isSuspect = false;
  }

  /**
   * Returns the rows of a chunk.
   * @throws DamagedLog if the chunk is missing or has changed.
   */
  async read(partition: number, { id, checksum }: StoredChunk): Promise<Uint8Array> {
    const [[rows] = []] = await this.#database.query('SELECT rows FROM keyval_log WHERE id = ?', id);
    if (rows instanceof Uint8Array && crc32(rows) === checksum) return rows;
    throw new DamagedLog(partition);
  }

  /** Returns a number that changes when the database is restored from a backup. */
  async schemaVersion(): Promise<number> {
    return (await this.#database.query('PRAGMA schema_version'))[0]?.[0] as number;
  }

  async remove(partition: number, { id, bytes, checksum }: StoredChunk): Promise<void> {
    await this.#database.query('DELETE FROM keyval_log WHERE id = ?', id);
    await this.#database.query(ADD_TO_SUMS, -bytes, -checksum, partition);
  }

  /** Deletes all chunks of a partition, even damaged ones. */
  async clear(partition: number): Promise<void> {
    await this.#database.query('DELETE FROM keyval_log WHERE partition = ?', partition);
    await this.#database.query(
      'UPDATE keyval_partitions SET log_bytes = 0, log_checksum = 0 WHERE partition = ?',
      partition,
    );
  }
}
