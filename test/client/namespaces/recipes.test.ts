/** Tests the recipes, registrations and lock groups of namespaces on a simulated cluster with a 10 ms round trip. */
import { once } from 'node:events';
import { z } from 'zod';
import { KeyvalStore } from '../../../src/adapters/keyv.ts';
import type { Fence } from '../../../src/client/input/fence.ts';
import { stateKey } from '../../../src/client/input/recipe-names.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

const quality = { delayMs: 5, jitterMs: 0.5, bytesPerMs: 100_000, tears: 0 };
const SETUP = { partitions: 4, network: { quality, roomBytes: 2 ** 20, giveUpMs: 2000 } };
const DECADE = { periodMs: 3660 * 86_400_000 };
const USAGE = { code: 'KV_USAGE' };
const FENCED = { code: 'KV_FENCED' };
const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16)));

for (const prefix of ['{shop}/', 'shop/'])
  scenario(
    `a user with access only to ${prefix} uses every recipe across a failover`,
    { ...SETUP, secret: Buffer.from('secret') },
    async (t, cluster) => {
      const users = [{ name: 'anna', passwordHash, read: [prefix], write: [prefix], lock: [prefix] }];
      for (const { node } of cluster.seats) node?.context.access.replace({ users });
      const kv = cluster.sim.addClient({ user: 'anna', password: 'password', timeoutMs: 20_000 }).client;
      await t.throwsAsync(kv.latch('loaded', 2).countDown('a'), { code: 'KV_FORBIDDEN' });
      const shop = kv.namespace(prefix, { codec: 'json' });
      const useFence = async (fence: Fence, name: string): Promise<void> => {
        t.is(fence.key, name);
        const key = `total{${prefix}${name}}`;
        await shop.incr(key, 1, { fence });
        await shop.incr(key, 1, { fence: { key: fence.key, token: fence.token } });
        t.is(await kv.incr(prefix + key, 1, { fence }), 3n);
      };
      const [latch, barrier, gpus] = [shop.latch('loaded', 2), shop.barrier('start', 2), shop.semaphore('gpu', 1)];
      const limiter = shop.rateLimiter('api', { limit: 1, windowMs: 3_600_000 });
      const me = await shop.register('hosts/1', { port: 1 });
      t.deepEqual(
        [latch.name, barrier.name, gpus.name, limiter.name, me.key],
        ['loaded', 'start', 'gpu', 'api', 'hosts/1'],
      );
      const waiting = Promise.all([latch.wait(), barrier.wait()]);
      const permit = await gpus.acquire();
      await latch.countDown('a');
      t.like(await limiter.consume('{ada}'), { allowed: true });
      t.true(await shop.oncePer('report', DECADE, (run) => useFence(run, 'report')));
      await shop.lead('indexer', { value: { port: 2 } }, async (leadership) => {
        cluster.kill([cluster.primary]);
        await useFence(leadership, 'indexer');
        await leadership.update({ port: 3 });
        for await (const leader of shop.leaders<{ port: number }>('indexer')) return t.is(leader?.value.port, 3);
        return t.fail();
      });
      await useFence(permit, 'gpu');
      t.is(await kv.semaphore(`${prefix}gpu`, 1).tryAcquire(), null);
      t.like(await limiter.consume('{ada}'), { allowed: false });
      t.false(await shop.oncePer('report', DECADE, () => t.fail()));
      await Promise.all([
        waiting,
        kv.latch(`${prefix}loaded`, 2).countDown('b'),
        kv.barrier(`${prefix}start`, 2).wait(),
      ]);
      t.like(await shop.locks.request('web', () => shop.locks.query()), { held: [{ name: 'web' }] });
      await me.update({ port: 4 });
      t.is((await shop.get<{ port: number }>('hosts/1'))?.port, 4);
      await me.close();
      t.is(await shop.get('hosts/1'), null);
      await shop.clear();
      t.like(await limiter.consume('{ada}'), { allowed: true });
    },
  );

scenario(
  'registrations and elections apply an asynchronous schema, in the order of the calls',
  SETUP,
  async (t, cluster) => {
    const schema = z.number().refine((ms) => cluster.sleep(Math.abs(ms)).then(() => ms > 0));
    const shop = cluster.client.namespace('{shop}/', { codec: 'json', schema });
    await t.throwsAsync(shop.register('me', -1), USAGE);
    await t.throwsAsync(
      shop.lead('boss', { value: -1 }, () => t.fail()),
      USAGE,
    );
    const me = await shop.register('me', 1);
    await t.notThrowsAsync(cluster.client.namespace('other/').register('me', 'v'));
    await Promise.all([me.update(200), t.throwsAsync(me.update(-1), USAGE), me.update(2)]);
    const restored = once(me, 'restored');
    const rejected = once(me, 'lost').then(() => t.throwsAsync(me.update(-1), USAGE));
    await Promise.all([cluster.client.admin().breakLock('{shop}/me'), rejected, restored]);
    t.is(await shop.get('me'), 2);
  },
);

scenario('the recipes of a namespace reject invalid arguments', {}, async (t, { client: kv }) => {
  const shop = kv.namespace(Buffer.from('shop/'));
  t.throws(() => shop.latch('', 1), { code: 'KV_BAD_KEY' });
  t.throws(() => shop.barrier(undefined as never, 1), USAGE);
  t.throws(() => shop.semaphore('gpu', 0), { message: /'shop\/gpu'/ });
  t.throws(() => kv.namespace(Buffer.of(255)).latch('a', 1), { message: /not UTF-8/ });
  await t.throwsAsync(shop.oncePer('a', DECADE, undefined as never), USAGE);
  await t.throwsAsync(shop.register('a', 'x'.repeat(2 ** 21)), { code: 'KV_TOO_LARGE' });
});

scenario('a lock group fences writes only while all of its locks are held', SETUP, async (t, cluster) => {
  const kv = cluster.client;
  const shop = kv.namespace('{shop}/');
  const fence = await shop.lock(['a', 'b']);
  cluster.kill([cluster.primary]);
  await shop.transaction((tx) => tx.put('total', '1'), { fence });
  await Promise.all([once(fence.signal, 'abort'), kv.admin().breakLock('{shop}/b')]);
  await t.throwsAsync(shop.put('total', '2', { fence }), FENCED);
  const partial = await shop.lock(['c', 'd']);
  await t.throwsAsync(shop.cas('c', -1n, '2', { fence: partial }), USAGE);
  await t.throwsAsync(shop.put('c', '2', { fence: partial, signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
  await partial.locks[1]?.release();
  await t.throwsAsync(shop.put('total', '2', { fence: partial }), FENCED);
  await t.throwsAsync(shop.put('total', '2', { fence: await shop.lock(['e', 'f'], { mode: 'read' }) }), FENCED);
  await shop.put('total', '1', { fence: await shop.lock(['g', 'h'], { renew: false }) });
  await t.throwsAsync(kv.put('a', '2', { fence: await kv.lock([...'abcdef']) }), { code: 'KV_FENCE_PARTITION' });
  t.is(await shop.get('total'), '1');
});

scenario(
  'the next holder of any lock of a group sees the unawaited writes that the group fenced',
  SETUP,
  async (t, cluster) => {
    const schema = z.string().refine(() => cluster.sleep(50).then(() => true));
    const other = cluster.sim.addClient().client.namespace('{shop}/');
    for (const shop of [cluster.client.namespace('{shop}/'), cluster.client.namespace('{shop}/', { schema })]) {
      const fence = await shop.lock(['a', 'b']);
      const seen = other.lock('b', () => other.getAndDelete('total'));
      await cluster.sleep(200);
      const writes = ['x'.repeat(2 ** 21), 'last'].map((value) => shop.put('total', value, { fence }));
      await Promise.all([...writes, fence.release()]);
      t.true((await seen) === 'last');
    }
  },
);

scenario('the release of a group stops workers that write until they are fenced', SETUP, async (t, c) => {
  const fence = await c.client.lock(['{g}a', '{g}b']);
  const work = async (startMs: number): Promise<void> => {
    await c.sleep(startMs);
    for (let count = 0; count < 100; count += 1) await c.client.put(`{g}${startMs}`, '', { fence });
  };
  const workers = [1, 8].map((startMs) => t.throwsAsync(work(startMs), FENCED));
  await c.sleep(100);
  await Promise.all([fence.release(), ...workers]);
});

scenario('a group fences no new write while one of its locks stores a value', SETUP, async (t, c) => {
  const fence = await c.client.lock(['{g}a', '{g}b']);
  const earlier = [c.client.put('{g}x', 'earlier', { fence }), fence.locks[1]?.release({ value: '' })];
  await t.throwsAsync(c.client.put('{g}x', 'later', { fence }), FENCED);
  await Promise.all(earlier);
  t.is(await c.client.get('{g}x'), 'earlier');
});

scenario('an adapter rejects a namespace, and names its prefix option', SETUP, async (t, c) => {
  t.throws(() => new KeyvalStore(c.client.namespace('shop/') as never), { ...USAGE, message: /the prefix option/ });
});

for (const prefix of ['{shop}/', 'shop/', ''])
  scenario(`listings, watches and mirrors of '${prefix}' omit the state of jobs`, SETUP, async (t, c) => {
    const shop = c.client.namespace(prefix, { codec: 'json' });
    const keys = ['x/distribute/items/0123456789abcdef01234567', 'y/schedule/rate/state/.keep', 'z'];
    const keysOf = (entries: AsyncIterable<{ key: string }>) => Array.fromAsync(entries, ({ key }) => key);
    await using watch = shop.watch();
    const updates = Array.fromAsync(watch);
    const stop = new AbortController();
    const jobs = Promise.allSettled([
      shop.schedule('a', { everyMs: 500, signal: stop.signal }, () => undefined),
      shop.distribute('b', [1], { signal: stop.signal }, () => undefined),
    ]);
    await c.sleep(2000);
    for (const key of keys) await shop.put(key, 1.5);
    t.is((await keysOf(c.client.text.scan())).length, keys.length + 5);
    for (const values of [true, false]) t.deepEqual((await keysOf(shop.scan({ values }))).sort(), keys);
    t.deepEqual(await keysOf(shop.range({ limit: 2 })), keys.slice(0, 2));
    await using mirror = await shop.mirror();
    t.deepEqual([[...mirror.keys()].sort(), mirror.invalid.size], [keys, 0]);
    stop.abort();
    await jobs;
    await watch.close();
    const changes = (await updates).filter((update) => update.type === 'changes');
    t.deepEqual(changes.flatMap(({ events }) => events.map(({ key }) => key)).sort(), keys);
    t.true(changes.every(({ events }) => events.length > 0));
    if (prefix !== '') t.is(await shop.clear(), keys.length + 2);
  });

for (const prefix of ['{shop}/', 'shop/'])
  scenario(`'${prefix}' omits the state of every recipe, with any codec or schema`, SETUP, async (t, c) => {
    const schema = z.unknown().refine(async (value) => typeof value === 'object');
    const text = c.client.namespace(prefix);
    const json = c.client.namespace(prefix, { codec: 'json' });
    const typed = c.client.namespace(prefix, { codec: 'json', schema });
    const valuesOf = (entries: AsyncIterable<{ value: unknown }>) => Array.fromAsync(entries, ({ value }) => value);
    await using watch = json.watch();
    const watched = Array.fromAsync(watch, (one) => (one.type === 'changes' ? one.events : []));
    await using mirror = await typed.mirror();
    const seen: string[] = [];
    mirror.on('change', (events) => seen.push(...events.map(({ key }) => key)));
    mirror.on('invalid', (_, key) => seen.push(key));
    await json.latch('a/latch', 2).countDown('{x}/');
    await Promise.all([1, 2, 3].map(() => json.barrier('b', 3).wait()));
    await json.oncePer('c', DECADE, () => undefined);
    for (const algorithm of ['fixed-window', 'token-bucket'] as const) {
      // The name of this limiter is outside the namespace, but its keys are inside.
      const limiter = c.client.rateLimiter(prefix.slice(0, -1), { algorithm, limit: 7, windowMs: 3_600_000 });
      await limiter.consume('');
      await limiter.block('bob', 60_000);
      await limiter.reserve('eve', { cost: 2 });
      await limiter.settle((await limiter.reserve('eve')).receipt as string, 20);
    }
    await typed.put('z', {});
    t.true((await valuesOf(c.client.text.range())).length > 12);
    for (const kv of [c.client, text]) t.deepEqual(await valuesOf(kv.range({ limit: 1 })), ['{}']);
    t.deepEqual(await valuesOf(json.range()), [{}]);
    for (const kv of [c.client, json]) t.deepEqual(await valuesOf(kv.scan({ values: false })), [null]);
    t.deepEqual([await valuesOf(typed.scan()), await valuesOf(typed.range({ limit: 1 }))], [[{}], [{}]]);
    await mirror.sync();
    await watch.close();
    t.deepEqual([seen, (await watched).flat().map(({ key }) => key)], [['z'], ['z']]);
  });

scenario("a namespace lists a key that has only the name or only the value of a recipe's state", {}, async (t, c) => {
  const shop = c.client.namespace('{shop}/', { codec: 'json' });
  await using mirror = (await shop.mirror()).on('invalid', () => undefined);
  const entries = Object.entries({
    [stateKey('{shop}/a', 'schedule')]: '{}',
    [stateKey('{shop}/b', 'schedule')]: `"${'x'.repeat(70_000)}"`,
    [stateKey('{shop}/c', 'memberItems', '0'.repeat(24))]: '123456',
    [stateKey('{shop}/d', 'latchRound')]: 'bad',
    '{shop}/folder/.keep': 'open',
  });
  for (const [key, value] of entries) await c.client.put(key, value);
  for (const values of [true, false]) t.is((await Array.fromAsync(shop.scan({ values }))).length, entries.length);
  await mirror.sync();
  t.deepEqual([mirror.size, mirror.invalid.size], [3, 2]);
  await shop.clear();
  await mirror.sync();
  t.deepEqual([mirror.size, mirror.invalid.size], [0, 0]);
});
