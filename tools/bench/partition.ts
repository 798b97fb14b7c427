/**
 * `npm run bench -- partition`: compares keys in one partition with keys that are spread over 32, on three nodes.
 * Native clients use two namespaces whose prefixes have the same length, and Redis clients use databases 1 and 0.
 */
import { tmpdir } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { partitionOfPrefix } from '../../src/client/requests/key-span.ts';
import type { Client } from '../../src/client.ts';
import { percentile } from '../figures.ts';
import { forEachItem, runLoops, type Step, startLoops } from '../load.ts';
import { decimal, integer, runTool, someOf, text } from '../options.ts';
import { untilIdle } from '../proc.ts';
import { alternate, secondsFor } from './sampling.ts';
import { type Comparison, type Figures, type Group, measureGroups, type Settings } from './store/comparison.ts';
import { DataSet, keyAt, valueFor } from './store/data-set.ts';
import { LOOPS, measureCost, onRandomKey } from './store/puts.ts';
import { KeyvalCluster, prepareRun } from './store/systems.ts';

type Layout = 'one' | 'spread';

interface PartitionSettings extends Settings {
  /** The number of rounds in the groups that restart nodes. */
  readonly restarts: number;
  /** The duration of both the warm-up and the measurement with a store. It should equal one cycle of merges. */
  readonly cycleMs: number;
}

const PREFIXES: Readonly<Record<Layout, string>> = { one: '{a}/', spread: '(a)/' };
const DATABASES: Readonly<Record<Layout, number>> = { one: 1, spread: 0 };
const WARM_UP_ROUNDS = 4;
const FILL_LOOPS = 512;
const LAG_SAMPLE_MS = 100;
/** The number of sampled keys, which is large enough to cover the partitions. */
const SAMPLE_KEYS = 200;
const SCRIPT = "local old = redis.call('get', KEYS[1]) redis.call('set', KEYS[1], ARGV[1]) return old";

function rowsOf({ one, spread }: Record<Layout, Figures[]>): Comparison[] {
  const figuresOf = (rounds: Figures[], measure: string): number[] => rounds.map((round) => round[measure] as number);
  return Object.keys(one[0] ?? {}).map((name) => [name, figuresOf(one, name), 'spread keys', figuresOf(spread, name)]);
}

async function fill(data: DataSet, put: (key: string, value: string) => Promise<unknown>): Promise<void> {
  for (const keys of data.batches(data.size)) await forEachItem(keys, FILL_LOOPS, (key) => put(key, valueFor(key)));
}

/** Alternates the layouts on one cluster, and compares their rates and the CPU time of the nodes and the client. */
async function compareSteps(
  name: string,
  cluster: KeyvalCluster,
  { rounds, roundMs }: Settings,
  stepOf: (layout: Layout) => Step,
): Promise<Comparison[]> {
  const measure = (step: Step) => async (): Promise<Figures> => {
    const { micros, perSecond } = await measureCost(step, [...cluster.pids, process.pid], 0, roundMs);
    return { [`${name}: CPU µs`]: micros, [`${name}: calls/s`]: perSecond };
  };
  const layouts = { one: measure(stepOf('one')), spread: measure(stepOf('spread')) };
  await alternate(WARM_UP_ROUNDS, layouts);
  return rowsOf(await alternate(rounds, layouts));
}

async function compareNativeCalls(settings: Settings): Promise<Comparison[]> {
  const { folder, port } = settings;
  const data = new DataSet(Math.floor(settings.data.size / 10), folder);
  await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await using client = await cluster.connect();
  const spaces = { one: client.namespace(PREFIXES.one), spread: client.namespace(PREFIXES.spread) };
  for (const space of Object.values(spaces)) await fill(data, (key, value) => space.put(key, value));
  const steps: Record<string, (layout: Layout) => Step> = {
    get: (layout) => onRandomKey(data, (key) => spaces[layout].get(key)),
    put: (layout) => onRandomKey(data, (key, value) => spaces[layout].put(key, value)),
    lock: (layout) => async (index) => (await spaces[layout].lock(`lock/${index % 10_000}`)).release(),
  };
  const rows: Comparison[] = [];
  for (const [name, stepOf] of Object.entries(steps))
    rows.push(...(await compareSteps(name, cluster, settings, stepOf)));
  return rows;
}

async function compareRedisCalls(settings: Settings): Promise<Comparison[]> {
  const { folder, port } = settings;
  const data = new DataSet(Math.floor(settings.data.size / 100), folder);
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port }));
  const connect = (layout: Layout): Redis[] =>
    Array.from({ length: LOOPS }, (_, loop) => {
      const url = `redis://${cluster.endpoints[loop % 3]}/${DATABASES[layout]}`;
      return stack.adopt(new Redis(url, { enableAutoPipelining: true }), (client) => client.disconnect());
    });
  const clients = { one: connect('one'), spread: connect('spread') };
  let sha = '';
  for (const client of clients.one.slice(0, 3)) sha = (await client.script('LOAD', SCRIPT)) as string;
  for (const [first] of Object.values(clients)) await fill(data, (key, value) => (first as Redis).set(key, value));
  const calls: Record<string, (client: Redis, key: string, value: string) => Promise<unknown>> = {
    GET: (client, key) => client.get(key),
    SET: (client, key, value) => client.set(key, value),
    script: (client, key, value) => client.evalsha(sha, 1, key, value),
  };
  const rows: Comparison[] = [];
  for (const connections of [LOOPS, 3]) {
    for (const [name, call] of Object.entries(calls)) {
      const stepOf = (layout: Layout): Step => {
        let client: Redis;
        const step = onRandomKey(data, (key, value) => call(client, key, value));
        return (index, loop) => {
          client = clients[layout][loop % connections] as Redis;
          return step(index, loop);
        };
      };
      rows.push(...(await compareSteps(`Redis ${name}, ${connections} connections`, cluster, settings, stepOf)));
    }
  }
  return rows;
}

/**
 * Kills the primary, and measures the time until a put of each sampled key has succeeded. Both layouts see each kill.
 */
async function compareFailover({ data, folder, port, restarts }: PartitionSettings): Promise<Comparison[]> {
  const results: Record<Layout, Figures[]> = { one: [], spread: [] };
  const tenth = new DataSet(Math.floor(data.size / 10), folder);
  while (results.one.length < restarts) {
    await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
    await using one = await cluster.connect();
    await using spread = await cluster.connect();
    const spaces = { one: one.namespace(PREFIXES.one), spread: spread.namespace(PREFIXES.spread) };
    for (const space of Object.values(spaces)) await fill(tenth, (key, value) => space.put(key, value));
    await untilIdle(cluster.pids);
    const partitions = await one.admin().partitions();
    const primary = partitions[partitionOfPrefix(Buffer.from(PREFIXES.one), partitions.length)]?.primary;
    await cluster.node(cluster.endpoints.indexOf(primary ?? '')).kill();
    await forEachItem(['one', 'spread'] as const, 2, async (layout) => {
      const limits = { loops: SAMPLE_KEYS, count: SAMPLE_KEYS };
      const seconds = await secondsFor(() => runLoops(limits, (index) => spaces[layout].put(keyAt(index), '')));
      results[layout].push({ 'failover gap: ms': 1000 * seconds });
    });
  }
  return rowsOf(results);
}

async function longestLagMs(client: Client): Promise<number> {
  const { nodes } = await client.status();
  return Math.max(0, ...nodes.flatMap((node) => (node.state === 'up' ? (node.store?.lagMs ?? 0) : [])));
}

/**
 * Compares the layouts with a store. A round starts a stopped cluster, overwrites random keys at full load, kills all
 * nodes, and starts them again.
 */
async function compareStores({ data, folder, port, restarts, cycleMs }: PartitionSettings): Promise<Comparison[]> {
  await using stack = new AsyncDisposableStack();
  const open = async (prefix: string): Promise<() => Promise<Figures>> => {
    const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, store: 'behind', folder, port }));
    {
      await using client = await cluster.connect();
      await fill(data, (key, value) => client.put(prefix + key, value));
    }
    await cluster.stop();
    const start = async (): Promise<void> => {
      await cluster.start();
      await using client = await cluster.connect();
      const read = onRandomKey(data, async (key) => {
        if ((await client.get(prefix + key)) === null) throw new Error(`the key ${prefix + key} is missing`);
      });
      await runLoops({ loops: LOOPS, count: SAMPLE_KEYS }, read);
    };
    return async () => {
      const restartSeconds = await secondsFor(start);
      await using client = await cluster.connect();
      const step = onRandomKey(data, (key, value) => client.put(prefix + key, value));
      await runLoops({ loops: LOOPS, durationMs: cycleMs }, step);
      const lags: number[] = [];
      const sampler = startLoops(1, async () => {
        lags.push(await longestLagMs(client));
        await delay(LAG_SAMPLE_MS);
      });
      const cost = await measureCost(step, cluster.pids, 0, cycleMs);
      await sampler.stop();
      await client.close();
      await cluster.kill();
      const recoverySeconds = await secondsFor(start);
      await cluster.stop();
      return {
        'SQLite: puts/s': cost.perSecond,
        'SQLite: disk bytes per put': cost.bytes,
        'SQLite: lag, p50 in ms': percentile(lags, 50),
        'SQLite: lag, p99 in ms': percentile(lags, 99),
        'SQLite: restart in s': restartSeconds,
        'SQLite: recovery from a kill in s': recoverySeconds,
      };
    };
  };
  return rowsOf(await alternate(restarts, { one: await open(PREFIXES.one), spread: await open(PREFIXES.spread) }));
}

const GROUPS: Readonly<Record<string, Group<PartitionSettings>>> = {
  native: { run: compareNativeCalls },
  redis: { run: compareRedisCalls },
  failover: { run: compareFailover },
  store: { run: compareStores },
};

await runTool(
  {
    name: 'bench -- partition',
    about: 'Compares keys in one partition with keys that are spread over 32.',
    options: {
      groups: someOf('the measurements to run', Object.keys(GROUPS)),
      keys: integer('the number of keys for store; redis uses 1 % of it, and the others 10 %', 1_000_000, 1000),
      rounds: integer('the number of rounds for native and redis', 9),
      seconds: decimal('the duration of such a round', 0.5, 600),
      restarts: integer('the number of rounds for failover and store', 3),
      cycle: decimal('the seconds of both the warm-up and the measurement in a round of store', 30, 600),
      folder: text('where to create temporary files', tmpdir()),
      port: integer('the first port to try', 26_980, 1, 65_000),
    },
  },
  async ({ groups, keys, rounds, seconds, restarts, cycle, folder: parentFolder, port }) => {
    const folder = prepareRun(parentFolder);
    const data = new DataSet(keys, folder);
    const settings = { data, folder, port, rounds, roundMs: seconds * 1000, restarts, cycleMs: cycle * 1000 };
    await measureGroups(GROUPS, groups, settings, 'Keys in one partition. Ratios are medians with their range.');
    return 0;
  },
);
