/** A release stays behind the writes that its lock fences (R29). All times are simulated. */
import { hostPairsOf, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import { LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';

const LARGE = 'x'.repeat(2_000_000);

for (const roundTripMs of [10, 400])
  for (const end of ['release', 'release with a value', 'downgrade'])
    scenario(`a ${end} waits for fenced uploads with a round trip of ${roundTripMs} ms`, {}, async (t, c) => {
      impair(c.sim.network, hostPairsOf(c.sim), { roundTripMs });
      const { client, process } = c.sim.addClient({ timeoutMs: 30_000 });
      impair(c.sim.network, hostPairsOf(c.sim, process.host), { roundTripMs });
      const lock = await client.lock('{t}');
      const writes = Promise.all(
        [LARGE, LARGE.slice(0, 70_000), ''].map((value, at) => client.put(`{t}${at}`, value, { fence: lock })),
      );
      const ended =
        end === 'downgrade' ? lock.convert('read') : lock.release(end === 'release' ? {} : { value: 'done' });
      await t.notThrowsAsync(Promise.all([writes, ended]));
      await t.notThrowsAsync(c.client.lock('{t}', { mode: 'read', waitMs: 5000 }));
    });

scenario(
  'a release waits for fenced writes that are repeated while the node evicts keys',
  { memoryBytesMax: 16 * 2 ** 20 },
  async (t, c) => {
    const kv = c.client;
    await kv.admin().changeSettings({ eviction: 'lru' });
    const value = 'x'.repeat(60_000);
    const save = async (order: number): Promise<unknown> => {
      const lock = await kv.lock(`{${order}}`);
      const keys = ['a', 'b'].slice(order % 2).map((name) => `{${order}}${name}`);
      return Promise.all([...keys.map((key) => kv.put(key, value, { fence: lock, ttlMs: 60_000 })), lock.release()]);
    };
    for (let first = 0; first < 500; first += 100)
      await t.notThrowsAsync(Promise.all(Array.from({ length: 100 }, (_, at) => save(first + at))));
  },
);

for (const bytes of [1, 70_000])
  scenario(
    `a stalled store delays a release behind writes of ${bytes} bytes only briefly`,
    { stores: [LOCAL_THROUGH] },
    async (t, c) => {
      const lock = await c.client.lock('{t}');
      c.suffer('stalled');
      for (const key of ['{t}a', '{t}b', '{t}b'])
        c.client.put(key, 'x'.repeat(bytes), { fence: lock }).catch(() => undefined);
      await lock.release();
      await t.notThrowsAsync(c.sim.addClient().client.lock('{t}', { fetch: false, waitMs: 500 }));
    },
  );

scenario('a release is pipelined behind the fenced writes of one key', {}, async (t, c) => {
  const lock = await c.client.lock('key');
  impair(c.sim.network, hostPairsOf(c.sim), { roundTripMs: 10 });
  const startMs = c.sim.world.nowMs;
  await Promise.all([lock.put('1'), lock.put('2'), lock.release({ confirm: true })]);
  t.true(c.sim.world.nowMs - startMs < 25);
});

scenario('a message stays behind a write that is repeated because a read before it was declined', {}, async (t, c) => {
  const kv = c.client;
  await kv.put('{t}a', 'x'.repeat(20_000));
  const [, , written, published] = await Promise.all([
    kv.touch('{t}a'),
    kv.get('{t}a'),
    kv.put('{t}a', 'new'),
    kv.atomic([{ publish: '{t}', value: 'changed' }]),
  ]);
  t.true(written < published.revision);
});

scenario(
  'tryLock succeeds after a release whose fenced write a stalled store rejects',
  { stores: [LOCAL_THROUGH] },
  async (t, c) => {
    const lock = await c.client.lock('{t}');
    c.suffer('down');
    await t.throwsAsync(c.client.put('{t}other', ''));
    c.client.put('{t}a', '', { fence: lock }).catch(() => undefined);
    await lock.release();
    t.not(await c.client.tryLock('{t}', { fetch: false }), null);
  },
);

scenario('tryLock succeeds after a release that waits for fenced writes on a long link', {}, async (t, c) => {
  const kv = c.client;
  impair(c.sim.network, hostPairsOf(c.sim), { roundTripMs: 150 });
  const fence = await kv.lock('{t}');
  const writes = Promise.all([kv.put('{t}a', '', { fence }), kv.put('{t}b', '', { fence })]);
  await fence.release();
  t.not(await kv.tryLock('{t}'), null);
  await writes;
});

scenario(
  'an earlier retry of its writes does not extend the wait of a release for a stalled store',
  { stores: [LOCAL_THROUGH] },
  async (t, c) => {
    const { client, process } = c.sim.addClient();
    const fence = await client.lock('{t}');
    c.suffer('stalled');
    for (const key of ['{t}a', '{t}b']) client.put(key, '', { fence }).catch(() => undefined);
    await c.sleep(10);
    c.sim.network.reset(process.host, c.primary.host);
    await c.sleep(200);
    t.false(await c.waits(fence.release({ confirm: true })));
  },
);
