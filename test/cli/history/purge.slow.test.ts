/** Tests that `keyval history --purge` removes values from the files of a real node, and reports what it leaves. */
import { readdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import test from 'ava';
import { TestStore } from '../../../tools/cluster/store.ts';
import { until } from '../../../tools/until.ts';
import { needs } from '../../helpers/needs.ts';
import { folderFor } from '../../helpers/notes.ts';
import { nodeWithHistory, ok } from './support.ts';

const SECRET = 'leaked-secret ';

const storeIn = (data: string) => ({ data, store: `sqlite:${join(data, 'keys.db')}`, storeMerge: 'size' }) as const;

/** Skips the lock files and the shared memory, because closing them would release the node's locks. */
function filesWithSecret(folder: string): string[] {
  const names = readdirSync(folder).filter((name) => !/lock$|-shm$/.test(name));
  return names.filter((name) => readFileSync(join(folder, name)).includes(SECRET));
}

for (const storeMode of ['through', 'behind'] as const)
  test.serial(
    `a purge erases small and large values from all files while writes continue (${storeMode})`,
    async (t) => {
      const data = folderFor(t);
      const { kv, run } = await nodeWithHistory(t, { ...storeIn(data), storeMode });
      for (const count of [1, 200, 5000, 250_000]) await kv.put(`config/${count}`, SECRET.repeat(count));
      await until(() => filesWithSecret(data).length > 0);
      for (const count of [1, 200, 5000, 250_000]) await kv.put(`config/${count}`, 'revoked');
      let written = 0;
      let isPurged = false;
      const writes = (async () => {
        for (; !isPurged; written += 1) await kv.put(`other/${written}`, 'v');
      })();
      t.deepEqual(await run('history --purge --prefix config/'), {
        ...ok('purged 8 versions\n'),
        stderr:
          'keyval: 1 node has erased the deleted values; if a current value is secret too, overwrite it and purge again\n',
      });
      isPurged = true;
      await writes;
      t.deepEqual(filesWithSecret(data), []);
      t.is((await Array.fromAsync(kv.range({ prefix: 'other/' }))).length, written);
    },
  );

test.serial(
  'a purge exits with 5 while a reader blocks the erasure, and its repetition names the files that it leaves',
  async (t) => {
    const data = realpathSync(folderFor(t));
    const { kv, run } = await nodeWithHistory(t, storeIn(data));
    for (const value of [SECRET, 'revoked']) await kv.put('config/k', value);
    t.is(
      (await run('history --purge config/k --dry-run --output ndjson')).stdout,
      '{"key":"config/k","purged":2,"dryRun":true}\n',
    );
    {
      using reader = new DatabaseSync(join(data, 'keys.db'), { readOnly: true });
      reader.exec('BEGIN; SELECT 1 FROM keyval_store');
      const { code, stdout, stderr } = await run('history --purge config/k --timeout 5s --output json');
      t.like({ code, ...JSON.parse(stdout) }, { code: 5, purged: 2, left: [] });
      t.regex(JSON.parse(stdout).unconfirmed[0].reason, /another program has a transaction open/);
      t.regex(
        stderr,
        /has not confirmed.*\n.*KV_AMBIGUOUS: the versions are deleted, but may remain in the files of 1 node/,
      );
    }
    const left = ['keys.db.damaged-1', 'keys.db.damaged-1-wal', 'keys.db.journal.orphaned-1', 'rescued-1.backup'];
    for (const name of left) writeFileSync(join(data, name), SECRET);
    const { code, stdout, stderr } = await run('history --purge config/k --output json');
    t.like(
      { code, ...JSON.parse(stdout) },
      { code: 0, purged: 0, unconfirmed: [], left: left.map((name) => ({ file: join(data, name) })) },
    );
    t.regex(
      stderr,
      /1 node has erased the deleted values; if a current value is secret too, overwrite it and purge again/,
    );
    t.regex(stderr, /has left .*rescued-1\.backup, which may contain the values/);
    t.deepEqual(filesWithSecret(data), left);
  },
);

test.serial('with a hold at version 9, a purge deletes the versions and fails with KV_VERSION', async (t) => {
  const data = folderFor(t);
  const { kv, run } = await nodeWithHistory(t, { ...storeIn(data), holdVersion: 9 });
  await kv.put('config/k', SECRET);
  const { code, stdout, stderr } = await run('history --purge config/k');
  t.deepEqual([code, stdout], [1, 'purged 1 version\n']);
  t.regex(
    stderr,
    /cannot record a purge.*\n.*has not confirmed.*\n.*KV_VERSION: .*remain in the nodes' files.*complete the upgrade/,
  );
});

needs('postgres').serial('with PostgreSQL, a purge deletes the versions and names the database', async (t) => {
  await using database = await TestStore.prepare({ store: 'postgres', mode: 'through' });
  const data = folderFor(t);
  const { kv, run } = await nodeWithHistory(t, { data, store: database.urlOf(data), storeMode: 'through' });
  for (const value of [SECRET, 'revoked']) await kv.put('config/k', value);
  const { code, stdout, stderr } = await run('history --purge config/k --output json');
  t.like({ code, ...JSON.parse(stdout) }, { code: 0, purged: 2, unconfirmed: [], left: [{ node: null }] });
  t.regex(stderr, /^keyval: postgres.* retains deleted values in its own files; .*VACUUM FULL\n$/);
  t.deepEqual(filesWithSecret(data), []);
});
