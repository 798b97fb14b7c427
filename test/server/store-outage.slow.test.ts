/** A real node whose PostgreSQL is down or read-only. The rules are tested in detail in node/durable/. */
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { StoreFacts } from '../../src/protocol/node-facts.ts';
import { PostgresServer, queryPostgres } from '../../tools/postgres.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';

const test = needs('postgres');

test('in write-through mode, a key can be locked over HTTP while the store is down', async (t) => {
  t.timeout(180_000);
  await using postgres = await PostgresServer.create({ syncs: false });
  const data = join(folderFor(t), 'state');
  await using node = await readyNode(t, { data, store: postgres.url(), storeMode: 'through', partitions: 1 });
  await using kv = await node.client({ timeoutMs: 60_000 });
  await kv.put('job', 'stored');
  await postgres.stop('crash');
  await t.throwsAsync(kv.put('job', 'unstored'), { code: 'KV_AMBIGUOUS' });

  const url = `http://${node.address}/lock/job`;
  const taken = await fetch(`${url}?lease=60s`, { method: 'POST' });
  t.is(taken.status, 200);
  const headers = { 'lock-session': ((await taken.json()) as { session: string }).session };
  t.is(await kv.tryLock('job'), null);
  for (const method of ['PUT', 'DELETE']) t.is((await fetch(url, { method, headers })).status, 200);
  await kv.lock('job', (lock) => t.throws(() => lock.value, { code: 'KV_NO_QUORUM' }));
  t.is((await fetch(`http://${node.address}/kv/never-written`)).status, 404);
  await postgres.start();
});

test('in write-behind mode, a node loads a read-only database and writes to it once it is writable again', async (t) => {
  t.timeout(180_000);
  await using postgres = await PostgresServer.create({ syncs: false });
  const store = await postgres.createDatabase();
  const setReadOnly = (value: string): Promise<unknown> =>
    queryPostgres(
      postgres.url(),
      `ALTER DATABASE ${new URL(store).pathname.slice(1)} SET default_transaction_read_only = ${value}`,
    );
  const stored = async (): Promise<string> =>
    (await queryPostgres(store, 'SELECT key FROM keyval_keys ORDER BY key')).map(({ key }) => `${key}`).join();
  const options = { data: join(folderFor(t), 'state'), store, storeMode: 'behind', partitions: 4 } as const;
  {
    await using node = await readyNode(t, options);
    await using kv = await node.client({ timeoutMs: 60_000 });
    for (const key of ['a', 'b']) await kv.put(key, '1');
  }
  await setReadOnly('on');
  await using node = await readyNode(t, options);
  await using kv = await node.client({ timeoutMs: 60_000 });
  t.is(await kv.get('a'), '1');
  await kv.delete('b');
  await kv.put('c', '1');
  t.regex(`${(node.status().store as StoreFacts).failure}`, /read-only/);
  await setReadOnly('off');
  while ((await stored()) !== 'a,c') await setTimeout(100);
  t.is((node.status().store as StoreFacts).failure, null);
});
