/** How the adapters behave while their cluster is down. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { Keyv as Keyv6 } from 'keyv';
import Keyv5 from 'keyv5';
import { createStorage } from 'unstorage';
import { KeyvalRateLimitStore } from '../../src/adapters/express-rate-limit.ts';
import { KeyvalStore } from '../../src/adapters/keyv.ts';
import keyvalDriver from '../../src/adapters/unstorage.ts';
import { connect } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { readyNode } from '../helpers/node.ts';
import { adapters } from './support/adapters.ts';

/** A call that waited for this timeout would outlast the test. */
const PATIENT = { timeoutMs: 3_600_000, failFast: true };

test('if the adapters for Keyv, unstorage and Express are created while the cluster is down, their calls fail with KV_UNREACHABLE until a node starts', async (t) => {
  const port = await reservePort();
  const options = { ...PATIENT, cluster: 'shop', prefix: 'app' };
  const all = Object.values(adapters).map((create) => create(`keyval://127.0.0.1:${port}`, options));
  t.teardown(() => Promise.all(all.map((adapter) => adapter.close())) as never);
  const expectFailure = (adapter: (typeof all)[number]): Promise<unknown> =>
    Promise.all(
      [adapter.write('a'), adapter.has('a'), adapter.clear()].map((call) =>
        t.throwsAsync(call, { code: 'KV_UNREACHABLE' }),
      ),
    );
  await Promise.all(all.map(expectFailure));

  const node = await readyNode(t, { port, cluster: 'shop' });
  for (const adapter of all) {
    while ((await adapter.has('a').catch(() => null)) === null) await sleep(50);
    t.false(await adapter.has('a'));
    await adapter.write('a');
    await adapter.clear();
  }
  await node.close();
  await Promise.all(all.map((adapter) => t.throwsAsync(adapter.has('a'))));
  await Promise.all(all.map(expectFailure));
});

test("unstorage's watch() does not time out while the cluster is down, and starts once a node is up", async (t) => {
  const port = await reservePort();
  const storage = createStorage({ driver: keyvalDriver({ url: `127.0.0.1:${port}`, timeoutMs: 200, failFast: true }) });
  t.teardown(() => storage.dispose());
  const changed = Promise.withResolvers<string>();
  const watching = storage.watch((_, key) => changed.resolve(key));
  await sleep(1000);
  await using kv = await (await readyNode(t, { port })).client();
  await watching;
  await kv.put('unstorage/a', '1');
  t.is(await changed.promise, 'a');
});

test('the adapters for Keyv, unstorage and Express throw KV_USAGE if connection options are invalid or are given together with an existing client', async (t) => {
  await using kv = await connect(`127.0.0.1:${await reservePort()}`, { startOffline: true });
  for (const create of Object.values(adapters)) {
    t.throws(() => create(kv, { timeoutMs: 1 } as never), { code: 'KV_USAGE', message: /pass it to connect/ });
    t.throws(() => create('127.0.0.1', { timeoutMs: 0 } as never), { code: 'KV_USAGE', message: /above 0/ });
    t.throws(() => create('127.0.0.1', { codec: 'json' } as never), { code: 'KV_USAGE', message: /codec/ });
  }
});

for (const [version, Keyv] of [
  [5, Keyv5],
  [6, Keyv6 as unknown as typeof Keyv5],
] as const) {
  test(`Keyv ${version} treats a failed read as a cache miss and emits one error event`, async (t) => {
    await using kv = await connect(`127.0.0.1:${await reservePort()}`, { startOffline: true });
    const cache = new Keyv(new KeyvalStore(kv));
    const codes: string[] = [];
    cache.on('error', ({ code }) => codes.push(code));
    t.is(await cache.get('a'), undefined);
    t.deepEqual(await cache.getMany(['a', 'b']), [undefined, undefined]);
    t.false(await cache.set('a', 1));
    t.deepEqual(codes, new Array(3).fill('KV_UNREACHABLE'));
  });
}

test('a failed read throws if Keyv 5 has throwOnErrors or the store is used without Keyv', async (t) => {
  await using kv = await connect(`127.0.0.1:${await reservePort()}`, { startOffline: true });
  await t.throwsAsync(new Keyv5(new KeyvalStore(kv), { throwOnErrors: true }).get('a'), { code: 'KV_UNREACHABLE' });
  await t.throwsAsync(new KeyvalStore(kv).getMany(['a']), { code: 'KV_UNREACHABLE' });
});

test("Keyv 5's has() returns false during an outage only if the store has throwOnErrors: false", async (t) => {
  await using kv = await connect(`127.0.0.1:${await reservePort()}`, { startOffline: true });
  await t.throwsAsync(new Keyv5(new KeyvalStore(kv), { throwOnErrors: true }).has('a'), { code: 'KV_UNREACHABLE' });
  const cache = new Keyv5(new KeyvalStore(kv, { throwOnErrors: false }));
  const codes: string[] = [];
  cache.on('error', ({ code }) => codes.push(code));
  t.false(await cache.has('a'));
  t.deepEqual(await cache.hasMany(['a', 'b']), [false, false]);
  t.deepEqual(codes, ['KV_UNREACHABLE', 'KV_UNREACHABLE']);
  await kv.close();
  await t.throwsAsync(cache.has('a'), { code: 'KV_CLOSED' });
});

test('decrementing a rate limit counter during an outage emits a warning instead of rejecting', async (t) => {
  await using kv = await connect(`127.0.0.1:${await reservePort()}`, { startOffline: true });
  const [[warning]] = await Promise.all([once(process, 'warning'), new KeyvalRateLimitStore(kv).decrement('a')]);
  t.is(warning.code, 'KV_UNREACHABLE');
});
