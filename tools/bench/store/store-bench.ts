/**
 * `npm run bench -- store`: compares listings, restarts, durable writes, bulk transfers and idle CPU usage with Redis
 * and etcd. It starts all servers itself, and reports which measurements it skipped because a program is missing.
 */
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { isEtcdInstalled } from '../../etcd.ts';
import { machineFacts, machineText } from '../../figures.ts';
import { decimal, runTool, someOf, text, usage, whole } from '../../options.ts';
import { isRedisInstalled } from '../../redis.ts';
import { type Comparison, comparisonTable, type Settings } from './comparison.ts';
import { DataSet } from './data-set.ts';
import { compareDurableWrites } from './durable-writes.ts';
import { compareIdleCpu } from './idle.ts';
import { comparePageCost, comparePrefixListing } from './listing.ts';
import { compareRestart } from './restart.ts';
import { prepareRun } from './systems.ts';
import { compareBackupAndRestore, compareImport } from './transfers.ts';

type Requirement = 'redis' | 'etcd' | 'checkout';

interface Group {
  readonly requires: readonly Requirement[];
  run(settings: Settings): Promise<Comparison[]>;
}

const GROUPS: Readonly<Record<string, Group>> = {
  prefix: { requires: ['etcd'], run: comparePrefixListing },
  page: { requires: [], run: comparePageCost },
  restart: { requires: ['redis'], run: compareRestart },
  durable: { requires: ['redis', 'etcd'], run: compareDurableWrites },
  import: { requires: ['checkout'], run: compareImport },
  backup: { requires: ['redis'], run: compareBackupAndRestore },
  idle: { requires: ['etcd'], run: compareIdleCpu },
};

await runTool(
  {
    name: 'bench -- store',
    about: 'Compares listings, restarts, durable writes, bulk transfers and idle CPU usage with Redis and etcd.',
    options: {
      groups: someOf('the measurements to run', Object.keys(GROUPS)),
      keys: whole('the number of keys; page and durable also use a tenth of it', 1_000_000, 1000, 10_000_000),
      rounds: whole('the number of rounds', 5),
      seconds: decimal('the duration of a round of repeated requests', 2, 600),
      against: text('another built checkout, with which the import is compared', null),
      folder: text('where to create temporary files; its disk determines the durable writes', tmpdir()),
      port: whole('the first port to try', 26_950, 1, 65_000),
    },
  },
  async ({ groups, keys, rounds, seconds, against, folder: parentFolder, port }) => {
    if (process.platform !== 'linux') throw usage('the store benchmark reads CPU times from /proc, so it needs Linux');
    if (!existsSync(parentFolder)) throw usage(`--folder must be an existing directory, got '${parentFolder}'`);
    if (against !== null && !existsSync(join(against, '.dist'))) {
      throw usage(`--against must be a checkout of keyval in which npm run build has run, got '${against}'`);
    }
    const folder = prepareRun(parentFolder);

    const settings: Settings = {
      data: new DataSet(keys, folder),
      folder,
      port,
      rounds,
      roundMs: seconds * 1000,
      against: against === null ? null : resolve(against),
    };
    const machine = machineText(machineFacts());
    const comparisons: Comparison[] = [];
    const skipped: string[] = [];
    for (const name of groups) {
      const group = GROUPS[name] as Group;
      const missing = group.requires.flatMap((requirement) => whyMissing(requirement, settings) ?? []);
      if (missing.length > 0) {
        skipped.push(`${name} was not measured: ${missing.join(', and ')}.\n`);
        continue;
      }
      process.stderr.write(`Measuring ${name} …\n`);
      comparisons.push(...(await group.run(settings)));
    }
    const title = `${keys.toLocaleString('en')} keys. Medians of ${rounds} rounds; ratios are followed by their range.`;
    process.stdout.write(`${machine}\n${title}\n\n${comparisonTable(comparisons)}\n\n${skipped.join('')}`);
    return 0;
  },
);

/** Returns an explanation if the requirement is not met, and otherwise null. */
function whyMissing(requirement: Requirement, { against }: Settings): string | null {
  if (requirement === 'checkout') return against === null ? 'it needs another checkout (--against DIR)' : null;
  if (requirement === 'redis' ? isRedisInstalled() : isEtcdInstalled()) return null;
  return `${requirement} is not installed (apt-get install ${requirement}-server)`;
}
