/** `keyval backup --store` of a SQLite file on a read-only mount. */
import { execFile } from 'node:child_process';
import { copyFileSync, mkdirSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { promisify } from 'node:util';
import ava, { type ExecutionContext } from 'ava';
import { SqliteSnapshot } from '../../../src/io/store/sqlite-file.ts';
import { needs } from '../../helpers/needs.ts';
import { A, B } from './support/compliance.ts';
import { batchOf, folderOf, opened, step } from './support/stores.ts';

const test = needs('user-namespaces');

/** Returns an open store with two keys. Its folder has characters that are special in a URI. */
async function storeWithKeys(t: ExecutionContext) {
  const folder = join(folderOf(t), 'a #%20b');
  mkdirSync(folder);
  const path = join(folder, 'keys.db');
  const store = await opened(t, { url: `sqlite:${path}`, folder, sql: async () => [] });
  await store.write(batchOf(step(0, [A, B])));
  return { store, folder, path };
}

async function backUpReadOnly(t: ExecutionContext, folder: string): Promise<string> {
  const script = `mount --bind "$1" "$1" && mount -o remount,ro,bind "$1" &&
    exec "$0" src/cli/bin/keyval.js backup --store "sqlite:$1/keys.db" "$2"`;
  const args = ['-rm', 'sh', '-c', script, process.execPath, folder, join(folderOf(t), 'keys.kvb')];
  const { stdout, stderr } = await promisify(execFile)('unshare', args);
  return stdout + stderr;
}

test('a backup reads a cleanly closed SQLite file from a read-only mount', async (t) => {
  const { store, folder } = await storeWithKeys(t);
  await store.close();
  t.regex(await backUpReadOnly(t, folder), /\b2 keys/);
});

test('a backup from a read-only mount includes the writes in the WAL of a running node', async (t) => {
  t.regex(await backUpReadOnly(t, (await storeWithKeys(t)).folder), /\b2 keys/);
});

test('a backup fails if SQLite cannot read the WAL file', async (t) => {
  const { path } = await storeWithKeys(t);
  const copy = folderOf(t);
  for (const suffix of ['', '-wal']) copyFileSync(path + suffix, join(copy, `keys.db${suffix}`));
  await t.throwsAsync(backUpReadOnly(t, copy), { message: /keys\.db-wal may hold the latest writes/ });
});

ava(
  'SqliteSnapshot detects that another connection changed the file, before and after that connection closes',
  async (t) => {
    const { store, path } = await storeWithKeys(t);
    await store.close();
    utimesSync(path, 1, 1);
    const snapshot = new SqliteSnapshot(path);
    t.is(snapshot.findChange(), null);
    const writer = new DatabaseSync(path);
    writer.exec('DELETE FROM keyval_keys');
    t.regex(String(snapshot.findChange()), /changed the file/);
    writer.close();
    t.regex(String(snapshot.findChange()), /changed the file/);
  },
);
