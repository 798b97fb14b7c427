/** Runs keyval on simulated hosts, from its build, with the default store and otherwise default options. */

import { DEFAULT_PORT } from '../../../src/base/address.ts';
import { hashSlot, partitionOfSlot } from '../../../src/base/hash-slot.ts';
import type { Client } from '../../../src/index.ts';
import type { PartitionFacts } from '../../../src/protocol/cluster-facts.ts';
import { builtEntry } from '../../cluster/checkout.ts';
import { ProcessCluster } from '../../cluster/cluster.ts';
import { type Hosts, ipOf } from '../../hosts/hosts.ts';
import { until } from '../../until.ts';
import { defaultStoreArgs } from '../durability/filling.ts';
import { exhaustStoreFiles, SmallDisk } from '../full-disk/small-disk.ts';
import { checkPartitions, partitionArgs } from '../one-partition.ts';
import { findBlocker, viewsOf, whoIsWho } from '../who-is-who.ts';
import type { Role, Setup } from './cases.ts';
import type { Layout, SetAside, System, SystemClient } from './system.ts';

const POLLING = { intervalMs: 100, timeoutMs: 60_000 };

export class KeyvalSystem implements System {
  readonly endpoints: readonly string[];
  readonly #cluster: ProcessCluster;
  readonly #kv: Client;
  readonly #disks: readonly SmallDisk[];

  /** Resolves when all replicas are in sync. */
  static async start(
    hosts: Hosts,
    setup: Setup,
    folder: string,
    { zones = 0, hasSmallDisks }: Layout,
  ): Promise<KeyvalSystem> {
    const addresses = hosts.servers.map((host) => `${ipOf(host)}:${DEFAULT_PORT}`);
    const cluster = new ProcessCluster({
      addresses,
      folder,
      entry: builtEntry(),
      hasState: true,
      args: ['--insecure', ...partitionArgs(setup), ...defaultStoreArgs(setup.mode)],
      wrapperOf: (listen) => hosts.wrapperOf(addresses.indexOf(listen)),
    });
    const disks = hasSmallDisks ? cluster.nodes.map((node) => new SmallDisk(node)) : [];
    await Promise.all(
      cluster.nodes.map((node, host) => node.start({ args: zones > 0 ? ['--zone', `zone-${host % zones}`] : [] })),
    );
    const system = new KeyvalSystem(cluster, await cluster.connect(), disks);
    checkPartitions(system.#kv, setup);
    await system.#untilSettled();
    return system;
  }

  private constructor(cluster: ProcessCluster, kv: Client, disks: readonly SmallDisk[]) {
    this.#disks = disks;
    this.endpoints = cluster.endpoints;
    this.#cluster = cluster;
    this.#kv = kv;
  }

  get complaints(): string[] {
    return this.#cluster.complaints;
  }

  get setAside(): SetAside[] {
    const events = this.#cluster
      .logged<{ address: string; reason: string; time: string; book: number }>('member set aside')
      .map(({ address, reason, time, book }) => ({
        host: this.endpoints.indexOf(address),
        reason,
        unixMs: new Date(time).getTime(),
        book,
      }))
      .sort((a, b) => a.unixMs - b.unixMs);
    // Every node logs the same version of the cluster map.
    return events.filter(
      (event) => event === events.find(({ host, book }) => host === event.host && book === event.book),
    );
  }

  async arrange(role: Role): Promise<number> {
    if (role.includes('commander')) await this.#electCommanderWithReplica();
    const { commander } = await whoIsWho(this.#kv);
    const partitions = await this.#kv.admin().partitions();
    const isPrimary = role.includes('primary');
    const candidates = this.#withReplicas(partitions).filter(
      (address) => (address === commander) === role.includes('commander'),
    );
    const sick = rank(
      candidates,
      partitions.map(({ primary }) => primary),
    ).at(isPrimary ? 0 : -1) as string;
    for (const { partition, primary, target } of partitions) {
      if (!target.includes(sick) || (primary === sick) === isPrimary) continue;
      const to = isPrimary ? sick : this.endpoints.find((address) => address !== sick && target.includes(address));
      await this.#kv.admin().startTransfer(partition, to);
    }
    await this.#untilSettled();
    return this.endpoints.indexOf(sick);
  }

  /**
   * Returns the addresses of the nodes that have a replica. With one partition, some may have none, and their faults
   * would not affect any call.
   */
  #withReplicas(partitions: readonly PartitionFacts[]): string[] {
    return this.endpoints.filter((address) => partitions.some(({ target }) => target.includes(address)));
  }

  /** Restarts each commander that has no replica, until the nodes elect one that has. */
  async #electCommanderWithReplica(): Promise<void> {
    const tryElection = async (): Promise<boolean> => {
      const { commander } = await whoIsWho(this.#kv);
      if (commander === null) return false;
      if (this.#withReplicas(await this.#kv.admin().partitions()).includes(commander)) return true;
      const node = this.#cluster.node(this.endpoints.indexOf(commander));
      await node.stop();
      await node.start();
      await this.#untilSettled();
      return false;
    };
    await until(tryElection, { ...POLLING, goal: 'the commander has a replica' });
  }

  async #untilSettled(): Promise<void> {
    const isPlaced = ({ primary, target }: PartitionFacts): boolean => primary === target[0];
    const isSettled = async (): Promise<boolean> =>
      findBlocker(await viewsOf(this.#kv), this.endpoints.length) === null &&
      (await this.#kv.admin().partitions()).every(isPlaced);
    await until(isSettled, { ...POLLING, goal: 'all partitions are in sync and have their preferred primaries' });
  }

  async roleOf(host: number): Promise<Role> {
    const { commander, primaries } = await whoIsWho(this.#kv);
    const { address } = this.#cluster.node(host);
    if (primaries.includes(address)) return commander === address ? 'primary+commander' : 'primary';
    return commander === address ? 'commander' : 'backup';
  }

  async partnerOf(host: number, role: 'primary' | 'backup'): Promise<number> {
    const { address } = this.#cluster.node(host);
    const others = this.endpoints.filter((other) => other !== address);
    const partitions = await this.#kv
      .admin()
      .at(others[0] as string)
      .partitions();
    const partners = partitions
      .filter(({ target }) => target.includes(address))
      .flatMap(({ primary, inSync }) => inSync.filter((member) => (member === primary) === (role === 'primary')));
    return this.endpoints.indexOf(rank(others, partners)[0] as string);
  }

  async connect(): Promise<SystemClient> {
    const kv = this.#kv;
    return {
      prefixes: hashTagsOf(kv.dispatcher.router.partitions),
      get: (key) => kv.get(key),
      put: (key, value) => kv.put(key, value),
      lockAndRelease: async (key) => (await kv.lock(key)).release(),
      hold: async (key) => {
        const lock = await kv.lock(key);
        return () => lock.held;
      },
    };
  }

  async fillDisk(host: number): Promise<void> {
    (this.#disks[host] as SmallDisk).fill();
    const node = this.#cluster.node(host);
    const hasFailed = (): boolean => node.logLines().some((line) => line.includes('"msg":"store fails"'));
    await exhaustStoreFiles(this.#kv, until(hasFailed, { ...POLLING, goal: `the store of ${node.address} fails` }));
  }

  signal(host: number, signal: NodeJS.Signals): void {
    void this.#cluster.node(host).signal(signal);
  }

  kill(host: number): Promise<unknown> {
    return this.#cluster.node(host).kill();
  }

  launch(host: number): void {
    this.#cluster.node(host).launch();
  }

  async countKeys(host: number): Promise<number> {
    const node = (await this.#kv.status()).nodes.find(({ endpoint }) => endpoint === this.endpoints[host]);
    return node?.state === 'up' ? (node.heldKeys ?? 0) : 0;
  }
}

/** Sorts `addresses` by how often they occur in `mentions`, with the most frequent first. */
function rank(addresses: readonly string[], mentions: readonly (string | null)[]): string[] {
  const countOf = (address: string): number => mentions.filter((mention) => mention === address).length;
  return addresses.toSorted((a, b) => countOf(b) - countOf(a));
}

function hashTagsOf(partitions: number): string[] {
  return Array.from({ length: partitions }, (_, partition) => {
    for (let number = 0; ; number++) {
      const tag = Buffer.from(`{${number}}`);
      if (partitionOfSlot(hashSlot(tag, 0, tag.length), partitions) === partition) return tag.toString();
    }
  });
}
