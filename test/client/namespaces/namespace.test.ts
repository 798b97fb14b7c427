/** Tests the keys, listings, transactions and locks of namespaces on a simulated cluster. */
import { inspect } from 'node:util';
import { scenario } from '../../node/support/stored-cluster.ts';

const binary = (text: string): Buffer => Buffer.from(text, 'latin1');

scenario(
  'a namespace reads and writes keys relative to its prefix, using its own codec',
  { partitions: 4 },
  async (t, cluster) => {
    const numbers = cluster.client.namespace<number>('n/', { codec: 'json' });
    const revision = await numbers.put('a', 1, { ttlMs: 60_000 });
    t.like(await numbers.getEntry('a'), { value: 1, revision });
    t.like(await numbers.cas('a', revision, 2), { ok: true });
    await numbers.set('b', 3);
    t.is(await numbers.incr('b', 2), 5n);
    t.deepEqual(await numbers.getMany(['a', Buffer.from('b'), 'c']), [2, 5, null]);
    t.deepEqual([await numbers.touch('a'), await numbers.expire('c', 1000)], [true, false]);
    t.like(await numbers.batch([{ put: 'c', value: 7 }, { get: 'c' }]), [{ ok: true }, { value: 7 }]);
    await numbers.namespace('inner/').put('d', 8);
    t.deepEqual(await cluster.content(), { 'n/a': '2', 'n/b': '5', 'n/c': '7', 'n/inner/d': '8' });
    t.deepEqual([await numbers.getAndDelete('a'), await numbers.getAndDelete('a')], [2, null]);
    t.deepEqual([await numbers.delete('b'), await numbers.deleteMany(['b', 'c'])], [true, [false, true]]);
    t.is(await numbers.deletePrefix('inner/'), 1);
    t.regex(inspect(numbers), /prefix: 'n\/'/);
  },
);

scenario('a namespace cannot access keys outside its prefix', { partitions: 4 }, async (t, cluster) => {
  const kv = cluster.client;
  const outside = ['a', 'p', 'p.', 'p0', 'q', '{t}', binary('\xff')];
  for (const key of outside) await kv.put(key, 'outside');
  const inside = ['', '\0', '../a', 'z', '{t}', '\ufeffb', binary('\xff\xff')];
  for (const prefix of ['p/', binary('p\xff'), 'é{']) {
    const view = kv.namespace(prefix);
    for (const key of inside) await view.put(key, 'inside');
    const list = (options: object): Promise<string[]> => Array.fromAsync(view.range(options), ({ key }) => key);
    const all = [...inside.slice(0, -1), '\ufffd\ufffd'];
    t.deepEqual(await list({ pageSize: 2, prefix: undefined }), all);
    t.deepEqual(await list({ reverse: true, to: binary('\xff\xff\xff') }), all.toReversed());
    t.deepEqual(await list({ from: '.', to: '{' }), ['../a', 'z']);
    t.deepEqual([await list({ to: '' }), await list({ prefix: 'z', from: '' })], [[], ['z']]);
    for await (const { keyBytes } of view.scan()) t.is(await view.get(keyBytes), 'inside');
    t.is(await view.clear(), inside.length);
  }
  t.deepEqual(await kv.getMany(outside), Array(outside.length).fill('outside'));
  t.is(Object.keys(await cluster.content()).length, outside.length);
});

scenario('a namespace rejects invalid arguments and touches no key', {}, async (t, cluster) => {
  const kv = cluster.client;
  await kv.put('p/a', 'v');
  const view = kv.namespace('p/');
  const usage = { code: 'KV_USAGE' };
  for (const key of [undefined, null, 7, {}] as never[]) {
    const calls = [view.get(key), view.put(key, 'v'), view.deleteMany([key]), view.deletePrefix(key), view.lock([key])];
    calls.push(view.atomic([{ delete: key }]) as never, view.transaction((tx) => tx.delete(key)) as never);
    await Promise.all(calls.map((call) => t.throwsAsync<Error>(call, usage)));
    t.throws(() => kv.namespace(key), usage);
  }
  await t.throwsAsync(kv.namespace('').clear(), { message: /^clear: the prefix must not be empty/ });
  await t.throwsAsync(view.deletePrefix(''), { ...usage, message: /use clear\(\)/ });
  await t.throwsAsync(view.clear({ prefix: 'b' } as never), { message: /^clear: unknown option/ });
  for (const options of ['a', null, { prefix: null }, { prefx: 'a' }] as never[]) {
    await t.throwsAsync(Array.fromAsync(view.scan(options)), usage);
    t.throws(() => view.watch(options), usage);
  }
  t.throws(() => kv.namespace('\ud83d'), { code: 'KV_BAD_KEY' });
  await t.throwsAsync(kv.namespace(binary('p')).put('\ude00', 'v'), { code: 'KV_BAD_KEY' });
  t.throws(() => kv.namespace('p/', { schema: {} as never }), { message: /schema must be a Standard Schema/ });
  t.throws(() => kv.namespace('p/', { codec: 'yaml' as never }), { message: /unknown codec/ });
  t.deepEqual(await cluster.content(), { 'p/a': 'v' });
});

scenario(
  'a transaction can span several namespaces if their keys share a hash tag',
  { partitions: 4 },
  async (t, cluster) => {
    const stock = cluster.client.namespace<number>('stock/', { codec: 'json' });
    const log = cluster.client.namespace('log/');
    await stock.put('{tea}', 5);
    const sell = (id: string): Promise<unknown> =>
      stock.transaction(async (tx) => {
        tx.put('{tea}', ((await tx.get('{tea}')) ?? 0) - 1);
        tx.in(log).put(`{tea}/${id}`, 'sold');
        t.is(await tx.in(log).get(`{tea}/${id}`), 'sold');
      });
    await Promise.all([sell('1'), sell('2')]);
    t.deepEqual(await cluster.content(), { 'stock/{tea}': '3', 'log/{tea}/1': 'sold', 'log/{tea}/2': 'sold' });
    const result = await stock.atomic([{ check: '{tea}', value: 3 }, { get: '{tea}' }, { incr: '{tea}/n' }]);
    t.like(result, { values: [3], sum: 1n });
    await t.throwsAsync(stock.atomic([{ delete: 'a' }, { delete: 'b' }]), { code: 'KV_CROSS_PARTITION' });
    await t.throwsAsync(
      stock.transaction((tx) => tx.in('log/' as never)),
      { message: /^tx.in requires/ },
    );
  },
);

scenario(
  "a lock acquired through a namespace uses the namespace's prefix and codec",
  { partitions: 4 },
  async (t, cluster) => {
    const kv = cluster.client;
    const jobs = kv.namespace<{ step: number }>('job/', { codec: 'json' });
    await jobs.put('{1}', { step: 1 });
    const lock = await jobs.lock('{1}', { mode: 'read', leaseMs: 3000 });
    t.deepEqual([lock.key, lock.value], ['{1}', { step: 1 }]);
    t.deepEqual([await kv.tryLock('job/{1}'), await jobs.tryLock('{1}')], [null, null]);
    await jobs.put('{1}', { step: 2 });
    await lock.convert('exclusive');
    t.deepEqual(lock.value, { step: 2 });
    await lock.put({ step: 3 });
    t.deepEqual(await lock.get(), { step: 3 });
    await kv.put('other/{1}', 'v', { fence: lock });
    await jobs.put('{1}/a', { step: 0 }, { fence: { key: lock.key, token: lock.token } });
    await lock.release({ value: { step: 4 } });
    t.is(await kv.get('job/{1}'), '{"step":4}');
    await t.throwsAsync(jobs.delete('{1}', { fence: lock }), { code: 'KV_FENCED' });

    await kv.lead('{1}', { value: 'me' }, (fence) => jobs.delete('{1}/a', { fence }));
    const keys = await jobs.lock(['b', 'a'], { waitMs: 1000 }, async ({ locks }) => {
      await jobs.lock('a', { within: locks[1] }, (inner) => inner.put({ step: 5 }, { ephemeral: true }));
      t.is(await kv.get('job/a'), '{"step":5}');
      return locks.map(({ key }) => key);
    });
    t.deepEqual(keys, ['b', 'a']);
  },
);

scenario('watches and subscriptions of a namespace continue through a failover', {}, async (t, cluster) => {
  const view = cluster.client.namespace<number>('p/', { codec: 'json' });
  await view.put('a', 1);
  await using mirror = await view.mirror();
  await using subscription = await view.subscribe();
  let after = '';
  for await (const update of view.watch({ key: 'a' })) {
    after = update.cursor;
    if (update.type === 'synced') break;
  }
  cluster.kill([cluster.primary]);
  await cluster.client.publish('news', 'outside');
  await Promise.all([view.put('a', 2), view.publish('news', 3), cluster.client.put('a', 'outside')]);
  await mirror.sync();
  t.deepEqual([...mirror], [['a', 2]]);
  for await (const update of view.watch({ key: 'a', after })) {
    if (update.type !== 'changes') continue;
    t.like(update.events, [{ key: 'a', value: 2, cause: 'write' }]);
    break;
  }
  for await (const update of subscription) {
    if (update.type !== 'message') continue;
    t.like(update, { channel: 'news', value: 3 });
    break;
  }
});

scenario(
  'a cached value is decoded with the codec of whichever namespace or client reads it',
  {},
  async (t, cluster) => {
    const kv = cluster.sim.addClient({ nearCache: true }).client;
    const view = kv.namespace<number[]>('p/', { codec: 'json' });
    await view.put('a', [1]);
    for (let round = 0; round < 6; round += 1) t.deepEqual([await view.get('a'), await kv.get('p/a')], [[1], '[1]']);
    await view.put('a', [2]);
    t.is(await kv.get('p/a'), '[2]');
  },
);

scenario(
  'a transaction rejects an attempt to access, through tx.in(), a namespace that was created by another client',
  {},
  async (t, cluster) => {
    const foreign = cluster.sim.addClient().client.namespace('other/');
    const running = cluster.client.namespace('own/').transaction((tx) => {
      tx.put('a', '1');
      tx.in(foreign).put('a', '1');
    });
    await t.throwsAsync(running, {
      code: 'KV_USAGE',
      message: /^tx.in: the namespace 'other\/' belongs to another client/,
    });
    t.deepEqual(await cluster.content(), {});
  },
);

scenario(
  'when a lock with a custom leaseMs is acquired through a namespace, an unawaited lock.put() is applied before the lock is released',
  {},
  async (t, cluster) => {
    const { client } = cluster.sim.addClient();
    // The main session is not attached yet, so a write through it would arrive after the release.
    const [writing] = await client.namespace('p/').lock('a', { leaseMs: 3000 }, (lock) => [lock.put('value')]);
    await writing;
    t.is(await client.get('p/a'), 'value');
  },
);
