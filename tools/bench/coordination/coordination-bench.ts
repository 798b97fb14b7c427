/**
 * `npm run bench -- coordination`: compares keyval's transactions and watches with etcd, and its semaphores with
 * redis-semaphore. It also measures barriers, conflicting transactions, and watches during a failover.
 *
 * keyval has three nodes without a store. etcd has three members with their data on tmpfs, and its client `etcd3` is
 * connected to the leader. The systems alternate for five rounds of 2 s, and all figures include the client's cost.
 */

import { existsSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { isEtcdInstalled } from '../../etcd.ts';
import { decimal, integer, runTool, someOf, text, usage } from '../../options.ts';
import { type Group, measureGroups, type Settings as StoreSettings } from '../store/comparison.ts';
import { DataSet } from '../store/data-set.ts';
import { prepareRun } from '../store/systems.ts';
import { measureFailovers } from './failover.ts';
import { compareSemaphores } from './semaphore.ts';
import { compareTransactions, measureBarriers, measureBursts } from './transactions.ts';
import { compareEventLatency, compareWatchStart } from './watches.ts';

export interface Settings extends StoreSettings {
  /** A temporary folder on tmpfs, so that etcd's syncs cost as little as possible. */
  readonly etcdFolder: string;
  readonly watchers: number;
  readonly failovers: number;
  readonly warmUpGrants: number;
  readonly burst: number;
  readonly participants: number;
}

const TMPFS_MAGIC = 0x01021994;

const GROUPS: Readonly<Record<string, Group<Settings>>> = {
  transactions: { requires: ['etcd'], run: compareTransactions },
  burst: { run: measureBursts },
  barrier: { run: measureBarriers },
  latency: { requires: ['etcd'], run: compareEventLatency },
  failover: { run: measureFailovers },
  start: { run: compareWatchStart },
  semaphore: { requires: ['redis'], run: compareSemaphores },
};

await runTool(
  {
    name: 'bench -- coordination',
    about:
      'Compares transactions and watches with etcd and semaphores with Redis, and measures watchers in a failover, bursts of transactions and barriers.',
    options: {
      groups: someOf('the measurements to run', Object.keys(GROUPS)),
      rounds: integer('the number of rounds of each comparison', 5, 1, 50),
      seconds: decimal('the duration of a round of repeated requests', 2, 600),
      watchers: integer('failover: the number of watchers', 10_000, 1, 16_000),
      failovers: integer('failover: the number of rounds, each with a new cluster', 3),
      keys: integer('start: the number of keys, which is compared with a tenth of it', 1_000_000, 10_000, 10_000_000),
      warmUpGrants: integer('semaphore: the number of grants before the first round', 20_000, 1, 1_000_000),
      burst: integer('burst: the number of transactions that start together', 2000, 1, 1_000_000),
      participants: integer(
        'barrier: the number of participants, which is compared with an eighth of it',
        1024,
        2,
        1024,
      ),
      folder: text("where to create keyval's logs and the files to import", tmpdir()),
      etcdFolder: text("where to create etcd's data; it should be on tmpfs", '/dev/shm'),
      port: integer('the first port to try', 26_900, 1, 65_000),
    },
  },
  async ({ groups, keys, seconds, folder: parentFolder, ...options }) => {
    const { etcdFolder, rounds, failovers } = options;
    if (!existsSync(etcdFolder)) throw usage(`--etcd-folder must be an existing directory, got '${etcdFolder}'`);
    const folder = prepareRun(parentFolder);
    const settings = { ...options, data: new DataSet(keys, folder), folder, roundMs: seconds * 1000 };
    await measureGroups(
      GROUPS,
      groups,
      settings,
      `Medians of ${rounds} rounds or ${failovers} failovers, with ranges in parentheses.`,
    );
    const hasUsedEtcd = isEtcdInstalled() && groups.some((name) => GROUPS[name]?.requires?.includes('etcd'));
    if (hasUsedEtcd && statfsSync(etcdFolder).type !== TMPFS_MAGIC)
      console.log("\netcd's data was not on tmpfs, so its figures include disk syncs; see --etcd-folder.");
    return 0;
  },
);
