/**
 * Measures the recommended configuration, which merges by size, against the default merge setting and against itself.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../../src/base/prng.ts';
import { runLoops } from '../../load.ts';
import { processCpuMs } from '../../proc.ts';
import { alternate } from '../sampling.ts';
import type { Comparison, Measurement, Row } from './comparison.ts';
import { type FullCost, measureCycle, watchBalance } from './cycles.ts';
import { DataSet, keyAt } from './data-set.ts';
import { type Cost, column, LOOPS, measureCost, measurePaced, onRandomKey, type WriteSettings } from './puts.ts';
import { type Configuration, type FilledCluster, KeyvalCluster, openFilled, RECOMMENDED } from './systems.ts';

/** Puts at a fixed rate are sent in bursts at this interval. */
const BURST_MS = 5;
/** After a change of rate, the stores may defer the previous rate's writes for this long. */
const SETTLING_MS = 30_000;

function compareCosts(title: string, own: readonly Cost[], reference: string, other: readonly Cost[]): Comparison[] {
  return [
    [`${title}: puts/s`, column(own, 'perSecond'), reference, column(other, 'perSecond')],
    [`${title}: node CPU µs per put`, column(own, 'micros'), reference, column(other, 'micros')],
    [`${title}: disk bytes per put`, column(own, 'bytes'), reference, column(other, 'bytes')],
  ];
}

function meanOf(rounds: readonly Cost[], name: keyof Cost): number {
  return rounds.reduce((sum, cost) => sum + cost[name], 0) / rounds.length;
}

function countCycles(title: string, rounds: readonly FullCost[]): Measurement {
  return {
    measure: `${title}: complete cycles in each of ${rounds.length} rounds`,
    figures: rounds.map(({ cycles = 0 }) => cycles),
  };
}

/** Compares puts at full load with no store. Then runs each fixed rate side by side with the baseline. */
export async function* compareSteadyPuts(settings: WriteSettings): AsyncGenerator<Row[]> {
  const { rounds, rates, warmUpMs, windowMs, baseline } = settings;
  await using stack = new AsyncDisposableStack();
  const own = await openFilled(stack, settings, RECOMMENDED);
  const none = await openFilled(stack, settings, { store: 'none' });
  await runLoops({ loops: LOOPS, durationMs: 2 * warmUpMs }, none.put);
  await measureCycle(own, settings);
  const full = await alternate<'own' | 'none', FullCost>(rounds, {
    own: () => measureCycle(own, settings),
    none: () => measureCost(none.put, none.cluster.pids, warmUpMs, warmUpMs),
  });
  await none.client.close();
  await none.cluster.kill();
  yield [
    ...compareCosts('full load', full.own, 'no store', full.none).slice(0, 2),
    { measure: 'full load: disk bytes per put', figures: column(full.own, 'bytes') },
    { measure: 'full load: puts per round', figures: column(full.own, 'calls') },
    countCycles('full load', full.own),
  ];
  const other = await openFilled(stack, settings, baseline);
  await runLoops({ loops: LOOPS, durationMs: warmUpMs }, other.put);
  await other.cluster.untilStored();
  for (const rate of rates) {
    const pace = ({ put, cluster }: FilledCluster, end: Promise<unknown>): Promise<Cost> =>
      measurePaced(put, cluster.pids, rate, end, BURST_MS);
    await Promise.all([own, other].map((side) => pace(side, delay(Math.min(windowMs, SETTLING_MS)))));
    const [owns, others, growths]: [Cost[], Cost[], number[]] = [[], [], []];
    while (owns.length < rounds) {
      const end = watchBalance(own.cluster, rate, settings);
      const costs = await Promise.all([pace(own, end), pace(other, end)]);
      owns.push(costs[0]);
      others.push(costs[1]);
      growths.push(await end);
    }
    const cycles = (rounds * meanOf(owns, 'calls')) / meanOf(full.own, 'calls');
    yield [
      ...compareCosts(`at ${rate}/s`, owns, baseline.name, others),
      // A median would hide work that occurs in only some of the rounds.
      [`at ${rate}/s: mean CPU µs of all rounds`, [meanOf(owns, 'micros')], baseline.name, [meanOf(others, 'micros')]],
      [`at ${rate}/s: mean bytes of all rounds`, [meanOf(owns, 'bytes')], baseline.name, [meanOf(others, 'bytes')]],
      { measure: `at ${rate}/s: length of all rounds, in cycles`, figures: [cycles] },
      { measure: `at ${rate}/s: share of puts left unmerged`, figures: growths },
    ];
  }
}

/** Compares a cycle at full load with one on a tenth of the keys. */
export async function compareSizes(settings: WriteSettings): Promise<Row[]> {
  const { data, folder, rounds } = settings;
  await using stack = new AsyncDisposableStack();
  const open = async (keys: DataSet): Promise<() => ReturnType<typeof measureCycle>> => {
    const filled = await openFilled(stack, { ...settings, data: keys }, RECOMMENDED);
    const measure = (): ReturnType<typeof measureCycle> =>
      measureCycle(filled, settings).finally(() => filled.cluster.untilStored());
    if (!settings.skipAging) await measure();
    return measure;
  };
  const { large, small } = await alternate(rounds, {
    large: await open(data),
    small: await open(new DataSet(Math.floor(data.size / 10), folder)),
  });
  return [
    ...compareCosts('all keys', large, 'a tenth of the keys', small),
    ['all keys: puts per round', column(large, 'calls'), 'a tenth of the keys', column(small, 'calls')],
    countCycles('all keys', large),
    countCycles('a tenth of the keys', small),
  ];
}

/** Compares the merge settings where a log gains least: on few keys, and on large values. */
export async function compareSmallStores({ folder, port, rounds, rates, windowMs }: WriteSettings): Promise<Row[]> {
  const data = new DataSet(1000, folder);
  await using own = await KeyvalCluster.open({ nodes: 3, folder, port, ...RECOMMENDED });
  await using other = await KeyvalCluster.open({ nodes: 3, folder, port, store: 'behind' });
  const rows: Row[] = [];
  for (const [rate, valueBytes] of [...rates.map((rate) => [rate, 64] as const), [50, 100_000] as const]) {
    const measure = async (cluster: KeyvalCluster): Promise<number[]> => {
      await using client = await cluster.connect();
      const put = onRandomKey(data, (key, value) => client.put(key, value.padEnd(valueBytes, value)));
      const costs: Cost[] = [];
      while (costs.length <= rounds) costs.push(await measurePaced(put, cluster.pids, rate, delay(windowMs), BURST_MS));
      // The first round creates the journal and the keys.
      return column(costs.slice(1), 'bytes');
    };
    const [owns, others] = await Promise.all([measure(own), measure(other)]);
    rows.push([
      `with 1,000 keys of ${valueBytes} bytes at ${rate}/s: disk bytes per put`,
      owns,
      'default merging',
      others,
    ]);
  }
  return rows;
}

/** Compares new clusters, which take turns, on half as many mixed calls as the data set has keys. */
export async function compareFirstCalls({ data, folder, port, rounds, baseline }: WriteSettings): Promise<Row[]> {
  // The first fifth of the calls is a light load.
  const turns = Array.from({ length: 20 }, (_, turn) => (turn < 4 ? 4 : LOOPS));
  const count = Math.ceil(data.size / 2 / turns.length);
  const [owns, others]: [number[], number[]] = [[], []];
  while (owns.length < rounds) {
    await using stack = new AsyncDisposableStack();
    const open = async (options: Configuration): Promise<() => Promise<number>> => {
      const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, folder, port, ...options }));
      const client = stack.use(await cluster.connect());
      const [random, remaining, startMs] = [new Prng(1), [...turns], processCpuMs(cluster.pids)];
      const call = async (index: number): Promise<unknown> => {
        const [kind, key] = [random.below(5), keyAt(random.below(20_000))];
        if (kind === 0) return await client.get(key);
        if (kind === 1) return await client.put(key, 'v'.repeat(64));
        if (kind === 2) return await client.put(key, 'v'.repeat(900), { ttlMs: 5000 });
        return await (kind === 3 ? client.delete(key) : (await client.lock(`lock${index}`)).release());
      };
      return async () => {
        await runLoops({ loops: remaining.shift() as number, count }, call);
        return (processCpuMs(cluster.pids) - startMs) / 1000;
      };
    };
    const seconds = await alternate(turns.length, { own: await open(RECOMMENDED), other: await open(baseline) });
    owns.push(seconds.own.at(-1) as number);
    others.push(seconds.other.at(-1) as number);
  }
  return [[`first ${count * turns.length} mixed calls: node CPU s`, owns, baseline.name, others]];
}
