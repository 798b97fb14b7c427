/** S23: one connection to PostgreSQL, made when it is needed. Statements that are sent together cost one round trip. */
import pg from 'pg';
import type { StoreError } from '../../durable/store-port.ts';
import type { Row, Value } from './database.ts';
import { connect } from './libpq/connect.ts';
import { describeFailure } from './libpq/failures.ts';
import type { ConnectionSettings } from './libpq/settings.ts';
import type { StoreLimits } from './messages.ts';

/** `?` stands for the next value. */
export type Statement = readonly [text: string, ...values: Value[]];

// Every number in the tables is below 2^53. No other code in this thread uses the package.
pg.types.setTypeParser(pg.types.builtins.INT8, Number);

const KEEP_ALIVE_SECONDS = 5;

const BEGIN = {
  read: 'BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY',
  write: 'BEGIN ISOLATION LEVEL READ COMMITTED',
};

export class PostgresLink {
  readonly #connectionSettings: () => ConnectionSettings;
  readonly #limits: StoreLimits;
  #client: pg.Client | null = null;
  #connecting: AbortController | null = null;
  /** Why there is no client. */
  #loss: Error = new Error('not connected');
  /** Behind each BEGIN. */
  #settings = '';

  constructor(connectionSettings: () => ConnectionSettings, limits: StoreLimits) {
    this.#connectionSettings = connectionSettings;
    this.#limits = limits;
  }

  async #connect(): Promise<void> {
    this.#connecting = new AbortController();
    const client = await connect(this.#connectionSettings(), this.#limits.answerMs, this.#connecting.signal);
    client.on('error', (error) => this.#client === client && this.#cut(error));
    this.#client = client;
    const wanted: Record<string, string | number> = {
      statement_timeout: this.#limits.statementMs,
      idle_in_transaction_session_timeout: this.#limits.idleMs,
      // Neither of these two ends a transaction whose machine has vanished in the middle of a message.
      tcp_user_timeout: this.#limits.statementMs,
      tcp_keepalives_idle: KEEP_ALIVE_SECONDS,
      tcp_keepalives_interval: KEEP_ALIVE_SECONDS,
      synchronous_commit: 'on',
      // Before a table has statistics, the planner would sort a whole copy for each page of it.
      enable_sort: 'off',
      jit: 'off',
    };
    // Kin of PostgreSQL lack some of them, and remote_apply is more than is asked for.
    const text = "SELECT name FROM pg_settings WHERE name = ANY (?::text[]) AND setting <> 'remote_apply'";
    const [known = []] = await this.send([[text, `{${Object.keys(wanted).join()}}`]]);
    this.#settings = known.map(([name]) => `; SET LOCAL ${name} = ${wanted[name as string]}`).join('');
  }

  /** Begins a transaction that limits itself (S7), and gives the rows of `statements`. */
  async begin(access: 'read' | 'write', statements: readonly Statement[]): Promise<Row[][]> {
    if (this.#client === null) await this.#connect();
    return (await this.send([[BEGIN[access] + this.#settings], ...statements])).slice(1);
  }

  /** Gives the rows of each, or throws the first error once all are answered. */
  async send(statements: readonly Statement[]): Promise<Row[][]> {
    const client = this.#client;
    if (client === null) throw this.#loss;
    const { answerMs, statementMs } = this.#limits;
    const errors: unknown[] = [];
    client.connection.stream.cork();
    const answers = statements.map(([text, ...values]) => ({
      limitMs: text.startsWith('BEGIN') ? answerMs : statementMs + answerMs,
      answer: client
        .query({ text: numbered(text), values, rowMode: 'array' })
        .catch((error) => void errors.push(error)),
    }));
    client.connection.stream.uncork();
    const rows: Row[][] = [];
    for (const { answer, limitMs } of answers) {
      const timer = setTimeout(() => this.#cut(new Error(`no answer within ${limitMs} ms`)), limitMs);
      rows.push((await answer)?.rows ?? []);
      clearTimeout(timer);
    }
    if (errors.length > 0) throw errors[0];
    return rows;
  }

  #cut(why: Error): void {
    const client = this.#client;
    this.#client = null;
    this.#loss = why;
    this.#connecting?.abort(why);
    client?.connection.stream.destroy(why);
  }

  /** The end of the connection rolls back, and the next one finds the server that takes writes by then. */
  failed(cause: unknown): StoreError {
    this.close();
    return describeFailure(cause);
  }

  /** Says goodbye, and waits for nothing. */
  close(): void {
    void this.#client?.end();
    this.#cut(new Error('the connection was closed'));
  }
}

function numbered(text: string): string {
  let count = 0;
  return text.replaceAll('?', () => `$${++count}`);
}
