/** Tests quotas with their own `eviction` on a simulated cluster whose `eviction` is `none` (Q8). */
import type { UseOrder } from '../../../src/node/eviction/use-order.ts';
import { cacheWith, flood, HOUR_MS, keysOf, MIB } from '../eviction/support.ts';
import { nodeOf } from '../support/coordination.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';
import { DISTANT, highestUse, OVER_QUOTA, quotaFacts } from './support.ts';

const CACHE = { quotaBytes: MIB, eviction: 'lru' } as const;

/** Returns the names of the keys in the use orders of all nodes. */
function trackedKeys(c: StoredCluster): string[] {
  const names = new Set<string>();
  for (const replica of c.seats.flatMap((seat) => nodeOf(seat).context.replicas)) {
    const keys = replica?.state.keys;
    if (!keys?.uses) continue;
    const order = (keys.uses as UseOrder).idleFor(0);
    for (let slot = order.take(); slot >= 0; slot = order.take())
      names.add(
        Buffer.from(keys.keyChunk(slot)).toString(
          'utf8',
          keys.keyOffset(slot),
          keys.keyOffset(slot) + keys.keyLength(slot),
        ),
      );
    order.restore();
  }
  return [...names].sort();
}

for (const [prefix, nodes] of [
  ['{cache}/', 3],
  ['cache/', 5],
] as const)
  scenario(
    `a flood of ${prefix} on ${nodes} nodes gets no memory error and costs a nearly full quota no key, through a failover and a restart`,
    { ...DISTANT, nodes, partitions: 8, store: LOCAL_THROUGH, memoryBytesMax: 8 * MIB },
    async (t, c) => {
      await c.client.admin().setPolicy(prefix, CACHE);
      await c.client.admin().setPolicy('{shop}/', { quotaBytes: MIB });
      await flood(c, 0.935 * MIB, { prefix: '{shop}/', valueBytes: 4000 });
      await flood(c, 20_000, { prefix: 'free/', valueBytes: 1000 });
      const others = await keysOf(c);
      t.true(highestUse(c, '{shop}/') >= 0.95);
      let written = await flood(c, 3 * MIB, { prefix: `${prefix}a` });
      const { primary } = await c.client.locate(`${prefix}b0`);
      const victims = c.seats.filter(({ address }) => address === primary);
      const [duringFailover] = await Promise.all([
        flood(c, 3 * MIB, { prefix: `${prefix}b` }),
        c.sleep(100).then(() => c.kill(victims)),
      ]);
      const [duringCatchUp] = await Promise.all([flood(c, 3 * MIB, { prefix: `${prefix}c` }), c.start()]);
      await c.killAndStart();
      written += duringFailover + duringCatchUp + (await flood(c, 3 * MIB, { prefix: `${prefix}d` }));
      await c.sleep(500);
      t.deepEqual(
        (await keysOf(c)).filter((key) => !key.startsWith(prefix)),
        others,
      );
      // Only primaries evict, so a node with other partitions than theirs can hold somewhat more.
      t.true(highestUse(c, prefix) > 0.7 && highestUse(c, prefix) <= (nodes === 3 ? 1 : 1.4));
      t.log({ written, others: others.length, cache: highestUse(c, prefix), shop: highestUse(c, '{shop}/') });
    },
  );

for (const [cluster, setup] of [
  ['none', {}],
  ['ttl', cacheWith('ttl')],
] as const)
  scenario(
    `with the cluster's eviction=${cluster}, a quota with lru retains the keys that are read`,
    { ...setup, memoryBytesMax: 0 },
    async (t, c) => {
      await c.client.admin().setPolicy('cache/', CACHE);
      const hot = ['cache/hot0', 'cache/hot1', 'cache/hot2', 'cache/hot3'];
      for (const key of hot) await c.client.put(key, 'v', { ttlMs: HOUR_MS / 2 });
      for (let round = 0; round < 30; round += 1) {
        await flood(c, MIB / 10, { prefix: `cache/${round}/` });
        await c.sleep(100);
        await Promise.all(hot.map((key, at) => c.client.get(key, at < 2 ? {} : { reads: 'stale' })));
      }
      t.deepEqual(await keysOf(c, 'cache/hot'), hot);
      t.deepEqual(await keysOf(c, 'cache/0/'), []);
    },
  );

scenario(
  "with the cluster's eviction=lru, a quota with ttl evicts the keys closest to expiry",
  { ...cacheWith('lru'), memoryBytesMax: 0 },
  async (t, c) => {
    await c.client.admin().setPolicy('cache/', { quotaBytes: MIB, eviction: 'ttl' });
    const count = await flood(c, MIB / 20, { prefix: 'cache/long', ttlMs: 2 * HOUR_MS });
    await c.sleep(100);
    await flood(c, 2 * MIB);
    t.is((await keysOf(c, 'cache/long')).length, count);
    t.like(quotaFacts(c, 'cache/')[0], { eviction: 'ttl' });
  },
);

scenario('a nested quota does not inherit eviction, and only the keys of the cache are tracked', {}, async (t, c) => {
  const admin = c.client.admin();
  const put = (suffix: string) =>
    Promise.all(
      ['cache/', 'cache/holds/', 'other/'].map((prefix) => c.client.put(prefix + suffix, 'v', { ttlMs: HOUR_MS })),
    );
  await put('old');
  await admin.setPolicy('cache/holds/', { quotaBytes: MIB });
  await admin.setPolicy('cache/', CACHE);
  await put('new');
  await c.client.get('other/old');
  await c.sleep(500);
  t.deepEqual(trackedKeys(c), ['cache/new', 'cache/old']);
  await t.throwsAsync(flood(c, 2 * MIB, { prefix: 'cache/holds/', loops: 1 }), OVER_QUOTA);
  await flood(c, 2 * MIB);
  t.true(highestUse(c, 'cache/holds/') > 0.99);
  t.like(await admin.policies(), [{ use: { eviction: 'lru' } }, { use: { eviction: undefined, evictedKeys: 0 } }]);
  await admin.setPolicy('cache/', { eviction: 'inherit' });
  await t.throwsAsync(flood(c, MIB, { prefix: 'cache/more', loops: 1 }), OVER_QUOTA);
  t.true(c.seats.every((seat) => nodeOf(seat).context.replicas.every((replica) => !replica?.state.keys.uses)));
});

scenario('a full node evicts no key for a writer outside the cache', { memoryBytesMax: 2 * MIB }, async (t, c) => {
  await c.client.admin().setPolicy('cache/', CACHE);
  const count = await flood(c, MIB / 2);
  await t.throwsAsync(flood(c, 4 * MIB, { prefix: 'other/', loops: 1 }), { code: 'KV_OUT_OF_MEMORY' });
  t.is((await keysOf(c, 'cache/')).length, count);
});
