/** Tests `deletePrefix` on a simulated cluster. */
import { scenario } from '../../node/support/stored-cluster.ts';

scenario(
  'deletePrefix deletes the keys with the prefix, except for ephemeral keys',
  { partitions: 4 },
  async (t, cluster) => {
    const kv = cluster.client;
    for (const key of ['a', 'a/', 'a/1', 'a/{x}/2', 'a0', Buffer.from('a/\xff\xff', 'latin1')]) await kv.put(key, 'v');
    await kv.register('a/ephemeral', 'v');
    t.is(await kv.deletePrefix('a/'), 4);
    t.deepEqual(Object.keys(await cluster.content()).sort(), ['a', 'a/ephemeral', 'a0']);
    t.is(await kv.deletePrefix('a/'), 0);
  },
);

scenario('deletePrefix rejects an empty or missing prefix and deletes nothing', {}, async (t, cluster) => {
  const kv = cluster.client;
  await kv.put('a', 'v');
  for (const prefix of ['', new Uint8Array(0), undefined, null, { prefix: 'a' }])
    await t.throwsAsync(kv.deletePrefix(prefix as string), { code: 'KV_USAGE', message: /^deletePrefix: the prefix/ });
  await t.throwsAsync(kv.deletePrefix('a', { limit: 1 } as never), { message: /unknown option 'limit'/ });
  await t.throwsAsync(kv.deletePrefix('a', { signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
  t.is(await kv.get('a'), 'v');
});

scenario('deletePrefix counts each key once across batches and a failover', {}, async (t, cluster) => {
  const kv = cluster.client;
  await kv.batch(Array.from({ length: 1100 }, (_, index) => ({ put: `a/${index}`, value: 'v' })));
  const deleting = kv.deletePrefix('a/');
  await cluster.sleep(3);
  cluster.kill([cluster.primary]);
  t.is(await deleting, 1100);
  t.deepEqual(await cluster.content(), {});
});

scenario(
  "deletePrefix takes effect after the client's earlier calls and before its later ones",
  { partitions: 4 },
  async (t, cluster) => {
    const kv = cluster.client;
    for (const name of ['read', 'taken', 'counter', 'rewritten', 'cached', 'moved', 'idle'])
      await kv.put(`a/{t}${name}`, '5');
    await kv.get('a/{t}cached', { reads: 'cached' });
    const writes = [
      kv.put('a/large', 'v'.repeat(300_000)),
      kv.atomic([
        { put: '{t}other', value: 'v' },
        { put: 'a/{t}new', value: 'v' },
      ]),
      kv.atomic([{ get: 'a/{t}read' }, { put: 'a/{t}reserved', value: 'v' }]),
    ];
    const results = [
      kv.get('a/{t}read'),
      kv.deletePrefix('a/'),
      kv.get('a/{t}read'),
      kv.get('a/{t}cached', { reads: 'cached' }),
      kv.getAndDelete('a/{t}taken'),
      kv.incr('a/{t}counter'),
      kv.put('a/{t}rewritten', 'later', { ifAbsent: true }).then(() => 'stored'),
      kv.transaction((tx) => tx.get('a/{t}moved')),
      kv.get('a/\ud800').catch(({ code }) => code),
    ];
    await Promise.all(writes);
    t.deepEqual(await Promise.all(results), ['5', 10, null, null, null, 1n, 'stored', null, 'KV_BAD_KEY']);
    t.deepEqual(await cluster.content(), { '{t}other': 'v', 'a/{t}counter': '1', 'a/{t}rewritten': 'later' });
  },
);

scenario('overlapping prefix deletions and writes keep their order through a failover', {}, async (t, cluster) => {
  const kv = cluster.client;
  const inner = kv.namespace('a/b/');
  await kv.batch(['a/1', 'a/b/1', 'a/b/2'].map((put) => ({ put, value: 'old' })));
  const calls = [
    kv.deletePrefix('a/'),
    kv.put('a/1', 'new'),
    inner.put('1', 'new'),
    inner.clear(),
    inner.put('2', 'new'),
  ];
  await cluster.sleep(1);
  cluster.kill([cluster.primary]);
  await Promise.all(calls);
  t.deepEqual(await cluster.content(), { 'a/1': 'new', 'a/b/2': 'new' });
});

scenario(
  'namespace.clear() deletes the value of an earlier put that is still being validated',
  {},
  async (t, cluster) => {
    const validate = (value: unknown): Promise<{ value: unknown }> => cluster.sleep(100).then(() => ({ value }));
    const slow = cluster.client.namespace('a/', { schema: { '~standard': { version: 1, vendor: 'test', validate } } });
    await Promise.all([slow.put('earlier', 'v'), slow.clear(), slow.put('later', 'v')]);
    t.deepEqual(await cluster.content(), { 'a/later': 'v' });
  },
);

scenario('lock requests do not wait for a running deletePrefix, but close() does', {}, async (t, cluster) => {
  const { client: kv } = cluster.sim.addClient();
  await kv.batch(Array.from({ length: 3000 }, (_, index) => ({ put: `a/${index}`, value: 'v' })));
  const deleting = kv.deletePrefix('a/').catch(({ code }) => code);
  await kv.lock('a/999', (lock) => lock.put('later'));
  await kv.close();
  t.is(await deleting, 3000);
  t.is(await cluster.client.get('a/999'), 'later');
});

scenario(
  'a transaction issued after deletePrefix() takes effect after it, even if the application has wrapped delete() to also publish a message',
  {},
  async (t, cluster) => {
    const kv = cluster.client;
    await kv.batch(['a/{t}1', 'a/{t}2'].map((put) => ({ put, value: 'old' })));
    const remove = kv.delete.bind(kv);
    const messages: Promise<bigint>[] = [];
    kv.delete = (key, options) => {
      messages.push(kv.publish('audit', 'deleted'));
      return remove(key, options);
    };
    const deleting = kv.deletePrefix('a/');
    await kv.atomic(['a/{t}1', 'a/{t}2'].map((put) => ({ put, value: 'new' })));
    t.is(await deleting, 2);
    await Promise.all(messages);
    t.deepEqual(await cluster.content(), { 'a/{t}1': 'new', 'a/{t}2': 'new' });
  },
);
