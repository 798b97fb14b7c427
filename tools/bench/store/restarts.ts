/** Measures the time that servers need to restart from their data on disk. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { runLoops, startLoops } from '../../load.ts';
import { processCpuMs, threadsCpuMs } from '../../proc.ts';
import { RedisServer } from '../../redis.ts';
import { alternate, secondsFor } from '../sampling.ts';
import type { Comparison, Measurement, Row, Settings } from './comparison.ts';
import { watchCycle } from './cycles.ts';
import { type DataSet, keyAt, valueFor } from './data-set.ts';
import { column, LOOPS, onRandomKey, type WriteSettings } from './puts.ts';
import { type Configuration, fillRedis, KeyvalCluster, openFilled, RECOMMENDED } from './systems.ts';

const REDIS = 'Redis loading its dump';
/** Before a kill, this many puts per key fill the change log until merges are due. */
const OVERWRITES_PER_KEY = 1.1;
const OVERWRITE_LOOPS = 1024;

interface Restart {
  readonly seconds: number;
  /** The average CPU time of the server processes. */
  readonly cpuSeconds: number;
}

/** Measures the time from starting stopped servers until they serve all their keys again. */
export async function compareRestart({ data, folder, port, rounds }: Settings): Promise<Row[]> {
  const redisArgs = await saveDump(folder, data);
  await using one = await KeyvalCluster.open({ nodes: 1, ...RECOMMENDED, folder, port });
  await using three = await KeyvalCluster.open({ nodes: 3, ...RECOMMENDED, folder, port });
  for (const cluster of [one, three]) {
    await cluster.fill(data);
    await cluster.stop();
  }
  const logs = { measure: 'restart one node: MB in the log', figures: [] as number[] };
  const restart = async (cluster: KeyvalCluster): Promise<Restart> => {
    if (cluster === one) logs.figures.push(one.logBytes() / 1e6);
    const result = await restartKeyval(cluster, data);
    await cluster.untilStored();
    await cluster.stop();
    return result;
  };
  const results = await alternate(rounds, {
    one: () => restart(one),
    three: () => restart(three),
    redis: () => restartRedis(redisArgs, data),
  });
  const compare = (measure: string, keyval: Restart[], name: keyof Restart): Comparison => [
    measure,
    column(keyval, name),
    REDIS,
    column(results.redis, name),
  ];
  return [
    compare('restart one node: s', results.one, 'seconds'),
    compare('restart three nodes: s', results.three, 'seconds'),
    compare('restart three nodes: CPU s of each', results.three, 'cpuSeconds'),
    logs,
  ];
}

/** Measures the restart of one node that was killed after random overwrites. Every round starts from the same files. */
export async function compareKill({ data, folder, port, rounds, otherEntry }: WriteSettings): Promise<Row[]> {
  await using stack = new AsyncDisposableStack();
  const redisArgs = await saveDump(folder, data);
  const restarts: Record<string, () => Promise<Restart>> = { [REDIS]: () => restartRedis(redisArgs, data) };
  const logs: Measurement[] = [];
  const builds: Record<string, Configuration> = { keyval: RECOMMENDED };
  if (otherEntry !== null) builds['the other checkout'] = { ...RECOMMENDED, entry: otherEntry };
  for (const [name, configuration] of Object.entries(builds)) {
    const cluster = stack.use(await KeyvalCluster.open({ nodes: 1, ...configuration, folder, port }));
    await cluster.fill(data);
    {
      await using client = await cluster.connect();
      // The values stay the same, so they can be verified although the kill loses the last puts.
      const put = onRandomKey(data, (key) => client.put(key, valueFor(key)));
      await runLoops({ loops: OVERWRITE_LOOPS, count: OVERWRITES_PER_KEY * data.size }, put);
    }
    logs.push({ measure: `${name}: MB in the log at the kill`, figures: [cluster.logBytes() / 1e6] });
    const restoreFiles = await killAndSave(cluster, folder);
    restarts[name] = () => {
      restoreFiles();
      return restartKeyval(cluster, data).finally(() => cluster.kill());
    };
  }
  const { keyval = [], ...others } = await alternate(rounds, restarts);
  const comparisons = Object.entries(others).flatMap(([name, other]): Comparison[] => [
    ['restart one killed node: s', column(keyval, 'seconds'), name, column(other, 'seconds')],
    ['restart one killed node: CPU s', column(keyval, 'cpuSeconds'), name, column(other, 'cpuSeconds')],
  ]);
  return [...comparisons, ...logs];
}

/** Kills the nodes and copies their files into `folder`. Returns a function that restores those files. */
async function killAndSave(cluster: KeyvalCluster, folder: string): Promise<() => void> {
  await cluster.kill();
  const copy = mkdtempSync(join(folder, 'killed-'));
  // A node that finds a copy of lock-origin treats its directory as restored from a backup.
  cpSync(cluster.folder, copy, { recursive: true, filter: (path) => !basename(path).startsWith('lock') });
  return () => {
    cpSync(copy, cluster.folder, { recursive: true });
    execFileSync('sync', ['--file-system', folder]);
  };
}

/** Writes a Redis dump of the data set, and returns the options with which a server loads it. */
export async function saveDump(folder: string, data: DataSet): Promise<string[]> {
  const args = ['--dir', mkdtempSync(join(folder, 'redis-'))];
  await using redis = await RedisServer.start(args);
  await fillRedis(redis, data);
  await redis.client.save();
  return args;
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
    const restoreFiles = await killAndSave(cluster, folder);
    return async () => {
      restoreFiles();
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
