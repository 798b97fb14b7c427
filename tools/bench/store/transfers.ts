/** Measures the commands that move all keys: `keyval import`, `keyval backup` and `keyval restore`. */

import { join } from 'node:path';
import { processCpuMs } from '../../proc.ts';
import { RedisServer } from '../../redis.ts';
import { alternate, secondsFor } from '../sampling.ts';
import type { Comparison, Settings } from './comparison.ts';
import { fillRedis, KeyvalCluster } from './systems.ts';

/**
 * Compares two keyval checkouts by the CPU time that their nodes need to import the data set and write all of it to
 * SQLite.
 */
export async function compareImport({ data, folder, port, rounds, against }: Settings): Promise<Comparison[]> {
  const cpuSeconds = async (version: { checkout?: string }): Promise<number> => {
    await using cluster = await KeyvalCluster.open({ nodes: 3, store: 'behind', folder, port, ...version });
    const before = processCpuMs(cluster.pids);
    await cluster.fill(data);
    const seconds = (processCpuMs(cluster.pids) - before) / 1000;
    await cluster.verify(data);
    return seconds;
  };
  const results = await alternate(rounds, {
    keyval: () => cpuSeconds({}),
    other: () => cpuSeconds({ checkout: against as string }),
  });
  return [['import into three nodes with SQLite: node CPU s', results.keyval, 'the other checkout', results.other]];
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
