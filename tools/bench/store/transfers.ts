/** Measures the commands that move all keys: `keyval import`, `keyval backup` and `keyval restore`. */

import { join } from 'node:path';
import { processCpuMs } from '../../proc.ts';
import { RedisServer } from '../../redis.ts';
import { alternate, secondsFor } from '../sampling.ts';
import type { Comparison, Settings } from './comparison.ts';
import { column, measureCost, onRandomKey } from './puts.ts';
import { fillRedis, KeyvalCluster } from './systems.ts';

/** Compares an import into three nodes with SQLite with one without a store, and the cost of a row with that of a put. */
export async function compareImport({ data, folder, port, rounds, roundMs }: Settings): Promise<Comparison[]> {
  const file = data.ndjsonFile();
  const putMicros: number[] = [];
  const run = async (store: 'none' | 'behind'): Promise<{ perSecond: number; micros: number }> => {
    await using cluster = await KeyvalCluster.open({ nodes: 3, store, folder, port });
    const before = processCpuMs(cluster.pids);
    const seconds = await secondsFor(() => cluster.command('import', file));
    const micros = (1000 * (processCpuMs(cluster.pids) - before)) / data.size;
    await cluster.verify(data);
    await using client = await cluster.connect();
    const put = onRandomKey(data, (key, value) => client.put(key, value));
    if (store === 'none') putMicros.push((await measureCost(put, cluster.pids, 3 * roundMs, roundMs)).micros);
    return { perSecond: data.size / seconds, micros };
  };
  const { none, behind } = await alternate(rounds, { none: () => run('none'), behind: () => run('behind') });
  return [
    ['import with SQLite: rows/s', column(behind, 'perSecond'), 'no store', column(none, 'perSecond')],
    ['import without a store: node CPU µs per row', column(none, 'micros'), 'a put', putMicros],
  ];
}

/** Compares backup and restore with Redis. The times include the start-up of the `keyval` and `redis-cli` programs. */
export async function compareBackupAndRestore(settings: Settings): Promise<Comparison[]> {
  const file = join(settings.folder, 'backup.kvb');
  return [await compareBackup(settings, file), await compareRestore(settings, file)];
}

async function compareBackup({ data, folder, port, rounds }: Settings, file: string): Promise<Comparison> {
  await using cluster = await KeyvalCluster.open({ nodes: 1, store: 'none', folder, port });
  await using redis = await RedisServer.start(['--dir', folder]);
  await cluster.fill(data);
  await fillRedis(redis, data);
  const results = await alternate(rounds, {
    keyval: () => secondsFor(() => cluster.command('backup', '--force', file)),
    redis: () => secondsFor(() => redis.client.save()),
  });
  return ['back up one node: s', results.keyval, 'Redis SAVE', results.redis];
}

async function compareRestore({ data, folder, port, rounds }: Settings, file: string): Promise<Comparison> {
  const results = await alternate(rounds, {
    keyval: async () => {
      await using cluster = await KeyvalCluster.open({ nodes: 1, store: 'none', folder, port });
      const seconds = await secondsFor(() => cluster.command('restore', file));
      await cluster.verify(data);
      return seconds;
    },
    redis: async () => {
      await using redis = await RedisServer.start();
      const seconds = await secondsFor(() => fillRedis(redis, data));
      data.verifyCount('Redis', await redis.client.dbsize());
      return seconds;
    },
  });
  return ['restore into one node: s', results.keyval, 'redis-cli --pipe', results.redis];
}
