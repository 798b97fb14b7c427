/**
 * `npm run bench -- store`: compares requests, merges and restarts with Redis and etcd. It starts all servers itself,
 * and reports which measurements it skipped because a program is missing.
 */

import { tmpdir } from 'node:os';
import { buildEntry, builtEntry } from '../../cluster/checkout.ts';
import { decimal, flag, integer, integers, runTool, someOf, text } from '../../options.ts';
import { type Group, measureGroups } from './comparison.ts';
import { DataSet } from './data-set.ts';
import { compareFirstCalls, compareSizes, compareSmallStores, compareSteadyPuts } from './merging.ts';
import { compareSystems } from './overview.ts';
import { comparePostgres } from './postgres.ts';
import type { WriteSettings } from './puts.ts';
import { compareKill, compareRecovery, compareRestart } from './restarts.ts';
import { prepareRun } from './systems.ts';

const GROUPS: Readonly<Record<string, Group<WriteSettings>>> = {
  restart: { requires: ['redis'], run: compareRestart },
  kill: { requires: ['redis'], run: compareKill },
  overview: { requires: ['redis', 'etcd'], run: compareSystems },
  steady: { run: compareSteadyPuts },
  recovery: { run: compareRecovery },
  small: { run: compareSmallStores },
  start: { run: compareFirstCalls },
  postgres: { requires: ['postgres'], run: comparePostgres },
  size: { run: compareSizes },
};

await runTool(
  {
    name: 'bench -- store',
    about: 'Compares requests, merges and restarts with Redis and etcd.',
    options: {
      groups: someOf('the measurements to run', Object.keys(GROUPS)),
      keys: integer(
        'the number of keys; size also uses a tenth of it, and start makes half as many calls',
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
