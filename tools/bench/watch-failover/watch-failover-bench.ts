/**
 * `npm run bench -- watch-failover`: measures how long many watchers take to recover after a node is killed. The victim
 * is the node that is the primary of the most partitions. The watchers run in a child process, so that they do not
 * delay the measured requests.
 */

import { tmpdir } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../../src/client.ts';
import { Child } from '../../child.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { percentile } from '../../figures.ts';
import { forEachItem, measureLatencies } from '../../load.ts';
import { decimal, integer, runTool } from '../../options.ts';
import { agentArg, settlingArgs, type Usage } from '../gc-watch.ts';
import { secondsFor } from '../sampling.ts';
import { byMeasure, type Figures, type Measurement, measureGroups } from '../store/comparison.ts';
import { KeyvalCluster, prepareRun } from '../store/systems.ts';
import type { Recovery, WatchersRequest } from './watchers.ts';

const EVENTS_BEFORE_KILL = 4;
const WRITE_LOOPS = 64;
/** Keys outside all watched prefixes. There are enough of them that every partition gets some. */
const OTHER_KEYS = Array.from({ length: 2000 }, (_, index) => `other/${index}`);
const OTHER_LOOPS = 4;
/** A node updates its memory statistics only periodically, so the benchmark waits this long for a new value. */
const ACCOUNTING_MS = 1200;

interface Settings {
  readonly folder: string;
  readonly port: number;
  readonly rounds: number;
  readonly roundMs: number;
  readonly watchers: number;
}

interface Memory {
  readonly accounted: number;
  readonly 'heap and buffers': number;
  readonly resident: number;
}

await runTool(
  {
    name: 'bench -- watch-failover',
    about: 'Measures the memory of many watchers, and how long they take to recover after a node is killed.',
    options: {
      watchers: integer('the number of watchers', 10_000, 1, 16_000),
      rounds: integer('the number of failovers, each with a new cluster', 3),
      seconds: decimal('how long other requests are measured after the kill', 2, 600),
      port: integer('the first port to try', 26_900, 1, 65_000),
    },
  },
  async ({ seconds, ...options }) => {
    const settings = { ...options, folder: prepareRun(tmpdir()), roundMs: seconds * 1000 };
    const title = `Medians of ${options.rounds} failovers, with ranges in parentheses.`;
    await measureGroups({ failover: { run: measureFailovers } }, ['failover'], settings, title);
    return 0;
  },
);

async function measureFailovers(settings: Settings): Promise<Measurement[]> {
  const rounds: Figures[] = [];
  while (rounds.length < settings.rounds) rounds.push(await measureFailover(settings));
  return byMeasure(rounds);
}

async function measureFailover({ folder, port, watchers: count, roundMs }: Settings): Promise<Figures> {
  const execArgv = [...settlingArgs, agentArg];
  await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port, execArgv });
  await using client = await cluster.connect();
  await using child = new Child(new URL('watchers.ts', import.meta.url));
  const ask = (request: WatchersRequest): Promise<Recovery> => child.ask(request);
  const prefixes = Array.from({ length: count }, (_, index) => `service/${index}/`);
  /** Writes each key with its own name as the value. */
  const putAll = (keys: string[]): Promise<void> => forEachItem(keys, WRITE_LOOPS, (key) => client.put(key, key));
  const writeEvents = (name: string): Promise<void> => putAll(prefixes.map((prefix) => prefix + name));
  await putAll(OTHER_KEYS);
  const nodes = await sortByPrimaries(client, cluster.nodes);

  const before = await measureMemory(client, nodes);
  const startSeconds = await secondsFor(() => ask({ type: 'start', endpoints: cluster.endpoints, prefixes }));
  for (let event = 0; event < EVENTS_BEFORE_KILL; event++) await writeEvents(`${event}`);
  await ask({ type: 'receive', count: EVENTS_BEFORE_KILL });
  const after = await measureMemory(client, nodes);

  const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;
  const victim = nodes[0] as ClusterNode;
  const killedMs = nowMs();
  await victim.kill();
  await Promise.all(OTHER_KEYS.map((key) => client.get(key)));
  const availableMs = nowMs();
  await ask({ type: 'recover' });
  const [gets, puts] = await measureOtherRequests(client, roundMs);
  await writeEvents('after');
  const { resynced, lastSyncedMs } = await ask({ type: 'receive', count: EVENTS_BEFORE_KILL + 1 });

  const figures: Figures = {
    [`start ${count.toLocaleString('en')} watchers: s`]: startSeconds,
    'SIGKILL until all partitions serve gets: s': (availableMs - killedMs) / 1000,
    // A watcher emits `synced` when it has caught up after an outage, but not if it reconnected quickly. The recovery
    // time is therefore taken to be at least the time until all partitions served gets again.
    'SIGKILL until all watchers are live: s': (Math.max(lastSyncedMs, availableMs) - killedMs) / 1000,
    'watchers that reported stale and then synced': resynced,
    'other gets afterwards: p99, ms': percentile(gets, 99),
    'other puts afterwards: p99, ms': percentile(puts, 99),
  };
  for (const kind of ['accounted', 'heap and buffers', 'resident'] as const) {
    for (const [index, memory] of after.entries()) {
      const node = index === 0 ? 'node 1 (most primaries)' : `node ${index + 1}`;
      figures[`${kind} per watcher, ${node}: KiB`] = (memory[kind] - (before[index] as Memory)[kind]) / count / 1024;
    }
  }
  return figures;
}

/** Returns the nodes, starting with the one that is the primary of the most partitions. */
async function sortByPrimaries(client: Client, nodes: readonly ClusterNode[]): Promise<ClusterNode[]> {
  const partitions = await client.admin().partitions();
  const countOf = ({ address }: ClusterNode): number => partitions.filter(({ primary }) => primary === address).length;
  return nodes.toSorted((one, other) => countOf(other) - countOf(one));
}

/** Returns the memory of each node in bytes, after a full garbage collection. */
async function measureMemory(client: Client, nodes: readonly ClusterNode[]): Promise<Memory[]> {
  const usages: Usage[] = [];
  // The nodes collect garbage one at a time, because simultaneous pauses could stall a majority of them.
  for (const node of nodes) usages.push(await node.ask<Usage>('memory'));
  await delay(ACCOUNTING_MS);
  const status = await client.status();
  return nodes.map(({ address }, index) => {
    const node = status.nodes.find(({ endpoint }) => endpoint === address);
    if (node?.state !== 'up') throw new Error(`the node ${address} did not report its memory`);
    const { heapBytes, arrayBufferBytes, residentBytes } = usages[index] as Usage;
    return {
      accounted: node.memory.usedBytes,
      'heap and buffers': heapBytes + arrayBufferBytes,
      resident: residentBytes,
    };
  });
}

/** Returns the latencies of concurrent gets and puts of keys that no watcher covers. */
function measureOtherRequests(client: Client, durationMs: number): Promise<[gets: number[], puts: number[]]> {
  let requests = 0;
  const nextKey = (): string => OTHER_KEYS[requests++ % OTHER_KEYS.length] as string;
  return Promise.all([
    measureLatencies({ loops: OTHER_LOOPS, durationMs }, () => client.get(nextKey())),
    measureLatencies({ loops: OTHER_LOOPS, durationMs }, () => client.put(nextKey(), 'value')),
  ]);
}
