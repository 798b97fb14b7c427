/** Tests the admission and the eviction of quotas on a simulated cluster (Q5 to Q8). */
import { nodeStatus } from '../../../src/node/admin/status.ts';
import { cacheScenario, flood, keysOf, MIB } from '../eviction/support.ts';
import { nodeOf } from '../support/coordination.ts';
import { scenario } from '../support/stored-cluster.ts';
import { fillQuota, highestUse, OVER_QUOTA, quotaFacts } from './support.ts';

scenario(
  'a full quota rejects the writes of its prefix only, and the node does not count as full',
  {},
  async (t, c) => {
    const kv = c.client;
    await kv.admin().setPolicy('a/', { quotaBytes: MIB });
    await fillQuota(c, 'a/');
    t.true(highestUse(c, 'a/') > 0.999 && highestUse(c, 'a/') <= 1);
    await t.throwsAsync(kv.put('a/more', 'x'), { code: 'KV_OUT_OF_MEMORY', message: /the 1 MiB of the prefix 'a\/'/ });
    await t.throwsAsync(kv.put('.schedules/a/more', 'x'), OVER_QUOTA);
    await kv.put('b/other', 'x');
    t.like(nodeStatus(nodeOf(c.primary)), { memory: { state: 'ok', rejectedRequests: 0 }, obstacle: null });
    t.like((await kv.admin().policies())[0], { prefix: 'a/', quotaBytes: MIB, use: { rejectedWrites: 5 } });
    await kv.admin().setPolicy('a/', { quotaBytes: 'off' });
    await kv.put('a/more', 'x');
    t.deepEqual(await kv.admin().policies(), []);
    t.true(c.seats.every((seat) => nodeOf(seat).context.replicas.every((replica) => !replica?.state.keys.usage)));
  },
);

cacheScenario('a flood evicts only the keys of its own quota', { memoryBytesMax: 4 * MIB }, async (t, c) => {
  await c.client.admin().setPolicy('cache/', { quotaBytes: MIB });
  const count = await flood(c, MIB / 2, { prefix: 'other/', ttlMs: 600_000 });
  await flood(c, 8 * MIB);
  await c.sleep(500);
  t.is((await keysOf(c, 'other/')).length, count);
  t.true(highestUse(c, 'cache/') > 0.8 && highestUse(c, 'cache/') <= 0.9, `the use is ${highestUse(c, 'cache/')}`);
  const evicted = quotaFacts(c, 'cache/').reduce((sum, { evictedKeys }) => sum + evictedKeys, 0);
  t.is(evicted + (await keysOf(c, 'cache/')).length, Math.ceil((8 * MIB) / 8000));
});
