/**
 * Tests a rolling upgrade of three nodes from a released version to the current one, including rollbacks, under load
 * from clients of both versions. The clients' histories are checked as in `npm run chaos`.
 */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { EXPIRE_VERSION } from '../../src/base/versions.ts';
import { type Check, nothing } from '../chaos/check.ts';
import { judgeHistories } from '../chaos/judging.ts';
import type { Load, LoadEnd } from '../chaos/load.ts';
import { type JudgedLocks, judgeLocks, lockFailures, readLast } from '../chaos/locks/judging.ts';
import { Programs } from '../chaos/locks/programs.ts';
import { loadFailures, requestsOf } from '../chaos/report.ts';
import { PARTITIONS, type Say, Scene } from '../chaos/scene.ts';
import { sourceEntry } from '../cluster/checkout.ts';
import type { ClusterNode } from '../cluster/cluster-node.ts';
import { type StoreSetup, TestStore } from '../cluster/store.ts';
import { rounded } from '../figures.ts';
import { untilUpgraded, versionIn } from './cluster-version.ts';
import { Keepsakes } from './keepsakes.ts';
import { answeredOtherwise } from './new-calls.ts';
import { present, type Version } from './versions.ts';

const NODES = 3;
const HOT_KEYS = 2;
const LOCK_LOOPS = 3;
const LOAD_LOOPS = 200;
const KEYS = 128;
/** The load of the other version has keys below this. */
const FIRST_KEY = 100_000;
const RECOVERY_MS_MAX = 60_000;
const STAYS_OUT_MS = 8000;
const END_MS_MAX = 60_000;

export interface RollingOptions {
  /** For logs, state directories and histories. */
  readonly folder: string;
  readonly port: number;
  /** Which nodes change their version, one after the other, from 0 on; who is named again goes back. */
  readonly order: readonly number[];
  /** Between two changes. */
  readonly dwellMs: number;
  /** Operations a second of either version. */
  readonly rate: number;
  /** Whether a node goes back at the end, too, when that is not possible any more. */
  readonly triesTooLate: boolean;
  /** By default the nodes have no store. */
  readonly store?: StoreSetup | undefined;
  readonly seed: number;
  readonly say: Say;
}

/** All that the clients saw. */
interface Seen {
  readonly ends: readonly LoadEnd[];
  readonly locks: JudgedLocks;
  readonly checks: readonly Check[];
}

/** @throws Error when a node does not start */
export async function rollingUpgrade(released: Version, options: RollingOptions): Promise<Check[]> {
  const { folder, port, rate, seed, say } = options;
  say(`starting 3 released nodes${options.store ? ` (${options.store.store}, ${options.store.mode})` : ''}`);
  const load = { keys: KEYS, loops: LOAD_LOOPS, rate, seed, firstKey: FIRST_KEY, history: join(folder, 'present') };
  await using store = await TestStore.prepare(options.store ?? { store: 'none', mode: 'behind' });
  const place = { nodes: NODES, programs: 3, port, folder, entry: sourceEntry(released.root), ownArgs: store.argsOf };
  await using scene = await Scene.start({ ...place, ...load });
  return judged(await upgradeAll(scene, released, options), options);
}

async function upgradeAll(scene: Scene, released: Version, options: RollingOptions): Promise<Seen> {
  const { folder, order, dwellMs, rate, triesTooLate, seed, say } = options;
  const { endpoints } = scene;
  const [host = '', ...hosts] = scene.programHosts;
  await using keepsakes = await Keepsakes.leave([released, present], endpoints);
  const task = {
    endpoints,
    hosts: [host],
    keys: KEYS,
    rate,
    loops: LOAD_LOOPS,
    seed,
    history: join(folder, 'released'),
  };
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
  const tooEarly = await answeredOtherwise(scene.client, beforeUpgrade);
  const isPresent = new Set<number>();
  for (const index of order) {
    await delay(dwellMs);
    const version = isPresent.delete(index) ? released : present;
    if (version === present) isPresent.add(index);
    const node = scene.cluster.node(index);
    const obstacle = await changeVersion(scene, node, version);
    say(`${node.address} is of the ${version.name} version${obstacle === null ? '' : `: ${obstacle}`}`);
    if (obstacle !== null) changes.push(`${node.address}, ${version.name}: ${obstacle}`);
    if (obstacle !== null) break;
    if (isPresent.size === 1) tooEarly.push(...(await answeredOtherwise(scene.client, beforeUpgrade)));
  }
  const older = await untilUpgraded(scene.client);
  const refused = await answeredOtherwise(scene.client, 'done');
  await delay(dwellMs);
  const late = triesTooLate ? await goBackTooLate(scene, released, say) : [];
  const complaints = await programs.end(END_MS_MAX);
  const ends = await Promise.all(loads.map((load) => load.end()));
  // What the node says that went back too late is right, and told above if it served all the same.
  complaints.push(...scene.cluster.complaints.filter((line) => !line.includes('"code":"KV_VERSION"')));
  const last = await readLast(scene.client, HOT_KEYS);
  return {
    ends,
    locks: await judgeLocks(programs.journals, last, join(folder, 'locks.ndjson')),
    checks: [
      nothing('the cluster goes over to the present version', older),
      nothing('calls that are new are refused until then, and done afterwards', [...tooEarly, ...refused]),
      nothing('a node that goes back after that stays out, and harms nobody', late),
      nothing('each node stops in order and serves again, one of them back in the released version', changes),
      ...(await keepsakes.check()),
      nothing('no complaint of a node or a program', complaints),
    ],
  };
}

/** The load as the released version has it, with its client. */
async function releasedLoad({ root }: Version, task: Parameters<typeof Load.start>[0]): Promise<ReleasedLoad> {
  const module = await import(join(root, 'tools', 'chaos', 'load.ts'));
  const load = await module.Load.start(task, PARTITIONS);
  return {
    begin: () => load.begin(),
    end: async () => {
      const { losses, ...end } = await load.end();
      // The first release counts unread keys per loss, and has `cut` in place of a dispose method.
      const unread = end.unread ?? losses.reduce((sum: number, loss: { unread: number }) => sum + loss.unread, 0);
      return { ...end, unread };
    },
    [Symbol.asyncDispose]: () => (load.cut ?? load[Symbol.asyncDispose]).call(load),
  };
}

type ReleasedLoad = Pick<Load, 'begin' | 'end' | typeof Symbol.asyncDispose>;

/** Stops it in order and starts it with the same state directory and options; gives what stands in the way. */
async function changeVersion(scene: Scene, node: ClusterNode, version: Version): Promise<string | null> {
  const { code, signal } = await node.signal('SIGTERM');
  if (code !== 0) return `ended with ${signal ?? code} instead of 0`;
  node.launch({ entry: sourceEntry(version.root) });
  return await scene.untilRecovered(node, RECOVERY_MS_MAX);
}

/** The released version is not let in any more; the cluster serves without it, and with it when it is newer again. */
async function goBackTooLate(scene: Scene, released: Version, say: Say): Promise<string[]> {
  const node = scene.cluster.node(0);
  await node.signal('SIGTERM');
  node.launch({ entry: sourceEntry(released.root) });
  const stayedOut = 'it stays out';
  const obstacle = await Promise.race([node.untilReady(), delay(STAYS_OUT_MS, stayedOut)]);
  say(`${node.address}, released again: ${obstacle}: ${node.logTail().split('\n').at(-1)}`);
  await node.kill();
  node.launch({ entry: sourceEntry() });
  const after = await scene.untilRecovered(node, RECOVERY_MS_MAX);
  return [
    ...(obstacle === null ? [`${node.address} serves in the released version`] : []),
    ...(after === null ? [] : [after]),
  ];
}

async function judged({ ends, locks, checks }: Seen, { say }: RollingOptions): Promise<Check[]> {
  say('judging what the clients saw');
  const judgements = await judgeHistories(ends.flatMap(({ histories }) => histories));
  const unread = ends.reduce((sum, end) => sum + end.unread, 0);
  const granted = [...locks.grants.values()].flat().length;
  const failed = ends.flatMap(({ errors }) =>
    errors.map(({ code, count, message }) => `${count} × ${code}: ${message}`),
  );
  const requests = ends.map((end) => rounded(requestsOf(end)));
  return [
    ...checks,
    nothing(`${requests.join(' and ')} requests of released and present clients: none failed for good`, failed),
    nothing('all histories are linearizable, and nothing acknowledged is lost', loadFailures({ unread }, judgements)),
    nothing(`${rounded(granted)} locks were granted, none twice`, lockFailures(locks)),
  ];
}
