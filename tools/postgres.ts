/**
 * Runs a temporary PostgreSQL server for tests and benchmarks. It uses the locally installed binaries, a temporary
 * directory and a free loopback port.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { postgresProgram } from './postgres-program.ts';
import { reservePort } from './reserve-port.ts';

/** PostgreSQL does not run as root, so root starts it as the user `nobody`. */
const account = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : null;

export class PostgresServer implements AsyncDisposable {
  readonly port: number;
  /** The password of the superuser `keyval`. */
  readonly password: string = crypto.randomUUID();
  readonly #folder: string = mkdtempSync(join(tmpdir(), 'keyval-postgres-'));
  readonly #syncs: boolean;
  readonly #atExit = (): void => void this.#process?.kill('SIGQUIT');
  #process: ChildProcess | null = null;
  #databases = 0;
  #socketFolder = '';

  private constructor(port: number, syncs: boolean) {
    this.port = port;
    this.#syncs = syncs;
  }

  /** Initializes and starts a server. `syncs` makes commits wait for the disk, as in production. */
  static async create({ syncs = true }: { readonly syncs?: boolean } = {}): Promise<PostgresServer> {
    const server = new PostgresServer(await reservePort(), syncs);
    process.on('exit', server.#atExit);
    try {
      await server.#initialize();
      await server.start();
      return server;
    } catch (cause) {
      await server.close();
      throw new Error(`PostgreSQL (apt-get install postgresql) does not start: ${(cause as Error).message}`, { cause });
    }
  }

  async #initialize(): Promise<void> {
    const cwd = this.#folder;
    writeFileSync(join(cwd, 'password'), this.password);
    if (account !== null) for (const path of [cwd, join(cwd, 'password')]) chownSync(path, account.uid, account.gid);
    const args = '-D data -U keyval --pwfile password -A scram-sha-256 -E UTF8 --no-locale --no-sync'.split(' ');
    await promisify(execFile)(postgresProgram('initdb'), args, { cwd, ...account });
  }

  /** Starts the server. After `stop`, it restarts with the same port and data. */
  async start(): Promise<void> {
    const args = [
      '-D',
      'data',
      '-h',
      '127.0.0.1',
      '-p',
      String(this.port),
      '-k',
      this.#socketFolder,
      '-c',
      `fsync=${this.#syncs}`,
    ];
    const child = spawn(postgresProgram('postgres'), args, {
      cwd: this.#folder,
      stdio: ['ignore', 'ignore', 'pipe'],
      ...account,
    });
    this.#process = child;
    let log = '';
    await new Promise<void>((resolve, reject) => {
      child.stderr.on('data', (chunk) => {
        log = log.slice(-2000) + chunk;
        if (/ready to accept (?:read-only )?connections/.test(log)) resolve();
      });
      child.on('error', reject).on('close', () => {
        this.#process = null;
        reject(new Error(log));
      });
    });
  }

  /** Stops the server. `crash` skips the checkpoint, so that the next start runs recovery. */
  async stop(how: 'clean' | 'crash' = 'clean'): Promise<void> {
    if (this.#process === null) return;
    this.#process.kill(how === 'clean' ? 'SIGINT' : 'SIGQUIT');
    await once(this.#process, 'close');
  }

  /** The data directory. */
  get dataFolder(): string {
    return join(this.#folder, 'data');
  }

  /** Writes files such as `pg_hba.conf` into the data directory, and restarts the server with a Unix socket there. */
  async reconfigure(files: Readonly<Record<string, string>>): Promise<void> {
    await this.stop();
    for (const [name, text] of Object.entries(files)) {
      const path = join(this.dataFolder, name);
      writeFileSync(path, text, { mode: 0o600 });
      if (account !== null) chownSync(path, account.uid, account.gid);
    }
    this.#socketFolder = this.dataFolder;
    await this.start();
  }

  /** Returns a connection URL that includes the password. */
  url(database = 'postgres'): string {
    return `postgres://keyval:${this.password}@127.0.0.1:${this.port}/${database}`;
  }

  /** Creates an empty database and returns its URL. */
  async createDatabase(): Promise<string> {
    this.#databases += 1;
    const name = `store${this.#databases}`;
    await queryPostgres(this.url(), `CREATE DATABASE ${name}`);
    return this.url(name);
  }

  /** Stops the server and deletes its data. */
  async close(): Promise<void> {
    await this.stop('crash');
    process.off('exit', this.#atExit);
    rmSync(this.#folder, { recursive: true, force: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Runs SQL on a new connection. Returns the rows if `text` is a single statement. */
export async function queryPostgres(url: string, text: string): Promise<Record<string, unknown>[]> {
  const client = new pg.Client(url);
  await client.connect();
  try {
    return (await client.query(text)).rows ?? [];
  } finally {
    await client.end();
  }
}
