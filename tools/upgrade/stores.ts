/**
 * Checks that the state directories, durable stores and backups that one version has written open in another version
 * with all their data, after all nodes have stopped.
 */

import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Client, ClusterSummary } from '../../src/index.ts';
import { PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST } from '../../src/protocol/limits.ts';
import { freshToken } from '../chaos/client.ts';
import { nodeEntry, runKeyval } from '../cluster/checkout.ts';
import { ProcessCluster } from '../cluster/cluster.ts';
import type { LaunchOptions } from '../cluster/cluster-node.ts';
import { type StoreSetup, TestStore } from '../cluster/store.ts';
import { poll, until } from '../until.ts';
import { changedSamples, type Samples, writeSamples } from './sample-keys.ts';
import { library, present, type Version } from './versions.ts';

/** The lease is short, because a restarted cluster waits for earlier leases to expire. */
const LEASE_MS = 2000;
/** This is short too, because a restarted cluster waits that much longer for a missing node. */
const REPLACE_AFTER_MS = 5000;
const TIMEOUT_MS = 60_000;
const CLIENT = { codec: 'buffer', leaseMs: LEASE_MS, timeoutMs: TIMEOUT_MS, connectTimeoutMs: TIMEOUT_MS } as const;
const ARGS = ['--partitions', '4', '--max-lease', `${LEASE_MS}ms`];
/** What the settings mean in a cluster whose release did not have them. */
const ABSENT_SETTINGS = { ttlDowntime: 'pause', slowNodes: 'warn', storeMergeMs: 0, eviction: 'none' };

type BackupSource = 'cluster' | 'store';

export interface StoredOptions {
  readonly addresses: readonly string[];
  readonly store: StoreSetup;
  /** The variables of every node, in both versions. */
  readonly env?: Readonly<Record<string, string>>;
}

/** The properties of a cluster that must survive a restart of all its nodes. */
interface Identity extends Pick<ClusterSummary, 'id' | 'settings' | 'clusterVersion'> {
  readonly members: readonly string[];
}

/** A cluster that one version has filled, together with what it must still hold when another version opens it. */
export class StoredCluster implements AsyncDisposable {
  readonly cluster: ProcessCluster;
  readonly #writer: Version;
  readonly #options: StoredOptions;
  readonly #store: TestStore;
  #samples: Samples = [];
  #identity!: Identity;
  #token = 0n;

  /** Starts the nodes of `writer`, changes a setting, and writes keys. @throws Error if a node does not start */
  static async write(writer: Version, options: StoredOptions): Promise<StoredCluster> {
    await using onFailure = new AsyncDisposableStack();
    const stored = onFailure.use(new StoredCluster(writer, options, await TestStore.prepare(options.store)));
    await stored.cluster.start(stored.launchOf(writer));
    await stored.#fill();
    onFailure.move();
    return stored;
  }

  private constructor(writer: Version, options: StoredOptions, store: TestStore) {
    this.#writer = writer;
    this.#options = options;
    this.#store = store;
    const args = this.#hasStore ? ARGS : [...ARGS, '--on-loss', 'empty'];
    this.cluster = new ProcessCluster({ addresses: options.addresses, args, ownArgs: store.argsOf, hasState: true });
  }

  get #hasStore(): boolean {
    return this.#options.store.store !== 'none';
  }

  /** Returns the options that start a node of this cluster in `version`. */
  launchOf({ root }: Version): LaunchOptions {
    return { entry: nodeEntry(root), env: this.#options.env ?? {} };
  }

  /** Connects with the library of `version` to the nodes that run. */
  async connect(version: Version): Promise<Client<Uint8Array>> {
    const endpoints = this.cluster.up.map(({ address }) => address);
    return await (await library(version)).connect(endpoints, CLIENT);
  }

  async #fill(): Promise<void> {
    await using client = await this.connect(this.#writer);
    const admin = client.admin();
    // The first builds cannot change their settings.
    if (this.#hasStore) await admin.changeSettings({ replaceAfterMs: REPLACE_AFTER_MS });
    // The cluster map must differ from the one that the nodes would compute anew.
    if (this.cluster.nodes.length > 1) await admin.transfer(0);
    await this.#untilStored(client);
    this.#samples = await writeSamples(client);
    this.#token = await freshToken(client, 'job');
    await this.#untilStored(client);
    this.#identity = await identityOf(client);
  }

  /** Waits until every node has written all changes to its durable store, so that any one store has all keys. */
  async #untilStored(client: Client<Uint8Array>): Promise<void> {
    const isStored = async (): Promise<boolean> => {
      const stores = (await client.status()).nodes.map((node) => ('store' in node ? node.store : null));
      return stores.every((store) => store && store.mode !== 'off' && store.lagMs + store.backupLagMs === 0);
    };
    if (this.#hasStore) await until(isStored, { goal: 'no store lags', timeoutMs: TIMEOUT_MS, intervalMs: 100 });
  }

  /** Lists the sample keys that the running nodes have lost or changed. */
  async changedKeys(reader: Version): Promise<string[]> {
    await using client = await this.connect(reader);
    return await changedSamples(client, this.#samples, 'same');
  }

  /**
   * Lists what the running nodes have lost or changed since all nodes stopped, and the bugs that they have logged. A
   * forced recovery extends the cluster ID and replaces the members.
   */
  async changes(reader: Version = present, { isRecovered }: { isRecovered?: boolean } = {}): Promise<string[]> {
    const found = this.#hasStore ? await this.changedKeys(reader) : [];
    await using client = await this.connect(reader);
    const token = await freshToken(client, 'job');
    if (token <= this.#token) found.push(`token ${token} follows token ${this.#token}`);
    return [...found, ...(await this.changedIdentity(reader, isRecovered)), ...this.cluster.complaints];
  }

  /** Lists the changes of the cluster's ID, members and settings, and reports an unexpected version. */
  async changedIdentity(reader: Version = present, isRecovered: boolean = false): Promise<string[]> {
    await using client = await this.connect(reader);
    const before = this.#identity;
    const versions = this.#expectedVersions;
    const hasVersion = ({ clusterVersion }: Identity): boolean => versions.includes(clusterVersion);
    const after = await poll(() => identityOf(client), hasVersion, { timeoutMs: TIMEOUT_MS, intervalMs: 100 });
    const found: string[] = [];
    const compare = (name: string, expected: unknown, actual: unknown): void => {
      if (!isDeepStrictEqual(expected, actual))
        found.push(`${name} is ${JSON.stringify(actual)}, expected ${JSON.stringify(expected)}`);
    };
    if (!hasVersion(after))
      found.push(`the cluster version is ${after.clusterVersion}, expected ${versions.join(' or ')}`);
    compare('the cluster ID', before.id, isRecovered ? /^(\w+)~1-/.exec(after.id)?.[1] : after.id);
    if (!isRecovered) compare('the list of members', before.members, after.members);
    for (const [name, value] of Object.entries({ ...ABSENT_SETTINGS, ...before.settings }))
      compare(`the setting ${name}`, value, Reflect.get(after.settings, name));
    return found;
  }

  /** The version rises unless it is held. A missing node prevents that for as long as it is a member. */
  get #expectedVersions(): number[] {
    if (this.#options.env?.KEYVAL_HOLD_VERSION !== undefined) return [PROTOCOL_VERSION_OLDEST];
    const { up, nodes } = this.cluster;
    return up.length < nodes.length ? [PROTOCOL_VERSION_OLDEST, PROTOCOL_VERSION] : [PROTOCOL_VERSION];
  }

  /** Backs up the running cluster or the first node's store, and lists the keys that `reader` does not restore. */
  async changesInBackup(source: BackupSource, reader: Version = present): Promise<string[]> {
    const { cluster } = this;
    const file = join(cluster.folder, `${source}.kvb`);
    const args = source === 'store' ? ['--store', this.#store.urlOf(cluster.node(0).directory)] : [];
    await runKeyval(['backup', ...args, file], cluster.endpoints, this.#writer.root);
    const options = { port: 0, data: 'none', new: true, partitions: 2, logLevel: 'silent' } as const;
    await using node = await (await library(reader)).startNode(options);
    await node.ready();
    await runKeyval(['restore', file], [node.address], reader.root);
    await using client = await (await library(reader)).connect(node.address, CLIENT);
    return await changedSamples(client, this.#samples, 'higher');
  }

  /** Sends `signal` to the running nodes, and waits until they have ended. */
  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    await Promise.all(this.cluster.up.map((node) => node.signal(signal)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster.kill();
    await this.cluster[Symbol.asyncDispose]();
    await this.#store[Symbol.asyncDispose]();
  }
}

/**
 * Fills a cluster with `writer`, stops it, and lists what `reader` does not find in its directories and stores, or in
 * the `backups`. The nodes are killed in write-through mode, and stopped with SIGTERM in write-behind mode.
 */
export async function openStores(
  writer: Version,
  reader: Version,
  options: StoredOptions,
  backups: readonly BackupSource[] = options.store.store === 'none' ? [] : ['cluster', 'store'],
): Promise<string[]> {
  await using stored = await StoredCluster.write(writer, options);
  const ofCluster = backups.includes('cluster') ? await stored.changesInBackup('cluster', reader) : [];
  await stored.stop(options.store.mode === 'through' ? 'SIGKILL' : 'SIGTERM');
  const ofStore = backups.includes('store') ? await stored.changesInBackup('store', reader) : [];
  await stored.cluster.start(stored.launchOf(reader));
  return [...ofCluster, ...ofStore, ...(await stored.changes(reader))];
}

async function identityOf(client: Client<Uint8Array>): Promise<Identity> {
  const admin = client.admin();
  const [summary] = (await admin.views()).flatMap((view) => ('answer' in view && view.answer.cluster) || []);
  if (summary === undefined) throw new Error('no node reports a cluster');
  const members = (await admin.members()).members.map(({ slot, address, isVoter }) => `${slot} ${address} ${isVoter}`);
  return { ...summary, members: members.sort() };
}
