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
import { type Hosts, hostsOf } from './hosts.ts';
import { Load } from './load.ts';
import type { ChaosOptions } from './options.ts';
import type { RelayNetwork } from './relay.ts';
import { obstacleIn, viewsOf, type WhoIsWho, whoIsWho } from './who-is-who.ts';

/** Few enough that the load visits each several times in the time that a failover takes. */
export const PARTITIONS = 64;

/** Clients of the load, each with an address and a session of its own. */
const CLIENTS = 4;
const START_MS_MAX = 60_000;
const TELL_MS = 10_000;

export type Say = (text: string) => void;

/** What every scenario is given. */
export interface Course {
  readonly options: ChaosOptions;
  /** Of this run: logs, state directories, histories. */
  readonly folder: string;
  readonly say: Say;
  /** Ends the run early; what there is so far is reported. */
  readonly stop: AbortSignal;
}

export interface SceneOptions extends Pick<ChaosOptions, 'nodes' | 'port' | 'rate' | 'keys' | 'loops' | 'seed'> {
  readonly folder: string;
  /** Machines that will be lost: each may need two new ones. */
  readonly losses?: number;
  readonly nodeArgs?: readonly string[];
  /** No locks of a former cluster are waited for. */
  readonly isNew?: boolean;
  /** Programs of the scenario's own, each with an address to call from. */
  readonly programs?: number;
  /** The relays can tamper with frames. */
  readonly tampers?: boolean;
  /** The histories' name, without the number; null: in the folder. */
  readonly history?: string | null;
  /** See NodeSettings and LoadTask. */
  readonly entry?: string;
  readonly ownArgs?: ((directory: string) => readonly string[]) | undefined;
  readonly firstKey?: number;
  /** The credentials of the control client and the workload, if the nodes require any. */
  readonly login?: Login | undefined;
}

/** All of the scene ends with `play`, however that ends. */
export async function withScene<T>(
  { options, folder, say }: Course,
  play: (scene: Scene) => Promise<T>,
  choices: Partial<SceneOptions> = {},
): Promise<T> {
  say('starting the nodes');
  await using scene = await Scene.start({ ...options, folder, ...choices });
  return await play(scene);
}

export class Scene implements AsyncDisposable {
  readonly hosts: Hosts;
  readonly relays: Thread<RelayNetwork>['calls'];
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly load: Load;
  readonly #started: AsyncDisposableStack;

  /** Resolves when all nodes serve and the clients are connected. @throws Error saying what does not start */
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
    const args = ['--partitions', `${PARTITIONS}`, '--log-level', 'info', ...nodeArgs];
    const settings = { folder: join(folder, 'nodes'), args, ownArgs, hasState: true, isNew, entry };
    const cluster = started.use(await ProcessCluster.start({ addresses: hosts.nodes, ...settings }));
    const client = started.use(await connectFrom(hosts.tool, endpoints, 'chaos', { login: options.login }));
    const task = { ...options, endpoints, hosts: hosts.clients.slice(0, CLIENTS) };
    const load = started.use(await Load.start({ ...task, history: history ?? join(folder, 'history') }, PARTITIONS));
    const parts = { hosts, relays: relays.calls, cluster, client, load };
    const scene = new Scene(parts, started.move());
    const obstacle = await scene.untilHealthy(START_MS_MAX);
    if (obstacle === null) return scene;
    await scene[Symbol.asyncDispose]();
    throw new Error(`the cluster does not get whole: ${obstacle}`);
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

  /** What clients know the nodes by. */
  get endpoints(): readonly string[] {
    return this.hosts.nodes.map(({ address }) => address);
  }

  /** Where programs of the scenario's own call from: they are clients like those of the load. */
  get programHosts(): readonly string[] {
    return this.hosts.clients.slice(CLIENTS);
  }

  whoIsWho(): Promise<WhoIsWho> {
    return whoIsWho(this.client);
  }

  /** Returns null as soon as all replicas are in sync, or the blocking reason after `timeoutMs`. */
  untilHealthy(timeoutMs: number): Promise<string | null> {
    const read = async (): Promise<string | null> => obstacleIn(await viewsOf(this.client), this.cluster.nodes.length);
    return poll(read, (blocker) => blocker === null, { timeoutMs, intervalMs: 200 });
  }

  /** Like `untilHealthy`, but first waits until a node that was just launched is ready. */
  async untilRecovered(node: ClusterNode, timeoutMs: number): Promise<string | null> {
    return (await node.untilReady()) ?? (await this.untilHealthy(timeoutMs));
  }

  /** Waits until each of the partitions has answered a request sent after the mark, but not for ever. */
  async untilSeen(partitions: readonly number[], waitMs: number): Promise<void> {
    const hasReplied = (partition: number): boolean => this.load.sightings.firstSuccessNs(partition) !== null;
    await poll(() => partitions.every(hasReplied), Boolean, { timeoutMs: waitMs, intervalMs: 50 });
  }

  /** A line every ten seconds, so that a long run can be followed. `doing` says how far the scenario is. */
  tellProgress(say: Say, doing: () => string): Disposable {
    const startMs = performance.now();
    let before = 0;
    return setInterval(() => {
      const { succeeded, refused, unknown } = this.load.sightings.totals;
      const all = succeeded + refused + unknown;
      const seconds = Math.round((performance.now() - startMs) / 1000);
      const rate = ((all - before) / TELL_MS) * 1000;
      before = all;
      const requests = `${rounded(rate)} requests/s, ${rounded(refused)} refused, ${percent(unknown, all)} unknown`;
      say(`${seconds} s: ${doing()}; ${requests}; ${this.cluster.up.length} of ${this.cluster.nodes.length} nodes up`);
    }, TELL_MS);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#started.disposeAsync();
  }
}
