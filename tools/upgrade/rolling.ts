/**
 * Restarts three nodes one at a time in other versions or with other stores, under load from the clients of a release
 * and of the current code. The clients' histories are checked as in `npm run chaos`.
 * plans.ts lists the sequences of restarts.
 */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { NodeFacts } from '../../src/client/admin/cluster-status.ts';
import { type Check, expectNone, expectNoneAmong } from '../chaos/check.ts';
import { LEASE_MS } from '../chaos/client.ts';
import { createUsers } from '../chaos/deployment.ts';
import { judgeHistories } from '../chaos/judging.ts';
import type { Load, LoadEnd } from '../chaos/load.ts';
import { judgeLocks, lockFailures, readLast } from '../chaos/locks/judging.ts';
import { Programs } from '../chaos/locks/programs.ts';
import { loadFailures, requestsOf } from '../chaos/report.ts';
import { PARTITIONS, type Say, Scene } from '../chaos/scene.ts';
import { nodeEntry } from '../cluster/checkout.ts';
import type { ClusterNode, LaunchOptions } from '../cluster/cluster-node.ts';
import { type StoreSetup, TestStore } from '../cluster/store.ts';
import { rounded } from '../figures.ts';
import { poll } from '../until.ts';
import { runCommands } from './commands.ts';
import { createPreservedState } from './preserved-state.ts';
import { present, type Version } from './versions.ts';

const HOT_KEYS = 2;
const LOCK_LOOPS = 3;
/** The current client's workload. That of the released client uses the key indexes below `firstKey`. */
const WORKLOAD = { keys: 128, loops: 200, firstKey: 100_000 } as const;
const WAIT = { timeoutMs: 180_000, intervalMs: 100 } as const;
const END_MS_MAX = 60_000;
const LOAD_BEFORE_KILL_MS = 1000;

export interface RollingOptions {
  /** An existing folder for logs, state directories and histories. A cluster on tmpfs does not switch its store. */
  readonly folder: string;
  readonly port: number;
  /** The time between restarting one node and restarting the next. */
  readonly dwellMs: number;
  /** The operations per second of each version's clients. */
  readonly rate: number;
  /** The size of additional keys, which are written before the first restart and read at the end. */
  readonly bulkBytes: number;
  readonly seed: number;
  readonly say: Say;
}

/** A cluster, and what an operator does with it. */
export interface Plan {
  /** The version that bootstraps the cluster. */
  readonly from: Version['name'];
  /** The store that the nodes name with `--store` from the start. They never get `--store-mode`. */
  readonly store?: StoreSetup['store'];
  /** If true, the cluster ends in `through` mode, and all its nodes are then killed under load. */
  readonly endsDurable: boolean;
  /** The size of the keys that the plan needs in addition to those of the options. */
  readonly bulkBytes?: number;
  /** If true, the plan mounts file systems, so the process needs a private mount namespace. */
  readonly mounts?: boolean;
  /** If true, the released `keyval` command runs throughout, which takes much CPU time. */
  readonly runsCommands?: boolean;
  /** @throws Error if the cluster does not reach a state that the plan expects */
  play(operator: Operator): Promise<void>;
}

type NodeStatus = NodeFacts & { readonly endpoint: string };

export interface Restart extends Pick<LaunchOptions, 'args' | 'env'> {
  /** Runs while the node is stopped. */
  readonly whileStopped?: (node: ClusterNode) => void;
}

/** Restarts and observes the nodes for a plan. */
export class Operator {
  /** Holds what a plan needs until the nodes have ended. */
  readonly resources: AsyncDisposableStack;
  readonly released: Version;
  readonly options: RollingOptions;
  readonly #scene: Scene;
  readonly #args = new Map<ClusterNode, readonly string[]>();

  constructor(scene: Scene, released: Version, options: RollingOptions, resources: AsyncDisposableStack) {
    this.#scene = scene;
    this.released = released;
    this.options = options;
    this.resources = resources;
  }

  get nodes(): readonly ClusterNode[] {
    return this.#scene.cluster.nodes;
  }

  async restartAll(version: Version, restart: Restart = {}): Promise<void> {
    for (const node of this.nodes) await this.restart(node, version, restart);
  }

  /** Stops a node gracefully, starts it in `version`, and waits until all replicas are in sync. */
  async restart(node: ClusterNode, version: Version, { whileStopped, ...launch }: Restart = {}): Promise<void> {
    await delay(this.options.dwellMs);
    const { code } = await node.signal('SIGTERM');
    if (code !== 0) throw new Error(`${await node.untilExit()}, expected code 0\n${node.logTail()}`);
    whileStopped?.(node);
    this.#args.set(node, launch.args ?? []);
    node.launch({ ...launch, entry: nodeEntry(version.root) });
    const blocker = await this.#scene.untilRecovered(node, WAIT.timeoutMs, WAIT.timeoutMs);
    if (blocker !== null) throw new Error(`the ${version.name} version did not recover: ${blocker}\n${node.logTail()}`);
    this.options.say(`${node.address} runs the ${version.name} version`);
  }

  /** Waits until every node reports this cluster version. @throws Error if that takes too long */
  async untilVersion(expected: number): Promise<void> {
    const read = async (): Promise<unknown[]> =>
      (await this.#scene.client.admin().views()).map((view) => 'answer' in view && view.answer.cluster?.clusterVersion);
    const isReached = (versions: unknown[]): boolean => versions.every((version) => version === expected);
    const versions = await poll(read, isReached, WAIT);
    if (!isReached(versions)) throw new Error(`the cluster versions are ${versions.join(', ')}, expected ${expected}`);
  }

  /** Waits until the status of every node meets the condition. @throws Error with the statuses if that takes too long */
  async until(goal: string, condition: (status: NodeStatus, node: ClusterNode) => boolean): Promise<void> {
    const startMs = performance.now();
    const read = async (): Promise<NodeStatus[]> =>
      (await this.#scene.client.status()).nodes.filter((status) => status.state === 'up');
    const isReached = (statuses: NodeStatus[]): boolean =>
      this.nodes.every((node) =>
        statuses.some((status) => status.endpoint === node.address && condition(status, node)),
      );
    const statuses = await poll(read, (statuses) => isReached(statuses) || this.nodes.some(({ isUp }) => !isUp), WAIT);
    for (const node of this.nodes) if (!node.isUp) throw new Error(`${await node.untilExit()}\n${node.logTail()}`);
    const found = statuses.map(({ endpoint, store, notDurableBecause }) => ({ endpoint, store, notDurableBecause }));
    if (!isReached(statuses)) throw new Error(`timed out waiting until ${goal}: ${JSON.stringify(found)}`);
    this.options.say(`after ${((performance.now() - startMs) / 1000).toFixed(1)} s, ${goal}`);
    for (const reason of new Set(found.flatMap(({ notDurableBecause }) => notDurableBecause ?? [])))
      this.options.say(`the status says: ${reason}`);
  }

  /** Starts all nodes again after a kill, with their latest options. */
  async startAll(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.start({ args: this.#args.get(node) ?? [] }, WAIT.timeoutMs)));
  }
}

/** Plays a plan, and returns its checks. @throws Error if a node does not stop or recover, or if the plan fails */
export async function playPlan(plan: Plan, released: Version, options: RollingOptions): Promise<Check[]> {
  const { folder, port, rate, seed, say } = options;
  say(`starting 3 ${plan.from} nodes`);
  const { nodeArgs: access, customer: login } = await createUsers(folder, '*');
  await using resources = new AsyncDisposableStack();
  const store = plan.store && resources.use(await TestStore.prepare({ store: plan.store, mode: 'through' }));
  const ownArgs = store && ((directory: string): string[] => ['--store', store.urlOf(directory)]);
  const task = { ...WORKLOAD, rate, seed, login };
  const entry = nodeEntry((plan.from === 'released' ? released : present).root);
  // After a kill of all nodes, the cluster waits for the longest lease before it grants locks.
  const nodeArgs = [...access, '--max-lease', `${LEASE_MS}ms`];
  const nodes = { nodes: 3, programs: 3, port, folder, entry, ownArgs, nodeArgs };
  await using scene = await Scene.start({ ...nodes, ...task, history: join(folder, 'present') });
  const { endpoints } = scene;
  const [host = '', ...hosts] = scene.programHosts;
  const bulkBytes = options.bulkBytes + (plan.bulkBytes ?? 0);
  await using preserved = await createPreservedState([released, present], endpoints, { login, bulkBytes });
  const { Load }: typeof import('../chaos/load.ts') = await import(join(released.root, 'tools', 'chaos', 'load.ts'));
  const releasedTask = { ...task, firstKey: 0, endpoints, hosts: [host], history: join(folder, 'released') };
  await using releasedLoad = await Load.start(releasedTask, PARTITIONS);
  await using programs = await Programs.start({
    endpoints,
    hosts,
    entries: [released, present].map(({ root }) => join(root, 'tools', 'chaos', 'locks', 'program.ts')),
    folder: join(folder, 'programs'),
    loops: LOCK_LOOPS,
    hotKeys: HOT_KEYS,
    seed,
    originNs: `${process.hrtime.bigint()}`,
    login,
  });
  const loads = [releasedLoad, scene.load];
  await Promise.all(loads.map((load) => load.begin()));

  const operator = new Operator(scene, released, options, resources);
  let isPlaying = true;
  const play = async (): Promise<void> => {
    await plan.play(operator);
    if (plan.endsDurable)
      await operator.until('every node is in through mode', ({ store }) => store?.mode === 'through');
  };
  const repeatCommands = async (): Promise<Check> => {
    const variables = { KEYVAL_ENDPOINTS: endpoints.join(), KEYVAL_SECRET_FILE: join(folder, 'secret') };
    const results = [];
    while (isPlaying) results.push(...(await runCommands(released, variables)));
    const failures = results.flatMap(({ failures }) => failures);
    return expectNone(`${results.length} runs of the released keyval command: none failed`, failures);
  };
  const [, ...commands] = await Promise.all([
    play().finally(() => (isPlaying = false)),
    ...(plan.runsCommands ? [repeatCommands()] : []),
  ]);

  const complaints = await programs.end(END_MS_MAX);
  const ends = await Promise.all(loads.map(pause));
  say('judging what the clients saw');
  const last = await readLast(scene.client, HOT_KEYS);
  const locks = await judgeLocks(programs.journals, last, join(folder, 'locks.ndjson'));
  const granted = [...locks.grants.values()].flat().length;
  return [
    await preserved.checkLocks(),
    expectNoFailedRequest(ends),
    await expectLinearizable('all histories are linearizable, and nothing acknowledged is lost', ends),
    expectNoneAmong(granted, `${rounded(granted)} locks were granted, none twice`, lockFailures(locks)),
    ...commands,
    ...(plan.endsDurable ? [await killUnderLoad(operator, loads)] : []),
    await preserved.checkKeys(),
    expectNone('no complaint of a node or a program', [...complaints, ...scene.cluster.complaints]),
  ];
}

type Paused = Omit<LoadEnd, 'seconds'>;

/** Stops a workload so that it can start again, and returns its results, including those of the last requests. */
async function pause(load: Load): Promise<Paused> {
  const recorded = await load.rest();
  return { ...recorded, errors: (await load.figures()).errors, totals: load.sightings.totals };
}

/** Kills all nodes while the clients write, starts them again, and checks the clients' histories. */
async function killUnderLoad(operator: Operator, loads: readonly Load[]): Promise<Check> {
  const succeeded = (): number => loads.reduce((sum, { sightings }) => sum + sightings.totals.succeeded, 0);
  const before = succeeded();
  await Promise.all(loads.map((load) => load.begin()));
  do await delay(LOAD_BEFORE_KILL_MS);
  while (succeeded() === before);
  operator.options.say('killing all nodes');
  await Promise.all(operator.nodes.map((node) => node.kill()));
  const what = `a kill of all nodes after ${rounded(succeeded() - before)} more requests loses nothing`;
  const [ends] = await Promise.all([Promise.all(loads.map(pause)), operator.startAll()]);
  return await expectLinearizable(what, ends);
}

function expectNoFailedRequest(ends: readonly Paused[]): Check {
  const requests = ends.map((end) => requestsOf({ ...end, seconds: 0 }));
  return expectNoneAmong(
    Math.min(...requests),
    `${requests.map((count) => rounded(count)).join(' and ')} requests of released and present clients: none failed`,
    ends.flatMap(({ errors }) => errors.map(({ code, count, message }) => `${count} × ${code}: ${message}`)),
  );
}

async function expectLinearizable(what: string, ends: readonly Paused[]): Promise<Check> {
  const judgements = await judgeHistories(ends.flatMap(({ histories }) => histories));
  return expectNone(what, loadFailures({ unread: ends.reduce((sum, end) => sum + end.unread, 0) }, judgements));
}
