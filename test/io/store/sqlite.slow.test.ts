/** The SQLite store: the common store tests, and locked, foreign, corrupt and deleted files. */
import { execFile } from 'node:child_process';
import { readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { promisify } from 'node:util';
import test from 'ava';
import { Sqlite } from '../../../src/io/store/sqlite.ts';
import { SqliteFile } from '../../../src/io/store/sqlite-file.ts';
import { PATH_WITH_SBIN } from '../../../tools/test/requirements.ts';
import { needs } from '../../helpers/needs.ts';
import { A, B, C, compliance } from './support/compliance.ts';
import { sqliteSiteOf as siteOf } from './support/sqlite-site.ts';
import {
  batchOf,
  copyIn,
  fails,
  folderOf,
  holds,
  manyRows,
  marksOf,
  opened,
  revision,
  step,
  storeOf,
  USER,
} from './support/stores.ts';

compliance(async (t) => siteOf(t));

test('S22: the SQLite database is opened with file mode 0600, WAL and synchronous=FULL', async (t) => {
  const { path } = siteOf(t);
  const database = new Sqlite(new SqliteFile(path, 0), false, () => {});
  t.teardown(() => database.close());
  await database.begin('write');
  t.deepEqual(await database.query('SELECT * FROM pragma_journal_mode, pragma_synchronous'), [['wal', 2]]);
  for (const end of ['', '-wal', '.lock']) t.is(statSync(path + end).mode & 0o777, 0o600);
});

test('S22: a large WAL is checkpointed between batches', async (t) => {
  const site = siteOf(t);
  const store = await opened(t, site);
  await store.write(batchOf(step(0, manyRows(65, 2 ** 20))));
  await store.write(batchOf(step(1, [A])));
  t.true(statSync(`${site.path}-wal`).size <= 2 ** 26);
});

test('S22: a batch that runs out of disk space leaves no rows, and the next batch is written', async (t) => {
  const program = [process.execPath, join(import.meta.dirname, 'support/small-disk.ts'), siteOf(t).url];
  const { stdout, stderr } = await promisify(execFile)('sh', ['-c', 'ulimit -f 1000; exec "$@"', 'sh', ...program]);
  t.like(JSON.parse(stdout), { category: 'transient', rows: [A], damage: null });
  t.regex(stdout, /free some space/);
  t.is(stderr, '');
});

needs('loop-devices', 'mkfs.ext4')(
  'S22: on a nearly full disk with blocks of 1 KiB, batches fail without killing the process, and later succeed',
  async (t) => {
    const script = `truncate -s 32M "$2/image" && mkfs.ext4 -q -b 1024 "$2/image" && mkdir "$2/disk" &&
      mount -o loop "$2/image" "$2/disk" && exec "$0" "$1" "$2/disk"`;
    const program = [process.execPath, join(import.meta.dirname, 'support/small-blocks.ts'), folderOf(t)];
    const env = { ...process.env, PATH: PATH_WITH_SBIN };
    const { stdout } = await promisify(execFile)('unshare', ['--mount', 'sh', '-c', script, ...program], { env });
    const { messages, rows, damage, walBytes } = JSON.parse(stdout);
    t.is(messages.length, 20);
    for (const message of messages) t.regex(message, /free some space/);
    t.deepEqual({ rows, damage }, { rows: [A], damage: null });
    t.true(walBytes <= 2 ** 22);
  },
);

test('S22: a batch fails with a transient error while another program writes to the file', async (t) => {
  const site = siteOf(t);
  const store = await opened(t, site);
  using other = new DatabaseSync(site.path);
  other.exec('BEGIN IMMEDIATE');
  await fails(t, store.write(batchOf(step(0, [A]))), 'transient', /another program is writing/);
  other.exec('ROLLBACK');
  await store.write(batchOf(step(0, [B])));
  await holds(t, store, [B]);
});

test('S9: a second node cannot open a SQLite file that is in use, even through a symbolic link', async (t) => {
  const site = siteOf(t);
  const holder = await opened(t, site);
  symlinkSync(site.path, `${site.path}2`);
  await fails(
    t,
    opened(t, { ...site, url: `${site.url}2` }, { limits: { holderMs: 0 } }),
    'unfit',
    /locked by another node/,
  );
  const next = storeOf(t, site);
  await fails(t, next.open(USER), 'transient', /locked by another node/);
  await t.throwsAsync(next.setAside(), { message: /locked by another node/ });
  await holder.close();
  await next.open(USER);
});

test("another program's database or a text file is rejected and left unchanged", async (t) => {
  const [database, text] = [siteOf(t), siteOf(t)];
  await database.sql('CREATE TABLE orders (id)');
  writeFileSync(text.path, 'a letter\n'.repeat(200));
  const contents = (): string[] => [database, text].map(({ path }) => readFileSync(path, 'hex'));
  const before = contents();
  await fails(t, opened(t, database), 'unfit', /another program's database \(it has a table orders\)/);
  await fails(t, opened(t, text), 'damaged', /not a keyval store/);
  t.deepEqual(contents(), before);
});

test('S24: the rows before a corrupt page of a SQLite file can still be read', async (t) => {
  const site = siteOf(t);
  const first = await opened(t, site);
  await first.write(batchOf(step(0, manyRows(400, 200))));
  await first.close();
  const bytes = readFileSync(site.path);
  writeFileSync(site.path, bytes.fill(0xee, bytes.length - 4096));
  const store = await opened(t, site);
  const { rows, damage } = await copyIn(store);
  t.regex(String(damage), /file is damaged/);
  t.true(rows.length > 300 && rows.length < 400);
  await fails(t, store.write(batchOf(step(1, [A], { isWhole: true }))), 'damaged', /malformed/);
  t.true(readFileSync(await store.setAside()).equals(bytes));
  await store.open(USER);
  t.deepEqual(await marksOf(store), []);
});

test('S24: one corrupt key in the SQLite file does not make other rows unreadable', async (t) => {
  const site = siteOf(t);
  const first = await opened(t, site);
  await first.write(batchOf(step(0, manyRows(1000, 20))));
  await first.close();
  const intact = readFileSync(site.path);
  // The first range ends before row 256.
  for (const row of [100, 255, 256, 257, 900]) {
    for (const letter of ['a', 'z']) {
      const key = `k${1_000_000 + row}`;
      writeFileSync(site.path, intact.toString('latin1').replaceAll(key, letter + key.slice(1)), 'latin1');
      const store = await opened(t, site);
      const { rows, damage } = await copyIn(store);
      t.deepEqual([damage, rows.length], ['the checksum is wrong in 1 of 1000 rows', 999], `${letter} in row ${row}`);
      await store.close();
    }
  }
});

test('S24: a write fails if the SQLite file was deleted while the node was running', async (t) => {
  const site = siteOf(t);
  const store = await opened(t, site);
  rmSync(site.path);
  await fails(t, store.write(batchOf(step(0, [A]))), 'damaged', /removed or replaced/);
  await store.setAside();
  await store.open(USER);
  await store.write(batchOf(step(0, [B])));
  t.deepEqual(await site.sql('SELECT CAST(key AS text) FROM keyval_keys'), ['b']);
});

test('S19: before the store deletes a partition, it backs up the rows that are newer than a given revision', async (t) => {
  const site = siteOf(t);
  const store = await opened(t, site);
  await store.write(batchOf(step(0, [A, C]), step(0, [B], { partition: 1 })));
  t.like(await store.drop(0, revision(1)), [{ partition: 0, rows: 1 }]);
  t.deepEqual(await site.sql('SELECT partition FROM keyval_keys UNION SELECT partition FROM keyval_partitions'), ['1']);
});
