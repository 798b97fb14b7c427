/**
 * `npm run bench -- store`: compares requests, merges, listings, restarts, bulk transfers and idle CPU usage with Redis
 * and etcd. It starts all servers itself, and reports which measurements it skipped because a program is missing.
 */

import { tmpdir } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { buildEntry, builtEntry } from '../../cluster/checkout.ts';
import { EtcdCluster } from '../../etcd.ts';
import { decimal, flag, integer, integers, runTool, someOf, text } from '../../options.ts';
import { threadsCpuMs } from '../../proc.ts';
import { type Comparison, type Group, measureGroups, type Settings } from './comparison.ts';
import { DataSet } from './data-set.ts';
import { comparePageCost, comparePrefixListing } from './listing.ts';
import { compareFirstCalls, compareSizes, compareSmallStores, compareSteadyPuts } from './merging.ts';
import { compareSystems } from './overview.ts';
import { comparePostgres } from './postgres.ts';
import type { WriteSettings } from './puts.ts';
import { compareKill, compareRecovery, compareRestart } from './restarts.ts';
import { KeyvalCluster, prepareRun } from './systems.ts';
import { compareBackupAndRestore, compareImport } from './transfers.ts';

/**
 * A round of the idle CPU measurement lasts this many times longer than a round of the other measurements, so that it
 * includes infrequent background work.
 */
const ROUND_FACTOR = 5;
/**
 * The number of rounds to wait before idle CPU usage is measured, so that the servers can finish starting and Node.js
 * can compile their code.
 */
const WARM_UP_ROUNDS = 3;

/** Measures the CPU usage of idle three-node clusters, which all run at the same time. */
async function compareIdleCpu({ folder, port, rounds, roundMs }: Settings): Promise<Comparison[]> {
  await using etcd = await EtcdCluster.start(folder);
  await using plain = await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port });
  await using stored = await KeyvalCluster.open({ nodes: 3, store: 'behind', folder, port });
  const idleMs = ROUND_FACTOR * roundMs;
  await delay(WARM_UP_ROUNDS * idleMs);
  const percents = async ({ pids }: { readonly pids: readonly number[] }): Promise<number[]> => {
    const all: number[] = [];
    while (all.length < rounds) {
      const [cpuMs, startMs] = [threadsCpuMs(pids), performance.now()];
      await delay(idleMs);
      all.push((100 * (threadsCpuMs(pids) - cpuMs)) / (performance.now() - startMs) / pids.length);
    }
    return all;
  };
  const [ofEtcd, withoutStore, withStore] = await Promise.all([percents(etcd), percents(plain), percents(stored)]);
  return [
    ['idle node: % of a core', withoutStore, 'etcd', ofEtcd],
    ['idle node with SQLite: % of a core', withStore, 'etcd', ofEtcd],
  ];
}

const GROUPS: Readonly<Record<string, Group<WriteSettings>>> = {
  prefix: { requires: ['etcd'], run: comparePrefixListing },
  page: { run: comparePageCost },
  restart: { requires: ['redis'], run: compareRestart },
  kill: { requires: ['redis'], run: compareKill },
  overview: { requires: ['redis', 'etcd'], run: compareSystems },
  steady: { run: compareSteadyPuts },
  recovery: { run: compareRecovery },
  small: { run: compareSmallStores },
  start: { run: compareFirstCalls },
  postgres: { requires: ['postgres'], run: comparePostgres },
  size: { run: compareSizes },
  import: { run: compareImport },
  backup: { requires: ['redis'], run: compareBackupAndRestore },
  idle: { requires: ['etcd'], run: compareIdleCpu },
};

await runTool(
  {
    name: 'bench -- store',
    about: 'Compares requests, merges, listings, restarts, bulk transfers and idle CPU usage with Redis and etcd.',
    options: {
      groups: someOf('the measurements to run', Object.keys(GROUPS)),
      keys: integer(
        'the number of keys; page and size also use a tenth of it, and start makes half as many calls',
        1_000_000,
        1000,
        10_000_000,
      ),
      rounds: integer('the number of rounds', 5),
      seconds: decimal('the duration of a round of repeated requests', 2, 600),
      warmUp: decimal('the seconds of load before puts are measured; backups store their first after 5 s', 5, 600),
      operations: someOf('the operations of overview', ['get', 'lock', 'put'] as const),
      rates: integers('the fixed rates, in calls per second', [300, 3000], 100_000),
      window: decimal(
        'the seconds of a round at a fixed rate in steady and small; steady extends it until the logs are back at their size',
        30,
      ),
      skipAging: flag('in size and recovery, use the first merge cycle after the import instead of the second'),
      cycleLimit: decimal('the seconds after which a merge cycle is abandoned and reported as incomplete', 7200),
      against: text(
        'another checkout, which is also measured in kill, and provides the default merging in steady, recovery and start',
        null,
      ),
      folder: text('where to create temporary files; its disk determines the durable writes', tmpdir()),
      port: integer('the first port to try', 26_950, 1, 65_000),
    },
  },
  async ({ groups, keys, rounds, seconds, warmUp, against, folder: parentFolder, port, ...options }) => {
    const folder = prepareRun(parentFolder);
    const otherEntry = against === null ? null : await buildEntry(against);
    const settings: WriteSettings = {
      data: new DataSet(keys, folder),
      folder,
      port,
      rounds,
      roundMs: seconds * 1000,
      warmUpMs: warmUp * 1000,
      ...options,
      windowMs: options.window * 1000,
      cycleLimitMs: options.cycleLimit * 1000,
      otherEntry,
      baseline: {
        name: against ?? 'default merging',
        store: 'behind',
        entry: otherEntry ?? builtEntry(),
      },
    };
    const title = `${keys.toLocaleString('en')} keys. Medians of ${rounds} rounds; ratios are followed by their range.`;
    await measureGroups(GROUPS, groups, settings, title);
    return 0;
  },
);
