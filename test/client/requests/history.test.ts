/** Tests `history` and `rollback` of clients and namespaces. */
import test, { type ExecutionContext } from 'ava';
import { z } from 'zod';
import { recordPrefixOf } from '../../../src/base/history-keys.ts';
import type { Client, KeyVersion } from '../../../src/index.ts';
import { testCluster } from '../../../src/testing/index.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

const LARGE = 'x'.repeat(3_000_000);

async function setUp(t: ExecutionContext, history = 10) {
  const cluster = await testCluster();
  t.teardown(() => cluster[Symbol.asyncDispose]());
  const kv = await cluster.client();
  await kv.admin().setPolicy('config/', { history });
  return { cluster, kv };
}

async function valuesOf(versions: AsyncIterable<KeyVersion<unknown>>): Promise<unknown[]> {
  return Array.fromAsync(versions, (version) => version.error?.code ?? version.value);
}

function purge(kv: Client, key: string): Promise<number> {
  return kv.deletePrefix(recordPrefixOf(Buffer.from(key)) as Uint8Array);
}

test.serial('history yields the previous states with their times, newest first', async (t) => {
  const { cluster, kv } = await setUp(t);
  const startMs = Number(cluster.now);
  const first = await kv.put('config/k', 'a');
  await cluster.advance(5000);
  const second = await kv.put('config/k', '');
  await kv.delete('config/k');
  t.deepEqual(await Array.fromAsync(kv.history('config/k')), [
    { revision: second, value: '', replacedAt: new Date(startMs + 5000) },
    { revision: first, value: 'a', replacedAt: new Date(startMs + 5000) },
    { revision: 0n, value: null, replacedAt: new Date(startMs), hadTtl: false },
  ]);
  t.deepEqual(await valuesOf(kv.history('config/k', { values: false })), [null, null, null]);
  t.deepEqual(await valuesOf(kv.history('config/other')), []);
});

test.serial('history omits the record that a failed write has left of the current state', async (t) => {
  const { kv } = await setUp(t);
  await kv.put('config/k', 'a');
  for (const key of ['config/k', 'config/missing', 'config/expiring', 'config/ephemeral']) await kv.cas(key, 1n, 'x');
  await kv.put('config/expiring', 'v', { ttlMs: 60_000 });
  await kv.register('config/ephemeral', 'v');
  t.deepEqual(await valuesOf(kv.history('config/k')), [null]);
  for (const key of ['config/missing', 'config/expiring', 'config/ephemeral'])
    t.deepEqual(await valuesOf(kv.history(key)), [], key);
});

test.serial('rollback removes a TTL that a key got by mistake', async (t) => {
  const { kv } = await setUp(t);
  const revision = await kv.put('config/k', 'a');
  await kv.expire('config/k', 60_000);
  t.deepEqual(await valuesOf(kv.history('config/k')), ['a', null]);
  await kv.rollback('config/k', revision);
  t.like(await kv.getEntry('config/k'), { value: 'a', ttlMs: null });
});

test.serial('rollback restores a value or an absence, and can itself be undone', async (t) => {
  const { kv } = await setUp(t);
  const good = await kv.put('config/k', LARGE);
  const bad = await kv.put('config/k', 'bad');
  const restored = await kv.rollback('config/k', good, { ifRevision: bad });
  t.like(await kv.getEntry('config/k'), { value: LARGE, revision: restored });
  t.is(await kv.rollback('config/k', 0n), 0n);
  t.is(await kv.get('config/k'), null);
  await kv.rollback('config/k', bad, { ifRevision: 0n });
  t.is(await kv.get('config/k'), 'bad');
  t.deepEqual(await valuesOf(kv.history('config/k')), [null, LARGE, 'bad', LARGE, null]);
});

test.serial('rollback changes nothing if its condition or fence fails, or the revision is not retained', async (t) => {
  const { kv } = await setUp(t, 1);
  const dropped = await kv.put('config/k', 'a');
  for (const value of ['b1', 'b2']) await kv.put('config/k', value);
  const retained = await kv.put('config/k', 'c');
  await kv.put('config/k', 'd');
  for (const revision of [dropped, 0n, -1n])
    await t.throwsAsync(kv.rollback('config/k', revision), { code: 'KV_NOT_FOUND', message: /no revision.*config\/k/ });
  await t.throwsAsync(kv.rollback('config/k', retained, { ifRevision: retained }), { code: 'KV_CONFLICT' });
  const config = kv.namespace('config/');
  const { key, token } = await config.lock('k', (lock) => lock);
  await t.throwsAsync(config.rollback('k', retained, { fence: { key, token } }), { code: 'KV_FENCED' });
  t.is(await kv.get('config/k'), 'd');
  await config.lock('k', (fence) => config.rollback('k', retained, { fence }));
  t.is(await kv.get('config/k'), 'c');
});

test.serial('both calls reject invalid arguments and keys that cannot have a history', async (t) => {
  const { kv } = await setUp(t);
  for (const key of ['', 'config/a\0b', 'config/{}', 'config/.keep', 'k'.repeat(1025), '\ud800']) {
    await t.throwsAsync(valuesOf(kv.history(key)), { code: 'KV_BAD_KEY' });
    await t.throwsAsync(kv.rollback(key, 0n), { code: 'KV_BAD_KEY' });
  }
  await t.throwsAsync(kv.rollback('config/k', 7 as never), { code: 'KV_USAGE', message: /bigint, got 7/ });
  await t.throwsAsync(kv.rollback('config/k', 7n, { ttlMs: 1 } as never), { code: 'KV_USAGE' });
  await t.throwsAsync(valuesOf(kv.history('config/k', { limit: 1 } as never)), { code: 'KV_USAGE' });
});

test.serial('a version that the codec or schema rejects hides no other, and is restored byte for byte', async (t) => {
  const { cluster, kv } = await setUp(t);
  const spaced = await kv.put('config/k', '{ "port": 1,  "extra": true }');
  const broken = await kv.put('config/k', '{"port":');
  await kv.put('config/k', '{"port":"two"}');
  await kv.put('config/k', 'also broken');
  const json = await cluster.client({ codec: 'json' });
  const good = { port: 1, extra: true };
  t.deepEqual(await valuesOf(json.history('config/k')), [{ port: 'two' }, 'KV_USAGE', good, null]);
  const config = kv.namespace('config/', { codec: 'json', schema: z.looseObject({ port: z.number() }) });
  t.deepEqual(await valuesOf(config.history('k')), ['KV_USAGE', 'KV_USAGE', good, null]);
  const [newest] = await Array.fromAsync(config.history('k'));
  t.throws(() => newest?.value, { message: /'config\/k' does not match the schema/ });
  await config.rollback('k', broken);
  t.is(await kv.get('config/k'), '{"port":');
  await json.rollback('config/k', spaced);
  t.is(await kv.get('config/k'), '{ "port": 1,  "extra": true }');
});

test.serial("both calls take effect in the order of the client's calls", async (t) => {
  const { kv } = await setUp(t);
  const revision = await kv.put('config/k', 'a');
  const [, , read] = await Promise.all([
    kv.put('config/k', LARGE),
    kv.rollback('config/k', revision),
    kv.get('config/k'),
    kv.put('config/k', 'last'),
  ]);
  t.is(read, 'a');
  const [, values] = await Promise.all([kv.put('config/k', LARGE), valuesOf(kv.history('config/k'))]);
  t.deepEqual(values, ['last', 'a', LARGE, 'a', null]);
});

test.serial('a client with cached reads sees its rollback and the current history', async (t) => {
  const { cluster, kv } = await setUp(t);
  const cached = await cluster.client({ reads: 'cached' });
  await kv.put('config/k', 'a');
  for (let count = 0; count < 100; count += 1) await cached.get('config/k');
  await kv.put('config/k', 'b');
  const [newest] = await Array.fromAsync(cached.history('config/k'));
  t.is(newest?.value, 'a');
  for (let count = 0; count < 100; count += 1) await cached.get('config/k');
  await cached.rollback('config/k', newest?.revision as bigint);
  t.is(await cached.get('config/k'), 'a');
});

test.serial('close and drain wait for a rollback that has started', async (t) => {
  const { cluster, kv } = await setUp(t);
  for (const method of ['close', 'drain'] as const) {
    const revision = await kv.put('config/k', method);
    await kv.put('config/k', 'bad');
    const closing = await cluster.client();
    await Promise.all([closing.rollback('config/k', revision), closing[method]()]);
    t.is(await kv.get('config/k'), method);
  }
});

test.serial('history skips malformed records, and large ones that vanish during the iteration', async (t) => {
  const { kv } = await setUp(t);
  for (const value of [LARGE, 'small', 'current']) await kv.put('config/k', value);
  await kv.put(Buffer.concat([recordPrefixOf(Buffer.from('config/k')) as Uint8Array, Buffer.from('junk')]), 'junk');
  const values: unknown[] = [];
  for await (const { value } of kv.history('config/k')) {
    values.push(value);
    await purge(kv, 'config/k');
  }
  t.is(values[0], 'small');
  t.false(values.includes(LARGE));
});

scenario('both calls wait for an earlier write, also behind a read that is pipelined with it', {}, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('config/', { history: 10 });
  const revision = await kv.put('config/k', 'a');
  await Promise.all([kv.put('config/k', 'b'), kv.get('config/k'), kv.rollback('config/k', revision)]);
  const [, , values] = await Promise.all([
    kv.put('config/k', 'c'),
    kv.get('config/k'),
    valuesOf(kv.history('config/k')),
  ]);
  t.deepEqual(values, ['a', 'b', 'a', null]);
});

scenario('a rollback is applied once although the primary fails during the call', {}, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('config/', { history: 10 });
  const revision = await kv.put('config/k', 'good');
  const ifRevision = await kv.put('config/k', 'bad');
  const restored = kv.rollback('config/k', revision, { ifRevision });
  await c.sleep(1);
  c.kill([c.primary]);
  const expected = { revision: await restored, value: 'good' };
  t.like(await kv.getEntry('config/k'), expected);
  t.deepEqual(await valuesOf(kv.history('config/k')), ['bad', 'good', null]);
});
