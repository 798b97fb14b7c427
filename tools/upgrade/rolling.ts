/**
 * Tests a rolling upgrade of three nodes from a release to the current code, and its rollback, under load from the
 * clients of both and from the release's `keyval` command. The clients' histories are checked as in `npm run chaos`.
 * Both builds speak the same protocol version, so the cluster version does not rise, and the rollback needs no hold.
 */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { type Check, expectNone, expectNoneAmong } from '../chaos/check.ts';
import { createUsers } from '../chaos/deployment.ts';
import { judgeHistories } from '../chaos/judging.ts';
import type { LoadEnd } from '../chaos/load.ts';
import { judgeLocks, lockFailures, readLast } from '../chaos/locks/judging.ts';
import { Programs } from '../chaos/locks/programs.ts';
import { loadFailures, requestsOf } from '../chaos/report.ts';
import { PARTITIONS, type Say, Scene } from '../chaos/scene.ts';
import { nodeEntry } from '../cluster/checkout.ts';
import { type StoreSetup, TestStore } from '../cluster/store.ts';
import { rounded } from '../figures.ts';
import { runCommands } from './commands.ts';
import { createPreservedState } from './preserved-state.ts';
import { present, type Version } from './versions.ts';

const HOT_KEYS = 2;
const LOCK_LOOPS = 3;
/** The current client's workload. That of the released client uses the key indexes below `firstKey`. */
const WORKLOAD = { keys: 128, loops: 200, firstKey: 100_000 } as const;
const RECOVERY_MS_MAX = 60_000;
const END_MS_MAX = 60_000;

export interface RollingOptions {
  /** An existing folder for logs, state directories and histories. */
  readonly folder: string;
  readonly port: number;
  /** The time between restarting one node in another version and restarting the next. */
  readonly dwellMs: number;
  /** The operations per second of each version's clients. */
  readonly rate: number;
  readonly store: StoreSetup;
  readonly seed: number;
  readonly say: Say;
}

/** Runs the upgrade and the rollback, and returns their checks. @throws Error if a node does not stop or recover */
export async function upgradeAndRollBack(released: Version, options: RollingOptions): Promise<Check[]> {
  const { folder, port, rate, seed, say } = options;
  say(`starting 3 released nodes (${options.store.store}, ${options.store.mode})`);
  const { nodeArgs, customer: login } = await createUsers(folder, '*');
  await using store = await TestStore.prepare(options.store);
  const task = { ...WORKLOAD, rate, seed, login };
  const nodes = { nodes: 3, programs: 3, port, folder, entry: nodeEntry(released.root), ownArgs: store.argsOf };
  await using scene = await Scene.start({ ...nodes, ...task, nodeArgs, history: join(folder, 'present') });
  const { endpoints } = scene;
  const [host = '', ...hosts] = scene.programHosts;
  const variables = { KEYVAL_ENDPOINTS: endpoints.join(), KEYVAL_SECRET_FILE: join(folder, 'secret') };
  await using preserved = await createPreservedState([released, present], endpoints, login);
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

  const commands = [];
  for (const version of [present, released]) {
    const [results] = await Promise.all([runCommands(released, variables), restartAs(version, scene, options)]);
    commands.push(...results);
  }

  const complaints = await programs.end(END_MS_MAX);
  const ends = await Promise.all(loads.map((load) => load.end()));
  say('judging what the clients saw');
  const last = await readLast(scene.client, HOT_KEYS);
  const locks = await judgeLocks(programs.journals, last, join(folder, 'locks.ndjson'));
  const granted = [...locks.grants.values()].flat().length;
  return [
    ...(await preserved.check()),
    ...(await judgeLoads(ends)),
    expectNoneAmong(granted, `${rounded(granted)} locks were granted, none twice`, lockFailures(locks)),
    expectNone(
      `${commands.length} runs of the released keyval command: none failed`,
      commands.flatMap(({ failures }) => failures),
    ),
    expectNone('no complaint of a node or a program', [...complaints, ...scene.cluster.complaints]),
  ];
}

/** Stops one node after another gracefully, and restarts it in `version` with the same directory and options. */
async function restartAs(version: Version, scene: Scene, { dwellMs, say }: RollingOptions): Promise<void> {
  for (const node of scene.cluster.nodes) {
    await delay(dwellMs);
    const { code } = await node.signal('SIGTERM');
    if (code !== 0) throw new Error(`${await node.untilExit()}, expected code 0\n${node.logTail()}`);
    node.launch({ entry: nodeEntry(version.root) });
    const blocker = await scene.untilRecovered(node, RECOVERY_MS_MAX);
    if (blocker !== null) throw new Error(`the ${version.name} version did not recover: ${blocker}\n${node.logTail()}`);
    say(`${node.address} runs the ${version.name} version`);
  }
}

/** Checks the results of the released and the current client's workloads. */
async function judgeLoads(ends: readonly LoadEnd[]): Promise<Check[]> {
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
