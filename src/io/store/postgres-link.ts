/**
 * Manages one lazily opened connection to PostgreSQL (S23). Statements that are sent together are pipelined and cost
 * one round trip.
 */
import pg from 'pg';
import type { StoreError } from '../../durable/store-port.ts';
import type { Row, Value } from './database.ts';
import { connect } from './libpq/connect.ts';
import { describeFailure } from './libpq/failures.ts';
import type { ConnectionSettings } from './libpq/settings.ts';
import type { StoreLimits } from './messages.ts';

/** A statement that the server parses and plans only once, unless the connection may go through a pooler. */
export interface Prepared {
  readonly name: string;
  readonly text: string;
}

/** A SQL statement and its parameters. Each `?` in the text is a placeholder for the next value. */
export type Statement = readonly [text: string | Prepared, ...values: Value[]];

/** The plan of `text` must not depend on the size of the tables, because it may be reused after they have grown. */
export function prepared(name: string, text: string): Prepared {
  return { name: `keyval_${name}`, text: numberPlaceholders(text) };
}

// Parsing bigint as Number is safe, because every number in the tables is below 2^53. The setting is global, but no
// other code in this thread uses `pg`.
pg.types.setTypeParser(pg.types.builtins.INT8, Number);

const KEEP_ALIVE_SECONDS = 5;

const BEGIN = {
  read: 'BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY',
  write: "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL keyval.writing = 'on'",
};
/**
 * A SQL condition that holds only in a write transaction. If a BEGIN fails, for example because it is cancelled, each
 * statement that was pipelined after it commits on its own.
 */
export const IN_WRITE_TRANSACTION = "current_setting('keyval.writing', true) = 'on'";

export class PostgresLink {
  readonly #connectionSettings: () => ConnectionSettings;
  readonly #limits: StoreLimits;
  readonly #warn: (message: string) => void;
  #client: pg.Client | null = null;
  #connecting: AbortController | null = null;
  /** The error that `send` throws while there is no connection. */
  #disconnectReason: Error = new Error('not connected');
  /** False if a pooler may run each transaction in another server process, so that there is no session state. */
  #hasSession = false;
  /** The SET LOCAL statements that are appended to each BEGIN if there is no session state. */
  #settings = '';

  constructor(connectionSettings: () => ConnectionSettings, limits: StoreLimits, warn: (message: string) => void) {
    this.#connectionSettings = connectionSettings;
    this.#limits = limits;
    this.#warn = warn;
  }

  async #connect(): Promise<void> {
    this.#connecting = new AbortController();
    const client = await connect(this.#connectionSettings(), this.#limits.replyMs, this.#connecting.signal, this.#warn);
    client.on('error', (error) => this.#client === client && this.#disconnect(error));
    this.#client = client;
    const wanted: Record<string, string | number> = {
      statement_timeout: this.#limits.statementMs,
      idle_in_transaction_session_timeout: this.#limits.idleMs,
      // The two timeouts above do not end a transaction if the client's machine disappears in the middle of a message.
      tcp_user_timeout: this.#limits.statementMs,
      tcp_keepalives_idle: KEEP_ALIVE_SECONDS,
      tcp_keepalives_interval: KEEP_ALIVE_SECONDS,
      synchronous_commit: 'on',
      // Until a table has statistics, the planner would otherwise sort all rows of a partition for each page that is
      // read.
      enable_sort: 'off',
      jit: 'off',
    };
    // Skip settings that a PostgreSQL-compatible database lacks. Also leave synchronous_commit = remote_apply alone,
    // because it is stronger than `on`.
    const text = "SELECT name FROM pg_settings WHERE name = ANY (?::text[]) AND setting <> 'remote_apply'";
    const [known = []] = await this.send([[text, `{${Object.keys(wanted).join()}}`]]);
    const assignments = known.map(([name]) => `${name} = ${wanted[name as string]}`);
    // A server announces its process ID at login. A pooler announces an ID of its own, to route cancellation requests.
    const [[[processId] = []] = []] = await this.send([['SELECT pg_backend_pid()']]);
    this.#hasSession = processId === (client as pg.Client & { readonly processID?: number }).processID;
    this.#settings = this.#hasSession ? '' : assignments.map((one) => `; SET LOCAL ${one}`).join('');
    if (this.#hasSession) await this.send([[assignments.map((one) => `SET ${one}`).join('; ')]]);
  }

  /**
   * Starts a transaction with timeouts (S7), runs `statements` in it, and returns the rows of each statement. Connects
   * first if necessary.
   */
  async begin(access: 'read' | 'write', statements: readonly Statement[]): Promise<Row[][]> {
    if (this.#client === null) await this.#connect();
    return (await this.send([[BEGIN[access] + this.#settings], ...statements])).slice(1);
  }

  /**
   * Pipelines the statements and returns the rows of each. For a text with several commands, these are the rows of all
   * its commands. If any statement fails, throws the first error after all replies have arrived.
   */
  async send(statements: readonly Statement[]): Promise<Row[][]> {
    const client = this.#client;
    if (client === null) throw this.#disconnectReason;
    const { replyMs, statementMs } = this.#limits;
    const errors: unknown[] = [];
    client.connection.stream.cork();
    const replies = statements.map(([text, ...values]) => ({
      limitMs: typeof text === 'string' && text.startsWith('BEGIN') ? replyMs : statementMs + replyMs,
      reply: client.query(this.#queryOf(text, values)).catch((error) => void errors.push(error)),
    }));
    client.connection.stream.uncork();
    const rows: Row[][] = [];
    for (const { reply, limitMs } of replies) {
      const timer = setTimeout(() => this.#disconnect(new Error(`no reply within ${limitMs} ms`)), limitMs);
      const result = (await reply) as pg.QueryArrayResult | pg.QueryArrayResult[] | undefined;
      rows.push(Array.isArray(result) ? result.flatMap((one) => one.rows) : (result?.rows ?? []));
      clearTimeout(timer);
    }
    if (errors.length > 0) throw errors[0];
    return rows;
  }

  #queryOf(sql: string | Prepared, values: Value[]): pg.QueryArrayConfig {
    if (typeof sql === 'string')
      return { text: values.length === 0 ? sql : numberPlaceholders(sql), values, rowMode: 'array' };
    return { name: this.#hasSession ? sql.name : '', text: sql.text, values, rowMode: 'array' };
  }

  #disconnect(why: Error): void {
    const client = this.#client;
    this.#client = null;
    this.#disconnectReason = why;
    this.#connecting?.abort(why);
    client?.connection.stream.destroy(why);
  }

  /**
   * Closes the connection after an error and converts `cause` to a `StoreError`. Closing rolls back the transaction,
   * and lets the next connection find the writable server after a database failover.
   */
  failed(cause: unknown): StoreError {
    this.close();
    return describeFailure(cause);
  }

  /** Sends PostgreSQL's Terminate message and destroys the socket without waiting for the server. */
  close(): void {
    void this.#client?.end();
    this.#disconnect(new Error('the connection was closed'));
  }
}

function numberPlaceholders(text: string): string {
  let count = 0;
  return text.replaceAll('?', () => `$${++count}`);
}
