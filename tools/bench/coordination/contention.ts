/** Measures bursts of transactions on one pair of keys, and large barriers. All clients have the default options. */

import { type Client, connect } from '../../../src/client.ts';
import { byMeasure, type Figures, type Measurement } from '../store/comparison.ts';
import { processCpuMs, untilIdle } from '../store/cpu-time.ts';
import { KeyvalCluster } from '../store/systems.ts';
import type { Settings } from './settings.ts';

const CLIENTS = 8;
const RUNS_PER_COMMIT_MAX = 3;

/** Repeats `round` on a new three-node cluster, and returns the figures of all rounds but the first, which warms up. */
async function measureRounds(
  { folder, port, rounds }: Settings,
  round: (index: number, cluster: KeyvalCluster, clients: readonly Client[]) => Promise<Figures>,
): Promise<Measurement[]> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port }));
  const clients: Client[] = [];
  while (clients.length < CLIENTS) clients.push(stack.use(await connect(cluster.endpoints)));
  const results: Figures[] = [];
  for (let index = 0; index <= rounds; index += 1) results.push(await round(index, cluster, clients));
  return byMeasure(results.slice(1));
}

export async function measureBursts(settings: Settings): Promise<Measurement[]> {
  const { burst } = settings;
  return await measureRounds(settings, async (round, cluster, clients) => {
    const figures: Figures = {};
    for (const count of [1, CLIENTS]) {
      await untilIdle(cluster.pids);
      const { runs, ms } = await runBurst(clients.slice(0, count), `{burst-${round}-${count}}`, burst);
      const title = `${burst} transactions on one pair of keys, ${count === 1 ? '1 client' : `${count} clients`}`;
      figures[`${title}: runs per commit`] = runs / burst;
      figures[`${title}: ms until all have committed`] = ms;
    }
    return figures;
  });
}

/** Starts `size` transactions together. Throws unless each commits once, within the limit for the average of their runs. */
async function runBurst(clients: readonly Client[], tag: string, size: number): Promise<{ runs: number; ms: number }> {
  const keys = [`${tag}/a`, `${tag}/b`];
  let runs = 0;
  const increment = (_: unknown, index: number): Promise<void> =>
    (clients[index % clients.length] as Client).transaction(async (tx) => {
      runs += 1;
      const values = await tx.getMany(keys);
      for (const [at, key] of keys.entries()) tx.put(key, `${Number(values[at]) + 1}`);
    });
  const startMs = performance.now();
  await Promise.allSettled(Array.from({ length: size }, increment));
  const ms = performance.now() - startMs;
  const values = await (clients[0] as Client).getMany(keys);
  if (values.some((value) => value !== `${size}`) || runs > RUNS_PER_COMMIT_MAX * size) {
    const expected = `${size} commits in at most ${RUNS_PER_COMMIT_MAX * size} runs`;
    throw new Error(`expected ${expected}, but the keys hold ${values.join(' and ')} after ${runs} runs`);
  }
  return { runs, ms };
}

export async function measureBarriers(settings: Settings): Promise<Measurement[]> {
  const { participants } = settings;
  return await measureRounds(settings, async (round, cluster, clients) => {
    const figures: Figures = {};
    for (const count of [Math.ceil(participants / 8), participants]) {
      await untilIdle(cluster.pids);
      const [clientsBefore, nodesBeforeMs] = [process.cpuUsage(), processCpuMs(cluster.pids)];
      const startMs = performance.now();
      const wait = (_: unknown, index: number): Promise<void> =>
        (clients[index % CLIENTS] as Client).barrier(`barrier-${round}-${count}`, count).wait({ waitMs: 120_000 });
      await Promise.all(Array.from({ length: count }, wait));
      const { user, system } = process.cpuUsage(clientsBefore);
      const title = `a barrier of ${count} participants in ${CLIENTS} clients`;
      figures[`${title}: ms until all have passed`] = performance.now() - startMs;
      figures[`${title}: CPU ms of the clients`] = (user + system) / 1000;
      figures[`${title}: CPU ms of the nodes`] = processCpuMs(cluster.pids) - nodesBeforeMs;
    }
    return figures;
  });
}
