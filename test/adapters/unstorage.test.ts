/** The unstorage driver's items, listings and watch. */

import test from 'ava';
import { createStorage } from 'unstorage';
import keyvalDriver from '../../src/adapters/unstorage.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { FileNode, readyNode } from '../helpers/node.ts';

const server = new FileNode();

test('the unstorage driver stores objects, bytes and TTLs, and lists keys by prefix', async (t) => {
  const driver = keyvalDriver({ client: await server.client(), prefix: 'items', ttl: 7200 });
  const storage = createStorage().mount('kv', driver);
  await storage.setItem('kv/a/{1}', { list: [1] }, { ttl: 3600 });
  await storage.setItemRaw('kv:a:2', Uint8Array.of(0, 255, 128));
  await storage.setItem('kv:ab', '', { ttl: 0 });
  t.deepEqual(await storage.getItem('kv:a:{1}'), { list: [1] });
  t.deepEqual(await storage.getItemRaw('kv:a:2'), Buffer.of(0, 255, 128));
  t.deepEqual([await storage.hasItem('kv:ab'), await storage.hasItem('kv:a')], [true, false]);
  const metas = await Promise.all(['kv:a:{1}', 'kv:a:2', 'kv:ab'].map((key) => storage.getMeta(key)));
  t.deepEqual(
    metas.map(({ ttl }) => ttl && Math.round(ttl / 3600)),
    [1, 2, undefined],
  );
  t.deepEqual((await storage.getKeys('kv:a')).sort(), ['kv:a:2', 'kv:a:{1}']);
  await driver.clear?.('a:', {});
  t.deepEqual(await storage.getKeys(), ['kv:ab']);
  await t.throwsAsync(storage.setItem('kv:a', 1, { ttl: '1h' }), { code: 'KV_USAGE' });
});

test("unstorage's watch() reports the changes of other clients, even after its callback throws", async (t) => {
  const errors: Error[] = [];
  const client = await server.client();
  const storage = createStorage({ driver: keyvalDriver({ client, prefix: 'watch', onError: (e) => errors.push(e) }) });
  const other = await server.client();
  await other.put('watch/existing', '1');
  const events: string[] = [];
  await storage.watch((event, key) => {
    if (events.push(`${event} ${key}`) === 1) throw new Error('from the callback');
  });
  await other.put('watch/nested/a', '1');
  await other.put('watch/%7Ba%7D', '1', { ttlMs: 1 });
  await until(() => events.length >= 2);
  await storage.dispose();
  t.deepEqual(events, ['update {a}', 'remove {a}']);
  t.deepEqual(errors, [new Error('from the callback')]);
});

test("unstorage's watch() fails if the client is closed", async (t) => {
  const client = await connect((await server.node()).address);
  const storage = createStorage({ driver: keyvalDriver({ client }) });
  await client.close();
  await t.throwsAsync(
    storage.watch(() => undefined),
    { code: 'KV_CLOSED' },
  );
});

test("unstorage's watch() reports the keys that were lost or added across a node restart", async (t) => {
  const port = await reservePort();
  const first = await readyNode(t, { port });
  const storage = createStorage({ driver: keyvalDriver({ url: `keyval://${first.address}` }) });
  t.teardown(() => storage.dispose());
  await storage.setItem('lost', 1);
  const events = new Set<string>();
  await storage.watch((event, key) => events.add(`${event} ${key}`));
  await first.close();
  await using other = await (await readyNode(t, { port })).client();
  await other.put('unstorage/new', '1');
  await until(() => events.size >= 2);
  t.deepEqual([...events].sort(), ['remove lost', 'update new']);
});
