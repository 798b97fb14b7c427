/**
 * The PostgreSQL driver of the durable store (S13, S23). A small batch takes two round trips: one to lock its
 * partitions, and one to write and commit.
 */
import { isDeepStrictEqual } from 'node:util';
import type { HeartbeatRow, RejectedRow, StoreError, StoreIdentity } from '../../durable/store-port.ts';
import type { Database, Locked, MayOwn, Row, ScanChunk, Value } from './database.ts';
import { stateOf } from './libpq/failures.ts';
import { type ConnectionSettings, resolveSettings } from './libpq/settings.ts';
import type { StoreLimits } from './messages.ts';
import { PostgresLink, type Statement } from './postgres-link.ts';
import { scanPostgres } from './postgres-scan.ts';
import { PostgresTables } from './postgres-tables.ts';
import {
  type Changes,
  copyOf,
  type Dialect,
  INSERT_PIECE,
  KEY_COLUMNS,
  MARK_COLUMNS,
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
const PUT = upsertSql('keyval_keys', KEY_COLUMNS, 2, unnest('int8, bytea, bytea, int8, int8, int8, int8, int8, bytea'));
const MARK = upsertSql(
  'keyval_partitions',
  MARK_COLUMNS,
  1,
  unnest('int8, text, int8, int8, int8, int8, int8, int8, int8'),
);
const MARK_AND_PUT = `WITH marks AS (${MARK}) ${PUT}`;
/** The number of columns of `SELECT_OWNER`, which distinguishes its row from those of `SELECT_COPIES`. */
const OWNER_COLUMNS = 4;
/** The OID of the type `bytea`. */
const BYTEA = 17;
const NOW_MS = '(extract(epoch FROM now()) * 1000)::int8';
const BEAT = `INSERT INTO keyval_nodes (incarnation, address, beats, unix_ms) VALUES (?, ?, 1, ${NOW_MS})
  ON CONFLICT (incarnation) DO UPDATE SET beats = keyval_nodes.beats + 1, unix_ms = excluded.unix_ms`;
const PRUNE = `DELETE FROM keyval_nodes WHERE unix_ms < ${NOW_MS} - ${NODE_ROW_MS}`;

interface JustLocked {
  readonly partitions: readonly number[];
  readonly locked: Locked;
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
  /** The partitions and the result of `beginWith`, until the transaction runs another statement. */
  #justLocked: JustLocked | null = null;
  #hasPruned = false;

  constructor(url: string, limits: StoreLimits, isReadOnly: boolean, warn: (message: string) => void) {
    let resolved: ConnectionSettings | undefined;
    // The settings are resolved only once. If the root certificate file disappears later, connections then fail instead
    // of silently skipping verification.
    const settings = (): ConnectionSettings =>
      (resolved ??= { ...resolveSettings(url, process.env), prefersWritable: !isReadOnly });
    this.#link = new PostgresLink(settings, limits);
    this.#heartbeatLink = new PostgresLink(settings, { ...limits, statementMs: limits.replyMs });
    this.#tables = new PostgresTables(isReadOnly, warn);
  }

  async query(text: string, ...values: Value[]): Promise<Row[]> {
    this.#justLocked = null;
    return (await this.#link.send([[text, ...values]]))[0] as Row[];
  }

  async begin(access: 'read' | 'write'): Promise<void> {
    this.#justLocked = null;
    await this.#link.begin(access, []);
  }

  async beginWith(partitions: readonly number[]): Promise<Locked> {
    // Commands without parameters can share one query, which costs both sides less than one query each. The owner is
    // read by a separate command, so that it sees any change that committed while the locks were awaited.
    const lock = `${SELECT_COPIES} WHERE partition = ANY ('${numberArray(partitions, Number)}') ORDER BY partition FOR UPDATE`;
    const [rows = []] = await this.#link.begin('write', [[`${lock}; ${SELECT_OWNER}`]]);
    const owner = rows.at(-1)?.length === OWNER_COLUMNS ? rows.pop() : undefined;
    this.#hasPieces = Boolean(owner?.[3]);
    const locked = { owner: ownerOf(owner), copies: rows.map(copyOf) };
    this.#justLocked = { partitions, locked };
    return locked;
  }

  tables(mayOwn?: MayOwn): Promise<string[]> {
    return this.#tables.list(this, mayOwn);
  }

  scan(partition: number): AsyncIterable<ScanChunk> {
    return scanPostgres(this, partition);
  }

  async apply({ removals, puts }: Changes): Promise<RejectedRow[]> {
    this.#justLocked = null;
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
    const columns = MARK_COLUMNS.map((_, at) => `{${marks.map((mark) => JSON.stringify(mark[at])).join()}}`);
    if (this.#justLocked !== null && !puts.some(isInPieces)) return this.#finishSmall({ removals, puts }, columns);
    this.#justLocked = null;
    // If an earlier statement fails, RELEASE fails too and the COMMIT in the same query string is skipped, so the
    // transaction stays open.
    const ending: Statement[] = [[MARK, ...columns], ['RELEASE SAVEPOINT attempt; COMMIT']];
    return (
      (await this.#attempt([...this.#removeStatements(removals), ...this.#putStatements(puts), ...ending], puts)) ===
      null
    );
  }

  /**
   * Finishes a batch that has not written anything yet, without the cost of a savepoint. If the database rejects a row,
   * the transaction is started again.
   */
  async #finishSmall({ removals, puts }: Changes, markColumns: readonly string[]): Promise<boolean> {
    const { partitions, locked } = this.#justLocked as JustLocked;
    this.#justLocked = null;
    const writes: Statement[] =
      puts.length === 0
        ? [[MARK, ...markColumns]]
        : [...this.#removePieceStatements(puts), [MARK_AND_PUT, ...markColumns, ...putColumns(puts)]];
    try {
      // After an error, COMMIT rolls back.
      await this.#link.send([...this.#removeStatements(removals), ...writes, ['COMMIT']]);
      return true;
    } catch (cause) {
      if (puts.length === 0 || !ROW_ERROR_STATES.test(stateOf(cause))) throw cause;
      if (!isDeepStrictEqual(await this.beginWith(partitions), locked)) throw cause;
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
    return [...this.#removePieceStatements(puts), [PUT, ...putColumns(puts)], ...pieces];
  }

  /**
   * Increments this node's heartbeat counter if `serves` is true, and returns the heartbeat rows of all nodes (S9).
   * Each node process adds one row, so it is enough for each to prune old rows once.
   */
  async beat({ incarnation, address }: StoreIdentity, serves: boolean): Promise<HeartbeatRow[]> {
    const statements: Statement[] = serves ? [[BEAT, incarnation, address]] : [];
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

/** Encodes one column of many rows as an array parameter, so that a single statement can write all the rows. */
function numberArray<T>(rows: readonly T[], column: (row: T) => number): string {
  return `{${rows.map(column).join()}}`;
}

/**
 * Encodes a column as a `bytea[]` in PostgreSQL's binary format. The text format would be twice as long and be parsed
 * twice.
 */
function bytesArray<T>(rows: readonly T[], column: (row: T) => Uint8Array | null): Uint8Array {
  const items = rows.map(column);
  // The array header holds the number of dimensions, a has-nulls flag, the element type, the length and the lower
  // bound.
  const head = [1, Number(items.includes(null)), BYTEA, items.length, 1];
  const array = Buffer.allocUnsafe(items.reduce((sum, item) => sum + 4 + (item?.length ?? 0), 4 * head.length));
  let at = 0;
  for (const field of head) at = array.writeInt32BE(field, at);
  for (const item of items) {
    at = array.writeInt32BE(item?.length ?? -1, at);
    if (item === null) continue;
    array.set(item, at);
    at += item.length;
  }
  return array;
}
