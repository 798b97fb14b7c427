/** Tests `keyval restore --store`, and the procedure that changes a cluster's partition count with it. */
import { copyFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { RowWriter } from '../../../src/durable/stored-rows.ts';
import { type Client, type NodeOptions, type RunningNode, startNode } from '../../../src/index.ts';
import { NewStore } from '../../../src/io/store/new-store.ts';
import { openStoreReader } from '../../../src/io/store/store-reader.ts';
import { TestStore } from '../../../tools/cluster/store.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { library, released } from '../../../tools/upgrade/versions.ts';
import { fileOf, HEAD, row, saved } from '../../helpers/backups.ts';
import { needs } from '../../helpers/needs.ts';
import { folderFor } from '../../helpers/notes.ts';
import { type Ended, keyval } from '../../helpers/processes.ts';

const LEASE_MS = 5000;
const HOUR_MS = 3_600_000;
const SINGLE = { ...HEAD, partitions: 1, countsDowntime: true };

function restore(t: ExecutionContext, input: Uint8Array, store: string, partitions: number): Promise<Ended> {
  const args = ['restore', '--store', store, '--partitions', `${partitions}`, '--output', 'json', '-'];
  return keyval(t, '', args, { input });
}

async function until(isMet: () => boolean): Promise<void> {
  while (!isMet()) await sleep(20);
}

async function restoresAndAdopts(t: ExecutionContext, kind: 'sqlite' | 'postgres'): Promise<void> {
  t.timeout(120_000);
  await using database = await TestStore.prepare({ store: kind, mode: 'behind' });
  const store = database.urlOf(folderFor(t));
  const epoch = Math.floor(Date.now() / 1000) + 3600;
  const large = 'x'.repeat(3_000_000);
  const rows = [row('large', large), row('live', 'v', 2 * HOUR_MS), row('expired', 'v', 1000)];
  const file = fileOf([{ ...saved(0, rows, epoch), unixMs: Date.now() - HOUR_MS }], SINGLE);
  const { stdout, stderr } = await restore(t, file, store, 8);
  t.is(stderr, '');
  const result = JSON.parse(stdout);
  t.like(result, { restored: 2, expired: 1 });
  t.regex((await restore(t, fileOf([saved(0, [])], SINGLE), store, 8)).stderr, /KV_STORE.*never overwrites a store/);
  await using node = await startNode({
    port: await reservePort(),
    data: folderFor(t),
    logLevel: 'silent',
    store,
    partitions: 8,
    storeAdopt: result.cluster,
  });
  await node.serving();
  await using kv = await node.client({ timeoutMs: 30_000 });
  t.deepEqual(await kv.getMany(['large', 'live', 'expired']), [large, 'v', null]);
  const { revision = 0n, ttlMs } = (await kv.getEntry('live')) ?? {};
  t.true(Number(ttlMs) > HOUR_MS / 2 && Number(ttlMs) <= HOUR_MS, `the TTL is ${ttlMs}`);
  t.true(revision >> 32n > epoch);
  t.true((await kv.put('new', 'v')) > revision);
}

test.serial('S26: a new SQLite store has the keys, aged TTLs and higher revisions', restoresAndAdopts, 'sqlite');
needs('postgres').serial(
  'S26: a new PostgreSQL store has the keys, aged TTLs and higher revisions',
  restoresAndAdopts,
  'postgres',
);

test.serial('S26: restore creates no store from bad input, or next to the files of another store', async (t) => {
  const path = join(folderFor(t), 'new.db');
  const errorOf = async (input: Uint8Array, partitions = 1): Promise<string> =>
    (await restore(t, input, `sqlite:${path}`, partitions)).stderr;
  const file = fileOf([saved(0, [row('key', 'v')])], SINGLE);
  t.regex(await errorOf(file, 3), /must be a power of two, got 3/);
  t.regex(await errorOf(file.subarray(0, -1)), /is truncated/);
  t.regex(await errorOf(fileOf([saved(0, [])])), /holds only 1 of 4 partitions/);
  t.regex(await errorOf(fileOf([saved(0, [], 2 ** 32 - 1)], SINGLE)), /too high/);
  writeFileSync(`${path}-wal`, 'old');
  t.regex(await errorOf(file), /new\.db-wal already exists/);
  t.false(existsSync(path));
});

test.serial('S26: an interrupted restore leaves no partition that a cluster could load', async (t) => {
  const store = `sqlite:${join(folderFor(t), 'new.db')}`;
  const { cluster } = HEAD;
  const mark = { cluster, epoch: 1, operation: 1, position: 1, logMs: 0, unixMs: Date.now(), keys: 1, refused: 0 };
  function* pages(): Generator<Uint8Array, void> {
    const bytes = new Uint8Array(1_000_000);
    for (const rows = new RowWriter(); rows.partition < 3; rows.partition += 1) {
      rows.entry(bytes, 0, 1, bytes, 0, bytes.length, 1, 1, 0);
      yield rows.take();
    }
    throw new Error('interrupted');
  }
  await t.throwsAsync(new NewStore(store, t.log).write(cluster, Array(4).fill(mark), pages()), {
    message: /interrupted/,
  });
  const reader = await openStoreReader(store);
  await reader.close();
  t.deepEqual(reader.copies, []);
});

/** Increments a counter, takes a lock and watches the counter, and records the results. */
class Workload {
  readonly counts: number[] = [];
  readonly tokens: bigint[] = [];
  watched = 0;
  resets = 0;
  isRunning = true;

  async repeat(step: () => Promise<unknown>): Promise<void> {
    while (this.isRunning) {
      await step().catch((error) => {
        if (!/^KV_/.test(error.code) || error.code === 'KV_BAD_REQUEST') throw error;
      });
      await sleep(20);
    }
  }

  async watch(kv: Client): Promise<void> {
    for await (const update of kv.watch({ prefix: 'count' })) {
      if (update.type === 'reset') this.resets += 1;
      if (update.type !== 'changes') continue;
      for (const event of update.events) if (event.type === 'put') this.watched = Number(event.value);
      if (update.events.some(({ key }) => key === 'count-end')) return;
    }
  }

  run(kv: Client): Promise<unknown> {
    return Promise.all([
      this.watch(kv),
      this.repeat(async () => this.counts.push(Number(await kv.incr('count')))),
      this.repeat(async () => {
        await using lock = await kv.lock('busy');
        this.tokens.push(lock.token);
      }),
    ]);
  }

  /** Resolves when each activity has succeeded again. */
  progress(): Promise<void> {
    const [counts, tokens] = [this.counts.length + 2, this.tokens.length + 2];
    return until(() => this.tokens.length > tokens && this.watched >= (this.counts[counts] ?? Infinity));
  }
}

needs('git-history').serial(
  'the partition count changes from 32 to 1 and back while released clients work',
  async (t) => {
    t.timeout(180_000);
    await using release = await released();
    const { connect } = await library(release);
    const port = await reservePort();
    const peers = [0, 1, 2].map((offset) => `127.0.0.1:${port + offset}`);
    let nodes: RunningNode[] = [];
    const stop = (): Promise<unknown> => Promise.all(nodes.map((node) => node.close()));
    const newFiles = (): string[] => peers.map(() => join(folderFor(t), 'keys.db'));
    let files = newFiles();
    const start = async (options: NodeOptions): Promise<void> => {
      const common = { ...options, peers, logLevel: 'silent', maxLeaseMs: LEASE_MS } as const;
      nodes = await Promise.all(
        peers.map((listen, at) =>
          startNode({ ...common, listen, data: `${files[at]}.state`, store: `sqlite:${files[at]}` }),
        ),
      );
      await Promise.all(nodes.map((node) => node.serving()));
    };
    await start({ partitions: 32, new: true });
    await using _cluster = { [Symbol.asyncDispose]: async () => void (await stop()) };
    await using kv = await connect(peers, { leaseMs: LEASE_MS, timeoutMs: 60_000 });
    const keys = Array.from({ length: 200 }, (_, index) => `key${index}`);
    await Promise.all(keys.map((key) => kv.put(key, key)));
    const workload = new Workload();
    const running = workload.run(kv);
    await workload.progress();

    for (const partitions of [1, 32]) {
      const held = await kv.lock(`held${partitions}`);
      const { resets } = workload;
      await stop();
      for (const node of nodes) t.is(node.closeError, null);
      const backup = join(folderFor(t), 'all.kvb');
      t.like(await keyval(t, '', ['backup', ...files.flatMap((file) => ['--store', `sqlite:${file}`]), backup]), {
        code: 0,
        stderr: '',
      });
      const path = join(folderFor(t), 'new.db');
      const { stdout } = await restore(t, readFileSync(backup), `sqlite:${path}`, partitions);
      files = newFiles();
      for (const file of files) copyFileSync(path, file);
      const startedMs = performance.now();
      await start({ partitions, storeAdopt: JSON.parse(stdout).cluster });

      await using other = await connect(peers, { leaseMs: LEASE_MS, timeoutMs: 60_000 });
      await using next = await other.lock(`held${partitions}`);
      t.true(performance.now() - startedMs >= LEASE_MS, 'the lock waits for the leases of the old cluster');
      t.true(held.signal.aborted);
      t.true(next.token > held.token);
      await workload.progress();
      t.true(workload.resets > resets);
      t.is(kv.partitions, partitions);
      t.deepEqual(await kv.getMany(keys), keys);
    }

    workload.isRunning = false;
    await kv.put('count-end', '0');
    await running;
    for (const values of [workload.counts, workload.tokens])
      t.is(
        values.findIndex((value, index) => value <= (values[index - 1] ?? 0)),
        -1,
      );
  },
);
