/** Tests eviction together with failover, a store, unequal nodes and an old member, on a simulated cluster. */
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { nodeOf } from '../support/coordination.ts';
import { LOCAL_BEHIND, SHARED_THROUGH } from '../support/stored-cluster.ts';
import { cacheScenario, evictedKeys, flood, fullest, HOUR_MS, keysOf, LIMIT, withoutLimits } from './support.ts';

cacheScenario('a primary that crashes during eviction rejoins although the cache is full', {}, async (t, c) => {
  const lock = await c.client.lock('lock');
  await c.client.put('safe', 'x');
  const failed = c.primary;
  const writes = flood(c, 4 * LIMIT);
  while (!nodeOf(failed).context.primaries.some((partition) => partition?.expiring)) await c.sleep(0.1);
  c.kill([failed]);
  await writes;
  let isWhole = false;
  const restarted = c.start([failed]).then(() => {
    isWhole = true;
  });
  for (let round = 0; !isWhole; round += 1) {
    await flood(c, LIMIT / 4, { prefix: `later/${round}/` });
    await c.sleep(50);
  }
  await restarted;
  await c.sleep(500);
  t.true(c.map.partitions.every(({ isr }) => isr.length === 3));
  t.true(fullest(c) > 0.7 && fullest(c) < 0.9, `usage is ${fullest(c)}`);
  t.is(await c.client.get('safe'), 'x');
  t.false(lock.signal.aborted);
});

const STORED = { partitions: 1, stores: [LOCAL_BEHIND, SHARED_THROUGH] };

cacheScenario('evicted keys are also deleted from the durable store', STORED, async (t, c) => {
  await c.client.put('safe/.keep', 'x', { ttlMs: HOUR_MS / 2 });
  const written = await flood(c, 3 * LIMIT);
  await c.stored();
  await c.stored();
  const keys = await keysOf(c);
  t.true(keys.includes('safe/.keep') && keys.length > 50 && keys.length < written / 2);
  t.deepEqual(c.storedKeys(), keys);
  await c.killAndStart();
  const loaded = await keysOf(c);
  t.true(loaded.every((key) => keys.includes(key)) && loaded.length > 0.8 * keys.length);
  await flood(c, 2 * LIMIT, { prefix: 'later/' });
  t.deepEqual(await keysOf(c, 'cache/'), []);
  t.is(await c.client.get('safe/.keep'), 'x');
});

cacheScenario(
  'the primary evicts keys until the data fits on a backup that has a lower memory limit',
  { prepare: withoutLimits },
  async (t, c) => {
    const small = c.seats.find((seat) => nodeOf(seat).context.primaries.every((one) => one === null)) as Seat;
    await c.stop([small]);
    small.memoryBytesMax = LIMIT;
    await flood(c, 2 * LIMIT, { prefix: 'before/' });
    await c.start([small]);
    await flood(c, 5 * LIMIT);
    await c.sleep(500);
    t.true(c.map.partitions.every(({ isr }) => isr.length === 3));
    t.true(fullest(c) > 0.7 && fullest(c) < 0.9, `usage is ${fullest(c)}`);
    const evicted = evictedKeys(c);
    await t.throwsAsync(c.client.put('huge', 'v'.repeat(LIMIT), { ttlMs: HOUR_MS }), { code: 'KV_OUT_OF_MEMORY' });
    await c.sleep(500);
    t.is(evictedKeys(c), evicted);
  },
);
