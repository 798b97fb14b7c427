/**
 * Writes changed rows to the SQLite tables. Rows are written in key order, so that each page of the B-tree is visited
 * once, and many at a time, because most of the cost of a small statement is starting and resetting it.
 */
import type { StatementSync } from 'node:sqlite';
import type { Value } from './database.ts';
import { type Changes, INSERT_PIECE, KEY_COLUMNS, type Put, piecesOf, type RowKey, upsertSql } from './tables.ts';

/**
 * Larger values are stored in `keyval_pieces`, because a lookup in a WITHOUT ROWID table reads every row that it
 * compares in full.
 */
const INLINE_BYTES_MAX = 8192;
const ROWS_PER_STATEMENT = 32;

const putSql = (rows: number): string =>
  upsertSql('keyval_keys', KEY_COLUMNS, 2, `VALUES ${Array(rows).fill('(?, ?, ?, ?, ?, ?, ?, ?, ?)').join()}`);
const PUT_ONE = putSql(1);
const PUT_MANY = putSql(ROWS_PER_STATEMENT);

/**
 * Applies `changes` in the open transaction, and sorts its arrays in the process. `hasPieces` may be false only if the
 * table `keyval_pieces` is empty. Returns the new value of `hasPieces`.
 */
export function writeRows(prepare: (sql: string) => StatementSync, changes: Changes, hasPieces: boolean): boolean {
  const removals = changes.removals.sort(compareRows);
  const puts = changes.puts.sort(compareRows);
  if (hasPieces) {
    const removePieces = prepare('DELETE FROM keyval_pieces WHERE partition = ? AND key = ?');
    for (const { partition, key } of [...removals, ...puts]) removePieces.run(partition, key);
  }
  const remove = prepare('DELETE FROM keyval_keys WHERE partition = ? AND key = ?');
  for (const { partition, key } of removals) remove.run(partition, key);
  const rest = putGroups(prepare(PUT_MANY), ROWS_PER_STATEMENT, puts, 0);
  putGroups(prepare(PUT_ONE), 1, puts, rest);
  const large = puts.filter(({ value }) => value.length > INLINE_BYTES_MAX);
  for (const { partition, key, value } of large) {
    for (const [piece, bytes] of piecesOf(value).entries()) prepare(INSERT_PIECE).run(partition, key, piece, bytes);
  }
  return hasPieces || large.length > 0;
}

/** Writes the complete groups of `size` rows from index `from` on. Returns the index of the first remaining row. */
function putGroups(statement: StatementSync, size: number, puts: readonly Put[], from: number): number {
  const values: Value[] = Array(size * KEY_COLUMNS.length).fill(null);
  let next = from;
  while (next + size <= puts.length) {
    for (let at = 0; at < values.length; next += 1) {
      const put = puts[next] as Put;
      values[at++] = put.partition;
      values[at++] = put.key;
      values[at++] = put.longKey;
      values[at++] = put.epoch;
      values[at++] = put.operation;
      values[at++] = put.deadlineMs;
      values[at++] = put.checksum;
      values[at++] = put.value.length;
      values[at++] = put.value.length <= INLINE_BYTES_MAX ? put.value : null;
    }
    statement.run(...values);
  }
  return next;
}

function compareRows({ partition, key }: RowKey, other: RowKey): number {
  if (partition !== other.partition) return partition - other.partition;
  const otherKey = other.key;
  const length = Math.min(key.length, otherKey.length);
  for (let at = 0; at < length; at += 1)
    if (key[at] !== otherKey[at]) return (key[at] as number) - (otherKey[at] as number);
  return key.length - otherKey.length;
}
