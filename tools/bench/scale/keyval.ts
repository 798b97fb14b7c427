/** Three keyval nodes in the recommended configuration, for the scale benchmark. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { Client } from '../../../src/client.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { until } from '../../until.ts';
import { loadBetween, probeArguments } from '../loop-probe.ts';
import type { DataSet } from '../store/data-set.ts';
import { KeyvalCluster, RECOMMENDED } from '../store/systems.ts';
import { type Place, STEP_TIMEOUT_MS, type System } from './system.ts';

/** Enough keys to reach every partition. */
const PROBE_KEYS = Array.from({ length: 300 }, (_, index) => `probe/${index}`);
/** A new process loads its modules in long steps, before it has any client. */
const START_UP_MS = 500;

export class KeyvalSystem implements System {
  readonly name = 'keyval';
  readonly #cluster: KeyvalCluster;
  readonly #samples: string;
  #client: Client;

  static async open({ folder, port }: Place): Promise<KeyvalSystem> {
    const samples = mkdtempSync(join(folder, 'samples-'));
    const execArgv = probeArguments(samples);
    const cluster = await KeyvalCluster.open({ nodes: 3, ...RECOMMENDED, folder, port, execArgv });
    return new KeyvalSystem(cluster, await cluster.connect(), samples);
  }

  private constructor(cluster: KeyvalCluster, client: Client, samples: string) {
    this.#cluster = cluster;
    this.#client = client;
    this.#samples = samples;
  }

  get endpoints(): string[] {
    return this.#cluster.endpoints;
  }

  get pids(): number[] {
    return this.#cluster.up.map(({ pid }) => pid);
  }

  get(key: string): Promise<string | null> {
    return this.#client.get(key);
  }

  fill(data: DataSet): Promise<void> {
    return this.#cluster.fill(data);
  }

  async countKeys(): Promise<number> {
    let count = 0;
    for await (const _ of this.#client.scan({ prefix: 'key', values: false, pageSize: 10_000 })) count += 1;
    return count;
  }

  async countLocks(): Promise<number> {
    return (await this.#client.admin().locks({ limit: 1 })).matching;
  }

  longestStepMs(sinceMs: number): number {
    return loadBetween(this.#samples, sinceMs, Date.now(), START_UP_MS).stallCpuMs;
  }

  async failOver(): Promise<void> {
    const [partition] = await this.#client.admin().partitions();
    await (this.#cluster.nodes.find(({ address }) => address === partition?.primary) as ClusterNode).kill();
    await Promise.all(PROBE_KEYS.map((key) => this.#client.put(key, '')));
  }

  async rebuild(): Promise<void> {
    const { nodes, folder } = this.#cluster;
    const node = nodes.find(({ isUp }) => !isUp) as ClusterNode;
    for (const name of readdirSync(folder))
      if (name.startsWith(basename(node.directory)) && !name.endsWith('.log'))
        rmSync(join(folder, name), { recursive: true });
    await node.start({}, STEP_TIMEOUT_MS);
    const isInSync = async (): Promise<boolean> =>
      (await this.#client.admin().partitions()).every(({ inSync }) => inSync.length === nodes.length);
    await until(isInSync, { goal: 'all replicas are in sync', timeoutMs: STEP_TIMEOUT_MS, intervalMs: 100 });
  }

  async stop(): Promise<void> {
    await this.#cluster.untilStored();
    await this.#client.close();
    await this.#cluster.stop();
  }

  async start(): Promise<void> {
    await this.#cluster.start();
    this.#client = await this.#cluster.connect();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client.close();
    await this.#cluster[Symbol.asyncDispose]();
  }
}
