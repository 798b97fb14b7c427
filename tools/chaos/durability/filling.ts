/** Starts the clusters of the durability scenario, fills them with 16-byte keys and 64-byte values, and observes their stores. */

import { setTimeout } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';
import { type ProcessCluster, startBuiltCluster } from '../../cluster/cluster.ts';
import type { StoreSetup, TestStore } from '../../cluster/store.ts';
import { runLoops } from '../../load.ts';
import { until } from '../../until.ts';
import { type Partitioning, partitionArgs } from '../one-partition.ts';

export const FILL_LOOPS = 1024;
/** A store that still lags this long after the last write is considered stuck. */
const STORED_MS_MAX = 180_000;
const LOADS_MS_MAX = 120_000;
export const STOP_GRACE_MS = 60_000;

/** The fields of the log event `partitions loaded from the store`. */
interface LoadLine {
  readonly count: number;
  /** Null if a copy was damaged or lacked rows. */
  readonly completeUntil: number | null;
  readonly loss: 'none' | 'some' | 'unknown';
  readonly rescueFiles: readonly string[];
}

export interface ClusterSetup extends StoreSetup, Partitioning {
  /** The first port to try. */
  readonly port: number;
  /** The number of nodes. The default is 3. */
  readonly nodes?: number;
  /** If true, the nodes get neither store options nor `--new`. */
  readonly usesDefaults?: boolean;
}

/** The store of a node without store options. */
export const DEFAULT_SETUP = { store: 'sqlite', mode: 'through', mergeBySize: true, usesDefaults: true } as const;

/** Returns the options that put the default store into `mode`. */
export function defaultStoreArgs(mode: StoreSetup['mode']): string[] {
  return mode === DEFAULT_SETUP.mode ? [] : ['--store-mode', mode];
}

/** Starts nodes that persist their data in `store`. */
export function startStoredCluster(store: TestStore, setup: ClusterSetup): Promise<ProcessCluster> {
  const { port, nodes = 3, usesDefaults } = setup;
  const settings = usesDefaults ? { isNew: false } : { ownArgs: store.argsOf };
  return startBuiltCluster({ port, nodes, hasState: true, args: partitionArgs(setup), ...settings });
}

/** Waits until the nodes have logged that every partition is loaded from the store, and returns those log lines. */
export async function loadsOf(cluster: ProcessCluster, kv: Client): Promise<LoadLine[]> {
  const { length: partitions } = await kv.admin().partitions();
  const loads = (): LoadLine[] => cluster.logged('partitions loaded from the store');
  const options = { goal: 'the logs report all partitions as loaded', timeoutMs: LOADS_MS_MAX, intervalMs: 100 };
  await until(() => loads().reduce((sum, { count }) => sum + count, 0) >= partitions, options);
  return loads();
}

export function keyOf(index: number): string {
  return `key:${String(index).padStart(12, '0')}`;
}

export function valueFor(name: string | number): string {
  return String(name).padEnd(64, '.');
}

export async function fill(kv: Client, keys: number): Promise<void> {
  await runLoops({ loops: FILL_LOOPS, count: keys }, (index) => kv.put(keyOf(index), valueFor(index)));
  await untilStored(kv);
}

/**
 * Waits until the nodes have persisted all writes. It sleeps before each status poll, because the statistics that the
 * nodes report are slightly out of date.
 */
export async function untilStored(kv: Client): Promise<void> {
  const isStored = async (): Promise<boolean> => {
    await setTimeout(250);
    const { nodes } = await kv.status();
    const down = nodes.find(({ state }) => state === 'down');
    if (down !== undefined) throw new Error(`node ${down.endpoint} is down`);
    return nodes.every((node) => node.state === 'up' && !node.store?.lagMs && !node.store?.backupLagMs);
  };
  await until(isStored, { goal: 'no store lags', timeoutMs: STORED_MS_MAX });
}
