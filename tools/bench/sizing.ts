/**
 * `npm run bench -- sizing`: builds the two example clusters of docs/operations/sizing.md, and compares the memory of
 * the fullest node with that page's formula, before and after the loss of a node.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../src/client.ts';
import { type ProcessCluster, startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, digits, exceeds, machineText, table } from '../figures.ts';
import { inBatches, runLoops } from '../load.ts';
import { decimal, integer, runTool } from '../options.ts';
import { processUsage } from '../proc.ts';
import { until } from '../until.ts';

const MIB = 1024 * 1024;
const REPLICAS = 3;
const ERROR_MAX = 0.2;
const TIMEOUT_MS = 600_000;
/** A node updates its memory statistics only periodically. */
const ACCOUNTING_MS = 2000;

interface Example {
  readonly name: string;
  readonly nodes: number;
  readonly zones: number;
  readonly keys: number;
  readonly keyBytes: number;
  readonly valueBytes: number;
  readonly hasTtl: boolean;
  readonly locks: number;
  readonly clients: number;
}

const EXAMPLES: readonly Example[] = [
  {
    name: 'sessions',
    nodes: 3,
    zones: 1,
    keys: 1e6,
    keyBytes: 40,
    valueBytes: 500,
    hasTtl: true,
    locks: 1e4,
    clients: 50,
  },
  {
    name: 'registry',
    nodes: 6,
    zones: 3,
    keys: 4e6,
    keyBytes: 20,
    valueBytes: 100,
    hasTtl: false,
    locks: 1e5,
    clients: 200,
  },
];

await runTool(
  {
    name: 'bench -- sizing',
    about: "Compares the memory of two example clusters with the formula in the manual's page on sizing.",
    options: {
      share: decimal("the fraction of each example's keys, locks and clients", 1, 10),
      port: integer('the first port to try', 26_980, 1, 65_000),
    },
  },
  async ({ share, port }) => {
    console.log(machineText(currentMachine()));
    const results: Result[] = [];
    for (const example of EXAMPLES) {
      const [keys, locks, clients] = [example.keys, example.locks, example.clients].map((n) => Math.ceil(n * share));
      results.push(...(await measure({ ...example, keys, locks, clients } as Example, port)));
    }
    const rows = results.map(({ title, predicted, used, resident }) => [
      title,
      ...[predicted / MIB, used / MIB, used / predicted, resident / MIB].map(digits),
    ]);
    console.log(`\n${table(['cluster', 'predicted MiB', 'used MiB', 'ratio', 'resident MiB'], rows)}`);
    return results.some(({ predicted, used }) => exceeds(Math.abs(used / predicted - 1), ERROR_MAX)) ? 1 : 0;
  },
);

/** The bytes of the fullest node. */
interface Result {
  readonly title: string;
  readonly predicted: number;
  readonly used: number;
  readonly resident: number;
}

/** The manual's formula for one replica of all data. */
function dataBytes({ keys, keyBytes, valueBytes, hasTtl, locks, clients }: Example, partitions: number): number {
  return keys * (1.1 * (keyBytes + valueBytes) + 70 + (hasTtl ? 16 : 0)) + locks * 200 + clients * partitions * 250;
}

/** The manual's formula for the fraction of the data that the fullest node holds after `lost` nodes have failed. */
function shareOfNode({ nodes, zones }: Example, lost: number): number {
  return Math.min(1, REPLICAS / zones / Math.max(1, nodes / zones - lost));
}

async function measure(example: Example, port: number): Promise<Result[]> {
  const { name, nodes, zones, keys, keyBytes, valueBytes, hasTtl, locks, clients } = example;
  const directories: string[] = [];
  const ownArgs = (directory: string): string[] => {
    const zone = zones === 1 ? [] : ['--zone', `zone-${directories.push(directory) % zones}`];
    return ['--store', `sqlite:${directory}.sqlite`, '--store-merge', 'size', ...zone];
  };
  await using cluster = await startBuiltCluster({ port, nodes, ownArgs, hasState: true, isNew: false });
  await using stack = new AsyncDisposableStack();
  const all = await inBatches(clients, 20, async () => stack.use(await cluster.connect({ timeoutMs: TIMEOUT_MS })));
  const admin = all[0] as Client;
  const value = 'v'.repeat(valueBytes);
  const options = hasTtl ? { ttlMs: 24 * 3600 * 1000 } : {};
  // A client sends a run of consecutive requests, so that they share network packets.
  const clientAt = (index: number, count: number): Client => all[Math.floor((index * clients) / count)] as Client;
  await runLoops({ loops: 512, count: keys }, (at) =>
    clientAt(at, keys).put(`${at}`.padStart(keyBytes, 'k'), value, options),
  );
  await runLoops({ loops: 64, count: locks }, (at) => clientAt(at, locks).lock(`lock/${at}`.padEnd(20, '-')));
  const total = dataBytes(example, (await admin.admin().partitions()).length);
  const results = [await observe(cluster, admin, name, total * shareOfNode(example, 0))];

  await admin.admin().changeSettings({ replaceAfterMs: 2000 });
  const lost = cluster.node(0);
  await cluster.lose(lost);
  const isHealed = async (): Promise<boolean> =>
    (await admin.admin().partitions()).every(
      ({ inSync }) => inSync.filter((address) => address !== lost.address).length >= Math.min(REPLICAS, nodes - 1),
    );
  await until(isHealed, { goal: 'the lost replicas are rebuilt', timeoutMs: TIMEOUT_MS, intervalMs: 500 });
  return [...results, await observe(cluster, admin, `${name}, a node lost`, total * shareOfNode(example, 1))];
}

async function observe(cluster: ProcessCluster, client: Client, title: string, predicted: number): Promise<Result> {
  await delay(ACCOUNTING_MS);
  const { nodes } = await client.status();
  const used = Math.max(...nodes.map((node) => (node.state === 'up' ? node.memory.usedBytes : 0)));
  return {
    title,
    predicted,
    used,
    resident: Math.max(...cluster.up.map(({ pid }) => processUsage(pid).residentBytes)),
  };
}
