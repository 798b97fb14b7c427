/**
 * Starts temporary Redis servers and their clients for comparison benchmarks. The servers listen on free local ports
 * and persist nothing unless their options say so.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { reservePort } from './reserve-port.ts';

const HOST = '127.0.0.1';

/** What is used here of a client of the package ioredis. */
export interface Redis {
  get(key: string): Promise<string | null>;
  set(key: string, value: string, ...ttl: [] | ['PX', number]): Promise<string>;
  config(action: 'SET', name: string, value: string): Promise<string>;
  /** How many replicas hold all that this client has written. */
  wait(replicas: number, timeoutMs: number): Promise<number>;
  info(section: string): Promise<string>;
  dbsize(): Promise<number>;
  save(): Promise<string>;
  pipeline(commands: readonly (readonly unknown[])[]): {
    exec(): Promise<readonly (readonly [Error | null, unknown])[]>;
  };
  disconnect(): void;
}

type RedisClass = new (options: { host: string; port: number; enableAutoPipelining: boolean }) => Redis;

export function isRedisInstalled(): boolean {
  return spawnSync('redis-server', ['--version']).status === 0;
}

export class RedisServer implements AsyncDisposable {
  readonly port: number;
  /** Requests of one turn leave together. */
  readonly client: Redis;
  readonly #process: ChildProcess;
  /** A replica receives what it takes over as a file, and every server reads at its start what lies there. */
  readonly #folder: string;
  readonly #endWithUs = (): void => {
    this.#process.kill('SIGKILL');
    rmSync(this.#folder, { recursive: true, force: true });
  };

  /**
   * Resolves when the server accepts requests, which is after it has loaded any dump in its `--dir`.
   * @param args Additional options for `redis-server`.
   */
  static async start(args: readonly string[] = []): Promise<RedisServer> {
    const port = await reservePort();
    const all = ['--port', `${port}`, '--bind', HOST, '--save', '', '--appendonly', 'no', ...args];
    const folder = mkdtempSync(join(tmpdir(), 'keyval-redis-'));
    const server = spawn('redis-server', all, { cwd: folder, stdio: ['ignore', 'pipe', 'inherit'] });
    const said = await untilReady(server);
    if (said === null) return new RedisServer(server, port, folder);
    rmSync(folder, { recursive: true });
    throw new Error(`redis-server exited:\n${said}`);
  }

  private constructor(server: ChildProcess, port: number, folder: string) {
    this.#process = server;
    this.#folder = folder;
    this.port = port;
    process.once('exit', this.#endWithUs);
    const { Redis } = createRequire(import.meta.url)('ioredis') as { Redis: RedisClass };
    this.client = new Redis({ host: HOST, port, enableAutoPipelining: true });
  }

  get pid(): number {
    return this.#process.pid as number;
  }

  /** Returns a numeric field of the `INFO` command. */
  async fact(section: string, name: string): Promise<number> {
    return Number(new RegExp(`^${name}:([\\d.]+)`, 'm').exec(await this.client.info(section))?.[1]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.disconnect();
    const ended = once(this.#process, 'exit');
    this.#endWithUs();
    await ended;
    process.off('exit', this.#endWithUs);
  }
}

/** Null when it serves; all that it said when it ends before. Its log is read for as long as it runs: nothing else may fill up. */
async function untilReady(server: ChildProcess): Promise<string | null> {
  let said = '';
  const ready = new Promise<void>((resolve) => {
    server.stdout?.on('data', (chunk) => {
      said += chunk;
      if (said.includes('eady to accept connections')) resolve();
    });
  });
  const ended = once(server, 'close').then(() => said);
  return await Promise.race([ready.then(() => null), ended]);
}
