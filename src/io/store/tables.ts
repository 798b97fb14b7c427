/**
 * Defines the SQL tables of a durable store (docs/internals/store-format.md), and converts owners, watermarks and keys
 * to and from their rows. Long keys are indexed by a prefix and a hash, large values are split into chunks (`pieces` in
 * the tables), and each row has a checksum.
 */
import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import type { StoredCopy, Watermark } from '../../durable/store-port.ts';
import type { RowReader } from '../../durable/stored-rows.ts';

export const STORE_FORMAT = 1;
/** The format of a SQLite store while it has a journal, which releases that know only format 1 would overlook (S34). */
const JOURNAL_FORMAT = 2;
/** The format of a SQLite store while it has a change log, with or without a journal (S38). */
export const LOG_FORMAT = 3;
/** Sets a SQLite store's format to the oldest one that has all its tables. */
export const UPDATE_FORMAT: string = `UPDATE keyval_store SET format = (SELECT max(CASE name
  WHEN 'keyval_log' THEN ${LOG_FORMAT} WHEN 'keyval_journal' THEN ${JOURNAL_FORMAT} ELSE ${STORE_FORMAT} END) FROM sqlite_schema)`;
export const TABLES = ['keyval_store', 'keyval_partitions', 'keyval_keys', 'keyval_pieces', 'keyval_nodes'] as const;

export interface Dialect {
  readonly number: string;
  readonly bytes: string;
  /** SQL that follows the column list of every CREATE TABLE. For `keyval_keys`, `keysOptions` is appended after it. */
  readonly tableOptions: string;
  readonly keysOptions: string;
  /** The clause that is appended to a SELECT to lock its rows. */
  readonly forUpdate: string;
}

export function createTableSql(table: (typeof TABLES)[number], dialect: Dialect): string {
  const numbers = (...names: string[]): string => names.map((name) => `${name} ${dialect.number} NOT NULL`).join(', ');
  const { number, bytes, tableOptions, keysOptions } = dialect;
  const columns = {
    keyval_store: `${numbers('id', 'format')}, cluster text NOT NULL, ${numbers('partitions')}, member text NOT NULL,
      PRIMARY KEY (id)`,
    keyval_partitions: `${numbers('partition')}, writer_epoch ${number} NOT NULL DEFAULT 0, writer text NOT NULL DEFAULT '',
      cluster text, ${MARK_NUMBERS.map((name) => `${name} ${number}`).join(', ')}, PRIMARY KEY (partition)`,
    keyval_keys: `${numbers('partition')}, key ${bytes} NOT NULL, whole_key ${bytes},
      ${numbers('epoch', 'operation', 'deadline_ms', 'checksum', 'length')}, value ${bytes}, PRIMARY KEY (partition, key)`,
    keyval_pieces: `${numbers('partition')}, key ${bytes} NOT NULL, ${numbers('piece')}, bytes ${bytes} NOT NULL,
      PRIMARY KEY (partition, key, piece)`,
    keyval_nodes: `incarnation text NOT NULL, address text NOT NULL, ${numbers('beats', 'unix_ms')}, PRIMARY KEY (incarnation)`,
  };
  return `CREATE TABLE ${table} (${columns[table]}) ${tableOptions}${table === 'keyval_keys' ? keysOptions : ''}`;
}

export interface Owner {
  readonly format: number;
  readonly cluster: string;
  readonly partitions: number;
}

/**
 * Selects the store's owner. The last column is true if any value is stored in chunks; most stores have none, so writes
 * can skip deleting from `keyval_pieces`.
 */
export const SELECT_OWNER =
  'SELECT format, cluster, partitions, EXISTS (SELECT 1 FROM keyval_pieces) FROM keyval_store';

export function ownerOf(row: readonly unknown[] | undefined): Owner | null {
  if (row === undefined) return null;
  const [format, cluster, partitions] = row as [number, string, number];
  return { format, cluster, partitions };
}

const MARK_NUMBERS = ['epoch', 'operation', 'position', 'log_ms', 'unix_ms', 'keys', 'refused'];
export const MARK_COLUMNS: readonly string[] = ['partition', 'cluster', ...MARK_NUMBERS];
export const SELECT_COPIES: string = `SELECT writer_epoch, writer, ${MARK_COLUMNS.join(', ')} FROM keyval_partitions`;

/** Converts a partition's watermark to a table row, in the order of `MARK_COLUMNS`. */
export function markRow(partition: number, mark: Watermark): (string | number)[] {
  const { cluster, epoch, operation, position, logMs, unixMs, keys, refused } = mark;
  return [partition, cluster, epoch, operation, position, Math.floor(logMs), Math.floor(unixMs), keys, refused];
}

type CopyRow = [number, string, number, string | null, number, number, number, number, number, number, number];

export function copyOf(row: readonly unknown[]): StoredCopy {
  const [writerEpoch, writer, partition, cluster, epoch, operation, position, logMs, unixMs, keys, refused] =
    row as CopyRow;
  const mark = cluster === null ? null : { cluster, epoch, operation, position, logMs, unixMs, keys, refused };
  return { partition, writerEpoch, writer, mark };
}

export const KEY_COLUMNS: readonly string[] = [
  'partition',
  'key',
  'whole_key',
  'epoch',
  'operation',
  'deadline_ms',
  'checksum',
  'length',
  'value',
];
export const INSERT_PIECE = 'INSERT INTO keyval_pieces (partition, key, piece, bytes) VALUES (?, ?, ?, ?)';

/**
 * Returns a SQL statement that upserts the rows of `source` into `table`. The first `keyColumns` columns form the
 * conflict key.
 */
export function upsertSql(table: string, columns: readonly string[], keyColumns: number, source: string): string {
  const updates = columns.slice(keyColumns).map((name) => `${name} = excluded.${name}`);
  return `INSERT INTO ${table} (${columns.join(', ')}) ${source}
    ON CONFLICT (${columns.slice(0, keyColumns).join(', ')}) DO UPDATE SET ${updates.join(', ')}`;
}

/** Longer keys are indexed by a hash, because a PostgreSQL index entry is limited to 2,704 bytes. */
export const KEY_BYTES_MAX = 1000;
/**
 * The length of the prefix that is retained from a long key. With the 32-byte hash, the result is one byte longer than
 * any unhashed key, so the two cannot collide.
 */
export const KEY_START_BYTES = 969;
export const PIECE_BYTES: number = 1024 * 1024;

/** A row of the table `keyval_keys` as a scan returns it, without the partition column. */
export type KeyRow = readonly [
  key: Uint8Array,
  longKey: Uint8Array | null,
  epoch: number,
  operation: number,
  deadlineMs: number,
  checksum: number,
  length: number,
  value: Uint8Array | null,
];

export interface RowKey {
  readonly partition: number;
  /** The key as it appears in the table's primary key (see `indexKey`). */
  readonly key: Uint8Array;
}

export interface Put extends RowKey {
  readonly longKey: Uint8Array | null;
  readonly epoch: number;
  readonly operation: number;
  readonly deadlineMs: number;
  readonly checksum: number;
  readonly value: Uint8Array;
}

/** A set of row changes to send to the database. Removals are applied before puts. */
export interface Changes {
  readonly removals: RowKey[];
  readonly puts: Put[];
}

export function indexKey(key: Uint8Array): Uint8Array {
  if (key.length <= KEY_BYTES_MAX) return key;
  return Buffer.concat([key.subarray(0, KEY_START_BYTES), createHash('sha256').update(key).digest()]);
}

function checksumOf({ bytes, start, end }: RowReader): number {
  return crc32(bytes.subarray(start, end));
}

export function putOf(row: RowReader): Put {
  const { bytes, partition, epoch, operation, deadlineMs } = row;
  const fullKey = bytes.subarray(row.keyStart, row.keyEnd);
  const key = indexKey(fullKey);
  const value = bytes.subarray(row.keyEnd, row.end);
  return {
    partition,
    key,
    longKey: key === fullKey ? null : fullKey,
    epoch,
    operation,
    deadlineMs,
    checksum: checksumOf(row),
    value,
  };
}

export function piecesOf(value: Uint8Array): Uint8Array[] {
  const length = Math.ceil(value.length / PIECE_BYTES);
  return Array.from({ length }, (_, piece) => value.subarray(piece * PIECE_BYTES, (piece + 1) * PIECE_BYTES));
}
