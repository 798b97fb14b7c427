/**
 * Tests a rolling upgrade of three nodes from a released version to the current one, including rollbacks, under load
 * from clients of both versions. The clients' histories are checked as in `npm run chaos`.
 */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { EXPIRE_VERSION } from '../../src/base/versions.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import { type Check, expectNone, expectNoneAmong } from '../chaos/check.ts';
import { judgeHistories } from '../chaos/judging.ts';
import type { Load, LoadEnd } from '../chaos/load.ts';
import { type JudgedLocks, judgeLocks, lockFailures, readLast } from '../chaos/locks/judging.ts';
import { Programs } from '../chaos/locks/programs.ts';
import { loadFailures, requestsOf } from '../chaos/report.ts';
import { PARTITIONS, type Say, Scene } from '../chaos/scene.ts';
import { nodeEntry } from '../cluster/checkout.ts';
import type { ClusterNode, LaunchOptions } from '../cluster/cluster-node.ts';
import { type StoreSetup, TestStore } from '../cluster/store.ts';
import { rounded } from '../figures.ts';
import { untilUpgraded, versionIn } from './cluster-version.ts';
import { unexpectedReplies } from './new-calls.ts';
import { createPreservedState } from './preserved-state.ts';
import { present, type Version } from './versions.ts';

const NODES = 3;
const HOT_KEYS = 2;
const LOCK_LOOPS = 3;
/** The current client's workload. That of the released client uses the key indexes below `firstKey`. */
export const WORKLOAD = { keys: 128, loops: 200, firstKey: 100_000 } as const;
const RECOVERY_MS_MAX = 60_000;
const STAYS_OUT_MS = 8000;
const END_MS_MAX = 60_000;

export interface RollingOptions {
  /** The folder for logs, state directories and histories. */
  readonly folder: string;
  readonly port: number;
  /** The indexes of the nodes that change their version, in order. A repeated index rolls that node back. */
  readonly order: readonly number[];
  /** The time between restarting one node in another version and restarting the next. */
  readonly dwellMs: number;
  /** The operations per second of each version's clients. */
  readonly rate: number;
  /** Whether to also attempt a rollback after the cluster version has risen, which must be rejected. */
  readonly triesTooLate: boolean;
  /** The durable store that the nodes use. By default, they have none. */
  readonly store?: StoreSetup | undefined;
  readonly seed: number;
  readonly say: Say;
}

/** Everything that the clients have recorded. */
interface Seen {
  readonly ends: readonly LoadEnd[];
  readonly locks: JudgedLocks;
  readonly checks: readonly Check[];
}

/** Runs the upgrade and returns its checks. @throws Error if a node does not start */
export async function rollingUpgrade(released: Version, options: RollingOptions): Promise<Check[]> {
  const { folder, port, rate, seed, say } = options;
  say(`starting 3 released nodes${options.store ? ` (${options.store.store}, ${options.store.mode})` : ''}`);
  const load = { ...WORKLOAD, rate, seed, history: join(folder, 'present') };
  await using store = await TestStore.prepare(options.store ?? { store: 'none', mode: 'behind' });
  const place = { nodes: NODES, programs: 3, port, folder, entry: nodeEntry(released.root), ownArgs: store.argsOf };
  await using scene = await Scene.start({ ...place, ...load });
  return judged(await upgradeAll(scene, released, options), options);
}

async function upgradeAll(scene: Scene, released: Version, options: RollingOptions): Promise<Seen> {
  const { folder, order, dwellMs, rate, triesTooLate, seed, say } = options;
  const { endpoints } = scene;
  const [host = '', ...hosts] = scene.programHosts;
  await using preserved = await createPreservedState([released, present], endpoints);
  const task = { ...WORKLOAD, firstKey: 0, endpoints, hosts: [host], rate, seed, history: join(folder, 'released') };
  await using old = await releasedLoad(released, task);
  await using programs = await Programs.start({
    endpoints,
    hosts,
    entries: [released, present].map(({ root }) => join(root, 'tools', 'chaos', 'locks', 'program.ts')),
    folder: join(folder, 'programs'),
    loops: LOCK_LOOPS,
    hotKeys: HOT_KEYS,
    seed,
    originNs: `${process.hrtime.bigint()}`,
  });
  const loads = [old, scene.load];
  await Promise.all(loads.map((load) => load.begin()));
  const changes: string[] = [];
  const versions = (await scene.client.admin().views()).map(versionIn);
  const beforeUpgrade = Math.max(...versions) < EXPIRE_VERSION ? 'KV_VERSION' : 'done';
  const tooEarly = await unexpectedReplies(scene.client, beforeUpgrade);
  const isPresent = new Set<number>();
  for (const index of order) {
    await delay(dwellMs);
    const version = isPresent.delete(index) ? released : present;
    if (version === present) isPresent.add(index);
    const node = scene.cluster.node(index);
    const blocker = await changeVersion(scene, node, { entry: nodeEntry(version.root) });
    say(`${node.address} is of the ${version.name} version${blocker === null ? '' : `: ${blocker}`}`);
    if (blocker !== null) changes.push(`${node.address}, ${version.name}: ${blocker}`);
    if (blocker !== null) break;
    if (isPresent.size === 1) tooEarly.push(...(await unexpectedReplies(scene.client, beforeUpgrade)));
  }
  const older = await untilUpgraded(scene.client);
  const refused = await unexpectedReplies(scene.client, 'done');
  await delay(dwellMs);
  // A release with the current protocol version can return at any time.
  const hasRisen = Math.max(...versions) < PROTOCOL_VERSION;
  const late = triesTooLate && hasRisen ? await goBackTooLate(scene, released, say) : [];
  const complaints = await programs.end(END_MS_MAX);
  const ends = await Promise.all(loads.map((load) => load.end()));
  // A node that is rolled back after the upgrade has completed is expected to log KV_VERSION, so that is no failure.
  complaints.push(...scene.cluster.complaints.filter((line) => !line.includes('"code":"KV_VERSION"')));
  const last = await readLast(scene.client, HOT_KEYS);
  return {
    ends,
    locks: await judgeLocks(programs.journals, last, join(folder, 'locks.ndjson')),
    checks: [
      expectNone('the cluster goes over to the present version', older),
      expectNone('calls that are new are refused until then, and done afterwards', [...tooEarly, ...refused]),
      expectNone('a node that goes back after that stays out, and harms nobody', late),
      expectNone('each node stops in order and serves again, one of them back in the released version', changes),
      ...(await preserved.check()),
      expectNone('no complaint of a node or a program', complaints),
    ],
  };
}

/** Starts the chaos workload from the released version's source tree, so that it uses that version's client library. */
export async function releasedLoad({ root }: Version, task: Parameters<typeof Load.start>[0]): Promise<ReleasedLoad> {
  const module = await import(join(root, 'tools', 'chaos', 'load.ts'));
  const load = await module.Load.start(task, PARTITIONS);
  return {
    begin: () => load.begin(),
    end: async () => {
      const { losses, ...end } = await load.end();
      // The first release does not report the total of unreadable keys (`unread`). It reports one count for each period
      // of the workload in `losses`, so add those up.
      const unread = end.unread ?? losses.reduce((sum: number, loss: { unread: number }) => sum + loss.unread, 0);
      return { ...end, unread };
    },
    [Symbol.asyncDispose]: () => (load.cut ?? load[Symbol.asyncDispose]).call(load),
  };
}

type ReleasedLoad = Pick<Load, 'begin' | 'end' | typeof Symbol.asyncDispose>;

/**
 * Stops a node gracefully and restarts it as `launch` specifies, with the same directory and options. Returns the problem, or
 * null.
 */
export async function changeVersion(scene: Scene, node: ClusterNode, launch: LaunchOptions): Promise<string | null> {
  const { code, signal } = await node.signal('SIGTERM');
  if (code !== 0) return `ended with ${signal ?? code} instead of 0`;
  node.launch(launch);
  return await scene.untilRecovered(node, RECOVERY_MS_MAX);
}

/** Checks that a fully upgraded cluster rejects a node that was downgraded, and accepts it again once upgraded. */
async function goBackTooLate(scene: Scene, released: Version, say: Say): Promise<string[]> {
  const node = scene.cluster.node(0);
  await node.signal('SIGTERM');
  node.launch({ entry: nodeEntry(released.root) });
  const stayedOut = 'it stays out';
  const blocker = await Promise.race([node.untilReady(), delay(STAYS_OUT_MS, stayedOut)]);
  say(`${node.address}, released again: ${blocker}: ${node.logTail().split('\n').at(-1)}`);
  await node.kill();
  node.launch({ entry: nodeEntry() });
  const after = await scene.untilRecovered(node, RECOVERY_MS_MAX);
  return [
    ...(blocker === null ? [`${node.address} serves in the released version`] : []),
    ...(after === null ? [] : [after]),
  ];
}

async function judged({ ends, locks, checks }: Seen, { say }: RollingOptions): Promise<Check[]> {
  say('judging what the clients saw');
  const granted = [...locks.grants.values()].flat().length;
  return [
    ...checks,
    ...(await judgeLoads(ends)),
    expectNoneAmong(granted, `${rounded(granted)} locks were granted, none twice`, lockFailures(locks)),
  ];
}

/** Checks the results of the released and the current client's workloads. */
export async function judgeLoads(ends: readonly LoadEnd[]): Promise<Check[]> {
  const judgements = await judgeHistories(ends.flatMap(({ histories }) => histories));
  const unread = ends.reduce((sum, end) => sum + end.unread, 0);
  const failed = ends.flatMap(({ errors }) =>
    errors.map(({ code, count, message }) => `${count} × ${code}: ${message}`),
  );
  const requests = ends.map((end) => rounded(requestsOf(end)));
  return [
    expectNoneAmong(
      Math.min(...ends.map(requestsOf)),
      `${requests.join(' and ')} requests of released and present clients: none failed for good`,
      failed,
    ),
    expectNone(
      'all histories are linearizable, and nothing acknowledged is lost',
      loadFailures({ unread }, judgements),
    ),
  ];
}
