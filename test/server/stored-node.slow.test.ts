/** A real node with stores that are corrupt, outdated, foreign or missing. node/durable/ tests the rules in detail. */

import { copyFileSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import test, { type ExecutionContext } from 'ava';
import { bestView } from '../../src/cli/cluster/status.ts';
import type { Client, NodeOptions, RunningNode } from '../../src/index.ts';
import type { StoreFacts } from '../../src/protocol/node-facts.ts';
import { PostgresServer, queryPostgres } from '../../tools/postgres.ts';
import { until } from '../../tools/until.ts';
import { needs } from '../helpers/needs.ts';
import { startedNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { keyval } from '../helpers/processes.ts';
import { rawUser, usersText } from '../helpers/users.ts';

function machine(t: ExecutionContext, options: NodeOptions = {}) {
  t.timeout(180_000);
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const [file, data] = [join(folder, 'keys.db'), join(folder, 'state')];
  const start = (more: NodeOptions = {}) =>
    startedNode(t, { data, store: `sqlite:${file}`, partitions: 1, ...options, ...more });
  /** Starts the node, runs `work` and stops the node. */
  async function run<T>(work: (kv: Client, node: RunningNode) => Promise<T>, more: NodeOptions = {}): Promise<T> {
    await using node = await start(more);
    await node.ready();
    await using kv = await node.client({ timeoutMs: 60_000 });
    return await work(kv, node);
  }
  return { folder, file, data, start, run };
}

const storeOf = (node: RunningNode) => node.status().store as StoreFacts;

test('unusual keys and values survive a restart, and a deleted key stays deleted', async (t) => {
  const { run } = machine(t, { partitions: 4 });
  const kept = new Map([
    ['empty', ''],
    ['with\0nul', 'é'],
    ['k'.repeat(65_535), 'long key'],
    ['large', 'v'.repeat(3_000_000)],
  ]);
  await run(async (kv) => {
    for (const [key, value] of kept) await kv.put(key, value);
    await kv.put('deleted', 'x');
  });
  await run((kv) => kv.delete('deleted'));
  await run(async (kv, node) => {
    for (const [key, value] of kept) t.true((await kv.get(key)) === value);
    t.falsy(await kv.get('deleted'));
    t.regex(
      (await keyval(t, node.address, ['status'])).stdout,
      /store\s+sqlite:.*keys\.db,\s+write-through,\s+lag\s+\d+\s+ms/,
    );
  });
});

test("a manually edited database row makes its partition unavailable until an operator accepts the row's loss", async (t) => {
  const { run, file } = machine(t);
  await run((kv) => Promise.all([kv.put('sound', '1'), kv.put('changed', '2')]));
  const database = new DatabaseSync(file);
  database.exec("UPDATE keyval_keys SET value = x'33' WHERE value = x'32'");
  database.close();
  await run(async (kv, node) => {
    t.regex(`${node.status().obstacle}`, /every copy is damaged.*keyval cluster load --accept-loss/);
    t.like(await keyval(t, node.address, ['cluster', 'load', '--accept-loss']), { code: 0 });
    t.is(await kv.get('sound'), '1');
    t.falsy(await kv.get('changed'));
  });
  t.is(await run((kv) => kv.get('sound')), '1');
});

test('a SQLite file that is missing or is not a database is never treated as an empty store', async (t) => {
  const { run, file, folder } = machine(t, { storeMode: 'through' });
  await run((kv) => kv.put('key', 'value'));
  copyFileSync(file, `${file}.good`);
  rmSync(file);
  t.regex(
    await run(async (_, node) => `${node.status().obstacle}`),
    /the partition was stored, but no member has a copy/,
  );
  copyFileSync(`${file}.good`, file);
  t.is(await run((kv) => kv.get('key')), 'value');
  writeFileSync(file, 'no database'.repeat(1000));
  await run(async (kv, node) => {
    t.regex(`${node.status().obstacle}`, /every copy is damaged/);
    await kv.admin().loadFromStore({ acceptsLoss: true });
    await until(() => storeOf(node).batches > 0);
    await kv.put('key', 'anew');
  });
  t.true(readdirSync(folder).some((name) => name.startsWith('keys.db.damaged-')));
  t.is(await run((kv) => kv.get('key')), 'anew');
});

test('a node fails with KV_STORE if its database belongs to another cluster, and suggests --store-adopt', async (t) => {
  const { run, start, data } = machine(t);
  await run((kv) => kv.put('key', 'value'));
  rmSync(data, { recursive: true });
  const stranger = await start();
  await t.throwsAsync(stranger.ready(), { code: 'KV_STORE' });
  const { code, message } = await stranger.failed;
  await t.throwsAsync(stranger.ready(), { code: 'KV_STORE' });
  for (const probe of ['livez', 'readyz']) t.is((await fetch(`http://${stranger.address}/${probe}`)).status, 503);
  await stranger.close();
  t.is(code, 'KV_STORE');
  const storeAdopt = /--store-adopt (\w+)/.exec(message)?.[1] ?? '';
  t.is(await run((kv) => kv.get('key'), { storeAdopt }), 'value');
  t.is(await run((kv) => kv.get('key')), 'value');
});

needs('postgres')(
  'the node status lists the keys that PostgreSQL rejected only to a user who may read all keys',
  async (t) => {
    await using postgres = await PostgresServer.create({ syncs: false });
    const [store, users] = [postgres.url(), join(folderFor(t), 'users.json')];
    writeFileSync(
      users,
      usersText([
        { name: 'all', read: [''] },
        { name: 'some', read: ['app/'] },
      ]),
    );
    await machine(t, { store, storeMode: 'behind', secret: 'swordfish', users }).run(async (kv, node) => {
      await kv.put('app/1', 'good');
      await until(() => storeOf(node).batches > 0);
      await queryPostgres(store, "ALTER TABLE keyval_keys ADD CHECK (value <> 'bad')");
      await kv.put('private-key', 'bad');
      await until(() => storeOf(node).refusedRows > 0);
      for (const name of ['all', 'some']) {
        const user = await rawUser(node.address, name);
        const status = `${(await user.request('STAT', 1)).body}`;
        user.socket.destroy();
        t.is(JSON.parse(status).store.refusedRows, 1);
        t.is(status.includes('private-key'), name === 'all');
      }
      await kv.delete('private-key');
    });
  },
);

needs('postgres')(
  'a write-through node recovers when PostgreSQL rejects a row, crashes or loses its rows',
  async (t) => {
    await using postgres = await PostgresServer.create({ syncs: false });
    const store = postgres.url();
    const stored = async () =>
      (await queryPostgres(store, 'SELECT key FROM keyval_keys ORDER BY key')).map(({ key }) => `${key}`).join();
    await machine(t, { store, storeMode: 'through' }).run(async (kv, node) => {
      await kv.put('a', '1');
      await queryPostgres(store, "ALTER TABLE keyval_keys ADD CHECK (value <> 'bad')");
      await Promise.all([
        t.throwsAsync(kv.put('b', 'bad'), { code: 'KV_AMBIGUOUS', message: /rejected its row/ }),
        kv.put('c', '3'),
      ]);
      t.like(storeOf(node), { refusedRows: 1, refusedKeys: ['b'] });
      t.is(await stored(), 'a,c');
      await kv.put('b', '2');

      await postgres.stop('crash');
      await t.throwsAsync(kv.put('d', '4'), { code: 'KV_AMBIGUOUS', message: /not in the store/ });
      t.is(await kv.lock('lock', () => kv.get('a')), '1');
      t.true(storeOf(node).lagMs > 0);
      t.false(JSON.stringify(node.status()).includes(postgres.password));
      await postgres.start();
      t.is(await kv.get('d'), '4');

      await queryPostgres(store, 'TRUNCATE keyval_partitions, keyval_keys');
      await kv.put('e', '5');
      t.is(await stored(), 'a,b,c,d,e');
    });
  },
);

test('storeMerge applies to a new cluster, also if it adopts a store, but not to an existing one', async (t) => {
  const { run, start, data } = machine(t);
  const summaryOf = async (kv: Client) => bestView(await kv.admin().views())?.cluster;
  for (const storeMerge of ['', 'large', '6m', '999ms'])
    await t.throwsAsync(start({ storeMerge }), { code: 'KV_USAGE', message: /must be size, a duration from 1s to 5m/ });
  await run((kv) => kv.put('key', 'value'), { storeMerge: '2m' });
  const existing = await run(summaryOf, { storeMerge: 'size' });
  t.is(existing?.settings.storeMergeMs, 120_000);
  rmSync(data, { recursive: true });
  await run(
    async (kv, node) => {
      t.is(await kv.get('key'), 'value');
      t.regex((await keyval(t, node.address, ['cluster', 'settings'])).stdout, /^store-merge +size/m);
    },
    { storeMerge: 'size', storeAdopt: existing?.id ?? '' },
  );
});
