/**
 * `npm run bench -- size`: measures the CPU usage of idle nodes in real clusters of several sizes, and the time to
 * restore all replicas after members are killed.
 *
 * The idle packets include TCP's acknowledgements, and those of other programs unless `--round-trip` isolates the
 * network.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../src/client.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, digits, machineText, spreadOf, spreadText, table } from '../figures.ts';
import { integer, integers, runTool } from '../options.ts';
import { packetsReceived } from '../proc.ts';
import { until } from '../until.ts';
import { cpuPercents } from './sampling.ts';

const KEYS: readonly string[] = Array.from({ length: 1000 }, (_, at) => `key-${at}`);
const REPLICAS = 3;
const REPLACE_AFTER_MS = 2000;
const HEALED_MS_MAX = 60_000;
const POLL_MS = 200;

await runTool(
  {
    name: 'bench -- size',
    about:
      'Measures the CPU usage of idle nodes in clusters of several sizes. Then kills up to two nodes and times the re-replication.',
    options: {
      nodes: integers('cluster sizes', [3, 6, 12], 100),
      seconds: integer('duration of each idle sample, and of the settling time before them', 10),
      port: integer('the first port to try', 26_930, 1, 65_000),
    },
  },
  async ({ nodes, seconds, port }) => {
    const machine = machineText(currentMachine());
    const rows: string[][] = [];
    for (const count of nodes) rows.push(await measure(count, seconds, port));
    const columns = ['members', 'idle node, % of a core', 'idle packets/s', 'killed', 'whole again after, s'];
    process.stdout.write(`${machine}\n\n${table(columns, rows)}\n`);
    return 0;
  },
);

async function measure(nodes: number, seconds: number, port: number): Promise<string[]> {
  await using cluster = await startBuiltCluster({ port, nodes });
  await delay(seconds * 1000);
  const packets = [await packetRate(seconds), await packetRate(seconds), await packetRate(seconds)];
  process.stderr.write(`${nodes} members: ${spreadText(spreadOf(packets))} idle packets/s\n`);
  await using client = await cluster.connect({ timeoutMs: HEALED_MS_MAX });
  const idle = await cluster.whileServing(cpuPercents(client, cluster.endpoints, seconds));
  await Promise.all(KEYS.map((key) => client.put(key, key)));
  await client.admin().changeSettings({ replaceAfterMs: REPLACE_AFTER_MS });
  const victims = cluster.nodes.slice(0, Math.max(0, Math.min(REPLICAS - 1, nodes - REPLICAS)));
  for (const { pid } of victims) if (pid !== undefined) process.kill(pid, 'SIGKILL');
  const killed = victims.map(({ address }) => address);
  const healed = killed.length === 0 ? '' : digits(await secondsUntilReplicated(client, killed));
  for (const key of KEYS) if ((await client.get(key)) !== key) throw new Error(`${nodes} members have lost ${key}`);
  return [`${nodes}`, spreadText(spreadOf(idle)), spreadText(spreadOf(packets)), `${victims.length}`, healed];
}

async function packetRate(seconds: number): Promise<number> {
  const [before, startMs] = [packetsReceived(), performance.now()];
  await delay(seconds * 1000);
  return (1000 * (packetsReceived() - before)) / (performance.now() - startMs);
}

async function secondsUntilReplicated(client: Client, killed: readonly string[]): Promise<number> {
  const beganMs = performance.now();
  await delay(REPLACE_AFTER_MS);
  const isReplicated = async (): Promise<boolean> =>
    (await client.admin().partitions()).every(
      ({ inSync }) => inSync.filter((address) => !killed.includes(address)).length >= REPLICAS,
    );
  const goal = `all partitions have replaced their replicas on ${killed.join(' and ')}`;
  await until(isReplicated, { goal, timeoutMs: HEALED_MS_MAX - REPLACE_AFTER_MS, intervalMs: POLL_MS });
  return (performance.now() - beganMs) / 1000;
}
