/** Measures the time from starting stopped servers until they serve all their keys again. */

import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { RedisServer } from '../../redis.ts';
import { alternate, secondsFor } from '../sampling.ts';
import type { Comparison, Settings } from './comparison.ts';
import type { DataSet } from './data-set.ts';
import { fillRedis, KeyvalCluster } from './systems.ts';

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
  const reference = { reference: 'Redis loading its dump', referenceFigures: results.redis };
  return [
    { measure: 'restart one node: s', keyval: results.one, ...reference },
    { measure: 'restart three nodes: s', keyval: results.three, ...reference },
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
