/** Starts the systems that the table compares. Each starts when a row first needs it, and then serves all later rows. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type { Etcd3 } from 'etcd3';
import type { Client, ConnectOptions } from '../../../src/client.ts';
import { Certificates } from '../../certificates.ts';
import { Child } from '../../child.ts';
import { builtEntry } from '../../cluster/checkout.ts';
import { EtcdCluster } from '../../etcd.ts';
import { RedisServer } from '../../redis.ts';
import { until } from '../../until.ts';
import type { DataSet } from '../store/data-set.ts';
import { type Configuration, KeyvalCluster } from '../store/systems.ts';

const TIMEOUT_MS = 60_000;
const REDIS_REPLICAS = 2;

/** The default store, spelled out so that a release with other defaults is equally durable. */
export const DEFAULT_STORE: Configuration = { store: 'through', mergeBySize: true };

export interface Settings {
  /** Whether keyval has its default store, and Redis syncs its log before each reply. */
  readonly hasStore: boolean;
  /** The keys of the rows that move or list an entire data set. */
  readonly data: DataSet;
  /** A temporary folder for the files of all systems. */
  readonly folder: string;
  readonly port: number;
}

/** A running system, as one row sees it. */
export interface System extends Settings {
  /** The server processes, whose CPU time is measured. */
  readonly pids: readonly number[];
  /** The addresses, as `host:port`, that accept both reads and writes. */
  readonly endpoints: readonly string[];
  /** Closes the row's clients when the row ends. */
  readonly stack: AsyncDisposableStack;
}

export interface Etcd extends System {
  readonly client: Etcd3;
}

/** A cluster with the client and the programs of the checkout that it runs. */
export interface Keyval extends System {
  readonly checkout: string;
  readonly kv: Client;
  /** Connects another client, which is closed when the row ends. */
  connect(options?: ConnectOptions, urls?: readonly string[]): Promise<Client>;
  /** Imports a file of the build, such as `adapters/keyv.js`. */
  load<Module>(file: string): Promise<Module>;
  /** Runs a `keyval` command against the cluster. */
  command(name: string, ...args: string[]): Promise<void>;
}

/** Runs a program to its end. Rejects if it fails. */
export async function runProgram(program: string, args: readonly string[], env?: NodeJS.ProcessEnv): Promise<void> {
  await promisify(execFile)(program, args, { env });
}

export class Systems implements AsyncDisposable {
  readonly #settings: Settings;
  readonly #servers: AsyncDisposableStack = new AsyncDisposableStack();
  readonly #started: Map<string, Promise<unknown>> = new Map();

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  /** Returns three nodes of a built checkout. */
  async keyval(stack: AsyncDisposableStack, checkout: string, hasTls = false): Promise<Keyval> {
    const { hasStore, folder, port } = this.#settings;
    const tls = hasTls ? await this.#once('certificates', async () => new Certificates()) : null;
    const { pids, endpoints } = await this.#once(`${checkout}, TLS: ${hasTls}`, () => {
      const store: Configuration = hasStore ? DEFAULT_STORE : { store: 'none' };
      return KeyvalCluster.open({
        ...store,
        nodes: 3,
        folder,
        port,
        entry: builtEntry(checkout),
        args: tls?.args ?? [],
      });
    });
    const load: Keyval['load'] = (file) => import(pathToFileURL(join(checkout, '.dist', file)).href);
    const library = await load<typeof import('../../../src/client.ts')>('client.js');
    const defaults = {
      timeoutMs: TIMEOUT_MS,
      connectTimeoutMs: TIMEOUT_MS,
      ...(tls && { tls: { caFile: tls.options.tlsCa } }),
    };
    const connect: Keyval['connect'] = async (options, urls = endpoints) =>
      stack.use(await library.connect([...urls], { ...defaults, ...options }));
    const command: Keyval['command'] = (name, ...args) => {
      const common = ['--endpoints', endpoints.join(), '--timeout', `${TIMEOUT_MS}ms`];
      return runProgram(process.execPath, [join(checkout, '.dist/cli/keyval.js'), name, ...common, ...args]);
    };
    return { ...this.#settings, pids, endpoints, stack, checkout, kv: await connect(), connect, load, command };
  }

  /** Returns a Redis primary with two replicas. */
  async redis(stack: AsyncDisposableStack): Promise<System> {
    const { hasStore } = this.#settings;
    const args = [
      '--appendonly',
      hasStore ? 'yes' : 'no',
      '--appendfsync',
      'always',
      '--repl-diskless-sync-delay',
      '0',
    ];
    const primary = await this.#once('Redis', () => RedisServer.start(args));
    const pids = [primary.pid];
    while (pids.length <= REDIS_REPLICAS) {
      const start = (): Promise<RedisServer> =>
        RedisServer.start([...args, '--replicaof', '127.0.0.1', `${primary.port}`]);
      pids.push((await this.#once(`Redis replica ${pids.length}`, start)).pid);
    }
    await until(async () => (await primary.client.wait(REDIS_REPLICAS, 100)) === REDIS_REPLICAS, {
      goal: "Redis's replicas are online",
    });
    return { ...this.#settings, pids, endpoints: [`127.0.0.1:${primary.port}`], stack };
  }

  /** Returns three members of etcd. */
  async etcd(stack: AsyncDisposableStack): Promise<Etcd> {
    const { pids, leaderUrl, client } = await this.#once('etcd', () => EtcdCluster.start(this.#settings.folder));
    return { ...this.#settings, pids, endpoints: [new URL(leaderUrl).host], stack, client };
  }

  /** Returns one `node:http` server that has its values in a `Map`. */
  async bareHttp(stack: AsyncDisposableStack): Promise<System> {
    const server = await this.#once('HTTP', async () => new Child(new URL('../baseline-servers.ts', import.meta.url)));
    const endpoints = [`127.0.0.1:${await server.ask<number>('http')}`];
    return { ...this.#settings, pids: [await server.ask<number>('pid')], endpoints, stack };
  }

  /** Returns a system without servers, for a job that only runs a program. */
  async none(stack: AsyncDisposableStack): Promise<System> {
    return { ...this.#settings, pids: [], endpoints: [], stack };
  }

  /** Returns what `start` returned for the first call with this name. */
  #once<T extends AsyncDisposable | Disposable>(name: string, start: () => Promise<T>): Promise<T> {
    const started = this.#started.get(name) ?? start().then((server) => this.#servers.use(server));
    this.#started.set(name, started);
    return started as Promise<T>;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#servers.disposeAsync();
  }
}
