/**
 * Reads and writes the change log of a SQLite store (S38), in the caller's transaction. `keyval_log` has chunks of
 * encoded rows (stored-rows.ts) with their CRC-32. Each partition's watermark row has the total size and the sum of the
 * checksums of its chunks, so a missing or foreign chunk is detected.
 */
import { crc32 } from 'node:zlib';
import { StoreError } from '../../durable/store-port.ts';
import { hasCompleteRows } from '../../durable/stored-rows.ts';
import type { Database } from './database.ts';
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
  WHERE partition = ? RETURNING 1`;
const MISSING_TEXT =
  'the table keyval_log, which holds the latest writes, or its columns in keyval_partitions are missing';

/** Identifies a partition's oldest chunks, up to the one with `lastId`. */
export interface LogRange {
  readonly partition: number;
  readonly lastId: number;
  readonly bytes: number;
  readonly checksum: number;
}

export interface PartitionLog {
  /** The intact chunks, oldest first. */
  readonly chunks: readonly Uint8Array[];
  readonly range: LogRange;
  /** Describes why the log lacks writes, or is null if it is intact (S24). */
  readonly damage: string | null;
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

  /** Appends a chunk and returns true, unless the store has no copy of the partition yet. */
  async append(partition: number, rows: Uint8Array): Promise<boolean> {
    const checksum = crc32(rows);
    if ((await this.#database.query(ADD_TO_SUMS, rows.length, checksum, partition)).length === 0) return false;
    await this.#database.query('INSERT INTO keyval_log VALUES (NULL, ?, ?, ?)', partition, checksum, rows);
    return true;
  }

  /** Reads and verifies a partition's log, which is empty if the store has none. */
  async read(partition: number): Promise<PartitionLog> {
    const chunks: Uint8Array[] = [];
    const range = { partition, lastId: 0, bytes: 0, checksum: 0 };
    const state = await this.#state();
    if (state !== 'present') return { chunks, range, damage: state === 'absent' ? null : MISSING_TEXT };
    const select = 'SELECT id, checksum, rows FROM keyval_log WHERE partition = ? ORDER BY id';
    for (const [id, checksum, rows] of await this.#database.query(select, partition)) {
      if (!(rows instanceof Uint8Array) || crc32(rows) !== checksum || !hasCompleteRows(rows)) continue;
      chunks.push(rows);
      range.lastId = id as number;
      range.bytes += rows.length;
      range.checksum += checksum;
    }
    const selectSums = `SELECT ${SUM_COLUMNS.join()} FROM keyval_partitions WHERE partition = ?`;
    const [[bytes = 0, checksum = 0] = []] = await this.#database.query(selectSums, partition);
    const isIntact = bytes === range.bytes && checksum === range.checksum;
    const damage = `the table keyval_log, which holds the latest writes, has missing, corrupt or foreign rows for partition ${partition}`;
    return { chunks, range, damage: isIntact ? null : damage };
  }

  /** Returns a number that changes when the database is restored from a backup. */
  async schemaVersion(): Promise<number> {
    return (await this.#database.query('PRAGMA schema_version'))[0]?.[0] as number;
  }

  /** Deletes chunks whose changes are in the tables. */
  async remove({ partition, lastId, bytes, checksum }: LogRange): Promise<void> {
    await this.#database.query('DELETE FROM keyval_log WHERE partition = ? AND id <= ?', partition, lastId);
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
