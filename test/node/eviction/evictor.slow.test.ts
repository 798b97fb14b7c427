/** Tests which keys a simulated cluster evicts, and how it treats writers at the limit (C33 to C36). */

import { hashSlot, partitionShift } from '../../../src/base/hash-slot.ts';
import { metricsText } from '../../../src/node/admin/metrics-text.ts';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import { UseOrder } from '../../../src/node/eviction/use-order.ts';
import { nodeOf, stateOf } from '../support/coordination.ts';
import { scenario } from '../support/stored-cluster.ts';
import { cacheScenario, cacheWith, evictedKeys, flood, fullest, HOUR_MS, keysOf, LIMIT, MIB } from './support.ts';

const OUT_OF_MEMORY = { code: 'KV_OUT_OF_MEMORY' };

cacheScenario(
  'under heavy eviction, locks, ephemeral keys, keys without a TTL and keys whose name ends in `/.keep` all survive',
  {},
  async (t, c, eviction) => {
    const kv = c.client;
    await kv.put('safe/plain', 'x');
    await kv.put('safe/counter/.keep', 'x', { ttlMs: HOUR_MS / 10 });
    await kv.put('safe/persisted', 'x', { ttlMs: HOUR_MS / 10 });
    await kv.expire('safe/persisted', Number.POSITIVE_INFINITY);
    await kv.register('safe/ephemeral', 'x');
    const lock = await kv.lock('lock');
    for (let round = 0; round < 10; round += 1) {
      await flood(c, LIMIT, { prefix: `cache/${round}/` });
      await c.sleep(200);
      t.true(fullest(c) > 0.75 && fullest(c) < 0.9, `usage is ${fullest(c)}`);
    }
    t.is((await keysOf(c, 'safe/')).length, 4);
    t.deepEqual(await keysOf(c, 'cache/8/'), []);
    t.false(lock.signal.aborted);
    await lock.release();
    const node = nodeOf(c.primary);
    t.like(nodeStatus(node), { memory: { state: 'ok', eviction, rejectedRequests: 0 }, obstacle: null });
    t.regex(metricsText(node), /^keyval_evicted_keys_total [1-9]/m);
  },
);

scenario(
  'eviction is off by default, and the `eviction` cluster setting turns it on and off at runtime',
  { memoryBytesMax: LIMIT },
  async (t, c) => {
    await t.throwsAsync(flood(c, 2 * LIMIT, { loops: 1 }), OUT_OF_MEMORY);
    t.is(evictedKeys(c), 0);
    await c.client.admin().changeSettings({ eviction: 'ttl' });
    await c.sleep(500);
    await flood(c, 2 * LIMIT);
    await c.client.admin().changeSettings({ eviction: 'none' });
    await c.sleep(500);
    const evicted = evictedKeys(c);
    await t.throwsAsync(flood(c, LIMIT, { prefix: 'more/', loops: 1 }), OUT_OF_MEMORY);
    t.is(evictedKeys(c), evicted);
    await t.throwsAsync(c.client.admin().changeSettings({ eviction: 'lfu' as 'ttl' }), { code: 'KV_BAD_REQUEST' });
  },
);

scenario(
  'eviction=ttl: keys with long TTLs are not evicted while another node has keys with short TTLs',
  cacheWith('ttl'),
  async (t, c) => {
    await c.client.admin().changeSettings({ primaries: 'spread' });
    await c.until(() => new Set(c.map.partitions.map(({ primary }) => primary)).size > 1);
    await c.served();
    const primaryOf = (tag: string): number | undefined =>
      c.map.partitions[hashSlot(Buffer.from(tag), 0, tag.length) >>> partitionShift(4)]?.primary;
    const other = [...'bcdefghijk'].find((tag) => primaryOf(tag) !== primaryOf('a'));
    const long = await flood(c, LIMIT / 3, { prefix: '{a}/', ttlMs: 10 * HOUR_MS });
    await flood(c, 3 * LIMIT, { prefix: `{${other}}/`, loops: 4 });
    t.is((await keysOf(c, '{a}/')).length, long);
  },
);

cacheScenario('a key that changes while its eviction is in flight survives', { partitions: 1 }, async (t, c) => {
  const kv = c.client;
  for (const key of ['rewritten', 'persisted', 'extended', 'untouched']) await kv.put(key, 'x', { ttlMs: HOUR_MS });
  const primary = nodeOf(c.primary).context.primaries[0];
  if (!primary) return t.fail();
  const heal = c.cutOff(c.backups[0]);
  const { next } = primary.log;
  const changes = [
    kv.put('rewritten', 'y', { ttlMs: 60_000 }),
    kv.expire('persisted', Number.POSITIVE_INFINITY),
    kv.expire('extended', 2 * HOUR_MS),
  ];
  await c.until(() => primary.log.next >= next + 3);
  const { keys } = primary.state;
  const victims = keys.uses instanceof UseOrder ? keys.uses.idleFor(0) : keys.victims;
  t.is(primary.expiry.appendEvictions(victims, MIB, 0, primary.logTimeMs()), 4);
  primary.changed();
  heal();
  await Promise.all(changes);
  await c.until(() => primary.applied === primary.log.next);
  t.deepEqual(await keysOf(c), ['extended', 'persisted', 'rewritten']);
  t.is(evictedKeys(c), 1);
});

cacheScenario('a watch reports an evicted key as a delete with the cause `evict`', {}, async (t, c) => {
  await c.client.put('first', 'x', { ttlMs: HOUR_MS / 2 });
  const causes: string[] = [];
  for await (const update of c.client.watch({ key: 'first' })) {
    if (update.type === 'synced') await flood(c, 2 * LIMIT);
    if (update.type === 'changes') causes.push(...update.events.map(({ type, cause }) => `${type} ${cause}`));
    if (causes.at(-1)?.startsWith('delete')) break;
  }
  t.is(causes.at(-1), 'delete evict');
});

cacheScenario(
  'a large write waits for eviction to free memory, but fails without evicting if it can never fit',
  {},
  async (t, c) => {
    await flood(c, 5 * LIMIT, { valueBytes: 600_000, loops: 8 });
    await flood(c, LIMIT, { prefix: 'small/' });
    await c.sleep(500);
    const before = await keysOf(c);
    await t.throwsAsync(c.client.put('huge', 'v'.repeat(LIMIT), { ttlMs: HOUR_MS }), OUT_OF_MEMORY);
    await c.sleep(500);
    t.deepEqual(await keysOf(c), before);
    await c.client.put('big', 'v'.repeat(0.7 * LIMIT), { ttlMs: 2 * HOUR_MS });
    t.is((await c.client.get('big'))?.length, Math.floor(0.7 * LIMIT));
  },
);

cacheScenario('when nothing evictable is left, a write fails without being retried', {}, async (t, c) => {
  await flood(c, LIMIT);
  const fill = async (): Promise<void> => {
    for (let index = 0; ; index += 1) await c.client.put(`plain/${index}`, 'v'.repeat(8000));
  };
  await t.throwsAsync(fill(), { ...OUT_OF_MEMORY, message: /not enough evictable keys are left/ });
  await c.sleep(500);
  t.deepEqual(await keysOf(c, 'cache/'), []);
  const rejected = (): number => c.seats.reduce((sum, seat) => sum + nodeOf(seat).memoryReport.rejectedRequests, 0);
  const before = rejected();
  await t.throwsAsync(c.client.put('more', 'v'.repeat(50_000), { ttlMs: HOUR_MS }), OUT_OF_MEMORY);
  t.is(rejected(), before + 1);
  await (await c.sim.addClient().client.lock('lock')).release();
});

const ROOMY = { partitions: 1, memoryBytesMax: 8 * MIB };

cacheScenario('the cache reuses its memory when the size of the written values changes', ROOMY, async (t, c) => {
  let survivors = 0;
  for (const valueBytes of [6000, 9000, 13_000, 17_000, 22_000]) {
    // One surviving key in every chunk would retain all of them.
    for (let part = 0; part < 40; part += 1) {
      await flood(c, 200_000, { prefix: `cache/${valueBytes}/${part}/`, valueBytes });
      await c.client.put(`safe/${survivors++}`, 's'.repeat(valueBytes));
    }
    await c.sleep(200);
    const { arena } = nodeOf(c.primary).context;
    t.true(fullest(c) > 0.8);
    t.true(arena.reservedBytes - arena.spareBytes < 12 * MIB, `${arena.reservedBytes} bytes are reserved`);
  }
  const safe = Object.entries(await c.content()).filter(([key]) => key.startsWith('safe/'));
  t.is(safe.filter(([, value]) => /^s+$/.test(value as string)).length, survivors);
  t.true(stateOf(c.primary).keys.evictableBytes > 3 * MIB);
});
