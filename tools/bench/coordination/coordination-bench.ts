/**
 * `npm run bench -- coordination`: compares transactions and watch latency with etcd and semaphores with
 * redis-semaphore, follows many watchers through a failover, and measures the start of a watch, bursts of
 * transactions and barriers. It starts all servers itself, and reports if etcd or Redis is missing.
 */
import { existsSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { isEtcdInstalled } from '../../etcd.ts';
import { machineFacts, machineText, spreadOf, spreadText, table } from '../../figures.ts';
import { decimal, runTool, someOf, text, usage, whole } from '../../options.ts';
import { isRedisInstalled } from '../../redis.ts';
import { comparisonTable } from '../store/comparison.ts';
import { DataSet } from '../store/data-set.ts';
import { prepareRun } from '../store/systems.ts';
import { measureBarriers, measureBursts } from './contention.ts';
import { compareEventLatency } from './event-latency.ts';
import { measureFailovers } from './failover.ts';
import { compareSemaphores } from './semaphore.ts';
import type { Row, Settings } from './settings.ts';
import { compareTransactions } from './transactions.ts';
import { compareWatchStart } from './watch-start.ts';

const TMPFS_MAGIC = 0x01021994;

/** The servers that keyval is compared with, by the name of their Debian package. */
const IS_INSTALLED = { 'etcd-server': isEtcdInstalled, 'redis-server': isRedisInstalled };

interface Group {
  readonly needs?: keyof typeof IS_INSTALLED;
  run(settings: Settings): Promise<Row[]>;
}

const GROUPS: Readonly<Record<string, Group>> = {
  transactions: { needs: 'etcd-server', run: compareTransactions },
  burst: { run: measureBursts },
  barrier: { run: measureBarriers },
  latency: { needs: 'etcd-server', run: compareEventLatency },
  failover: { run: measureFailovers },
  start: { run: compareWatchStart },
  semaphore: { needs: 'redis-server', run: compareSemaphores },
};

await runTool(
  {
    name: 'bench -- coordination',
    about:
      'Compares transactions and watches with etcd and semaphores with Redis, and measures watchers in a failover, bursts of transactions and barriers.',
    options: {
      groups: someOf('the measurements to run', Object.keys(GROUPS)),
      rounds: whole('the number of rounds of each comparison', 5, 1, 50),
      seconds: decimal('the duration of a round of repeated requests', 2, 600),
      watchers: whole('failover: the number of watchers', 10_000, 1, 16_000),
      failovers: whole('failover: the number of rounds, each with a new cluster', 3),
      keys: whole('start: the number of keys, which is compared with a tenth of it', 1_000_000, 10_000, 10_000_000),
      warmUpGrants: whole('semaphore: the number of grants before the first round', 20_000, 1, 1_000_000),
      burst: whole('burst: the number of transactions that start together', 2000, 1, 1_000_000),
      participants: whole('barrier: the number of participants, which is compared with an eighth of it', 1024, 2, 1024),
      folder: text("where to create keyval's logs and the files to import", tmpdir()),
      etcdFolder: text("where to create etcd's data; it should be on tmpfs", '/dev/shm'),
      port: whole('the first port to try', 26_900, 1, 65_000),
    },
  },
  async ({ groups, keys, seconds, folder: parentFolder, ...options }) => {
    if (process.platform !== 'linux') throw usage('this benchmark reads CPU times from /proc, so it needs Linux');
    for (const [name, path] of Object.entries({ folder: parentFolder, 'etcd-folder': options.etcdFolder })) {
      if (!existsSync(path)) throw usage(`--${name} must be an existing directory, got '${path}'`);
    }
    const folder = prepareRun(parentFolder);
    const settings: Settings = { ...options, data: new DataSet(keys, folder), folder, roundMs: seconds * 1000 };
    const machine = machineText(machineFacts());
    const rows: Row[] = [];
    const notes = new Set<string>();
    for (const name of groups) {
      const { needs, run } = GROUPS[name] as Group;
      if (needs !== undefined && !IS_INSTALLED[needs]()) {
        notes.add(`${name} was not measured: ${needs} is not installed (apt-get install ${needs}).`);
        continue;
      }
      if (needs === 'etcd-server' && statfsSync(options.etcdFolder).type !== TMPFS_MAGIC) {
        notes.add(`etcd's data was not on tmpfs, so its figures include disk syncs; see --etcd-folder.`);
      }
      process.stderr.write(`Measuring ${name} …\n`);
      rows.push(...(await run(settings)));
    }
    const measurements = rows
      .filter((row) => 'figures' in row)
      .map(({ measure, figures }) => [measure, spreadText(spreadOf(figures))]);
    const sections = [
      `${machine}\nMedians of ${options.rounds} rounds or ${options.failovers} failovers, with ranges in parentheses.`,
      comparisonTable(rows.filter((row) => 'reference' in row)),
      table(['measure', 'keyval'], measurements),
      [...notes].join('\n'),
    ];
    process.stdout.write(`${sections.filter((section) => section !== '').join('\n\n')}\n`);
    return 0;
  },
);
