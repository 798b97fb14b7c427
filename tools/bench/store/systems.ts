/** Starts and fills the systems that the store benchmark compares. keyval runs from its build, as it does for users. */

import { execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdtempSync, openSync, rmSync } from 'node:fs';
import { open as openFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Client } from '../../../src/client.ts';
import { freeAddresses } from '../../cluster/addresses.ts';
import { builtEntry, root } from '../../cluster/checkout.ts';
import { type ClusterOptions, ProcessCluster } from '../../cluster/cluster.ts';
import { type ChangeLogState, TestStore } from '../../cluster/store.ts';
import { ETCD_BATCH_OPERATIONS, type EtcdCluster } from '../../etcd.ts';
import type { Step } from '../../load.ts';
import { usage } from '../../options.ts';
import { untilIdle } from '../../proc.ts';
import type { RedisServer } from '../../redis.ts';
import type { Settings } from './comparison.ts';
import { type DataSet, valueFor } from './data-set.ts';
import { onRandomKey } from './puts.ts';

/** The sizes of the files `lock-reserve-*` in a state directory. */
const RESERVE_MIB = { 1: 1, 2: 1, 3: 1, 4: 1, rescue: 64 };
const STOP_GRACE_MS = 120_000;
const REQUEST_TIMEOUT_MS = 300_000;

/** Builds keyval, and returns a new folder inside `parentFolder` that is deleted when the process exits. */
export function prepareRun(parentFolder: string): string {
  if (process.platform !== 'linux') throw usage('this benchmark reads CPU times from /proc, so it needs Linux');
  if (!existsSync(parentFolder)) throw usage(`--folder must be an existing directory, got '${parentFolder}'`);
  execFileSync(process.execPath, [join(root, 'tools', 'build.ts')], { stdio: ['ignore', 'ignore', 'inherit'] });
  const folder = mkdtempSync(join(parentFolder, 'keyval-bench-'));
  process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  // Node.js's compile cache is enabled, as it is for the commands of an installed keyval package.
  process.env.NODE_COMPILE_CACHE ??= join(folder, 'compile-cache');
  // A signal is turned into a normal exit, so that the exit handlers stop Redis and etcd and delete the files.
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
  return folder;
}

export interface KeyvalOptions {
  readonly nodes: number;
  /** Whether the nodes write to their store after acknowledging a write (`behind`), before it (`through`), or not at all. */
  readonly store: 'none' | 'behind' | 'through';
  /** The parent folder of the cluster's temporary folder. */
  readonly folder: string;
  /** The port for the nodes. If it is in use, the next free port is chosen. */
  readonly port: number;
  /** The default is SQLite. */
  readonly database?: 'sqlite' | 'postgres';
  /** Command-line options for the Node.js executable that runs each keyval node. */
  readonly execArgv?: readonly string[];
  /** More options for every node. */
  readonly args?: readonly string[];
  readonly mergeBySize?: boolean;
  /** The node program. The default is this checkout's build. */
  readonly entry?: string;
}

export type Configuration = Omit<KeyvalOptions, 'nodes' | 'folder' | 'port'>;

export const RECOMMENDED: Configuration = { store: 'behind', mergeBySize: true };

/** A cluster that runs the compiled code, with the operations that the store benchmarks need. */
export class KeyvalCluster extends ProcessCluster {
  readonly #store: TestStore;
  #mergeBySize = false;

  /** Resolves when all nodes are ready. */
  static async open(options: KeyvalOptions): Promise<KeyvalCluster> {
    const { nodes, store, folder, port, database = 'sqlite', execArgv = [], mergeBySize = false } = options;
    const hasState = store !== 'none';
    const prepared = await TestStore.prepare(
      hasState ? { store: database, mode: store, mergeBySize } : { store, mode: 'behind' },
      {
        syncs: true,
      },
    );
    const cluster = new KeyvalCluster(prepared, {
      addresses: await freeAddresses(nodes, port),
      folder: mkdtempSync(join(folder, 'keyval-')),
      entry: options.entry ?? builtEntry(),
      args: options.args ?? [],
      ownArgs: prepared.argsOf,
      execArgv,
      hasState,
      isNew: !hasState,
    });
    cluster.#mergeBySize = mergeBySize;
    await cluster.start();
    // A new node would fill its disk reserve during its first five minutes, which would count as the cost of requests.
    for (const { directory } of hasState ? cluster.nodes : []) {
      for (const [name, mib] of Object.entries(RESERVE_MIB)) {
        await using reserve = await openFile(join(directory, `lock-reserve-${name}`), 'a', 0o600);
        await reserve.truncate(mib * 1024 * 1024);
      }
    }
    return cluster;
  }

  private constructor(store: TestStore, options: ClusterOptions) {
    super(options);
    this.#store = store;
  }

  get pids(): number[] {
    return this.nodes.map(({ pid }) => pid);
  }

  changeLogs(): (ChangeLogState | null)[] {
    return this.#store.changeLogs(this);
  }

  logBytes(): number {
    return this.changeLogs()
      .flatMap((log) => log?.sizes ?? [])
      .reduce((sum, bytes) => sum + bytes, 0);
  }

  override stop(): Promise<void> {
    return super.stop(STOP_GRACE_MS);
  }

  override connect(): Promise<Client> {
    return super.connect({ timeoutMs: REQUEST_TIMEOUT_MS });
  }

  /** Runs a `keyval` command against the cluster. Rejects if the command fails. */
  async command(...args: string[]): Promise<void> {
    const all = [join(root, '.dist', 'cli', 'keyval.js'), ...args, '--endpoints', this.endpoints.join(',')];
    await promisify(execFile)(process.execPath, all);
  }

  /** Imports the data set, and resolves when the nodes have stored it. */
  async fill(data: DataSet): Promise<void> {
    await this.command('import', data.ndjsonFile());
    await this.untilStored();
  }

  /** Resolves when the nodes are idle and have written all changes to their durable stores. */
  async untilStored(): Promise<void> {
    await using client = await this.connect();
    do await untilIdle(this.pids);
    while (
      (!this.#mergeBySize && this.#store.hasChangeLog(this)) ||
      (await client.status()).nodes.some((node) => node.state !== 'up' || node.store?.lagMs || node.store?.backupLagMs)
    );
  }

  /** Throws unless the cluster has exactly as many keys as the data set, and a sample has the right values. */
  async verify(data: DataSet): Promise<void> {
    await using client = await this.connect();
    await data.verifySample((key) => client.get(key));
    let count = 0;
    for await (const _ of client.scan({ values: false, pageSize: 10_000 })) count += 1;
    data.verifyCount('keyval', count);
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    await this.#store[Symbol.asyncDispose]();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** A three-node cluster that is loaded with the benchmark's keys, and a client connected to it. */
export interface FilledCluster {
  readonly cluster: KeyvalCluster;
  readonly client: Client;
  readonly size: number;
  /** Overwrites a random key. */
  readonly put: Step;
}

export async function openFilled(
  stack: AsyncDisposableStack,
  { data, folder, port }: Settings,
  configuration: Configuration,
): Promise<FilledCluster> {
  const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, folder, port, ...configuration }));
  await cluster.fill(data);
  const client = stack.use(await cluster.connect());
  return { cluster, client, size: data.size, put: onRandomKey(data, (key, value) => client.put(key, value)) };
}

/** Loads the data set with `redis-cli --pipe`. */
export async function fillRedis(server: RedisServer, data: DataSet): Promise<void> {
  const input = openSync(data.redisCommandsFile(), 'r');
  const child = spawn('redis-cli', ['-p', `${server.port}`, '--pipe'], { stdio: [input, 'ignore', 'inherit'] });
  closeSync(input);
  const [code] = await once(child, 'exit');
  if (code !== 0) throw new Error(`redis-cli --pipe exited with code ${code}`);
}

/** Loads the data set in large transactions. */
export async function fillEtcd(
  cluster: Pick<EtcdCluster, 'client'> & { readonly pids: readonly number[] },
  data: DataSet,
): Promise<void> {
  for (const keys of data.batches(ETCD_BATCH_OPERATIONS)) {
    const success = keys.map((key) => ({ request_put: { key: Buffer.from(key), value: Buffer.from(valueFor(key)) } }));
    await cluster.client.kv.txn({ success });
  }
  await untilIdle(cluster.pids);
}
