/** S23: one connection to PostgreSQL, made when it is needed. Statements that are sent together cost one round trip. */
import pg from 'pg';
import { StoreError } from '../../durable/store-port.ts';
import type { Row, Value } from './database.ts';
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

const READ_ONLY = '25006';

const advice: Readonly<Record<string, string>> = {
  [READ_ONLY]: '; name the server that takes writes',
  '28P01': '; give the password in the URL, in PGPASSWORD or in ~/.pgpass',
  '3D000': '; create the database first',
  '42501': '; this user must be able to create and change the tables keyval_*',
  '53100': "; free some space on the database's disk",
};

/** The SQLSTATE; '' if it is not the database that has failed a statement. */
export function stateOf(cause: unknown): string {
  return cause instanceof pg.DatabaseError ? (cause.code ?? '') : '';
}

export class PostgresLink {
  readonly #url: string;
  readonly #limits: StoreLimits;
  #client: pg.Client | null = null;
  /** Why there is no client. */
  #loss: Error = new Error('not connected');
  /** Behind each BEGIN. */
  #settings = '';

  constructor(url: string, limits: StoreLimits) {
    this.#url = url;
    this.#limits = limits;
  }

  async #connect(): Promise<void> {
    const client = new pg.Client({
      connectionString: this.#url,
      connectionTimeoutMillis: this.#limits.answerMs,
      fallback_application_name: 'keyval',
      keepAlive: true,
      pipeline: true,
    });
    client.on('error', (error) => this.#client === client && this.#cut(error));
    this.#client = client;
    await client.connect();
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
    client?.connection.stream.destroy(why);
  }

  /** The end of the connection rolls back, and the next one finds the server that takes writes by then. */
  failed(cause: unknown): StoreError {
    this.close();
    if (cause instanceof StoreError) return cause;
    const { message } = cause instanceof AggregateError ? (cause.errors[0] as Error) : (cause as Error);
    const state = stateOf(cause);
    const trouble = state === READ_ONLY ? 'read-only' : 'passing';
    if (state !== '') return new StoreError(trouble, `${message} (SQLSTATE ${state})${advice[state] ?? ''}`);
    if (message.includes('password must be'))
      return new StoreError('passing', `the database asks for a password${advice['28P01']}`);
    return new StoreError('passing', `the database cannot be reached: ${message}`);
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
