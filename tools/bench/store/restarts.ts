/** Measures the time that servers need to restart from their data on disk. */
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { DEFER_MS_DEFAULT } from '../../../src/base/merge-delay.ts';
import { processCpuMs, threadsCpuMs } from '../../proc.ts';
import { RedisServer } from '../../redis.ts';
import { alternate, secondsFor } from '../sampling.ts';
import type { Comparison, Measurement, Settings } from './comparison.ts';
import { DataSet } from './data-set.ts';
import { type Cost, column, measureCost, onRandomKey, type WriteSettings } from './puts.ts';
import { fillRedis, KeyvalCluster } from './systems.ts';

interface Restart {
  readonly seconds: number;
  /** The average CPU time of the server processes. */
  readonly cpuSeconds: number;
}

/** Measures the time from starting stopped servers until they serve all their keys again. */
export async function compareRestart({ data, folder, port, rounds }: Settings): Promise<Comparison[]> {
  const redisArgs = ['--dir', mkdtempSync(join(folder, 'redis-'))];
  {
    await using redis = await RedisServer.start(redisArgs);
    await fillRedis(redis, data);
    await redis.client.save();
  }
  await using one = await KeyvalCluster.open({ nodes: 1, store: 'behind', folder, port });
  await using three = await KeyvalCluster.open({ nodes: 3, store: 'behind', folder, port });
  for (const cluster of [one, three]) {
    await cluster.fill(data);
    await cluster.stop();
  }
  const results = await alternate(rounds, {
    one: () => restartKeyval(one, data),
    three: () => restartKeyval(three, data),
    redis: () => restartRedis(redisArgs, data),
  });
  const compare = (measure: string, keyval: Restart[], name: keyof Restart): Comparison => [
    measure,
    column(keyval, name),
    'Redis loading its dump',
    column(results.redis, name),
  ];
  return [
    compare('restart one node: s', results.one, 'seconds'),
    compare('restart three nodes: s', results.three, 'seconds'),
    compare('restart three nodes: CPU s of each', results.three, 'cpuSeconds'),
  ];
}

/** Returns the seconds until all nodes are ready and a new client has read keys of every partition. */
async function restartKeyval(cluster: KeyvalCluster, data: DataSet): Promise<Restart> {
  const seconds = await secondsFor(async () => {
    await cluster.start();
    await using client = await cluster.connect();
    await data.verifySample((key) => client.get(key));
  });
  const cpuSeconds = processCpuMs(cluster.pids) / cluster.pids.length / 1000;
  await cluster.verify(data);
  await cluster.untilStored();
  await cluster.stop();
  return { seconds, cpuSeconds };
}

async function restartRedis(args: readonly string[], data: DataSet): Promise<Restart> {
  const startMs = performance.now();
  await using redis = await RedisServer.start(args);
  await data.verifySample((key) => redis.client.get(key));
  const seconds = (performance.now() - startMs) / 1000;
  data.verifyCount('Redis', await redis.client.dbsize());
  // Redis loads a small dump in less than the resolution of `processCpuMs`. None of its threads exits.
  return { seconds, cpuSeconds: threadsCpuMs([redis.pid]) / 1000 };
}

/** Compares the cost of a put, and of the recovery from a kill of all nodes under load, with those for a tenth of the keys. */
export async function compareSizes({
  data,
  folder,
  port,
  rounds,
  roundMs,
  warmUpMs,
  mergeDelayMs,
}: WriteSettings): Promise<(Comparison | Measurement)[]> {
  await using stack = new AsyncDisposableStack();
  const open = async (
    keys: DataSet,
    storeMergeMs: number,
  ): Promise<() => Promise<Cost & { readonly recoveryMicros: number }>> => {
    const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, store: 'behind', folder, port }));
    await cluster.fill(keys);
    return async () => {
      await using client = await cluster.connect();
      await client.admin().changeSettings({ storeMergeMs });
      // A longer delay lengthens the cycle of merges, which the warm-up and the round must both cover.
      const factor = storeMergeMs / DEFER_MS_DEFAULT;
      const cost = await measureCost(
        onRandomKey(keys, (key, value) => client.put(key, value)),
        cluster.pids,
        factor * warmUpMs,
        factor * roundMs,
      );
      await cluster.kill();
      const seconds = await secondsFor(() => cluster.start());
      await cluster.untilStored();
      return { ...cost, recoveryMicros: (1e6 * seconds) / keys.size };
    };
  };
  const { large, small } = await alternate(rounds, {
    large: await open(data, mergeDelayMs),
    small: await open(new DataSet(Math.floor(data.size / 10), folder), DEFER_MS_DEFAULT),
  });
  const measures = [
    ['puts/s', 'perSecond'],
    ['node CPU µs per put', 'micros'],
    ['recovery µs per key', 'recoveryMicros'],
  ] as const;
  return [
    ...measures.map(
      ([title, name]): Comparison => [
        `SQLite, behind: ${title}`,
        column(large, name),
        'a tenth of the keys',
        column(small, name),
      ],
    ),
    { measure: 'SQLite, behind, all keys: bytes written per put', figures: column(large, 'bytes') },
    { measure: 'SQLite, behind, a tenth of the keys: bytes written per put', figures: column(small, 'bytes') },
  ];
}
