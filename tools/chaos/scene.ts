/**
 * Sets up the environment of a chaos scenario: the nodes behind their proxies, the workload, and a control client that
 * is exempt from faults.
 */

import { join } from 'node:path';
import type { Client } from '../../src/index.ts';
import { ProcessCluster } from '../cluster/cluster.ts';
import type { ClusterNode } from '../cluster/cluster-node.ts';
import { percent, rounded } from '../figures.ts';
import { startThread, type Thread } from '../thread.ts';
import { poll } from '../until.ts';
import { balancerOfRun, connectFrom, type Login } from './client.ts';
import { type Hosts, hostsOf, TOOL_HOST } from './hosts.ts';
import { Load } from './load.ts';
import { checkPartitions, type Partitioning } from './one-partition.ts';
import type { ChaosOptions } from './options.ts';
import type { RelayNetwork } from './relay.ts';
import { findBlocker, viewsOf } from './who-is-who.ts';

/** The number of partitions. It is low, so that each partition gets several requests even during a short failover. */
export const PARTITIONS = 64;

/** The number of workload clients. Each has its own address and session. */
const CLIENTS = 4;
const START_MS_MAX = 60_000;
const PROGRESS_MS = 10_000;

export type Say = (text: string) => void;

/** The parameters that every scenario receives. */
export interface Course {
  readonly options: ChaosOptions;
  /** The folder for this run's logs, state directories and histories. */
  readonly folder: string;
  readonly say: Say;
  /** Ends the run early. The scenario then reports the results so far. */
  readonly stop: AbortSignal;
}

export interface SceneOptions
  extends Partitioning,
    Pick<ChaosOptions, 'nodes' | 'port' | 'rate' | 'keys' | 'loops' | 'seed'> {
  readonly folder: string;
  /** The number of nodes that the scenario kills permanently. Two spare addresses are reserved for replacing each. */
  readonly losses?: number;
  readonly nodeArgs?: readonly string[];
  /** Whether the nodes run with `--new`, which lets them grant locks without waiting for earlier leases to expire. */
  readonly isNew?: boolean;
  /** The number of additional clients that the scenario starts. Each gets its own source address. */
  readonly programs?: number;
  /** Whether the TCP proxies can tamper with the frames that nodes send to each other. */
  readonly tampers?: boolean;
  /** The base name of the history files. By default, they are written to `folder`. */
  readonly history?: string | null;
  /**
   * The path of the node program. Of the next two fields, `ownArgs` returns extra command-line options for the node
   * with a given state directory (see `NodeSettings`), and `firstKey` is the index of the workload's first key (see
   * `LoadTask`).
   */
  readonly entry?: string;
  readonly ownArgs?: ((directory: string) => readonly string[]) | undefined;
  readonly firstKey?: number;
  /** The credentials of the control client and the workload, if the nodes require any. */
  readonly login?: Login | undefined;
}

/** Starts the cluster, proxies and workload of a scenario. Disposing of the result stops everything. */
export function startScene({ options, folder, say }: Course, choices: Partial<SceneOptions> = {}): Promise<Scene> {
  say('starting the nodes');
  return Scene.start({ ...options, folder, ...choices });
}

export class Scene implements AsyncDisposable {
  readonly hosts: Hosts;
  readonly relays: Thread<RelayNetwork>['calls'];
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly load: Load;
  readonly #started: AsyncDisposableStack;

  /** Resolves when all nodes serve and the clients are connected. @throws Error if a part does not start */
  static async start({ ownArgs, ...options }: SceneOptions): Promise<Scene> {
    const { folder, nodeArgs = [], isNew, programs = 0, tampers = false, entry, history } = options;
    const hosts = hostsOf(options.nodes, CLIENTS + programs, options.port, 2 * (options.losses ?? 0));
    const endpoints = hosts.nodes.map(({ address }) => address);
    await using started = new AsyncDisposableStack();
    const addresses = [...hosts.nodes, ...hosts.spares].map(({ address, listen }) => ({
      listen: address,
      target: listen,
    }));
    const balancer = balancerOfRun();
    const balancing =
      balancer === undefined ? [] : [{ listen: balancer, target: addresses.map(({ target }) => target) }];
    const relaying = { addresses: [...addresses, ...balancing], tampers };
    const relays = started.use(await startThread<RelayNetwork>(new URL('relay-thread.ts', import.meta.url), relaying));
    const partitions = options.onePartition ? 1 : PARTITIONS;
    const args = ['--partitions', `${partitions}`, '--log-level', 'info', ...nodeArgs];
    const settings = {
      folder: join(folder, 'nodes'),
      args,
      ownArgs,
      hasState: true,
      watchesMemory: true,
      isNew,
      entry,
    };
    const cluster = started.use(await ProcessCluster.start({ addresses: hosts.nodes, ...settings }));
    const client = started.use(await connectFrom(TOOL_HOST, endpoints, 'chaos', { login: options.login }));
    checkPartitions(client, options);
    const task = { ...options, endpoints, hosts: hosts.clients.slice(0, CLIENTS) };
    const load = started.use(await Load.start({ ...task, history: history ?? join(folder, 'history') }, partitions));
    const parts = { hosts, relays: relays.calls, cluster, client, load };
    const scene = new Scene(parts, started.move());
    const blocker = await scene.untilHealthy(START_MS_MAX);
    if (blocker === null) return scene;
    await scene[Symbol.asyncDispose]();
    throw new Error(`the cluster did not become healthy: ${blocker}`);
  }

  private constructor(
    parts: Pick<Scene, 'hosts' | 'relays' | 'cluster' | 'client' | 'load'>,
    started: AsyncDisposableStack,
  ) {
    this.hosts = parts.hosts;
    this.relays = parts.relays;
    this.cluster = parts.cluster;
    this.client = parts.client;
    this.load = parts.load;
    this.#started = started;
  }

  /** The addresses that clients connect to. They belong to the TCP proxies in front of the nodes. */
  get endpoints(): readonly string[] {
    return this.hosts.nodes.map(({ address }) => address);
  }

  /** The source addresses for the scenario's additional clients. */
  get programHosts(): readonly string[] {
    return this.hosts.clients.slice(CLIENTS);
  }

  /** Returns null as soon as all replicas are in sync, or the blocking reason after `timeoutMs`. */
  untilHealthy(timeoutMs: number): Promise<string | null> {
    const read = async (): Promise<string | null> => findBlocker(await viewsOf(this.client), this.cluster.nodes.length);
    return poll(read, (blocker) => blocker === null, { timeoutMs, intervalMs: 200 });
  }

  /** Like `untilHealthy`, but first waits up to `readyMs` until a node that was just launched is ready. */
  async untilRecovered(node: ClusterNode, timeoutMs: number, readyMs?: number): Promise<string | null> {
    return (await node.untilReady(readyMs)) ?? (await this.untilHealthy(timeoutMs));
  }

  /**
   * Prints a progress line every ten seconds until the result is disposed. `doing` describes the scenario's progress.
   */
  reportProgress(say: Say, doing: () => string): Disposable {
    const startMs = performance.now();
    let before = 0;
    return setInterval(() => {
      const { succeeded, refused, unknown } = this.load.sightings.totals;
      const all = succeeded + refused + unknown;
      const seconds = Math.round((performance.now() - startMs) / 1000);
      const rate = ((all - before) / PROGRESS_MS) * 1000;
      before = all;
      const requests = `${rounded(rate)} requests/s, ${rounded(refused)} refused, ${percent(unknown, all)} unknown`;
      say(`${seconds} s: ${doing()}; ${requests}; ${this.cluster.up.length} of ${this.cluster.nodes.length} nodes up`);
    }, PROGRESS_MS);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#started.disposeAsync();
  }
}
