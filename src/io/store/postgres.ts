/**
 * The PostgreSQL driver of the durable store (S13, S23). A small batch takes two round trips: one to advance its
 * watermarks, and one to write its rows and commit.
 */

import { isDeepStrictEqual } from 'node:util';
import type { BatchPart, HeartbeatRow, RejectedRow, StoreError, StoreIdentity } from '../../durable/store-port.ts';
import { STOPPING_SUFFIX } from '../../durable/store-port.ts';
import type { Database, Locked, MayOwn, Row, ScanChunk, Value } from './database.ts';
import { stateOf } from './libpq/failures.ts';
import { type ConnectionSettings, resolveSettings } from './libpq/settings.ts';
import type { StoreLimits } from './messages.ts';
import { bytesArray, numberArray } from './postgres-arrays.ts';
import { IN_WRITE_TRANSACTION, PostgresLink, prepared, type Statement } from './postgres-link.ts';
import { scanPostgres } from './postgres-scan.ts';
import { PostgresTables } from './postgres-tables.ts';
import {
  type Changes,
  copyOf,
  type Dialect,
  INSERT_PIECE,
  KEY_COLUMNS,
  MARK_COLUMNS,
  markRow,
  type Owner,
  ownerOf,
  PIECE_BYTES,
  type Put,
  piecesOf,
  type RowKey,
  SELECT_COPIES,
  SELECT_OWNER,
  upsertSql,
} from './tables.ts';

/** A node's heartbeat row is deleted once it has not been updated for this long. */
const NODE_ROW_MS = 3_600_000;

/** The SQLSTATE classes that a single bad row can cause: data exception, constraint violation and exceeded limit. */
const ROW_ERROR_STATES = /^(?:22|23|54)/;
/**
 * The SQLSTATEs of conflicts between concurrent transactions: duplicate row, table or type, serialization failure, and
 * deadlock.
 */
const CONFLICT_STATES = ['23505', '42P07', '42710', '40001', '40P01'];

const unnest = (types: string): string => `SELECT * FROM unnest(${types.replaceAll(/\w+/g, '?::$&[]')})`;
const PUT = prepared(
  'put',
  upsertSql('keyval_keys', KEY_COLUMNS, 2, unnest('int8, bytea, bytea, int8, int8, int8, int8, int8, bytea')),
);
const MARK_ROWS = unnest('int8, text, int8, int8, int8, int8, int8, int8, int8');
const MARK = upsertSql('keyval_partitions', MARK_COLUMNS, 1, MARK_ROWS);
/**
 * Counts the copies that have the expected writer and revision. Unlike an UPDATE with a join, an upsert locks its rows
 * in the given order, which prevents deadlocks with claims. A row that it inserts has no writer, and does not count.
 */
const ADVANCE = prepared(
  'advance',
  `WITH advanced AS (${upsertSql('keyval_partitions', MARK_COLUMNS, 1, `${MARK_ROWS} WHERE ${IN_WRITE_TRANSACTION}`)}
    WHERE (${['partition', 'writer_epoch', 'epoch', 'operation'].map((name) => `keyval_partitions.${name}`).join()})
    IN (${unnest('int8, int8, int8, int8')}) RETURNING writer)
  SELECT count(*) FROM advanced WHERE writer = ?`,
);
const LOCK = `${SELECT_COPIES} WHERE partition = ANY (?::int8[]) ORDER BY partition FOR UPDATE`;
const OWNER = prepared('owner', SELECT_OWNER);
const NOW_MS = '(extract(epoch FROM now()) * 1000)::int8';
const BEAT = `INSERT INTO keyval_nodes (incarnation, address, beats, unix_ms) VALUES (?, ?, 1, ${NOW_MS})
  ON CONFLICT (incarnation) DO UPDATE SET beats = keyval_nodes.beats + 1, unix_ms = excluded.unix_ms,
  address = excluded.address`;
const PRUNE = `DELETE FROM keyval_nodes WHERE unix_ms < ${NOW_MS} - ${NODE_ROW_MS}`;

interface Advanced {
  readonly parts: readonly BatchPart[];
  readonly writer: string;
  readonly owner: Owner;
}

export class Postgres implements Database {
  readonly kind = 'shared';
  readonly dialect: Dialect = {
    number: 'bigint',
    bytes: 'bytea',
    tableOptions: '',
    keysOptions: '',
    forUpdate: 'FOR UPDATE',
  };
  readonly #link: PostgresLink;
  /** A separate connection for heartbeats, so that a long batch does not delay them. */
  readonly #heartbeatLink: PostgresLink;
  readonly #tables: PostgresTables;
  #hasPieces = true;
  /** The arguments and the result of `beginAdvancing`, until the transaction runs another statement. */
  #justAdvanced: Advanced | null = null;
  #hasPruned = false;

  constructor(url: string, limits: StoreLimits, isReadOnly: boolean, warn: (message: string) => void) {
    // A backup's role may be read-only by default, so even its session on the primary need not be writable.
    const preferredTarget = isReadOnly ? 'primary' : 'read-write';
    let resolved: ConnectionSettings | undefined;
    // The settings are resolved only once. If the root certificate file disappears later, connections then fail instead
    // of silently skipping verification.
    const settings = (): ConnectionSettings => (resolved ??= { ...resolveSettings(url, process.env), preferredTarget });
    this.#link = new PostgresLink(settings, limits, warn);
    this.#heartbeatLink = new PostgresLink(settings, { ...limits, statementMs: limits.replyMs }, warn);
    this.#tables = new PostgresTables(isReadOnly, warn);
  }

  async query(text: string, ...values: Value[]): Promise<Row[]> {
    this.#justAdvanced = null;
    return (await this.#link.send([[text, ...values]]))[0] as Row[];
  }

  async begin(access: 'read' | 'write'): Promise<void> {
    this.#justAdvanced = null;
    await this.#link.begin(access, []);
  }

  async beginWith(partitions: readonly number[]): Promise<Locked> {
    const { rows, owner } = await this.#beginLocking([LOCK, numberArray(partitions, Number)]);
    return { owner, copies: rows.map(copyOf) };
  }

  async beginAdvancing(parts: readonly BatchPart[], writer: string): Promise<Owner | null> {
    const { rows, owner } = await this.#beginLocking([
      ADVANCE,
      ...markColumns(parts.map(({ partition, to }) => markRow(partition, to))),
      numberArray(parts, (part) => part.partition),
      numberArray(parts, (part) => part.writerEpoch),
      numberArray(parts, (part) => part.from?.epoch ?? -1),
      numberArray(parts, (part) => part.from?.operation ?? -1),
      writer,
    ]);
    if (owner === null || rows[0]?.[0] !== parts.length) return this.query('ROLLBACK').then(() => null);
    this.#justAdvanced = { parts, writer, owner };
    return owner;
  }

  /** Starts a write transaction with a statement that locks watermarks. Returns its rows and the store's owner. */
  async #beginLocking(statement: Statement): Promise<{ readonly rows: Row[]; readonly owner: Owner | null }> {
    this.#justAdvanced = null;
    // The owner is read by a separate statement, so that it sees any change that committed while the locks were awaited.
    const [rows = [], [owner] = []] = await this.#link.begin('write', [statement, [OWNER]]);
    this.#hasPieces = Boolean(owner?.[3]);
    return { rows, owner: ownerOf(owner) };
  }

  tables(mayOwn?: MayOwn): Promise<string[]> {
    return this.#tables.list(this, mayOwn);
  }

  scan(partition: number): AsyncIterable<ScanChunk> {
    return scanPostgres(this, partition);
  }

  async apply({ removals, puts }: Changes): Promise<RejectedRow[]> {
    this.#justAdvanced = null;
    const refused: RejectedRow[] = [];
    if (removals.length > 0) await this.#link.send(this.#removeStatements(removals));
    await this.#put(puts, refused);
    return refused;
  }

  /**
   * Writes the rows. If the database rejects some, finds them by bisection, deletes their previous versions and adds
   * them to `refused` (S13).
   */
  async #put(puts: readonly Put[], refused: RejectedRow[]): Promise<void> {
    const reason = await this.#attempt([...this.#putStatements(puts), ['RELEASE SAVEPOINT attempt']], puts);
    if (reason === null) return;
    if (puts.length > 1) {
      await this.#put(puts.slice(0, puts.length >> 1), refused);
      return this.#put(puts.slice(puts.length >> 1), refused);
    }
    await this.#link.send(this.#removeStatements(puts));
    const { partition, key, longKey, epoch, operation } = puts[0] as Put;
    refused.push({ partition, key: Uint8Array.from(longKey ?? key), epoch, operation, reason });
  }

  /**
   * Runs `statements` under a savepoint and returns null if they succeed. If the database rejects one of `puts`, rolls
   * back to the savepoint and returns the reason.
   */
  async #attempt(statements: readonly Statement[], puts: readonly Put[]): Promise<string | null> {
    try {
      await this.#link.send([['SAVEPOINT attempt'], ...statements]);
      return null;
    } catch (cause) {
      if (puts.length === 0 || !ROW_ERROR_STATES.test(stateOf(cause))) throw cause;
      // If the COMMIT itself failed, the savepoint no longer exists, so rethrow the original error.
      await this.query('ROLLBACK TO SAVEPOINT attempt; RELEASE SAVEPOINT attempt').catch(() => Promise.reject(cause));
      return `${(cause as Error).message} (SQLSTATE ${stateOf(cause)})`;
    }
  }

  async finish({ removals, puts }: Changes, marks: readonly Row[]): Promise<boolean> {
    if (this.#justAdvanced !== null && !puts.some(isInPieces)) return this.#finishSmall({ removals, puts });
    this.#justAdvanced = null;
    // If an earlier statement fails, RELEASE fails too and the COMMIT in the same query string is skipped, so the
    // transaction stays open.
    const ending: Statement[] = [[MARK, ...markColumns(marks)], ['RELEASE SAVEPOINT attempt; COMMIT']];
    return (
      (await this.#attempt([...this.#removeStatements(removals), ...this.#putStatements(puts), ...ending], puts)) ===
      null
    );
  }

  /**
   * Finishes a batch that has only advanced its watermarks, without the cost of a savepoint. If the database rejects
   * a row, the transaction is started again.
   */
  async #finishSmall({ removals, puts }: Changes): Promise<boolean> {
    const { parts, writer, owner } = this.#justAdvanced as Advanced;
    this.#justAdvanced = null;
    try {
      // After an error, COMMIT rolls back.
      await this.#link.send([...this.#removeStatements(removals), ...this.#putStatements(puts), ['COMMIT']]);
      return true;
    } catch (cause) {
      if (puts.length === 0 || !ROW_ERROR_STATES.test(stateOf(cause))) throw cause;
      if (!isDeepStrictEqual(await this.beginAdvancing(parts, writer), owner)) throw cause;
      return false;
    }
  }

  #removeStatements(keys: readonly RowKey[]): Statement[] {
    return keys.length === 0 ? [] : [deleteStatement('keyval_keys', keys), ...this.#removePieceStatements(keys)];
  }

  #removePieceStatements(keys: readonly RowKey[]): Statement[] {
    return this.#hasPieces ? [deleteStatement('keyval_pieces', keys)] : [];
  }

  #putStatements(puts: readonly Put[]): Statement[] {
    if (puts.length === 0) return [];
    const pieces = puts
      .filter(isInPieces)
      .flatMap(({ partition, key, value }) =>
        piecesOf(value).map((bytes, piece): Statement => [INSERT_PIECE, partition, key, piece, bytes]),
      );
    // A comparison can write a key twice in one transaction.
    this.#hasPieces ||= pieces.length > 0;
    return [...this.#removePieceStatements(puts), [PUT, ...putColumns(puts)], ...pieces];
  }

  /**
   * Increments this node's heartbeat counter if `serves` is true, and returns the heartbeat rows of all nodes (S9).
   * Each node process adds one row, so it is enough for each to prune old rows once.
   */
  async beat({ incarnation, address }: StoreIdentity, serves: boolean, isStopping: boolean): Promise<HeartbeatRow[]> {
    const statements: Statement[] = serves
      ? [[BEAT, incarnation, isStopping ? address + STOPPING_SUFFIX : address]]
      : [];
    if (serves && !this.#hasPruned) statements.push([PRUNE]);
    statements.push(['SELECT incarnation, address, beats FROM keyval_nodes ORDER BY incarnation'], ['COMMIT']);
    try {
      const rows = (await this.#heartbeatLink.begin('write', statements)).at(-2) as Row[];
      this.#hasPruned ||= serves;
      return rows.map(([incarnation, address, beats]) => ({ incarnation, address, beats }) as HeartbeatRow);
    } catch (cause) {
      throw this.#heartbeatLink.failed(cause);
    }
  }

  failed(cause: unknown): StoreError {
    return this.#link.failed(cause);
  }

  isRace(cause: unknown): boolean {
    return CONFLICT_STATES.includes(stateOf(cause));
  }

  close(): void {
    this.#link.close();
    this.#heartbeatLink.close();
  }
}

/** Returns the parameters of `MARK` for the results of `markRow`. */
function markColumns(marks: readonly Row[]): Value[] {
  return MARK_COLUMNS.map((name, at) =>
    name === 'cluster'
      ? `{${marks.map((mark) => JSON.stringify(mark[at])).join()}}`
      : numberArray(marks, (mark) => mark[at] as number),
  );
}

/** Returns the parameters of `PUT`. */
function putColumns(puts: readonly Put[]): Value[] {
  return [
    numberArray(puts, (put) => put.partition),
    bytesArray(puts, (put) => put.key),
    bytesArray(puts, (put) => put.longKey),
    numberArray(puts, (put) => put.epoch),
    numberArray(puts, (put) => put.operation),
    numberArray(puts, (put) => put.deadlineMs),
    numberArray(puts, (put) => put.checksum),
    numberArray(puts, (put) => put.value.length),
    bytesArray(puts, (put) => (isInPieces(put) ? null : put.value)),
  ];
}

function isInPieces({ value }: Put): boolean {
  return value.length > PIECE_BYTES;
}

function deleteStatement(table: string, keys: readonly RowKey[]): Statement {
  const text = `DELETE FROM ${table} WHERE (partition, key) IN (${unnest('int8, bytea')})`;
  return [text, numberArray(keys, (row) => row.partition), bytesArray(keys, (row) => row.key)];
}
