/** The entry point `keyval/postgres`: PostgreSQL transactions that reject the previous holders of a lock. */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Client, ClientBase, Pool, QueryResult } from 'pg';
import { describeValue, OptionTable } from '../base/option-table.ts';
import { withLocksInMessage } from '../client/input/key-in-errors.ts';
import { validateOptions } from '../client/input/request-options.ts';
import { KeyvalError, usage } from '../errors.ts';
import { CREATE_TABLE, type FenceRow, formatRecordStatement, type NamedFence, rowIdOf, rowsOf } from './fence-rows.ts';
import { PostgresSession } from './postgres-session.ts';

export type { NamedFence } from './fence-rows.ts';

/** The options of {@link fenced}. */
export interface FencedOptions {
  /**
   * How long the transaction may be idle between two queries, in milliseconds. A paused holder blocks its successors
   * for this long. The default is 60,000, or the connection's `idle_in_transaction_session_timeout` if that is shorter.
   */
  readonly idleTimeoutMs?: number;
}

const DEFAULT_IDLE_TIMEOUT_MS = 60_000;
/** An attempt to record the tokens is repeated only after another transaction has committed. */
const ATTEMPTS_MAX = 1000;

const SqlState = {
  serializationFailure: '40001',
  noTransaction: '25P01',
  failedTransaction: '25P02',
  idleTimeout: '25P03',
  undefinedTable: '42P01',
  /** The account lacks a privilege, or may use no schema of its search path. */
  forbidden: ['42501', '3F000'],
  /** Another connection has created the table concurrently. */
  duplicate: ['23505', '42P07', '42710'],
};

const table = new OptionTable<FencedOptions>('fenced', {
  idleTimeoutMs: {
    words: 'an integer from 1 to 2,147,483,647',
    accepts: (value) => Number.isInteger(value) && (value as number) >= 1 && (value as number) < 2 ** 31,
  },
});

/** The calls whose `work` encloses the current code. Each one's `rowIds` are cleared when its work ends. */
const enclosing = new AsyncLocalStorage<readonly { readonly db: object; readonly rowIds: Set<string> }[]>();

/**
 * Runs `work` in a PostgreSQL transaction that first records the fence's tokens in the table `keyval_fence`, and
 * returns its result after the commit. The next holder's transaction waits for this one, and a previous holder's is
 * rejected. The call creates the table if it is missing.
 * @param db A `pg` pool, or a connected client that nothing else uses during the call.
 * @param work Runs at most once. It must send its queries through the client that it receives.
 * @throws KeyvalError KV_FENCED if the lock is no longer held; KV_DEADLINE after `idleTimeoutMs`; KV_UNREACHABLE if the
 *   connection breaks; KV_AMBIGUOUS if it breaks during the commit; KV_FORBIDDEN if the account may not use the table;
 *   KV_USAGE for a shared lock, or if `work` ignores a failed query; the errors of `work` and of pg.
 * @example
 * ```ts
 * await kv.lock('invoices', (lock) => fenced(pool, lock, (sql) => sql.query("UPDATE invoice SET state = 'paid'")));
 * ```
 */
export async function fenced<T>(
  db: Pool | ClientBase,
  fence: NamedFence,
  work: (client: Client) => T | PromiseLike<T>,
  options: FencedOptions = {},
): Promise<T> {
  if (typeof db?.query !== 'function')
    throw usage(`fenced(db, fence, work): db must be a Pool or Client of pg, got ${describeValue(db)}`);
  if (typeof fence === 'bigint') throw usage('fenced: fence must be a lock, got only its token; pass the lock itself');
  validateOptions(table, options);
  if (typeof work !== 'function') throw usage(`fenced: work must be a function, got ${describeValue(work)}`);
  const rows = rowsOf(fence);
  const rowIds = new Set(rows.map(rowIdOf));
  const outer = enclosing.getStore()?.filter((call) => call.rowIds.size > 0) ?? [];
  if (outer.some((call) => call.db === db && !call.rowIds.isDisjointFrom(rowIds)))
    throw usage('fenced: this call would wait for the enclosing call with the same lock; use the client of that call');
  if (!isHeld(fence)) throw fencedError(rows);

  using session = await PostgresSession.borrow(db);
  let isCommitting = false;
  try {
    if (!(await begin(session, rows, options)) || !isHeld(fence)) throw fencedError(rows);
    rowsOf(fence); // A lock may have been converted to a shared mode during the wait.
    const result = await enclosing.run([...outer, { db, rowIds }], () => session.lend(work));
    if (session.failure !== null) throw session.failure;
    isCommitting = true;
    // COMMIT alone would report success without a transaction, and only a rollback for a failed one.
    await session.client.query('SAVEPOINT keyval_commit; COMMIT');
    return result;
  } catch (cause) {
    const isConnected = await session.rollBack();
    if ([cause, session.failure].some((error) => sqlStateOf(error) === SqlState.idleTimeout))
      throw isHeld(fence) ? idleError(cause) : fencedError(rows, cause);
    if (isCommitting && sqlStateOf(cause) === SqlState.noTransaction) {
      const text =
        'fenced: work ended the transaction, so its later queries had no fence; remove its COMMIT or ROLLBACK';
      throw new KeyvalError('KV_USAGE', text, { outcome: 'unknown' });
    }
    if (isCommitting && sqlStateOf(cause) === SqlState.failedTransaction)
      throw usage(
        'fenced: PostgreSQL rolled the transaction back, because work ignored a failed query; rethrow its error, or use a SAVEPOINT',
      );
    // A commit has certainly failed only if PostgreSQL rejected it and retained the connection.
    if (isCommitting && !(isConnected && sqlStateOf(cause) !== '')) {
      const text = `fenced: PostgreSQL did not confirm the commit (${(cause as Error).message}); read the data before you retry`;
      throw new KeyvalError('KV_AMBIGUOUS', text, { cause });
    }
    if (isConnected || cause instanceof KeyvalError) throw cause;
    const text = `fenced: the connection to PostgreSQL failed (${session.failure?.message}), and nothing was committed; retry with a new connection`;
    throw new KeyvalError('KV_UNREACHABLE', text, { cause });
  } finally {
    rowIds.clear();
  }
}

/** Starts the transaction and records the tokens. Returns false if a row has a higher token. */
async function begin(session: PostgresSession, rows: readonly FenceRow[], options: FencedOptions): Promise<boolean> {
  const statements = `BEGIN; ${formatTimeouts(options)}; ${formatRecordStatement(rows)}`;
  let hasCreatedTable = false;
  for (let attempt = 1; ; attempt += 1) {
    try {
      const results = (await session.client.query(statements)) as unknown as QueryResult[];
      return results.at(-1)?.rowCount === rows.length;
    } catch (error) {
      const isMissing: boolean = sqlStateOf(error) === SqlState.undefinedTable && !hasCreatedTable;
      // Above READ COMMITTED, a transaction that has waited for its predecessor needs a new snapshot.
      const isOutdated = sqlStateOf(error) === SqlState.serializationFailure && attempt < ATTEMPTS_MAX;
      if (!(isMissing || isOutdated) || !(await session.rollBack())) throw explainPrivileges(error);
      if (isMissing) await createTable(session.client);
      hasCreatedTable ||= isMissing;
    }
  }
}

/**
 * Returns the statement that limits how long a paused holder retains its rows. A session that is blocked while it sends
 * a large result is not idle, so it needs the TCP timeout.
 */
function formatTimeouts({ idleTimeoutMs }: FencedOptions): string {
  const configuredMs = "extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval) * 1000";
  const ms = idleTimeoutMs ?? `least(nullif(${configuredMs}, 0), ${DEFAULT_IDLE_TIMEOUT_MS})`;
  return `SELECT set_config('tcp_user_timeout', set_config('idle_in_transaction_session_timeout', ${ms}::integer::text, true), true)`;
}

async function createTable(client: Client): Promise<void> {
  await client.query(CREATE_TABLE).catch((error: unknown) => {
    if (!SqlState.duplicate.includes(sqlStateOf(error))) throw explainPrivileges(error);
  });
}

/** Checks the lease of a handle. Only PostgreSQL can reject a fence that is plain data. */
function isHeld(fence: NamedFence): boolean {
  return fence.held !== false;
}

/** Returns the SQLSTATE of an error that PostgreSQL has sent, and '' for any other value. */
function sqlStateOf(error: unknown): string {
  const { severity, code } = (error ?? {}) as { severity?: string; code?: string };
  return severity === undefined ? '' : String(code);
}

function explainPrivileges(cause: unknown): unknown {
  if (!SqlState.forbidden.includes(sqlStateOf(cause))) return cause;
  const text = `fenced: the account cannot create or use the table keyval_fence (${(cause as Error).message}); have an administrator run the SQL in docs/reference/fencing.md`;
  return new KeyvalError('KV_FORBIDDEN', text, { cause });
}

function fencedError(rows: readonly FenceRow[], cause?: unknown): KeyvalError {
  const text = 'fenced: the lock is no longer held, and nothing was committed; acquire it again before you retry';
  return withLocksInMessage(new KeyvalError('KV_FENCED', text, { cause }), rows);
}

function idleError(cause: unknown): KeyvalError {
  const text =
    'fenced: PostgreSQL closed the connection because the transaction was idle for too long, and nothing was committed; move slow steps out of work, or raise the option idleTimeoutMs';
  return new KeyvalError('KV_DEADLINE', text, { cause });
}
