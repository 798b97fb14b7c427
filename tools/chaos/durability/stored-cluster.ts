/**
 * A three-node cluster with state directories and a durable store, which the durability tests can kill, stop and
 * restart.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';
import { format, nextFreePort, planAddresses } from '../../cluster/addresses.ts';
import { NodeProcess } from '../../cluster/node-process.ts';
import { usage } from '../../options.ts';
import { PostgresServer, queryPostgres } from '../../postgres.ts';
import { root } from '../../start/serving-cluster.ts';

const NODES = 3;
const STOP_MS = 60_000;
const LOADS_MS_MAX = 120_000;

/** The fields of the log event `partitions loaded from the store`. */
export interface LoadLine {
  readonly count: number;
  readonly completeUntil: number;
  readonly loss: 'none' | 'some' | 'unknown';
  readonly rescueFiles: readonly string[];
}

export interface Setup {
  readonly store: 'none' | 'sqlite' | 'postgres';
  readonly mode: 'behind' | 'through';
}

export class StoredCluster implements AsyncDisposable {
  readonly endpoints: readonly string[];
  readonly #setup: Setup;
  readonly #postgres: PostgresServer | null;
  readonly #folder: string = mkdtempSync(join(tmpdir(), 'keyval-stored-'));
  #nodes: NodeProcess[] = [];

  /** Nothing runs yet but the database. */
  static async prepare(setup: Setup, port: number): Promise<StoredCluster> {
    const free = await nextFreePort(NODES, port - 1);
    if (free === null) throw usage(`no free port found at or above ${port}; choose another with --port`);
    const { addresses } = await planAddresses(NODES, free);
    return new StoredCluster(
      setup,
      addresses.map(format),
      setup.store === 'postgres' ? await PostgresServer.create() : null,
    );
  }

  private constructor(setup: Setup, endpoints: readonly string[], postgres: PostgresServer | null) {
    this.#setup = setup;
    this.endpoints = endpoints;
    this.#postgres = postgres;
  }

  #fileOf(node: number): string {
    return join(this.#folder, `${node}.db`);
  }

  /** Resolves when all nodes are ready. */
  async start(): Promise<void> {
    const { store, mode } = this.#setup;
    const entry = join(root, 'src', 'cli', 'keyval-node.ts');
    this.#nodes = this.endpoints.map((address, node) => {
      const stored = ['--store', this.#postgres?.url() ?? `sqlite:${this.#fileOf(node)}`, '--store-mode', mode];
      const own = ['--peers', this.endpoints.join(), '--listen', address, '--data', join(this.#folder, `${node}`)];
      return new NodeProcess({
        entry,
        address,
        args: store === 'none' ? own : [...own, ...stored],
        logFile: join(this.#folder, `${node}.log`),
      });
    });
    const ends = this.#nodes.map(async (node) => {
      await node.ended;
      throw new Error(`node ${node.address} ended:\n${node.logTail()}`);
    });
    await Promise.race([Promise.all(this.#nodes.map(({ ready }) => ready)), ...ends]);
  }

  async kill(): Promise<void> {
    for (const node of this.#nodes) process.kill(node.pid as number, 'SIGKILL');
    await Promise.all(this.#nodes.map(({ ended }) => ended));
  }

  async stop(): Promise<void> {
    await Promise.all(this.#nodes.map((node) => node.stop(STOP_MS)));
  }

  async killNode(index: number): Promise<void> {
    const node = this.#nodes[index] as NodeProcess;
    process.kill(node.pid as number, 'SIGKILL');
    await node.ended;
  }

  /** Sends SIGTERM and returns the exit code, or null if the node had to be killed. */
  async stopNode(index: number): Promise<number | null> {
    const node = this.#nodes[index] as NodeProcess;
    await node.stop(STOP_MS);
    return (await node.ended).code;
  }

  /** Stops PostgreSQL, or takes the write lock of every SQLite file. Returns the function that ends the outage. */
  async startOutage(): Promise<() => Promise<void>> {
    const postgres = this.#postgres;
    if (postgres !== null) {
      await postgres.stop();
      return () => postgres.start();
    }
    const databases = this.endpoints.map((_, node) => new DatabaseSync(this.#fileOf(node), { timeout: STOP_MS }));
    for (const database of databases) database.exec('BEGIN IMMEDIATE');
    return async () => {
      for (const database of databases) database.close();
    };
  }

  /** Returns what the nodes have logged about their loads since the last start, once that covers every partition. */
  async loads(kv: Client): Promise<LoadLine[]> {
    const { length: partitions } = await kv.admin().partitions();
    for (const untilMs = performance.now() + LOADS_MS_MAX; performance.now() < untilMs; await setTimeout(100)) {
      const lines = this.logged<LoadLine>('partitions loaded from the store');
      if (lines.reduce((sum, { count }) => sum + count, 0) >= partitions) return lines;
    }
    throw new Error('the logs do not say that all partitions were loaded');
  }

  /** Lines of that event in the logs since the last start. */
  logged<T>(event: string): T[] {
    const lines = this.#nodes.flatMap(({ logFile }) => readFileSync(logFile, 'utf8').split('\n').slice(0, -1));
    return lines.filter((line) => line.includes(`"${event}"`)).map((line) => JSON.parse(line) as T);
  }

  /** Returns `key|value` of all rows, read with plain SQL: one list for PostgreSQL, or one per node's SQLite file. */
  async rows(): Promise<string[][]> {
    if (this.#postgres !== null) {
      const query = "SELECT convert_from(key, 'UTF8') || '|' || convert_from(value, 'UTF8') AS line FROM keyval_keys";
      return [(await queryPostgres(this.#postgres.url(), query)).map(({ line }) => `${line}`)];
    }
    return this.endpoints.map((_, node) => {
      using database = new DatabaseSync(this.#fileOf(node), { readOnly: true, timeout: STOP_MS });
      const rows = database.prepare("SELECT key || '|' || value AS line FROM keyval_keys").all();
      return rows.map(({ line }) => `${line}`);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#nodes.map((node) => node.stop(0)));
    await this.#postgres?.[Symbol.asyncDispose]();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
