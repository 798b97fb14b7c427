/** Measures the time that servers need to restart from their data on disk. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { runLoops, startLoops } from '../../load.ts';
import { processCpuMs, threadsCpuMs } from '../../proc.ts';
import { RedisServer } from '../../redis.ts';
import { alternate, secondsFor } from '../sampling.ts';
import type { Comparison, Measurement, Settings } from './comparison.ts';
import { watchCycle } from './cycles.ts';
import { type DataSet, keyAt } from './data-set.ts';
import { column, LOOPS, type WriteSettings } from './puts.ts';
import { type Configuration, fillRedis, KeyvalCluster, openFilled, RECOMMENDED } from './systems.ts';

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

/**
 * Compares recoveries from a kill of all nodes at full load. The kill comes when the logs regain the peak size of the
 * previous cycle, or else after another cycle. Every round starts from a copy of the files that the kill left.
 */
export async function compareRecovery(settings: WriteSettings): Promise<(Comparison | Measurement)[]> {
  const { folder, rounds, cycleLimitMs, baseline } = settings;
  await using stack = new AsyncDisposableStack();
  const logs: Measurement[] = [];
  const crash = async (name: string, options: Configuration): Promise<() => Promise<number>> => {
    const { cluster, client, put } = await openFilled(stack, settings, options);
    const load = startLoops(LOOPS, put);
    await delay(settings.warmUpMs);
    if (!settings.skipAging) await watchCycle(cluster, cycleLimitMs);
    const { peakLogBytes } = await watchCycle(cluster, cycleLimitMs);
    await watchCycle(cluster, cycleLimitMs, 0.98 * peakLogBytes);
    await load.stop();
    await client.close();
    const measure = `${name}: MB in all logs at the kill, after a peak of ${Math.round(peakLogBytes / 1e6)}`;
    logs.push({ measure, figures: [cluster.logBytes() / 1e6] });
    await cluster.kill();
    const copy = mkdtempSync(join(folder, 'killed-'));
    // A node that finds a copy of lock-origin treats its directory as restored from a backup.
    cpSync(cluster.folder, copy, { recursive: true, filter: (path) => !basename(path).startsWith('lock') });
    return async () => {
      cpSync(copy, cluster.folder, { recursive: true });
      execFileSync('sync', ['--file-system', folder]);
      return await secondsFor(async () => {
        await cluster.start();
        await using reader = await cluster.connect();
        await runLoops({ loops: LOOPS, count: 500 }, async (index) => {
          if ((await reader.get(keyAt(index))) === null) throw new Error(`${name} has lost ${keyAt(index)}`);
        });
      }).finally(() => cluster.kill());
    };
  };
  const { own, other } = await alternate(rounds, {
    own: await crash('keyval', RECOMMENDED),
    other: await crash(baseline.name, baseline),
  });
  return [['recovery from a kill: s', own, baseline.name, other], ...logs];
}
