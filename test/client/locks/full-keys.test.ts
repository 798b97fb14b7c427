/** Tests that every kind of fence has the full key of its lock. */
import { scenario } from '../../node/support/stored-cluster.ts';

scenario('locks, groups and permits have a fullKey with the prefix of their namespace', {}, async (t, c) => {
  const shop = c.client.namespace('{shop}/').namespace('eu/');
  await using plain = await c.client.lock('a');
  await using group = await shop.lock(['b', Buffer.from('é')]);
  await using permit = await shop.semaphore('gpu', 3).acquire({ permits: 2 });
  t.deepEqual(
    [plain, group, ...group.locks, permit].map(({ fullKey }) => fullKey),
    ['a', '{shop}/eu/b', '{shop}/eu/b', '{shop}/eu/é', '{shop}/eu/gpu'],
  );
});

scenario('binary keys that differ have different full keys', {}, async (t, c) => {
  const keys = [Buffer.of(0xff), Buffer.of(0xfe), '\xff', '\ufffd', 'a', '\0a', Buffer.from('\ufeffa')];
  const fullKeys: string[] = [];
  for (const key of keys) fullKeys.push(await c.client.lock(key, ({ fullKey }) => fullKey));
  t.deepEqual(fullKeys, ['\udcff', '\udcfe', '\xff', '\ufffd', 'a', '\0a', '\ufeffa']);
});

scenario('the fullKey of a recipe or a Web Lock names the lock that it holds', {}, async (t, c) => {
  const shop = c.client.namespace('{shop}/');
  const check = async ({ fullKey, token }: { fullKey: string; token: bigint }): Promise<void> => {
    t.true(fullKey.includes('{shop}'), fullKey);
    await c.client.put('{shop}/checks', '', { fence: { key: fullKey, token } });
  };
  const untilChecked = async (start: (signal: AbortSignal, body: typeof check) => Promise<unknown>): Promise<void> => {
    const stop = new AbortController();
    const checked = Promise.withResolvers<void>();
    const running = start(stop.signal, (fence) => check(fence).then(checked.resolve, checked.reject));
    await checked.promise.finally(() => stop.abort());
    await running.catch(() => undefined);
  };
  await shop.lead('leader', { value: '' }, check);
  await shop.oncePer('daily', { periodMs: 86_400_000 }, check);
  await shop.locks.request('web', (lock) => lock && check(lock));
  await untilChecked((signal, body) => shop.schedule('often', { everyMs: 1000, signal }, body));
  await untilChecked((signal, body) => shop.distribute('items', ['one'], { signal }, (_, owner) => body(owner)));
});
