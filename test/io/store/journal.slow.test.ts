/** The journal of a SQLite store: what survives a crash, torn and damaged records, and the store's format (S34). */

import fs, {
  constants,
  copyFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { setTimeout } from 'node:timers/promises';
import { crc32 } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import { MERGE_BY_SIZE } from '../../../src/base/merge-delay.ts';
import { Prng } from '../../../src/base/prng.ts';
import type { Batch, StorePort } from '../../../src/durable/store-port.ts';
import { HALF_BYTES } from '../../../src/io/store/journal-format.ts';
import type { StoreProxy } from '../../../src/io/store/store-proxy.ts';
import { openStoreReader } from '../../../src/io/store/store-reader.ts';
import { A, B, C } from './support/compliance.ts';
import { formatOf, keysInTables, readOffline, type SqliteSite, sqliteSiteOf } from './support/sqlite-site.ts';
import {
  batchOf,
  copyIn,
  fails,
  holds,
  manyRows,
  markOf,
  marksOf,
  opened,
  type Part,
  type Row,
  step,
  USER,
} from './support/stores.ts';

type WriteArguments = [number, Uint8Array, number, number, number, (error: Error) => void];

const journaled = (...parts: Part[]): Batch => ({ ...batchOf(...parts), mayJournal: true });
const bySize = (...parts: Part[]): Batch => ({ ...batchOf(...parts), deferMs: MERGE_BY_SIZE });

/** Returns the operation of the watermark in the database, without the journal. */
async function storedOperation(site: SqliteSite): Promise<number> {
  return Number(await site.sql('SELECT operation FROM keyval_partitions'));
}

/** Copies the files of a running store, as a crash would leave them. No merge may be running. */
function crashImage(t: ExecutionContext, site: SqliteSite): SqliteSite {
  const image = sqliteSiteOf(t);
  for (const suffix of ['', '-wal', '.journal']) copyFileSync(site.path + suffix, image.path + suffix);
  return image;
}

/** Returns a store whose tables hold A and whose journal adds B, and then C while it removes A. */
async function withRecords(t: ExecutionContext): Promise<{ site: SqliteSite; store: StoreProxy }> {
  const site = sqliteSiteOf(t);
  const store = await opened(t, site, { limits: { mergeMs: 3_600_000 } });
  await store.write(batchOf(step(0, [A])));
  await store.write(journaled(step(1, [B], { keys: 2 })));
  await store.write(journaled(step(2, [['a', '', 0], C], { keys: 2 })));
  return { site, store };
}

/** Makes the first record the only one, cuts it at `end` (counted from its end if negative) and repairs its checksum. */
function cutRecord(journal: Buffer, end: number): void {
  const half = journal.subarray(HALF_BYTES, 2 * HALF_BYTES);
  const record = half.subarray(0, half.readUInt32BE(14)).subarray(0, end);
  half.fill(0, record.length);
  record.writeUInt32BE(record.length, 14);
  record.writeUInt32BE(crc32(record.subarray(4)), 0);
}

function changeJournal({ path }: SqliteSite, change: (bytes: Buffer) => unknown): void {
  const bytes = readFileSync(`${path}.journal`);
  change(bytes);
  writeFileSync(`${path}.journal`, bytes);
}

test('S34: reads return writes that are still in the journal and not yet in the SQLite tables', async (t) => {
  const { site, store } = await withRecords(t);
  t.deepEqual(await keysInTables(site), ['a']);
  t.deepEqual(await marksOf(store), [3]);
  await holds(t, store, [B, C]);
  const reader = await openStoreReader(site.url);
  t.teardown(() => reader.close());
  t.like(reader, { copies: [{ mark: markOf(3, 2) }] });
  await holds(t, reader, [B, C]);
  t.is(statSync(`${site.path}.journal`).mode & 0o777, 0o600);
});

test("S34: a SQLite store records format version 2 while keyval's journal file exists beside it, and version 1 once that file is gone", async (t) => {
  const { site, store } = await withRecords(t);
  t.is(await formatOf(site), '2');
  await store.write(batchOf(step(3, [A], { keys: 3 })));
  t.deepEqual([await formatOf(site), existsSync(`${site.path}.journal`)], ['1', false]);
  await store.write(journaled(step(4, [['b', '', 0]], { keys: 2 })));
  t.is(await formatOf(site), '2');
  await store.close();
  t.deepEqual([await formatOf(site), existsSync(`${site.path}.journal`)], ['1', false]);
  t.deepEqual(await keysInTables(site), ['a', 'c']);
});

test('S34: writes that are only in the journal file are readable after a crash', async (t) => {
  const image = crashImage(t, (await withRecords(t)).site);
  const store = await opened(t, image);
  await holds(t, store, [B, C]);
  t.deepEqual(await keysInTables(image), ['a']);
  t.deepEqual((await store.write(batchOf(step(3, [A], { keys: 3 })))).leftOut, []);
  t.deepEqual(await keysInTables(image), ['a', 'b', 'c']);
});

test('S1: a partially written last record of the journal is ignored entirely', async (t) => {
  const { site } = await withRecords(t);
  const end = readFileSync(`${site.path}.journal`).indexOf('three') + 5;
  for (const lost of [1, 40, 100]) {
    const image = crashImage(t, site);
    changeJournal(image, (bytes) => bytes.fill(0, end - lost, end));
    const store = await opened(t, image);
    t.deepEqual(await marksOf(store), [2]);
    await store.write(journaled(step(2, [], { keys: 2 })));
    await holds(t, store, [A, B]);
  }
});

test('S24: a store is reported as damaged if its journal is missing, corrupt or from another store', async (t) => {
  const { site } = await withRecords(t);
  const other = await withRecords(t);
  const harms: ((image: SqliteSite) => void)[] = [
    ({ path }) => rmSync(`${path}.journal`),
    ({ path }) => writeFileSync(`${path}.journal`, ''),
    ({ path }) => copyFileSync(`${other.site.path}.journal`, `${path}.journal`),
    (image) => changeJournal(image, (bytes) => bytes.fill(0)),
    (image) => changeJournal(image, (bytes) => bytes.write('TWO', bytes.indexOf('btwo') + 1)),
    // A valid checksum on a record that ends after its header, within its cluster ID, its part or its row.
    ...[22, 24, 60, -1].map(
      (length) => (image: SqliteSite) => changeJournal(image, (bytes) => cutRecord(bytes, length)),
    ),
  ];
  for (const harm of harms) {
    const image = crashImage(t, site);
    harm(image);
    const store = await opened(t, image);
    const { rows, damage } = await copyIn(store);
    t.deepEqual(rows, [A]);
    t.like(await store.claim([]), [{ isTruncated: true, journalDamage: damage }]);
    t.is((await readOffline(image)).damage, damage);
    t.regex(String(damage), /keys\.db\.journal, which holds the latest writes, is (missing|damaged)/);
    await fails(t, store.write(journaled(step(1, [C]))), 'damaged', /keys\.db\.journal/);
    await store.setAside();
    await store.open(USER);
    await store.write(journaled(step(0, [C])));
    await holds(t, store, [C]);
  }
});

test('S6: the journal skips a write that does not directly follow the last stored revision of its partition', async (t) => {
  const { store } = await withRecords(t);
  t.deepEqual((await store.write(journaled(step(2, [A])))).leftOut, [0]);
  await holds(t, store, [B, C]);
});

test('S19: after a partition is deleted from the store, a crash does not bring its rows back from the journal file', async (t) => {
  const { site, store } = await withRecords(t);
  t.like(await store.drop(0, markOf(1, 1)), [{ partition: 0, rows: 1 }]);
  await store.write(journaled(step(0, [A])));
  await holds(t, await opened(t, crashImage(t, site)), [A]);
});

test('S34: the journal is merged into the SQLite tables in the background', async (t) => {
  t.timeout(60_000);
  const site = sqliteSiteOf(t);
  const store = await opened(t, site, { limits: { mergeMs: 10 } });
  await store.write(batchOf(step(0, [A])));
  await store.write(journaled(step(1, [B], { keys: 2 })));
  while ((await keysInTables(site)).length < 2) await setTimeout(10);
  for (let from = 2; !(await store.write(journaled(step(from, [], { keys: 2 })))).isReadBack; from += 1);
  await holds(t, store, [A, B]);
});

test('S34: a store that merges by size journals small rows that no client waits for, but not large ones', async (t) => {
  const site = sqliteSiteOf(t);
  const store = await opened(t, site, { limits: { mergeMs: 3_600_000 } });
  await store.write(bySize(step(0, [A])));
  await store.write(bySize(step(1, [B], { keys: 2 })));
  t.is(await storedOperation(site), 1);
  await holds(t, await opened(t, crashImage(t, site)), [A, B]);
  const large: Row = ['b', '.'.repeat(100_000), 3];
  await store.write(bySize(step(2, [large], { keys: 2 })));
  t.is(await storedOperation(site), 3);
  await holds(t, store, [A, large]);
});

test('S34: a store that merges by size empties its journal without further writes, and deletes it under another setting', async (t) => {
  t.timeout(60_000);
  const site = sqliteSiteOf(t);
  const store = await opened(t, site, { limits: { mergeMs: 1 } });
  await store.write(bySize(step(0, [A])));
  await store.write(bySize(step(1, [B], { keys: 2 })));
  while ((await storedOperation(site)) !== 2) await setTimeout(10);
  await store.write(bySize(step(2, [C], { keys: 3 })));
  (store as StorePort).setMergeDelay?.(0);
  t.deepEqual(await marksOf(store), [3]);
  t.false(existsSync(`${site.path}.journal`));
  await holds(t, store, [A, B, C]);
});

for (const [name, suffix] of Object.entries({ database: '', journal: '.journal' })) {
  test(`S24: a store that merges by size notices a removed ${name} before its journal is due`, async (t) => {
    t.timeout(60_000);
    const site = sqliteSiteOf(t);
    const store = await opened(t, site, { limits: { mergeMs: 100 } });
    await store.write(bySize(step(0, [A])));
    await store.write(bySize(step(1, [], { keys: 1 })));
    rmSync(site.path + suffix);
    const writeSlowly = async (): Promise<void> => {
      for (let from = 2; from < 12; from += 1) {
        await store.write(bySize(step(from, [], { keys: 1 })));
        await setTimeout(100);
        // This call waits for the worker thread, however slow it is.
        await store.readRosters().catch(() => undefined);
      }
    };
    await fails(t, writeSlowly(), 'damaged', /removed|missing/);
  });
}

test('S34: repeated reads of an old journal return the same rows, and then include a later record', async (t) => {
  const { store } = await withRecords(t);
  await setTimeout(1200);
  for (const _ of [1, 2]) await holds(t, store, [B, C]);
  await store.write(journaled(step(3, [A], { keys: 3 })));
  await setTimeout(1200);
  await holds(t, store, [A, B, C]);
});

test('S8: a write fails if another program modified the SQLite tables while the journal had unmerged writes', async (t) => {
  const { site, store } = await withRecords(t);
  await site.sql('UPDATE keyval_partitions SET operation = 9');
  await fails(t, store.write(journaled(step(3, [A], { isWhole: true }))), 'transient', /modified by another program/);
  t.deepEqual(await marksOf(store), [9]);
});

test('S34: journaled writes are not lost if merging them into the tables fails', async (t) => {
  const { site, store } = await withRecords(t);
  await site.sql("CREATE TRIGGER failing AFTER INSERT ON keyval_keys BEGIN SELECT RAISE(ABORT, 'no room'); END");
  for (const _ of [1, 2]) await fails(t, store.write(batchOf(step(3, [A], { keys: 3 }))), 'transient', /no room/);
  await holds(t, store, [B, C]);
  await site.sql('DROP TRIGGER failing');
  await store.write(journaled(step(3, [A], { keys: 3 })));
  await holds(t, store, [A, B, C]);
});

test('S34: a crash while the journal is being merged into the tables loses no write', async (t) => {
  const site = sqliteSiteOf(t);
  const store = await opened(t, site, { limits: { mergeMs: 3_600_000 } });
  await store.write(batchOf(step(0, [])));
  await store.write(journaled(step(1, [])));
  const image = crashImage(t, site);
  const rows = manyRows(Math.ceil(HALF_BYTES / 100_000) + 3, 100_000);
  for (const [at, row] of rows.entries()) await store.write(journaled(step(2 + at, [row], { keys: at + 1 })));
  copyFileSync(`${site.path}.journal`, `${image.path}.journal`);
  const restarted = await opened(t, image);
  await holds(t, restarted, rows);
  // The last record of the first half is not a torn one, because the second half has records.
  changeJournal(image, (bytes) => bytes.write('!', bytes.lastIndexOf('...')));
  t.regex(String((await copyIn(restarted)).damage), /journal, which holds the latest writes, is damaged/);
});

test("S1: the store's contents match an in-memory Map after enough random writes to wrap around the journal file", async (t) => {
  t.timeout(120_000);
  const random = new Prng(1);
  const site = sqliteSiteOf(t);
  const store = await opened(t, site, { limits: { mergeMs: 20 } });
  const model = new Map<string, Row>();
  const expected = (): Row[] => [...model.values()].sort(([one], [other]) => (one < other ? -1 : 1));
  for (let from = 0; from < 300; from += 1) {
    const keyOf = (index: number): string => `k${index}`.padEnd(index % 10 === 0 ? 2000 : 0, '.');
    const keys = [...new Set(Array.from({ length: random.below(6) }, () => keyOf(random.below(40))))];
    const removals = keys.slice(0, random.below(3)).map((key): Row => [key, '', 0]);
    const size = (): number => (random.below(40) === 0 ? 600_000 : random.below(30_000));
    const puts = keys.slice(random.below(3)).map((key): Row => [key, `${from}`.padEnd(size(), '.'), from + 1]);
    for (const [key] of removals) model.delete(key);
    for (const row of puts) model.set(row[0], row);
    t.deepEqual((await store.write(journaled(step(from, [...removals, ...puts], { keys: model.size })))).leftOut, []);
    if (from % 25 === 0) await holds(t, store, expected());
  }
  await store.close();
  await holds(t, await opened(t, site), expected());
});

(process.platform === 'linux' ? test : test.skip)(
  'S22: the journal file is opened with O_DSYNC, so that every write is synced to disk',
  async (t) => {
    const { site } = await withRecords(t);
    const journal = realpathSync(`${site.path}.journal`);
    const flags = readdirSync('/proc/self/fd').flatMap((descriptor) => {
      try {
        if (readlinkSync(`/proc/self/fd/${descriptor}`) !== journal) return [];
      } catch {
        return []; // The descriptor was closed after it was listed.
      }
      return /flags:\s+(\d+)/.exec(readFileSync(`/proc/self/fdinfo/${descriptor}`, 'utf8'))?.slice(1) ?? [];
    });
    t.deepEqual(
      flags.map((octal) => Number.parseInt(octal, 8) & constants.O_DSYNC),
      [constants.O_DSYNC],
    );
  },
);

test.serial(
  'S22: if a journal append fails, the store moves the write to the SQLite tables and reports a transient error',
  async (t) => {
    const { site, store } = await withRecords(t);
    const { write } = fs;
    const restore = (): void => {
      fs.write = write;
      syncBuiltinESMExports();
    };
    t.teardown(restore);
    fs.write = ((...[descriptor, bytes, offset, length, position, done]: WriteArguments) => {
      restore();
      write(descriptor, bytes, offset, length, position, () => done(new Error('EIO: i/o error, write')));
    }) as typeof write;
    syncBuiltinESMExports();
    await fails(t, store.write(journaled(step(3, [A], { keys: 3 }))), 'transient', /EIO/);
    t.deepEqual(await marksOf(store), [4]);
    t.deepEqual(await keysInTables(site), ['a', 'b', 'c']);
  },
);

test('S8: the store reports damage if its journal file is deleted, even if the journal was empty', async (t) => {
  const { site, store } = await withRecords(t);
  await store.drop(1, null);
  rmSync(`${site.path}.journal`);
  await fails(t, store.claim([]), 'damaged', /journal was removed/);
});

test('S34: a journal file is renamed, not deleted, if its SQLite database has disappeared', async (t) => {
  const journal = readFileSync(`${(await withRecords(t)).site.path}.journal`);
  const site = sqliteSiteOf(t);
  writeFileSync(`${site.path}.journal`, journal);
  await (await opened(t, site)).write(batchOf(step(0, [A])));
  const orphans = readdirSync(site.folder).filter((name) => name.startsWith('keys.db.journal.orphaned-'));
  t.deepEqual(
    orphans.map((name) => readFileSync(`${site.folder}/${name}`).equals(journal)),
    [true],
  );
});

test('S34: a copy of a live database made with VACUUM INTO is usable once the SQL steps in the manual are run', async (t) => {
  const { site } = await withRecords(t);
  const copy = sqliteSiteOf(t);
  await site.sql(`VACUUM INTO '${copy.path}'`);
  t.regex(String((await readOffline(copy)).damage), /journal, which holds the latest writes, is missing/);
  // These are the statements in docs/internals/store-format.md.
  for (const statement of ['DROP TABLE keyval_journal', 'UPDATE keyval_store SET format = 1 WHERE format = 2'])
    await copy.sql(statement);
  t.deepEqual(await readOffline(copy), { rows: [A], damage: null });
  await holds(t, await opened(t, copy), [A]);
});
