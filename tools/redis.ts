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
import { Redis } from 'ioredis';
import { referenceRedis } from './redis-program.ts';
import { reservePort } from './reserve-port.ts';

const HOST = '127.0.0.1';

/** The part of the redlock package that the benchmarks use. */
export const Redlock: new (
  clients: readonly Redis[],
  options?: Readonly<Record<string, number>>,
) => { lock(key: string, ttlMs: number): Promise<{ unlock(): Promise<void> }> } = createRequire(import.meta.url)(
  'redlock',
);

export function isRedisInstalled(): boolean {
  return spawnSync('redis-server', ['--version']).status === 0;
}

export class RedisServer implements AsyncDisposable {
  readonly port: number;
  /** A client that pipelines the requests of one event-loop turn. */
  readonly client: Redis;
  readonly #process: ChildProcess;
  /** Each server needs its own directory, because a replica writes a dump file that any other server would load. */
  readonly #folder: string;
  readonly #kill = (): void => {
    this.#process.kill('SIGKILL');
    rmSync(this.#folder, { recursive: true, force: true });
  };

  /**
   * Resolves when the server accepts requests, which is after it has loaded any dump in its `--dir`. It is
   * Redis 7.2 if that is installed.
   * @param args Additional options for `redis-server`.
   */
  static async start(args: readonly string[] = []): Promise<RedisServer> {
    const port = await reservePort();
    const all = ['--port', `${port}`, '--bind', HOST, '--save', '', '--appendonly', 'no', ...args];
    const folder = mkdtempSync(join(tmpdir(), 'keyval-redis-'));
    const server = spawn(referenceRedis() ?? 'redis-server', all, {
      cwd: folder,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const output = await untilReady(server);
    if (output === null) return new RedisServer(server, port, folder);
    rmSync(folder, { recursive: true });
    throw new Error(`redis-server exited:\n${output}`);
  }

  private constructor(server: ChildProcess, port: number, folder: string) {
    this.#process = server;
    this.#folder = folder;
    this.port = port;
    process.once('exit', this.#kill);
    this.client = new Redis({ host: HOST, port, enableAutoPipelining: true });
  }

  get pid(): number {
    return this.#process.pid as number;
  }

  /** Returns a numeric field of the `INFO` command. */
  async infoField(section: string, name: string): Promise<number> {
    return Number(new RegExp(`^${name}:([\\d.]+)`, 'm').exec(await this.client.info(section))?.[1]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.disconnect();
    const ended = once(this.#process, 'exit');
    this.#kill();
    await ended;
    process.off('exit', this.#kill);
  }
}

/** Returns null once the server is ready, or its output if it exits first. Keeps reading, so the pipe never fills. */
async function untilReady(server: ChildProcess): Promise<string | null> {
  let output = '';
  const ready = new Promise<void>((resolve) => {
    server.stdout?.on('data', (chunk) => {
      output += chunk;
      if (output.includes('eady to accept connections')) resolve();
    });
  });
  const ended = once(server, 'close').then(() => output);
  return await Promise.race([ready.then(() => null), ended]);
}
