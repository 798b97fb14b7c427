/** Tests which keys survive under `eviction=lru` on a simulated cluster (C37, C38). */

import { hashSlot, partitionShift } from '../../../src/base/hash-slot.ts';
import type { Client } from '../../../src/client/client.ts';
import { metricsText } from '../../../src/node/admin/metrics-text.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { ROUND_TRIP_10_MS, setAside } from '../support/conditions.ts';
import { nodeOf, stateOf } from '../support/coordination.ts';
import { LOCAL_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';
import { cacheWith, evictedKeys, flood, HOUR_MS, keysOf, LIMIT, withoutLimits } from './support.ts';

const LRU = cacheWith('lru');
const SHORT = { ttlMs: HOUR_MS / 2 } as const;

/** Writes `limits` times the memory limit in tenths of the limit, and calls `between` before each tenth. */
async function churn(c: StoredCluster, limits: number, prefix: string, between: () => Promise<unknown>): Promise<void> {
  for (let part = 0; part < 10 * limits; part += 1) {
    await between();
    await flood(c, LIMIT / 10, { prefix: `${prefix}${part}/`, loops: 4 });
    await c.sleep(100);
  }
}

/** Writes `count` keys with a shorter TTL than that of `flood`, and returns their sorted names. */
async function putKeys(kv: Client, prefix: string, count: number, valueBytes = 10): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, index) => `${prefix}${index}`).sort();
  for (const key of keys) await kv.put(key, 'v'.repeat(valueBytes), SHORT);
  return keys;
}

scenario(
  'any access to a key protects it from LRU eviction, including a stale read, a transaction, a TTL change and a rejected put',
  LRU,
  async (t, c) => {
    const kv = c.client;
    const near = c.sim.addClient({ nearCache: { keys: 10 } }).client;
    const uses: Record<string, (key: string) => Promise<unknown>> = {
      get: (key) => kv.get(key),
      getMany: (key) => kv.getMany([key]),
      strict: (key) => kv.get(key, { reads: 'strict' }),
      stale: (key) => kv.get(key, { reads: 'stale' }),
      nearCache: (key) => near.get(key, { reads: 'cached' }),
      transaction: (key) => kv.transaction(async (tx) => tx.get(key)),
      touch: (key) => kv.expire(key, SHORT.ttlMs),
      increment: (key) => kv.incr(key),
      ifAbsent: (key) => kv.put(key, '1', { ...SHORT, ifAbsent: true }).catch(() => undefined),
    };
    for (const name of [...Object.keys(uses), 'unused']) await kv.put(`key/${name}`, '1', SHORT);
    const revision = (await kv.getEntry('key/ifAbsent'))?.revision;
    await churn(c, 2, 'cache/', () => Promise.all(Object.entries(uses).map(([name, use]) => use(`key/${name}`))));
    t.deepEqual(
      await keysOf(c, 'key/'),
      Object.keys(uses)
        .map((name) => `key/${name}`)
        .sort(),
    );
    t.is((await kv.getEntry('key/ifAbsent'))?.revision, revision);
    t.is(await kv.get('key/increment'), '21');
    t.regex(metricsText(nodeOf(c.primary)), /^keyval_lru_idle_seconds (0\.|[1-9])/m);
  },
);

scenario(
  'listing a key in a scan or at the start of a watch does not protect it from LRU eviction',
  LRU,
  async (t, c) => {
    const kv = c.client;
    await kv.put('listed/small', 'x', SHORT);
    await kv.put('listed/large', 'x'.repeat(70_000), SHORT);
    await churn(c, 2, 'cache/', async () => {
      await Array.fromAsync(kv.scan({ prefix: 'listed/' }));
      for (const range of [{ prefix: 'listed/' }, { key: 'listed/small' }])
        for await (const update of kv.watch(range)) if (update.type === 'synced') break;
    });
    t.deepEqual(await keysOf(c, 'listed/'), []);
  },
);

scenario(
  'stale reads on a backup protect a key from LRU eviction without a message to the primary for each read',
  // The 600 reads cause 26 to 31 reports, depending on the seed.
  { ...LRU, partitions: 1, seed: 5 },
  async (t, c) => {
    const [key = ''] = await putKeys(c.client, 'hot/', 1);
    const { uses } = nodeOf(c.primary).dataPlane.evictor;
    const onUseReport = uses.onUseReport.bind(uses);
    let reports = 0;
    uses.onUseReport = (...report): void => {
      reports += 1;
      onUseReport(...report);
    };
    const reader = c.sim.addClient({ directRouting: false }, 5, [c.backups[0].address]).client;
    await churn(c, 3, 'cache/', async () => {
      for (let read = 0; read < 20; read += 1) await reader.get(key, { reads: 'stale' });
    });
    t.deepEqual(await keysOf(c, 'hot/'), [key]);
    t.true(reports > 0 && reports < 30, `${reports} reports`);
  },
);

scenario(
  "when a backup's low memory limit forces eviction, keys that clients read on the primary survive",
  { ...LRU, prepare: withoutLimits },
  async (t, c) => {
    const small = c.seats.find((seat) => nodeOf(seat).context.primaries.every((one) => one === null)) as Seat;
    await c.stop([small]);
    small.memoryBytesMax = LIMIT;
    await c.start([small]);
    const partitionOf = (tag: string): number => hashSlot(Buffer.from(tag), 0, tag.length) >>> partitionShift(4);
    const other = [...'bcdefghijk'].find((tag) => partitionOf(tag) !== partitionOf('a'));
    const hot = await putKeys(c.client, '{a}/', 50, 8000);
    await churn(c, 2, `{${other}}/`, () => c.client.getMany(hot));
    t.true(nodeOf(small).context.primaries.every((one) => one === null));
    t.true(evictedKeys(c) > 200);
    t.deepEqual(await keysOf(c, '{a}/'), hot);
  },
);

scenario(
  'after a failover, keys that were recently read on the previous primary are not evicted first',
  LRU,
  async (t, c) => {
    const hot = await putKeys(c.client, 'hot/', 20);
    await churn(c, 1, 'cache/', () => c.client.getMany(hot));
    c.kill([c.primary]);
    const evicted = evictedKeys(c);
    await flood(c, LIMIT / 4, { prefix: 'later/' });
    t.true(evictedKeys(c) > evicted + 30);
    t.deepEqual(await keysOf(c, 'hot/'), hot);
  },
);

scenario(
  'after a restart from the store, the keys that were written first are evicted first',
  { ...LRU, partitions: 1, stores: [LOCAL_BEHIND] },
  async (t, c) => {
    await flood(c, LIMIT / 2, { prefix: 'old/' });
    const recent = await putKeys(c.client, 'a/', 20, 8000);
    await c.stored();
    await c.killAndStart();
    await c.client.get('old/0');
    await flood(c, LIMIT / 2, { prefix: 'later/' });
    t.true(evictedKeys(c) > 20);
    t.deepEqual(await keysOf(c, 'a/'), recent);
    t.not(await c.client.get('old/0'), null);
  },
);

scenario('the eviction policy can be changed while the cache is full', cacheWith('ttl'), async (t, c) => {
  const kv = c.client;
  await flood(c, LIMIT, { prefix: 'old/' });
  t.true(c.seats.every((seat) => stateOf(seat).keys.uses === null));
  await kv.admin().changeSettings({ eviction: 'lru' });
  await c.sleep(200);
  const hot = await putKeys(kv, 'hot/', 20);
  await churn(c, 1, 'cache/', () => kv.getMany(hot));
  t.deepEqual(await keysOf(c, 'hot/'), hot);
  t.deepEqual(await keysOf(c, 'old/'), []);
  t.deepEqual(c.logged('option not in effect'), []);
  await kv.admin().changeSettings({ eviction: 'ttl' });
  await churn(c, 0.2, 'later/', () => kv.getMany(hot));
  t.deepEqual(await keysOf(c, 'hot/'), []);
  t.true(c.seats.every((seat) => stateOf(seat).keys.uses === null));
});

for (const isKilled of [false, true]) {
  const event = isKilled ? 'a restart of the backups and a failover' : 'a rolling restart of all nodes';
  scenario(`after ${event}, the keys that were read before it are not evicted first`, LRU, async (t, c) => {
    const hot = await putKeys(c.client, 'hot/', 20);
    await churn(c, 0.6, 'cache/', () => c.client.getMany(hot));
    for (const seat of isKilled ? c.backups : [c.primary, ...c.backups]) {
      await c.stop([seat]);
      await c.start([seat]);
    }
    await c.sleep(100);
    if (isKilled) c.kill([c.primary]);
    await flood(c, LIMIT / 3, { prefix: 'later/', loops: 2 });
    t.true(evictedKeys(c) > 20);
    t.deepEqual(await keysOf(c, 'hot/'), hot);
  });
}

scenario('a node can be removed from a full cache without force', { ...LRU, nodes: 4 }, async (t, c) => {
  await flood(c, 2 * LIMIT);
  await t.notThrowsAsync(c.client.admin().removeMember(c.backups[0].address));
});

for (const isSick of [false, true])
  scenario(
    `a rolling restart with a 10 ms round trip${isSick ? ' and a sick node' : ''} retains the use order`,
    { ...LRU, ...ROUND_TRIP_10_MS },
    async (t, c) => {
      const seats = [c.primary, ...c.backups];
      if (isSick) await setAside(c, seats.pop() as Seat, 200);
      const hot = await putKeys(c.client, 'hot/', 20);
      await churn(c, 0.6, 'cache/', () => c.client.getMany(hot));
      await c.roll(null, seats);
      await flood(c, LIMIT / 3, { prefix: 'later/', loops: 2 });
      t.true(evictedKeys(c) > 20);
      t.deepEqual(await keysOf(c, 'hot/'), hot);
    },
  );
