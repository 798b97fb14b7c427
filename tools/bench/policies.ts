/** `npm run bench -- policies`: what quotas and histories cost, on three nodes. It fails if a cost exceeds its limit. */
import { tmpdir } from 'node:os';
import type { Client, PolicyChange } from '../../src/client.ts';
import { exceeds, percentile, ratiosOf } from '../figures.ts';
import { forEachItem } from '../load.ts';
import { decimal, integer, runTool } from '../options.ts';
import { alternate } from './sampling.ts';
import { type Comparison, type Measurement, measureGroups, type Settings } from './store/comparison.ts';
import { DataSet, keyAt, valueFor } from './store/data-set.ts';
import { LOOPS, measureCost, onRandomKey } from './store/puts.ts';
import { KeyvalCluster, prepareRun } from './store/systems.ts';

const PREFIX = 'team/07/';
const WARM_UP_ROUNDS = 4;

interface Variant {
  readonly policies: readonly (readonly [prefix: string, change: PolicyChange])[];
  /** The highest accepted ratio of the nodes' CPU time for a put to that without policies. */
  readonly ratioMax: number;
}

const VARIANTS: Readonly<Record<string, Variant>> = {
  '16 quotas': {
    policies: Array.from({ length: 16 }, (_, at) => [`team/${`${at}`.padStart(2, '0')}/`, { quotaBytes: 2 ** 30 }]),
    ratioMax: 1.3,
  },
  'history=10': { policies: [[PREFIX, { history: 10 }]], ratioMax: 8 },
};

const exceeded: string[] = [];

/** Alternates between a variant and no policies on one cluster, because two clusters differ by several percent. */
async function compare(name: string, settings: Settings): Promise<Comparison[]> {
  const { policies, ratioMax } = VARIANTS[name] as Variant;
  const { data, folder, port, rounds, roundMs } = settings;
  await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await using client = await cluster.connect();
  const step = onRandomKey(data, (key, value) => client.put(PREFIX + key, value));
  const measureWith = (isOn: boolean) => async (): Promise<number> => {
    for (const [prefix, change] of policies)
      await client
        .admin()
        .setPolicy(prefix, isOn ? change : { quotaBytes: 'off', history: 'inherit' }, { force: true });
    return (await measureCost(step, cluster.pids, roundMs / 4, roundMs)).micros;
  };
  const variants = { on: measureWith(true), off: measureWith(false) };
  await alternate(WARM_UP_ROUNDS, variants);
  const { on, off } = await alternate(rounds, variants);
  const ratio = percentile(ratiosOf(on, off), 50);
  if (exceeds(ratio, ratioMax))
    exceeded.push(`${name} costs ${ratio.toFixed(2)} times as much, expected at most ${ratioMax}`);
  return [[`${name}: the nodes' CPU µs for a put`, on, 'no policy', off]];
}

async function measureVersions({ data, folder, port }: Settings): Promise<Measurement[]> {
  await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await using client = await cluster.connect();
  const keys = Array.from({ length: data.size }, (_, index) => PREFIX + keyAt(index));
  const putAll = (): Promise<void> =>
    forEachItem(keys, LOOPS, (key) => client.put(key, valueFor(key).padEnd(100).slice(0, 100)));
  await putAll();
  await client.admin().setPolicy(PREFIX, { history: 10 });
  const before = await usedBytesOf(client);
  for (let version = 0; version < 10; version += 1) await putAll();
  const bytes = ((await usedBytesOf(client)) - before) / (10 * keys.length);
  return [{ measure: `bytes for a version of 100 bytes, with a name of ${keys[0]?.length}`, figures: [bytes] }];
}

async function usedBytesOf(client: Client): Promise<number> {
  const [node] = (await client.status()).nodes;
  if (node?.state !== 'up') throw new Error(`node ${node?.endpoint} does not reply`);
  return node.memory.usedBytes;
}

await runTool(
  {
    name: 'bench -- policies',
    about: 'Measures the CPU time of a put with quotas and with a history, and the memory of a version.',
    options: {
      keys: integer('the number of keys', 10_000, 100),
      rounds: integer('the number of rounds', 11),
      seconds: decimal('the duration of a round', 1, 600),
      port: integer('the first port to try', 26_990, 1, 65_000),
    },
  },
  async ({ keys, rounds, seconds, port }) => {
    const folder = prepareRun(tmpdir());
    const settings = { data: new DataSet(keys, folder), folder, port, rounds, roundMs: seconds * 1000 };
    const groups = {
      ...Object.fromEntries(Object.keys(VARIANTS).map((name) => [name, { run: () => compare(name, settings) }])),
      memory: { run: measureVersions },
    };
    await measureGroups(groups, Object.keys(groups), settings, 'Policies. Ratios are medians with their range.');
    for (const line of exceeded) console.error(line);
    return exceeded.length === 0 ? 0 : 1;
  },
);
