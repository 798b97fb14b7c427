/**
 * Tests the ways back to a release that docs/operations/upgrading.md describes: node by node while the cluster version
 * is held, and through the store or a backup after it has risen.
 */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, connect } from '../../src/index.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import { type Check, expectNone } from '../chaos/check.ts';
import { freshToken } from '../chaos/client.ts';
import { createUsers } from '../chaos/deployment.ts';
import { Scene } from '../chaos/scene.ts';
import { loopbackAddresses } from '../cluster/addresses.ts';
import { nodeEntry, runKeyval } from '../cluster/checkout.ts';
import { ProcessCluster } from '../cluster/cluster.ts';
import type { LaunchOptions } from '../cluster/cluster-node.ts';
import { type StoreSetup, TestStore } from '../cluster/store.ts';
import { untilUpgraded, versionIn } from './cluster-version.ts';
import { createPreservedState } from './preserved-state.ts';
import { changeVersion, judgeLoads, type RollingOptions, releasedLoad, WORKLOAD } from './rolling.ts';
import { changedSamples, writeSamples } from './sample-keys.ts';
import { present, type Version } from './versions.ts';

const FIRST_HOST = 27;
const LEASE_MS = 1000;
const TIMEOUT_MS = 60_000;
/** Without a hold, the version rises well within this time after the last node has started. */
const RISE_MS = 2000;

export type RollbackOptions = Omit<RollingOptions, 'order' | 'triesTooLate'>;

/** One release on all nodes, and the cluster version that must result. */
interface Stage {
  readonly name: string;
  readonly launch: LaunchOptions;
  readonly version: number;
}

/** Returns the stages of an upgrade with a hold, its rollback, and an upgrade without a hold. */
function stagesOf(released: Version, version: number): Stage[] {
  // The variable stays set during the rollback, as it does in an operator's environment file.
  const env = { KEYVAL_HOLD_VERSION: `${version}` };
  return [
    { name: 'the upgrade with a hold', launch: { entry: nodeEntry(), env }, version },
    { name: 'the rollback', launch: { entry: nodeEntry(released.root), env }, version },
    { name: 'the upgrade without a hold', launch: { entry: nodeEntry() }, version: PROTOCOL_VERSION },
  ];
}

async function versionsOf(client: Pick<Client, 'admin'>): Promise<number[]> {
  return (await client.admin().views()).map(versionIn);
}

/** Returns the versions that differ from that of the stage, once a rise would have happened. */
async function wrongVersions(client: Pick<Client, 'admin'>, { version }: Stage): Promise<string[]> {
  if (version === PROTOCOL_VERSION) return await untilUpgraded(client);
  await delay(RISE_MS);
  return (await versionsOf(client)).filter((found) => found !== version).map((found) => `version ${found}`);
}

/** Takes three nodes through all stages, under load from users with clients of both releases. */
export async function rollBackUnderLoad(released: Version, options: RollbackOptions): Promise<Check[]> {
  const { folder, port, rate, seed, dwellMs, say } = options;
  const name = options.store ? `${options.store.store}, ${options.store.mode}` : 'no store';
  say(`a rollback under load (${name})`);
  await mkdir(folder, { recursive: true });
  const { nodeArgs, operator, customer: login } = await createUsers(folder, '*');
  await using store = await TestStore.prepare(options.store ?? { store: 'none', mode: 'behind' });
  const load = { ...WORKLOAD, rate, seed, login };
  const nodes = { nodes: 3, programs: 1, port, folder, entry: nodeEntry(released.root), ownArgs: store.argsOf };
  await using scene = await Scene.start({ ...nodes, ...load, nodeArgs, history: join(folder, 'present') });
  const { endpoints, programHosts: hosts } = scene;
  await using admin = await connect(endpoints, { ...operator, timeoutMs: TIMEOUT_MS });
  await using preserved = await createPreservedState([released, present], endpoints, login);
  await using old = await releasedLoad(released, {
    ...load,
    firstKey: 0,
    endpoints,
    hosts,
    history: join(folder, 'released'),
  });
  const loads = [old, scene.load];
  await Promise.all(loads.map((one) => one.begin()));
  const checks: Check[] = [];
  for (const stage of stagesOf(released, Math.max(...(await versionsOf(admin))))) {
    const faults: string[] = [];
    for (const node of scene.cluster.nodes) {
      await delay(dwellMs);
      const blocker = faults.length > 0 ? null : await changeVersion(scene, node, stage.launch);
      if (blocker !== null) faults.push(`${node.address}: ${blocker}`);
    }
    faults.push(...(await wrongVersions(admin, stage)));
    checks.push(
      expectNone(`${name}: all nodes serve with cluster version ${stage.version} after ${stage.name}`, faults),
    );
  }
  const ends = await Promise.all(loads.map((one) => one.end()));
  return [
    ...checks,
    ...(await preserved.check()),
    ...(await judgeLoads(ends)),
    expectNone(`${name}: no node reports a bug`, scene.cluster.complaints),
  ];
}

/**
 * Takes `nodes` nodes through all stages, restarting them together. After the version has risen, the release must exit,
 * and must serve the keys again from the store and from a backup.
 */
export async function rollBackStopped(
  released: Version,
  options: Pick<RollbackOptions, 'folder' | 'port' | 'say'> & { readonly store: StoreSetup; readonly nodes: number },
): Promise<Check[]> {
  const { folder, port, store, nodes, say } = options;
  const name = `${nodes === 1 ? 'a single node' : `${nodes} nodes`} (${store.store}, ${store.mode})`;
  say(`rollbacks of ${name}`);
  await using prepared = await TestStore.prepare(store);
  const entry = nodeEntry(released.root);
  const settings = {
    addresses: loopbackAddresses(nodes, port, FIRST_HOST),
    args: ['--partitions', '8', '--max-lease', `${LEASE_MS}ms`],
    hasState: true,
    isNew: false,
    entry,
  };
  const storeFolderOf = (directory: string): string => `${directory}-store`;
  await using cluster = new ProcessCluster({
    ...settings,
    folder,
    ownArgs: (directory) => prepared.argsOf(storeFolderOf(directory)),
  });
  for (const { directory } of cluster.nodes) await mkdir(storeFolderOf(directory));
  const withClient = async <T>(use: (client: Client<Uint8Array>) => Promise<T>): Promise<T> => {
    const timeouts = { leaseMs: LEASE_MS, timeoutMs: TIMEOUT_MS, connectTimeoutMs: TIMEOUT_MS };
    await using client = await connect(cluster.endpoints, { codec: 'buffer', ...timeouts });
    return await use(client);
  };
  await cluster.start();
  let samples = await withClient(writeSamples);
  const tokens = [await withClient((client) => freshToken(client, 'job'))];
  const checks: Check[] = [];
  for (const stage of stagesOf(released, Math.max(...(await withClient(versionsOf))))) {
    await cluster.stop(TIMEOUT_MS);
    await cluster.start(stage.launch);
    const faults = await withClient(async (client) => {
      const found = [...(await changedSamples(client, samples, 'same')), ...(await wrongVersions(client, stage))];
      // The next release must read what this one has written.
      samples = await writeSamples(client);
      tokens.push(await freshToken(client, 'job'));
      return found;
    });
    checks.push(expectNone(`${name}: the keys remain at cluster version ${stage.version} after ${stage.name}`, faults));
  }
  checks.push(expectNone(`${name}: no node reports a bug`, cluster.complaints));

  const [view] = await withClient((client) => client.admin().views());
  const clusterId = view && 'answer' in view ? view.answer.cluster?.id : undefined;
  const backup = join(folder, 'before-rollback.kvb');
  await runKeyval(['backup', backup], cluster.endpoints);
  await cluster.stop(TIMEOUT_MS);
  cluster.launch({ entry });
  const stays = cluster.nodes.map(async (node) => {
    const problem = await node.untilReady();
    const hasExited = !node.isUp && node.logLines().some((line) => line.includes('KV_VERSION'));
    return hasExited ? [] : [problem ?? `${node.address} serves`];
  });
  checks.push(
    expectNone(`${name}: after the rise, the release exits with KV_VERSION`, (await Promise.all(stays)).flat()),
  );
  await cluster.kill();

  const checkReturn = async (way: string, revisions: 'same' | 'higher'): Promise<void> => {
    const faults = await withClient(async (client) => {
      tokens.push(await freshToken(client, 'job'));
      return await changedSamples(client, samples, revisions);
    });
    checks.push(expectNone(`${name}: the release serves all keys from ${way}`, faults));
  };
  await cluster.start({ forget: true, args: ['--store-adopt', `${clusterId}`] });
  await checkReturn('the store', 'same');
  await cluster.stop(TIMEOUT_MS);
  await using empty = await ProcessCluster.start({ ...settings, folder: join(folder, 'restored') });
  await runKeyval(['restore', backup], empty.endpoints, released.root);
  await checkReturn('a backup', 'higher');
  const repeated = tokens.filter((token, index) => token <= (tokens[index - 1] ?? 0n));
  return [...checks, expectNone(`${name}: tokens grow`, repeated.map(String))];
}
