/** Measures puts that are acknowledged only after they have been synced to disk. */

import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { Prng } from '../../../src/base/prng.ts';
import { EtcdCluster } from '../../etcd.ts';
import { percentile } from '../../figures.ts';
import { measureLatencies } from '../../load.ts';
import { RedisServer } from '../../redis.ts';
import { alternateAfterWarmUp } from '../sampling.ts';
import type { Comparison, Settings } from './comparison.ts';
import { untilIdle } from './cpu-time.ts';
import { DataSet, keyAt, valueFor } from './data-set.ts';
import { fillEtcd, fillRedis, KeyvalCluster } from './systems.ts';

const MANY_LOOPS = 64;

type Put = (key: string, value: string) => Promise<unknown>;

/** Each system holds a tenth of the data set, and the puts overwrite randomly chosen keys with new values. */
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
    // A system may still be compacting or checkpointing after its own round.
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
  const many = { measure: `durable puts, ${MANY_LOOPS} loops: per second`, keyval: rates.keyval };
  return [
    {
      measure: 'durable put, one loop: p50, ms',
      keyval: medians.keyval,
      reference: 'etcd',
      referenceFigures: medians.etcd,
    },
    { ...many, reference: 'etcd', referenceFigures: rates.etcd },
    { ...many, reference: 'Redis, appendfsync always', referenceFigures: rates.redis },
  ];
}
