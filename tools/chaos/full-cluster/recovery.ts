/**
 * Fills three node processes to their memory limit, and checks that the cluster still survives restarts, crashes and
 * the replacement of a node, and can be backed up. All keys are verified after each of these steps.
 */

import { join } from 'node:path';
import type { Client } from '../../../src/index.ts';
import { freeAddresses } from '../../cluster/addresses.ts';
import { nodeEntry, runKeyval } from '../../cluster/checkout.ts';
import { ProcessCluster } from '../../cluster/cluster.ts';
import { type STORE_KINDS, TestStore } from '../../cluster/store.ts';
import { until } from '../../until.ts';
import { library, present, type Version } from '../../upgrade/versions.ts';
import { untilStored } from '../durability/filling.ts';
import { memoriesOf } from './eviction.ts';
import { fillToLimit, tryPut, verifyBackup, verifyKeys, type Written } from './keys.ts';

const TIMEOUT_MS = 60_000;
const STOP_GRACE_MS = 60_000;
const REPLACED_MS = 240_000;

export interface RecoveryOptions {
  readonly store: (typeof STORE_KINDS)[number];
  readonly maxMemory: number;
  /** The port for the nodes. If it is in use, the next free port is chosen. */
  readonly port: number;
  /** The keyval release that runs while the cluster is filled. If it is an older one, the nodes are upgraded later. */
  readonly filledBy?: Version;
  readonly onStep?: (step: Step) => void;
}

export interface Step {
  readonly name: string;
  /**
   * The duration of this recovery step, such as a rolling restart, excluding the time to verify the keys afterwards.
   */
  readonly seconds: number;
  /** The number of keys that were read and verified after this recovery step. */
  readonly keys: number;
  /** The highest memory usage of any node after this recovery step, as a fraction of the node's memory limit. */
  readonly fullest: number;
  readonly residentBytes: number;
}

/**
 * Fills a cluster to its memory limit, runs each recovery step on it, and returns the result of each step.
 * @throws Error if a step fails, or if a key is missing or has the wrong value after a step
 */
export async function recoverFullCluster(options: RecoveryOptions): Promise<Step[]> {
  const { maxMemory, filledBy = present, onStep } = options;
  await using store = await TestStore.prepare({ store: options.store, mode: 'behind' }, { syncs: true });
  // The fourth address is for the node that replaces a lost one.
  const addresses = await freeAddresses(4, options.port);
  await using cluster = await ProcessCluster.start({
    addresses: addresses.slice(0, 3),
    entry: nodeEntry(filledBy.root),
    args: ['--max-memory', `${maxMemory}`, '--replace-after', '10s'],
    ownArgs: store.argsOf,
    hasState: true,
    isNew: false,
  });
  const steps: Step[] = [];
  let written: Written = new Map();
  /** The release that the nodes run. The current client cannot connect to all earlier ones. */
  let running = filledBy;

  const withClient = async <T>(use: (kv: Client) => Promise<T>): Promise<T> => {
    await using kv = await (await library(running)).connect(cluster.endpoints, { timeoutMs: TIMEOUT_MS });
    return await use(kv);
  };
  const step = async (name: string, run: () => Promise<unknown>): Promise<void> => {
    const startMs = performance.now();
    await run();
    const seconds = (performance.now() - startMs) / 1000;
    const memories = await withClient(async (kv) => {
      await verifyKeys(kv, written);
      return await memoriesOf(kv);
    });
    const fullest = Math.max(...memories.map(({ usedBytes }) => usedBytes)) / maxMemory;
    const residentBytes = Math.max(...memories.map((memory) => memory.residentBytes));
    const result = { name, seconds, keys: written.size, fullest, residentBytes };
    steps.push(result);
    onStep?.(result);
  };

  await step('fill', async () => {
    written = await withClient((kv) => fillToLimit(kv, maxMemory));
  });
  if (filledBy === present)
    await step('locks', () => withClient((kv) => takeLocks(kv, cluster.endpoints[0] as string)));
  else {
    await step('upgrade', async () => {
      await cluster.stop(STOP_GRACE_MS);
      await cluster.start({ entry: nodeEntry() });
      running = present;
    });
  }
  await step('rolling restart', async () => {
    for (const node of cluster.nodes) {
      await node.stop(STOP_GRACE_MS);
      await node.start({}, REPLACED_MS);
    }
  });
  await withClient(untilStored);
  await step('kill -9 of all', async () => {
    await cluster.kill();
    await cluster.start();
  });
  await step('replacement of one', async () => {
    await cluster.lose(cluster.node(0));
    const problem = await cluster.add(addresses[3] as string, { entry: nodeEntry() }).untilReady(REPLACED_MS);
    if (problem !== null) throw new Error(`${problem}\n${cluster.node(2).logTail()}`);
    await withClient((kv) => untilInSync(kv, cluster.endpoints));
  });
  const file = join(cluster.folder, 'full.kvb');
  await step('backup', () => runKeyval(['backup', file], cluster.endpoints));
  await verifyBackup(file, written);
  await step('delete and write', () => withClient((kv) => freeMemory(kv, written)));
  return steps;
}

/**
 * Checks that a full cluster still grants locks: one to a newly connected client, which releases it, and one over HTTP.
 */
async function takeLocks(kv: Client, address: string): Promise<void> {
  await kv.lock('by-client', () => undefined);
  const response = await fetch(`http://${address}/lock/by-http?lease=1s`, { method: 'POST' });
  if (!response.ok) throw new Error(`the HTTP lock was rejected with ${response.status}: ${await response.text()}`);
}

/** Resolves when every partition is in sync on all `endpoints`. */
function untilInSync(kv: Client, endpoints: readonly string[]): Promise<void> {
  const isInSync = async (): Promise<boolean> =>
    (await kv.admin().partitions()).every(({ inSync }) => endpoints.every((address) => inSync.includes(address)));
  return until(isInSync, { goal: 'the new node holds all partitions', timeoutMs: REPLACED_MS, intervalMs: 250 });
}

/** Deletes the large values, after which writes must be accepted again. */
async function freeMemory(kv: Client, written: Written): Promise<void> {
  for (const [key, bytes] of written) {
    if (bytes < 50_000) continue;
    await kv.delete(key);
    written.delete(key);
  }
  const goal = 'a write is accepted after half of the data was deleted';
  await until(() => tryPut(kv, written, 'after-deletes', 4000), { goal, timeoutMs: TIMEOUT_MS, intervalMs: 100 });
}
