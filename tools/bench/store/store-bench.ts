/**
 * `npm run bench -- store`: compares listings, restarts, durable writes, bulk transfers and idle CPU usage with Redis
 * and etcd. It starts all servers itself, and reports which measurements it skipped because a program is missing.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { isEtcdInstalled } from '../../etcd.ts';
import { digits, machineFacts, machineText, spreadOf, spreadText, table } from '../../figures.ts';
import { decimal, runTool, someOf, text, usage, whole } from '../../options.ts';
import { isRedisInstalled } from '../../redis.ts';
import { root } from '../../start/serving-cluster.ts';
import type { Comparison, Settings } from './comparison.ts';
import { DataSet } from './data-set.ts';
import { compareDurableWrites } from './durable-writes.ts';
import { compareIdleCpu } from './idle.ts';
import { comparePageCost, comparePrefixListing } from './listing.ts';
import { compareRestart } from './restart.ts';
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
    execFileSync(process.execPath, [join(root, 'tools', 'build.ts')], { stdio: ['ignore', 'ignore', 'inherit'] });
    const folder = mkdtempSync(join(parentFolder, 'keyval-store-bench-'));
    process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
    // The launchers of an installed package enable the compile cache too.
    process.env.NODE_COMPILE_CACHE = join(folder, 'compile-cache');
    // Exiting runs the handlers that stop Redis and etcd and delete the files.
    for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));

    const settings: Settings = {
      data: new DataSet(keys, folder),
      folder,
      port,
      rounds,
      roundMs: seconds * 1000,
      against: against === null ? null : resolve(against),
    };
    const machine = machineText(machineFacts());
    const rows: string[][] = [];
    const skipped: string[] = [];
    for (const name of groups) {
      const group = GROUPS[name] as Group;
      const missing = group.requires.flatMap((requirement) => whyMissing(requirement, settings) ?? []);
      if (missing.length > 0) {
        skipped.push(`${name} was not measured: ${missing.join(', and ')}.\n`);
        continue;
      }
      process.stderr.write(`Measuring ${name} …\n`);
      for (const comparison of await group.run(settings)) rows.push(rowOf(comparison));
    }
    const columns = ['measure', 'keyval', 'compared with', 'its figure', 'ratio'];
    const title = `${keys.toLocaleString('en')} keys. Medians of ${rounds} rounds; ratios are followed by their range.`;
    process.stdout.write(`${machine}\n${title}\n\n${table(columns, rows)}\n\n${skipped.join('')}`);
    return 0;
  },
);

/** Returns an explanation if the requirement is not met, and otherwise null. */
function whyMissing(requirement: Requirement, { against }: Settings): string | null {
  if (requirement === 'checkout') return against === null ? 'it needs another checkout (--against DIR)' : null;
  if (requirement === 'redis' ? isRedisInstalled() : isEtcdInstalled()) return null;
  return `${requirement} is not installed (apt-get install ${requirement}-server)`;
}

function rowOf({ measure, keyval, reference, referenceFigures }: Comparison): string[] {
  const ratios = keyval.map((figure, round) => figure / (referenceFigures[round] as number));
  const median = (figures: readonly number[]): string => digits(spreadOf(figures).median);
  return [measure, median(keyval), reference, median(referenceFigures), spreadText(spreadOf(ratios))];
}
