/** Tests that reads, listings, watches and mirrors do not return keyval's own records as the application's values. */
import { recordPrefixOf } from '../../../src/base/history-keys.ts';
import { rawBytesCodec } from '../../../src/client/input/codecs.ts';
import type { Client, Watch } from '../../../src/index.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

const HOUR = { ttlMs: 3_600_000 };
const LIMIT = { limit: 5, windowMs: 3_600_000 };

function keysOf(entries: AsyncIterable<{ key: string }>): Promise<string[]> {
  return Array.fromAsync(entries, ({ key }) => key);
}

/** Returns the events of a watch up to its `synced` update, and that update's cursor. */
async function catchUp(watch: Watch<unknown>): Promise<{ events: string[]; after: string }> {
  const events: string[] = [];
  for await (const update of watch) {
    if (update.type === 'synced') return { events, after: update.cursor };
    if (update.type === 'changes') events.push(...update.events.map(({ type, key }) => `${type} ${key}`));
  }
  throw new Error('the watch has ended');
}

const custom = { encode: (value: string) => Buffer.from(value), decode: () => 'decoded' };
for (const [name, codec] of Object.entries({ string: 'string', buffer: 'buffer', json: 'json', custom }))
  scenario(`every read with the ${name} codec returns null for the placeholder of cached`, {}, async (t, c) => {
    const kv: Client<unknown> = c.sim.addClient({ codec: codec as never, nearCache: true }).client;
    const check = async (): Promise<null> => {
      const { revision } = (await c.client.text.getEntry('k')) ?? {};
      for (let reads = 0; reads < 5; reads += 1) t.is(await kv.get('k'), null);
      for (const reads of ['strict', 'stale', 'cached'] as const) t.is(await kv.get('k', { reads }), null);
      t.like(await kv.getEntry('k'), { value: null, revision });
      t.like(await kv.transaction((tx) => tx.getEntry('k')), { value: null, revision });
      t.deepEqual([await kv.getMany(['k']), (await kv.atomic([{ get: 'k' }])).values], [[null], [null]]);
      t.deepEqual(await kv.lock('k', async (lock) => [lock.value, await lock.get()]), [null, null]);
      for (const view of [kv, kv.namespace('')]) {
        t.deepEqual(await keysOf(view.range({ limit: 1 })), ['z']);
        t.deepEqual((await catchUp(view.watch({ prefix: '' }))).events, ['put z']);
        await using mirror = await view.mirror('');
        t.deepEqual([...mirror.keys()], ['z']);
      }
      return null;
    };
    await c.client.put('z', '1');
    await c.client.cached('k', HOUR, check as never);
    await check(); // The key now holds the null result.
    t.is(await kv.getAndDelete('k'), null);
  });

scenario(
  'a mirror shows only the results of cached, and drops a value that a null result replaces',
  {},
  async (t, c) => {
    const kv: Client<string | null> = c.client as never;
    await using mirror = await kv.mirror('');
    const seen: unknown[] = [];
    mirror.on('change', (events) => seen.push(...events.map(({ type, value }) => [type, value])));
    await t.throwsAsync(kv.cached('failed', HOUR, () => Promise.reject(new Error('down'))));
    const options = { ttlMs: 1000, staleMs: 3_600_000 };
    await kv.cached('k', options, () => 'first');
    await c.sleep(2000);
    await kv.cached('k', options, () => null);
    await c.sleep(500);
    await mirror.sync();
    t.deepEqual(seen, [
      ['put', 'first'],
      ['delete', null],
    ]);
  },
);

scenario("a listing includes the application's JSON null", {}, async (t, c) => {
  const json = c.client.namespace('', { codec: 'json' });
  await json.put('k', null);
  t.deepEqual(await keysOf(json.scan()), ['k']);
});

scenario('raw readers, clear and calls that name the records still find them', {}, async (t, c) => {
  const shop = c.client.namespace('shop/');
  await shop.rateLimiter('api', LIMIT).consume('ada');
  await shop.cached('none', HOUR, () => null);
  const counter = 'api/rate/ada/.keep';
  t.deepEqual([await keysOf(shop.scan()), await keysOf(shop.scan({ prefix: 'api/' }))], [[], []]);
  t.deepEqual([await keysOf(shop.scan({ prefix: 'api/rate/' })), await shop.get(counter)], [[counter], '1']);
  t.deepEqual((await catchUp(shop.watch({ key: counter }))).events, [`put ${counter}`]);
  const raw = c.sim.addClient({ codec: rawBytesCodec as never }).client;
  for (const reader of [raw, c.client.adapterView()]) {
    t.deepEqual(await keysOf(reader.range()), [`shop/${counter}`, 'shop/none']);
    t.is((await catchUp(reader.watch({ prefix: '' }))).events.length, 2);
    t.not(await reader.get('shop/none'), null);
  }
  t.is(await shop.clear(), 2);
});

scenario('a listing of all keys omits the records of histories and elections', {}, async (t, c) => {
  const kv = c.client;
  const record = `${Buffer.from(recordPrefixOf(Buffer.from('k')) ?? [])}${'0'.repeat(44)}/.keep`;
  await kv.put(record, 'x'.repeat(70_000));
  await kv.put('vine/elections/mail', '{"round":1,"lastDone":0}');
  await kv.put('vine/elections/own', 'text');
  for (const values of [true, false]) t.deepEqual(await keysOf(kv.scan({ values })), ['vine/elections/own']);
  t.deepEqual((await catchUp(kv.watch({ prefix: '' }))).events, ['put vine/elections/own']);
  t.deepEqual(await keysOf(kv.scan({ prefix: '.keyval-history/' })), [record]);
});

scenario("a watch reports the end of a value whose key only looks like a record's", {}, async (t, c) => {
  const kv = c.client;
  const [deleted, replaced] = ['fx/rate/eur/.keep', 'fx/rate/gbp/.keep'];
  for (const key of [deleted, replaced]) await kv.put(key, '1.08');
  await using mirror = await kv.mirror('');
  const { after } = await catchUp(kv.watch({ prefix: '' }));
  t.is(mirror.size, 2);
  await kv.delete(deleted);
  await kv.put(replaced, '1');
  await mirror.sync();
  t.is(mirror.size, 0);
  t.deepEqual((await catchUp(kv.watch({ prefix: '', after }))).events, [`delete ${deleted}`]);
});
