/** The tests that every implementation of src/durable/store-port.ts must pass. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { Worker } from 'node:worker_threads';
import { crc32 } from 'node:zlib';
import ava, { type ExecutionContext } from 'ava';
import { BackupWriter } from '../../../../src/durable/backup-writer.ts';
import { openStoreReader } from '../../../../src/io/store/store-reader.ts';
import type { Declare } from '../../../helpers/needs.ts';
import { LiveTable } from './live-table.ts';
import {
  batchOf,
  copyIn,
  fails,
  holds,
  manyRows,
  markOf,
  marksOf,
  opened,
  type Row,
  revision,
  type Site,
  step,
  storeOf,
  USER,
} from './stores.ts';

const MIB = 1024 * 1024;
export const A: Row = ['a', 'one', 1];
export const B: Row = ['b', 'two', 1];
export const C: Row = ['c', 'three', 2];

const noise = (bytes: number): string => randomBytes(bytes).toString('latin1');

export function compliance(siteOf: (t: ExecutionContext) => Promise<Site>, declare: Declare = ava.serial): void {
  const test = (title: string, run: (t: ExecutionContext, site: Site) => Promise<void>): void =>
    declare(title, async (t) => run(t, await siteOf(t)));

  test('S1: the rows and the last revision of each partition survive reopening the store', async (t, site) => {
    const store = await opened(t, site);
    const result = await store.write(
      batchOf(step(0, [A, B]), step(0, [], { partition: 1 }), step(0, [A], { partition: 2 })),
    );
    t.deepEqual(result, { leftOut: [], refused: [], rescued: [] });
    const [gone, again]: [Row, Row] = [
      ['a', '', 0],
      ['b', 'again', 2 ** 32 - 1, 2 ** 47],
    ];
    await store.write(batchOf(step(1, [gone, gone, ['b', '', 0], again, C], { keys: 2 })));
    await store.close();
    await fails(t, store.claim([]), 'transient', /was closed/);
    const next = await opened(t, site);
    t.deepEqual(
      (await next.claim([])).map(({ mark }) => mark),
      [markOf(2, 2), markOf(1, 0), markOf(1, 1)],
    );
    await holds(t, next, [again, C]);
    await holds(t, next, [A], 2);
    t.deepEqual(await next.read(3, () => t.fail()), { mark: null, damage: null });
    // These bytes are the row in the layout of docs/internals/store-format.md.
    const checksum = crc32(
      Buffer.from('0002 0001 00000003 b2d05e00 00000001 000000000000 61 6f6e65'.replaceAll(' ', ''), 'hex'),
    );
    t.deepEqual(await site.sql('SELECT checksum FROM keyval_keys WHERE partition = 2'), [String(checksum)]);
  });

  test("S18: an empty batch updates a partition's stored timestamps but not its revision", async (t, site) => {
    const store = await opened(t, site);
    await store.write(batchOf(step(0, [A])));
    const to = { ...markOf(1, 1), logMs: 11_000, unixMs: 1.8e12 + 10_000 };
    t.deepEqual((await store.write(batchOf(step(1, [], { to })))).leftOut, []);
    t.deepEqual(await store.read(0, () => undefined), { mark: to, damage: null });
  });

  test('S1: a batch leaves the database unchanged if it is aborted or its worker thread dies', async (t, site) => {
    const started = once(process, 'worker');
    const store = await opened(t, site);
    const [worker] = (await started) as [Worker];
    const rows = manyRows(9000, 300);
    const broken = (end: () => unknown): ReturnType<typeof store.write> => {
      const batch = batchOf(step(0, rows));
      let pages = 0;
      const stalled = () => (end() === null ? null : { rows: new Uint8Array(0), isLast: false });
      return store.write({ ...batch, next: () => (++pages < 15 ? batch.next() : stalled()) });
    };
    t.deepEqual((await broken(() => null)).leftOut, [0]);
    await fails(
      t,
      broken(() => worker.terminate()),
      'transient',
      /worker thread exited/,
    );
    t.deepEqual(await marksOf(store), []);
    t.deepEqual(await site.sql('SELECT count(*) FROM keyval_keys'), ['0']);
    await store.write(batchOf(step(0, rows)));
    await holds(t, store, rows);
  });

  test('S6: a batch skips a partition whose stored revision is unexpected, and writes the others', async (t, site) => {
    const store = await opened(t, site);
    await store.write(batchOf(step(0, [A])));
    const { leftOut } = await store.write(
      batchOf(step(0, [B]), step(0, [C], { partition: 1 }), step(5, [B], { partition: 2 })),
    );
    t.deepEqual(leftOut, [0, 2]);
    t.deepEqual((await store.write(batchOf(step(7, manyRows(9, MIB))))).leftOut, [0]);
    await holds(t, store, [A]);
    await holds(t, store, [C], 1);
  });

  test('keys and values of unusual content or size are read back intact', async (t, site) => {
    const store = await opened(t, site);
    const long = `l${noise(65_533)}`;
    const rows: Row[] = [
      ['\0', '', 1],
      ['\0\0', '\0\xff\\"', 1],
      [
        'big',
        noise(MIB + 7)
          .repeat(64)
          .slice(0, 64 * MIB),
        1,
      ],
      ...manyRows(6, MIB),
      [long.slice(0, 1000), 'x', 1],
      [long.slice(0, 1001), 'y', 1],
      [`${long}a`, noise(MIB + 1), 1],
      [`${long}b`, 'z', 1],
    ];
    await store.write(batchOf(step(0, rows)));
    await holds(t, store, rows);
    const changed: Row = [`${long}a`, noise(2 * MIB), 2];
    await store.write(batchOf(step(1, [[`${long}b`, '', 0], ['big', '', 2], changed], { keys: rows.length - 1 })));
    await holds(t, store, [...rows.slice(0, -2).with(2, ['big', '', 2]), changed]);
    await store.write(batchOf(step(2, [], { isWhole: true })));
    await holds(t, store, []);
    t.deepEqual(await site.sql('SELECT count(*) FROM keyval_pieces'), ['0']);
  });

  test('S3: storing a snapshot of a partition writes only the changed rows and deletes obsolete ones', async (t, site) => {
    const store = await opened(t, site);
    await store.write(batchOf(step(0, [A, B, C, ['d', 'v', 1], ...manyRows(6000, 1)])));
    await site.sql('CREATE TABLE written (length integer)');
    const note = 'INSERT INTO written VALUES (new.length);';
    const trigger = 'CREATE TRIGGER noting AFTER UPDATE ON keyval_keys FOR EACH ROW';
    await site.sql(
      store.kind === 'local'
        ? `${trigger} BEGIN ${note} END`
        : `CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ${note} RETURN NULL; END'; ${trigger} EXECUTE FUNCTION note()`,
    );
    const state: Row[] = [A, ['b', 'TWO', 1], ['c', 'three', 1], ['d', 'v', 1, 5], ['e', 'new', 1]];
    await store.write(batchOf(step(1, state, { isWhole: true })));
    await holds(t, store, state);
    t.deepEqual(await site.sql('SELECT length FROM written ORDER BY length'), ['1', '3', '5']);
  });

  test('S3: a comparison stores rows that are not in the order of the database', async (t, site) => {
    const store = await opened(t, site);
    const long = manyRows(400, 1).map(([key]): Row => ['l'.repeat(1000) + key, 'long', 1]);
    const rows = [...manyRows(3000, 100), ...long];
    await store.write(
      batchOf(
        step(
          0,
          rows.filter((_, at) => at % 3 > 0),
        ),
      ),
    );
    const half = rows.filter((_, at) => at % 2 > 0);
    await store.write(batchOf(step(1, half, { isWhole: true })));
    await holds(t, store, half);
    await store.write(batchOf(step(2, rows.toReversed(), { isWhole: true })));
    await holds(t, store, rows);
  });

  test('S3: a comparison commits one state or nothing while keys change on both sides of its cursor', async (t, site) => {
    const store = await opened(t, site);
    const rows = manyRows(6000, 200);
    const before = rows.filter((_, at) => at % 7 > 0);
    await store.write(batchOf(step(0, before)));
    const table = new LiveTable([['big', noise(MIB + 1), 1], ...rows.filter((_, at) => at % 5 > 0)]);
    const change = (page: number): void => {
      for (const first of [1_000_001 + 5 * page, 1_005_991 - 5 * page]) {
        table.put(`k${first}`, 'changed');
        table.put(`k${first}+`, 'new');
        table.remove(`k${first + 1}`);
        table.setDeadline(`k${first + 2}`, 7000);
      }
      if (page === 1) table.put('big', noise(MIB + 2));
    };
    const aborted = table.compare(() => undefined);
    const { leftOut } = await store.write({
      parts: aborted.parts,
      next: () => [aborted.next()].find((page) => !page?.isLast) ?? null,
    });
    t.deepEqual([leftOut, await marksOf(store)], [[0], [1]]);
    await holds(t, store, before);
    await store.write(table.compare(change));
    await holds(t, store, table.compared.rows);
    t.deepEqual(await marksOf(store), [table.compared.operation]);
  });

  test('S24: corrupt and missing rows are detected, and storing a snapshot of the partition repairs them', async (t, site) => {
    const store = await opened(t, site);
    const rows: Row[] = [A, C, ['large', noise(MIB + 1), 1]];
    await store.write(batchOf(step(0, rows)));
    const harms = [
      'UPDATE keyval_keys SET deadline_ms = 9000000000000000000 WHERE operation = 2',
      'UPDATE keyval_keys SET key = value WHERE operation = 2',
      'UPDATE keyval_keys SET value = key, length = 1 WHERE operation = 2',
      'DELETE FROM keyval_pieces WHERE piece = 1',
      'DELETE FROM keyval_keys WHERE operation = 2',
      'DELETE FROM keyval_keys WHERE value IS NULL',
    ];
    for (const [at, harm] of harms.entries()) {
      await site.sql(harm);
      const copy = await copyIn(store);
      t.regex(String(copy.damage), at < 4 ? /wrong in 1 of 3 rows/ : /expected 3 stored rows, found 2/);
      t.is(copy.rows.length, 2);
      await store.write(batchOf(step(at + 1, rows, { isWhole: true })));
      await holds(t, store, rows);
    }
  });

  test('S24: a read of 9,000 rows of mixed sizes detects exactly the damaged ones', async (t, site) => {
    const store = await opened(t, site);
    const rows = manyRows(9000, 20);
    rows[100] = [`${rows[100]?.[0]}${'k'.repeat(2000)}`, 'long key', 1];
    rows[4500] = [rows[4500]?.[0] as string, noise(9000), 1, 2 ** 47];
    rows[700] = [rows[700]?.[0] as string, '\0,\0', 2];
    rows[8000] = [rows[8000]?.[0] as string, '', 3];
    await store.write(batchOf(step(0, rows)));
    await holds(t, store, rows);
    await site.sql('UPDATE keyval_keys SET checksum = checksum + 1 WHERE operation = 2');
    await site.sql('UPDATE keyval_keys SET epoch = -1 WHERE operation = 3');
    const copy = await copyIn(store);
    t.regex(String(copy.damage), /wrong in 2 of 9000 rows/);
    t.is(copy.rows.length, 8998);
  });

  test('S19: a batch overwrites newer rows only after it has saved them to a backup file', async (t, site) => {
    const unable = await opened(t, { ...site, folder: join(site.folder, 'gone') });
    await unable.write(batchOf(step(0, [A, ['c', 'late', 2, 1500]])));
    const rescuing = { isWhole: true, rescueAbove: revision(1) };
    await fails(
      t,
      unable.write(batchOf(step(1, [A], rescuing))),
      'transient',
      /cannot save the newer rows .* to a backup file: .*gone does not exist/,
    );
    await unable.close();
    const store = await opened(t, site);
    const { rescued } = await store.write(batchOf(step(1, [A], rescuing)));
    const file = join(site.folder, 'rescued-aa-0-3000000000-1.backup');
    t.deepEqual(rescued, [{ partition: 0, rows: 1, file }]);
    const expected: Uint8Array[] = [];
    const writer = new BackupWriter(
      { cluster: 'aa', partitions: 4, prefix: '', begunMs: 1.8e12, version: '1' },
      (bytes) => expected.push(bytes),
    );
    writer.partition(0, revision(1), 1.8e12);
    writer.row(Buffer.from('c'), Buffer.from('late'), revision(2), 500);
    writer.endPartition();
    writer.finish();
    t.deepEqual(readFileSync(file), Buffer.concat(expected));
    t.deepEqual((await store.write(batchOf(step(2, [], rescuing)))).rescued, []);
    t.deepEqual(
      readdirSync(site.folder).filter((name) => name.startsWith('rescued')),
      [basename(file)],
    );
  });

  test('S9: a store rejects another cluster, unless that cluster adopts it or was recovered from its owner', async (t, site) => {
    const store = await opened(t, site, { adopt: 'cc' });
    await store.write(batchOf(step(0, [A])));
    await fails(t, store.open({ ...USER, cluster: 'bb' }), 'unfit', /belongs to cluster aa.*--store-adopt aa$/);
    await store.open({ ...USER, cluster: 'aa~1-0f' });
    for (const cluster of ['aa', 'aa~1-ff'])
      await fails(t, store.open({ ...USER, cluster }), 'unfit', /recovered by force/);
    await store.close();
    const heir = await opened(t, site, { cluster: 'bb', adopt: 'aa~1-0f' });
    await heir.open({ ...USER, cluster: 'bb' });
    t.deepEqual(await site.sql('SELECT cluster FROM keyval_store'), ['bb']);
    t.is((await heir.claim([]))[0]?.mark?.cluster, 'aa');
    await holds(t, heir, [A]);
  });

  test('S25: a store is rejected if it has a different partition count or a newer format than the node', async (t, site) => {
    const store = await opened(t, site);
    await fails(t, store.open({ ...USER, partitions: 8 }), 'unfit', /has 4 partitions.*keyval backup --store/);
    await site.sql('UPDATE keyval_store SET format = 4');
    await fails(t, store.open(USER), 'unfit', /has format 4/);
    await t.throwsAsync(openStoreReader(site.url), { code: 'KV_STORE', message: /has format 4/ });
  });

  test("S6: a node's database calls fail with a transient error after another cluster takes over the store", async (t, site) => {
    const store = await opened(t, site);
    await site.sql("UPDATE keyval_store SET cluster = 'bb'");
    await fails(t, store.write(batchOf(step(0, [A]))), 'transient', /cluster bb/);
    await fails(t, marksOf(store), 'transient', /cluster bb/);
    await site.sql("UPDATE keyval_store SET cluster = 'aa'");
    t.deepEqual(await marksOf(store), []);
  });

  test('S8: tables that are dropped while a node runs are recreated, and their partitions count as empty', async (t, site) => {
    const store = await opened(t, site);
    for (const tables of [['keys'], ['pieces'], ['store', 'partitions', 'keys', 'pieces', 'nodes']]) {
      await store.write(batchOf(step(0, manyRows(1, MIB + 1), { isWhole: true })));
      for (const table of tables) await site.sql(`DROP TABLE keyval_${table}`);
      await fails(t, store.write(batchOf(step(1, [B]))), 'transient', /keyval_/);
      t.deepEqual(await marksOf(store), []);
    }
  });

  test('a read-only reader can read a store while a node is using it', async (t, site) => {
    await t.throwsAsync(openStoreReader(site.url), { message: /does not exist|contains no keyval store/ });
    const store = await opened(t, site);
    await store.write(batchOf(step(0, [A])));
    const reader = await openStoreReader(site.url);
    t.teardown(() => reader.close());
    t.like(reader, { cluster: 'aa', partitions: 4, copies: [{ mark: markOf(1, 1) }] });
    await t.throwsAsync(
      reader.read(0, () => BigInt('no number')),
      { instanceOf: SyntaxError },
    );
    await holds(t, reader, [A]);
  });

  test('S9: a store still rejects another cluster if the row that names its owner was deleted', async (t, site) => {
    const store = await opened(t, site);
    await store.write(batchOf(step(0, [A])));
    await store.close();
    await site.sql('DELETE FROM keyval_store');
    await fails(t, storeOf(t, site).open({ ...USER, cluster: 'bb' }), 'unfit', /belongs to cluster aa/);
  });
}
