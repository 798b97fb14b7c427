/**
 * Starts a temporary local cluster for benchmarks and other tools. The nodes use free ports, persist nothing, and are
 * stopped on disposal.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { nextFreePort, planAddresses } from '../cluster/addresses.ts';
import { usage } from '../options.ts';
import { LocalCluster } from './local-cluster.ts';

const STOP_GRACE_MS = 5000;
export const root: string = fileURLToPath(new URL('../..', import.meta.url));

export interface ServingOptions {
  /** From which port on a free one is looked for. */
  readonly port: number;
  readonly nodes?: number;
  /** The version to run. */
  readonly checkout?: string;
  /** Options of each node, and of its Node.js. */
  readonly args?: readonly string[];
  readonly execArgv?: readonly string[];
}

export class ServingCluster implements AsyncDisposable {
  readonly endpoints: readonly string[];
  readonly nodes: LocalCluster['nodes'];
  readonly #cluster: LocalCluster;
  readonly #logFolder: string;
  readonly #casualty: Promise<never>;

  /** Builds the checkout if necessary, because users run the build, and resolves when all nodes serve. */
  static async start({
    port,
    nodes = 3,
    checkout = root,
    args = [],
    execArgv = [],
  }: ServingOptions): Promise<ServingCluster> {
    await promisify(execFile)(process.execPath, [resolve(checkout, 'tools', 'build.ts')]);
    const free = await nextFreePort(nodes, port - 1);
    if (free === null) throw usage(`no free port found at or above ${port}; choose another with --port`);
    const { addresses } = await planAddresses(nodes, free);
    const logFolder = mkdtempSync(join(tmpdir(), 'keyval-nodes-'));
    const entry = resolve(checkout, '.dist', 'cli', 'keyval-node.js');
    const cluster = new ServingCluster(new LocalCluster({ entry, addresses, logFolder, args, execArgv }), logFolder);
    try {
      await cluster.whileServing(cluster.#cluster.ready);
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  private constructor(cluster: LocalCluster, logFolder: string) {
    this.#cluster = cluster;
    this.#logFolder = logFolder;
    this.nodes = cluster.nodes;
    this.endpoints = cluster.nodes.map(({ address }) => address);
    this.#casualty = cluster.firstEnd.then(({ node, end }) => {
      const why = end.failure === null ? `code ${end.code}, signal ${end.signal}` : end.failure.message;
      throw new Error(`node ${node.address} exited: ${why}\n${node.logTail()}`);
    });
    this.#casualty.catch(() => undefined); // also when nobody waits for anything
  }

  /** What `work` gives; rejects when a node ends before. */
  whileServing<T>(work: Promise<T>): Promise<T> {
    return Promise.race([work, this.#casualty]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cluster.stop(STOP_GRACE_MS);
    rmSync(this.#logFolder, { recursive: true, force: true });
  }
}
