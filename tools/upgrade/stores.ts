/**
 * Checks that the current version can open the durable stores, state directories and backups written by a released
 * version without losing data.
 */

import { join } from 'node:path';
import { type Client, connect } from '../../src/index.ts';
import { type Check, expectNone } from '../chaos/check.ts';
import { freshToken } from '../chaos/client.ts';
import type { Say } from '../chaos/scene.ts';
import { loopbackAddresses } from '../cluster/addresses.ts';
import { nodeEntry, runKeyval } from '../cluster/checkout.ts';
import { ProcessCluster } from '../cluster/cluster.ts';
import { type StoreSetup, TestStore } from '../cluster/store.ts';
import { until } from '../until.ts';
import { untilUpgraded } from './cluster-version.ts';
import { changedSamples, type Samples, writeSamples } from './sample-keys.ts';
import type { Version } from './versions.ts';

const FIRST_HOST = 27;
const LEASE_MS = 1000;
const TIMEOUT_MS = 60_000;
const BY_SIZE = ['--store-merge', 'size'];

export interface StoresOptions {
  readonly folder: string;
  /** The test listens on `port` and `port + 1`. */
  readonly port: number;
  /**
   * The durable store under test. The nodes are stopped with SIGKILL in write-through mode, and with SIGTERM in
   * write-behind mode. In both cases, no write may be lost.
   */
  readonly store: StoreSetup;
  readonly say: Say;
}

/**
 * Writes keys and backups with the released version, and checks that the current version can read them.
 * @throws Error if a node does not start or a command fails
 */
export async function openStores(released: Version, options: StoresOptions): Promise<Check[]> {
  const { folder, port, store, say } = options;
  const name = `${store.store}, ${store.mode}`;
  const signal = store.mode === 'through' ? 'SIGKILL' : 'SIGTERM';
  say(`a released store (${name}) after ${signal}`);
  await using prepared = await TestStore.prepare(store);
  await using cluster = await ProcessCluster.start({
    addresses: loopbackAddresses(3, port, FIRST_HOST),
    folder,
    args: ['--partitions', '8', '--max-lease', `${LEASE_MS}ms`],
    ownArgs: prepared.argsOf,
    hasState: true,
    watchesMemory: true,
    entry: nodeEntry(released.root),
  });
  const samples = await withClient(cluster, async (client) => {
    await untilStored(client);
    const written = await writeSamples(client);
    await untilStored(client);
    return written;
  });
  const tokens = [await withClient(cluster, (client) => freshToken(client, 'job'))];
  // A release without this setting merges immediately.
  const [mergeBefore = 0] = await withClient(cluster, readStoreMergeMs);
  const backups = { cluster: join(folder, 'cluster.kvb'), store: join(folder, 'store.kvb') };
  await runKeyval(['backup', backups.cluster], cluster.endpoints, released.root);

  const checks: Check[] = [];
  let mergeAfter: (number | undefined)[] | undefined;
  for (const when of ['the upgrade', 'a restart with store-merge=size']) {
    await Promise.all(cluster.nodes.map((node) => node.signal(signal)));
    if (tokens.length === 1)
      await runKeyval(
        ['backup', '--store', prepared.urlOf(cluster.node(0).directory), backups.store],
        [],
        released.root,
      );
    await cluster.start({ entry: nodeEntry(), args: BY_SIZE });
    const found = await withClient(cluster, async (client) => {
      tokens.push(await freshToken(client, 'job'));
      const faults = [...(await changedSamples(client, samples, 'same')), ...(await untilUpgraded(client))];
      mergeAfter ??= await readStoreMergeMs(client);
      await client.admin().changeSettings({ storeMergeMs: 'size' });
      await client.put('starts-the-log', Uint8Array.of(1));
      return faults;
    });
    checks.push(expectNone(`${name}: ${samples.length} keys keep value, revision and TTL over ${when}`, found));
  }
  checks.push(
    expectNone(
      `${name}: the upgrade leaves store-merge at ${mergeBefore} ms, despite --store-merge`,
      (mergeAfter ?? []).filter((ms) => ms !== mergeBefore).map(String),
    ),
  );
  const repeated = tokens.filter((token, index) => token <= (tokens[index - 1] ?? 0n));
  return [
    ...checks,
    expectNone(`${name}: tokens grow`, repeated.map(String)),
    expectNone(`${name}: no node reports a bug`, cluster.complaints),
    expectNone(`${name}: a released backup of the cluster restores`, await restore(backups.cluster, samples, options)),
    expectNone(`${name}: a released backup of the store restores`, await restore(backups.store, samples, options)),
  ];
}

/** Restores `file` into a new node with another number of partitions, and returns what differs from the samples. */
async function restore(file: string, samples: Samples, { port }: StoresOptions): Promise<string[]> {
  await using node = await ProcessCluster.start({
    addresses: loopbackAddresses(1, port + 1, FIRST_HOST),
    folder: `${file}.node`,
    args: ['--partitions', '4', '--store', `sqlite:${file}.db`, ...BY_SIZE],
    hasState: true,
  });
  await runKeyval(['restore', file], node.endpoints);
  return await withClient(node, (client) => changedSamples(client, samples, 'higher'));
}

/** Returns the setting `store-merge` as each node reports it. */
async function readStoreMergeMs(client: Client<Uint8Array>): Promise<(number | undefined)[]> {
  const views = await client.admin().views();
  return views.map((view) => ('answer' in view ? view.answer.cluster?.settings.storeMergeMs : undefined));
}

async function withClient<T>(cluster: ProcessCluster, use: (client: Client<Uint8Array>) => Promise<T>): Promise<T> {
  const options = { codec: 'buffer', leaseMs: LEASE_MS, timeoutMs: TIMEOUT_MS, connectTimeoutMs: TIMEOUT_MS } as const;
  await using client = await connect(cluster.endpoints, options);
  return await use(client);
}

/** Waits until every node has written all changes to its durable store, so that the first node's store has all keys. */
async function untilStored(client: Client<Uint8Array>): Promise<void> {
  const isStored = async (): Promise<boolean> => {
    const stores = (await client.status()).nodes.map((node) => ('store' in node ? node.store : null));
    return stores.every((store) => store && store.mode !== 'off' && store.lagMs + store.backupLagMs === 0);
  };
  await until(isStored, { goal: 'no store lags', timeoutMs: TIMEOUT_MS, intervalMs: 100 });
}
