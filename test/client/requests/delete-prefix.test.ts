/** Tests `deletePrefix` on a simulated cluster. */
import { scenario } from '../../node/support/stored-cluster.ts';

scenario('deletePrefix deletes only the persistent keys with the prefix', { partitions: 4 }, async (t, cluster) => {
  const kv = cluster.client;
  for (const key of ['a', 'a/', 'a/1', 'a/{x}/2', 'a0', Buffer.from('a/\xff\xff', 'latin1')]) await kv.put(key, 'v');
  await kv.register('a/ephemeral', 'v');
  t.is(await kv.deletePrefix('a/'), 4);
  t.deepEqual(Object.keys(await cluster.content()).sort(), ['a', 'a/ephemeral', 'a0']);
  t.is(await kv.deletePrefix('a/'), 0);
});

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
