/** Provides the durable store of a test cluster: one SQLite file per node, or a PostgreSQL server that all nodes share. */
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { PostgresServer, queryPostgres } from '../postgres.ts';
import type { ProcessCluster } from './cluster.ts';

export const STORE_KINDS = ['sqlite', 'postgres'] as const;
export const STORE_MODES = ['behind', 'through'] as const;
const SQLITE_TIMEOUT_MS = 60_000;

export interface StoreSetup {
  readonly store: 'none' | (typeof STORE_KINDS)[number];
  readonly mode: (typeof STORE_MODES)[number];
  /** If true, the nodes get `--store-merge size`. */
  readonly mergeBySize?: boolean;
}

export interface ChangeLogState {
  /** The bytes in each partition's log. */
  readonly sizes: readonly number[];
  /** The IDs of the oldest and the newest chunk, or null if the log is empty. */
  readonly firstId: number | null;
  readonly lastId: number | null;
}

export class TestStore implements AsyncDisposable {
  readonly #setup: StoreSetup;
  readonly #postgres: PostgresServer | null;

  /** Starts PostgreSQL if `setup` uses it. If `syncs` is true, commits wait for the disk, as in production. */
  static async prepare(setup: StoreSetup, { syncs = false }: { readonly syncs?: boolean } = {}): Promise<TestStore> {
    return new TestStore(setup, setup.store === 'postgres' ? await PostgresServer.create({ syncs }) : null);
  }

  private constructor(setup: StoreSetup, postgres: PostgresServer | null) {
    this.#setup = setup;
    this.#postgres = postgres;
  }

  /** Returns the URL that the node with this state directory uses. */
  urlOf(directory: string): string {
    return this.#postgres?.url() ?? `sqlite:${sqliteFile(directory)}`;
  }

  /**
   * Returns the store options for the node with this state directory. Pass this function as the
   * `ownArgs` option of `ProcessCluster`, which calls it to get each node's extra command-line options.
   */
  readonly argsOf = (directory: string): string[] => {
    const { store, mode, mergeBySize } = this.#setup;
    if (store === 'none') return [];
    return ['--store', this.urlOf(directory), '--store-mode', mode, ...(mergeBySize ? ['--store-merge', 'size'] : [])];
  };

  /** Stops PostgreSQL, or takes the write lock of every SQLite file. Returns the function that ends the outage. */
  async startOutage({ nodes }: ProcessCluster): Promise<() => Promise<void>> {
    const postgres = this.#postgres;
    if (postgres !== null) {
      await postgres.stop();
      return () => postgres.start();
    }
    const files = nodes.map(({ directory }) => new DatabaseSync(sqliteFile(directory), { timeout: SQLITE_TIMEOUT_MS }));
    for (const file of files) file.exec('BEGIN IMMEDIATE');
    return async () => {
      for (const file of files) file.close();
    };
  }

  /** Returns true if any node's SQLite file has a change log (S38). */
  hasChangeLog(cluster: ProcessCluster): boolean {
    return this.#querySqlite(cluster, "SELECT 1 FROM sqlite_schema WHERE name = 'keyval_log'").length > 0;
  }

  /** Returns a text that changes when rows reach the tables of any node's SQLite file. */
  digestOfTables(cluster: ProcessCluster): string {
    return JSON.stringify(this.#querySqlite(cluster, 'SELECT total(checksum) FROM keyval_keys'));
  }

  #querySqlite({ nodes }: ProcessCluster, query: string): object[] {
    if (this.#setup.store !== 'sqlite') return [];
    return nodes.flatMap(({ directory }) => {
      using database = new DatabaseSync(sqliteFile(directory), { readOnly: true, timeout: SQLITE_TIMEOUT_MS });
      return database.prepare(query).all();
    });
  }

  /** Returns the state of the change log (S38) in each node's SQLite file, or null for a file that has none. */
  changeLogs({ nodes }: ProcessCluster): (ChangeLogState | null)[] {
    if (this.#setup.store !== 'sqlite') return [];
    return nodes.map(({ directory }) => {
      using database = new DatabaseSync(sqliteFile(directory), { readOnly: true, timeout: SQLITE_TIMEOUT_MS });
      database.exec('BEGIN');
      if (database.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'keyval_log'").get() === undefined) return null;
      const select = (query: string): number[] =>
        database
          .prepare(query)
          .all()
          .map(({ n }) => n as number);
      return {
        sizes: select('SELECT log_bytes AS n FROM keyval_partitions ORDER BY partition'),
        firstId: select('SELECT min(id) AS n FROM keyval_log')[0] ?? null,
        lastId: select('SELECT max(id) AS n FROM keyval_log')[0] ?? null,
      };
    });
  }

  /** Returns `key|value` of all rows, read with plain SQL: one list for PostgreSQL, or one per node's SQLite file. */
  async rows({ nodes }: ProcessCluster): Promise<string[][]> {
    if (this.#postgres !== null) {
      const query = "SELECT convert_from(key, 'UTF8') || '|' || convert_from(value, 'UTF8') AS line FROM keyval_keys";
      return [(await queryPostgres(this.#postgres.url(), query)).map(({ line }) => `${line}`)];
    }
    return nodes.map(({ directory }) => {
      using database = new DatabaseSync(sqliteFile(directory), { readOnly: true, timeout: SQLITE_TIMEOUT_MS });
      const rows = database.prepare("SELECT key || '|' || value AS line FROM keyval_keys").all();
      return rows.map(({ line }) => `${line}`);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#postgres?.[Symbol.asyncDispose]();
  }
}

function sqliteFile(directory: string): string {
  return join(directory, 'keys.db');
}
