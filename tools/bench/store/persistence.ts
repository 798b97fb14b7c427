/**
 * Measures persistence: the speed of puts that are acknowledged only after a sync to disk, and the time that servers
 * need to restart from their data on disk.
 */
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { Prng } from '../../../src/base/prng.ts';
import { EtcdCluster } from '../../etcd.ts';
import { percentile } from '../../figures.ts';
import { measureLatencies } from '../../load.ts';
import { untilIdle } from '../../proc.ts';
import { RedisServer } from '../../redis.ts';
import { alternate, alternateAfterWarmUp, secondsFor } from '../sampling.ts';
import type { Comparison, Settings } from './comparison.ts';
import { DataSet, keyAt, valueFor } from './data-set.ts';
import { fillEtcd, fillRedis, KeyvalCluster } from './systems.ts';

const MANY_LOOPS = 64;

type Put = (key: string, value: string) => Promise<unknown>;

/** Compares synced puts with etcd and Redis. Each system holds a tenth of the data set, and puts go to random keys. */
export async function compareDurableWrites({ data, folder, port, rounds, roundMs }: Settings): Promise<Comparison[]> {
  const stored = new DataSet(Math.floor(data.size / 10), folder);
  await using etcd = await EtcdCluster.start(folder);
  const redisFolder = mkdtempSync(join(folder, 'redis-'));
  await using redis = await RedisServer.start(['--appendonly', 'yes', '--appendfsync', 'always', '--dir', redisFolder]);
  await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'through', folder, port });
  await fillEtcd(etcd, stored);
  await fillRedis(redis, stored);
  await cluster.fill(stored);
  await using client = await cluster.connect();

  const keys = Array.from({ length: stored.size }, (_, index) => keyAt(index));
  const values = keys.slice(0, 1000).map(valueFor);
  const random = new Prng(4);
  const pick = (texts: readonly string[]): string => texts[random.below(texts.length)] as string;
  const run = async (loops: number, put: Put): Promise<{ perSecond: number; medianMs: number }> => {
    // The system that was measured last may still be compacting or checkpointing, which would slow down this one.
    await untilIdle([...etcd.pids, redis.pid, ...cluster.pids]);
    const startMs = performance.now();
    const all = await measureLatencies({ loops, durationMs: roundMs }, () => put(pick(keys), pick(values)));
    return { perSecond: (1000 * all.length) / (performance.now() - startMs), medianMs: percentile(all, 50) };
  };
  const putKeyval: Put = (key, value) => client.put(key, value);
  const putEtcd: Put = (key, value) => etcd.client.put(key).value(value).exec();
  const putRedis: Put = (key, value) => redis.client.set(key, value);

  const rates = await alternateAfterWarmUp(rounds, {
    keyval: async () => (await run(MANY_LOOPS, putKeyval)).perSecond,
    etcd: async () => (await run(MANY_LOOPS, putEtcd)).perSecond,
    redis: async () => (await run(MANY_LOOPS, putRedis)).perSecond,
  });
  const medians = await alternateAfterWarmUp(rounds, {
    keyval: async () => (await run(1, putKeyval)).medianMs,
    etcd: async () => (await run(1, putEtcd)).medianMs,
  });
  return [
    ['durable put, one loop: p50, ms', medians.keyval, 'etcd', medians.etcd],
    [`durable puts, ${MANY_LOOPS} loops: per second`, rates.keyval, 'etcd', rates.etcd],
    [`durable puts, ${MANY_LOOPS} loops: per second`, rates.keyval, 'Redis, appendfsync always', rates.redis],
  ];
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
  return [
    ['restart one node: s', results.one, 'Redis loading its dump', results.redis],
    ['restart three nodes: s', results.three, 'Redis loading its dump', results.redis],
  ];
}

/** Returns the seconds until all nodes are ready and a new client has read keys of every partition. */
async function restartKeyval(cluster: KeyvalCluster, data: DataSet): Promise<number> {
  const seconds = await secondsFor(async () => {
    await cluster.start();
    await using client = await cluster.connect();
    await data.verifySample((key) => client.get(key));
  });
  await cluster.verify(data);
  await cluster.untilStored();
  await cluster.stop();
  return seconds;
}

async function restartRedis(args: readonly string[], data: DataSet): Promise<number> {
  const startMs = performance.now();
  await using redis = await RedisServer.start(args);
  await data.verifySample((key) => redis.client.get(key));
  const seconds = (performance.now() - startMs) / 1000;
  data.verifyCount('Redis', await redis.client.dbsize());
  return seconds;
}
