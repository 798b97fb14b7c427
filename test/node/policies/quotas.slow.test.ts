/** Tests quotas under concurrent writers, failures, restarts and changes of the placement (Q3 to Q8). */
import { partitionOfPrefix } from '../../../src/client/requests/key-span.ts';
import { cacheScenario, cacheWith, evictedKeys, flood, HOUR_MS, keysOf, MIB } from '../eviction/support.ts';
import { beforeSending, nodeOf, rebuild } from '../support/coordination.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';
import { countOutcomes, DISTANT, fillQuota, highestUse, OVER_QUOTA, quotaFacts } from './support.ts';

const UNLIMITED = { memoryBytesMax: 0 };

async function putConcurrently(c: StoredCluster, prefix: string): Promise<Record<string, number>> {
  const clients = [0, 1, 2, 3].map(() => c.sim.addClient({ timeoutMs: 20_000 }).client);
  const value = 'v'.repeat(16_000);
  return await countOutcomes(Array.from({ length: 2000 }, async (_, at) => clients[at % 4]?.put(prefix + at, value)));
}

function pendingBytes(c: StoredCluster): number[] {
  return c.seats.map((seat) => nodeOf(seat).dataPlane.policies.quotas?.pendingBytes[0] ?? Number.NaN);
}

scenario(
  '2,000 concurrent puts to one primary fill a quota without exceeding it, also after a restart from the store',
  { ...DISTANT, partitions: 4, store: LOCAL_THROUGH },
  async (t, c) => {
    await c.client.admin().setPolicy('a/', { quotaBytes: 16 * MIB });
    t.deepEqual(await putConcurrently(c, 'a/first/'), { ok: 1043, KV_OUT_OF_MEMORY: 957 });
    await c.stored();
    await c.killAndStart();
    t.deepEqual(await putConcurrently(c, 'a/second/'), { KV_OUT_OF_MEMORY: 2000 });
    t.true(highestUse(c, 'a/') > 0.999 && highestUse(c, 'a/') <= 1, `the use is ${highestUse(c, 'a/')}`);
    t.deepEqual(pendingBytes(c), [0, 0, 0]);
  },
);

scenario('at a full quota, writes that do not grow it, elections and counters still work', DISTANT, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('{a}/', { quotaBytes: MIB });
  await Promise.all([kv.put('{a}/same', 'abc'), kv.put('{a}/count', '9'), kv.put('{a}/old', 'x'.repeat(500))]);
  await fillQuota(c, '{a}/');
  await kv.incr('{a}/count', 10n ** 15n);
  await kv.register('{a}/member', 'x'.repeat(1000));
  t.true(highestUse(c, '{a}/') > 1);
  await kv.lead('{a}/leader', { value: 'me' }, () => undefined);
  await kv.put('{a}/same', 'xyz');
  await kv.atomic([{ put: '{a}/same', value: '123' }]);
  await kv.atomic([{ delete: '{a}/old' }, { put: '{a}/new', value: 'x'.repeat(500) }]);
  const lock = await kv.lock('{a}/same');
  await lock.put('456');
  await t.throwsAsync(lock.put('4567'), OVER_QUOTA);
  await lock.release({ value: '789' });
  await kv.expire('{a}/same', HOUR_MS);
  await kv.publish('{a}/channel', 'message');
  t.is(await kv.get('{a}/same'), '789');
  const members = Array.from({ length: 5 }, (_, at) => kv.register(`{a}/large/${at}`, 'x'.repeat(30_000)));
  t.deepEqual(await countOutcomes(members), { ok: 3, KV_OUT_OF_MEMORY: 2 });
});

scenario('concurrent transactions that all replace the same key cannot overrun a quota', DISTANT, async (t, c) => {
  const value = 'v'.repeat(20_000);
  await c.client.admin().setPolicy('{a}/', { quotaBytes: MIB });
  await c.client.put('{a}/old/00', value);
  await fillQuota(c, '{a}/');
  const clients = Array.from({ length: 40 }, () => c.sim.addClient({ timeoutMs: 20_000 }).client);
  await Promise.all(clients.map((kv) => kv.delete('{a}/none')));
  await countOutcomes(clients.map((kv, at) => kv.atomic([{ delete: '{a}/old/00' }, { put: `{a}/new/${at}`, value }])));
  t.true(highestUse(c, '{a}/') < 1.12, `the use is ${highestUse(c, '{a}/')}`);
});

scenario('rejected writes neither reorder nor stall the pipelined writes of their key', DISTANT, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('a/', { quotaBytes: MIB });
  await kv.put('a/k', '000');
  await fillQuota(c, 'a/');
  const values = Array.from({ length: 300 }, (_, at) => (at % 3 === 1 ? 'x'.repeat(200) : `${at}`.padStart(3, '0')));
  const calls = values.map((value) => kv.put('a/k', value).catch(() => null));
  const revisions = (await Promise.all(calls)).filter((revision) => revision !== null);
  t.is(revisions.length, 200);
  t.deepEqual(revisions, revisions.toSorted());
  t.is(await kv.get('a/k'), '299');
});

for (const valueBytes of [1000, 200_000])
  scenario(`the retry of a committed put of ${valueBytes} bytes succeeds at a full quota`, {}, async (t, c) => {
    await c.client.admin().setPolicy('a/', { quotaBytes: MIB });
    const sender = c.sim.addClient({ timeoutMs: 60_000 });
    await sender.client.put('other', '');
    const setReplies = (to: 'cut' | 'heal'): void => c.sim.network[to](c.primary.host, sender.process.host);
    const value = 'v'.repeat(valueBytes);
    beforeSending(c, sender, 'PUTK', 1, () => setReplies('cut'));
    const put = sender.client.put('a/k', value);
    while ((await c.client.get('a/k')) === null) await c.sleep(10);
    await c.client.delete('a/k');
    await fillQuota(c, 'a/');
    c.kill([c.primary]);
    await t.notThrowsAsync(put);
    t.is(await c.client.get('a/k'), null);
  });

scenario('a key counts only against the quota of its longest prefix', { partitions: 4 }, async (t, c) => {
  const admin = c.client.admin();
  for (const prefix of ['', 'a/', 'a/cache/']) await admin.setPolicy(prefix, { quotaBytes: MIB });
  for (const key of ['a', 'a/c', 'a/cache/x', 'a/d', 'b']) await c.client.put(key, '12345');
  const uses = (await admin.policies()).map(({ prefix, use }) => [prefix, use?.usedBytes]);
  t.deepEqual(Object.fromEntries(uses), { '': 140, 'a/': 144, 'a/cache/': 78 });
});

scenario('a quota below the use needs force, and so does a removal that overfills another', {}, async (t, c) => {
  const admin = c.client.admin();
  const belowUse = { code: 'KV_OUT_OF_MEMORY', message: /would use 1\.5\d MiB of a quota of 1 MiB.*--force/ };
  await flood(c, 1.5 * MIB, { prefix: 'a/b/' });
  await t.throwsAsync(admin.setPolicy('a/', { quotaBytes: MIB }), belowUse);
  await admin.setPolicy('a/b/', { quotaBytes: 2 * MIB });
  await admin.setPolicy('a/', { quotaBytes: MIB });
  await t.throwsAsync(admin.setPolicy('a/b/', { quotaBytes: MIB }), belowUse);
  await t.throwsAsync(admin.setPolicy('a/b/', { quotaBytes: 'off' }), belowUse);
  const counts = nodeOf(c.primary).context.replicas[0]?.state.keys.usage;
  await admin.setPolicy('a/b/', { quotaBytes: MIB }, { force: true });
  t.is(nodeOf(c.primary).context.replicas[0]?.state.keys.usage, counts);
  await t.throwsAsync(c.client.put('a/b/more', ''), OVER_QUOTA);
  await c.client.put('a/b/0', 'smaller');
});

scenario(
  'setPolicy warns if the quotas exceed 60 % of the smallest limit',
  { memoryBytesMax: 4 * MIB },
  async (t, c) => {
    t.deepEqual(await c.client.admin().setPolicy('a/', { quotaBytes: 2 * MIB }), { warnings: [] });
    const { warnings } = await c.client.admin().setPolicy('b/', { quotaBytes: MIB });
    t.regex(warnings.join(), /total 3 MiB, which is more than 60 % of the --max-memory of n\d:7001 \(4 MiB\)/);
  },
);

cacheScenario('a write that can never fit evicts nothing, and one that can fit waits', UNLIMITED, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('cache/', { quotaBytes: MIB });
  await kv.put('cache/permanent', 'v'.repeat(MIB / 4));
  await kv.put('cache/large', 'v'.repeat(MIB / 4), { ttlMs: 2 * HOUR_MS });
  await flood(c, MIB / 3);
  await t.throwsAsync(kv.put('cache/new', 'v'.repeat(0.8 * MIB)), OVER_QUOTA);
  await t.throwsAsync(kv.put('cache/large', 'v'.repeat(0.8 * MIB)), OVER_QUOTA);
  await c.sleep(500);
  t.is(evictedKeys(c), 0);
  await kv.atomic([{ put: 'cache/new', value: 'v'.repeat(0.3 * MIB) }]);
  await kv.put('cache/upload', 'v'.repeat(0.4 * MIB));
  await c.sleep(500);
  t.true(highestUse(c, 'cache/') <= 1);
  t.deepEqual(pendingBytes(c), [0, 0, 0]);
});

cacheScenario('a mostly unevictable quota leaves half of the rest to its cache', UNLIMITED, async (t, c) => {
  await c.client.admin().setPolicy('cache/', { quotaBytes: 4 * MIB });
  await c.client.put('cache/permanent', 'v'.repeat(3.6 * MIB - 0.6));
  await flood(c, 2 * MIB, { valueBytes: 1000 });
  await c.sleep(500);
  t.true(highestUse(c, 'cache/') > 0.94 && highestUse(c, 'cache/') <= 0.951, `the use is ${highestUse(c, 'cache/')}`);
});

cacheScenario(
  'an idle cluster evicts down to a lowered quota, but no further',
  { ...DISTANT, ...UNLIMITED },
  async (t, c) => {
    await c.client.admin().changeSettings({ primaries: 'spread' });
    await flood(c, 8 * MIB, { valueBytes: 1000, loops: 256 });
    await c.client.admin().setPolicy('cache/', { quotaBytes: MIB }, { force: true });
    await c.sleep(5000);
    t.true(highestUse(c, 'cache/') > 0.8 && highestUse(c, 'cache/') <= 0.9, `the use is ${highestUse(c, 'cache/')}`);
  },
);

scenario(
  'under eviction=lru, a quota retains the keys that are read',
  { ...cacheWith('lru'), ...UNLIMITED },
  async (t, c) => {
    await c.client.admin().setPolicy('cache/', { quotaBytes: MIB });
    await flood(c, MIB / 10, { prefix: 'cache/hot/', valueBytes: 1000 });
    const hot = await keysOf(c, 'cache/hot/');
    for (let round = 0; round < 20; round += 1) {
      await c.client.getMany(hot);
      await c.sleep(50);
      await flood(c, MIB / 5, { prefix: `cache/${round}/`, valueBytes: 1000 });
    }
    t.true((await keysOf(c, 'cache/hot/')).length >= 0.95 * hot.length);
  },
);

scenario(
  'with five nodes and a failover, a flood fails no write and evicts no key of another prefix',
  { ...cacheWith('lru'), ...DISTANT, nodes: 5, partitions: 32, memoryBytesMax: 16 * MIB },
  async (t, c) => {
    await c.client.admin().setPolicy('cache/', { quotaBytes: 4 * MIB });
    const count = await flood(c, MIB, { prefix: 'other/', valueBytes: 1000, loops: 64 });
    await flood(c, 20 * MIB, { prefix: 'cache/1/', loops: 64 });
    c.kill([c.primary]);
    await flood(c, 20 * MIB, { prefix: 'cache/2/', loops: 64 });
    t.is((await keysOf(c, 'other/')).length, count);
    t.true(highestUse(c, 'cache/') < 1.1, `the use is ${highestUse(c, 'cache/')}`);
  },
);

scenario('a rebuilt replica recounts its keys, and enforces the quota after a failover', {}, async (t, c) => {
  await c.client.admin().setPolicy('a/', { quotaBytes: MIB });
  await fillQuota(c, 'a/');
  for (const seat of c.backups) await rebuild(c, seat);
  await c.until(() => c.map.partitions[0]?.isr.length === 3);
  t.is(new Set(quotaFacts(c, 'a/').map(({ usedBytes }) => usedBytes)).size, 1);
  c.kill([c.primary]);
  await t.throwsAsync(c.client.put('a/more', 'x'.repeat(100)), OVER_QUOTA);
});

scenario(
  'replicas that a node takes over from an absent member do not count, but their growth does',
  { nodes: 6, zones: ['a', 'b', 'c'], partitions: 32 },
  async (t, c) => {
    await c.sleep(5000);
    await c.client.admin().setPolicy('a/', { quotaBytes: 2 * MIB });
    await flood(c, 2.8 * MIB, { prefix: 'a/old/', valueBytes: 1000, loops: 64 });
    await c.sleep(500);
    const before = highestUse(c, 'a/');
    const [absent] = c.seats;
    c.kill(absent && [absent]);
    await c.until(() => c.seats.some(({ node }) => node?.context.replicas.every((replica) => replica !== null)));
    await c.sleep(20_000);
    t.true(
      before > 0.7 && highestUse(c, 'a/') < before + 0.05,
      `the use rose from ${before} to ${highestUse(c, 'a/')}`,
    );
    await t.throwsAsync(flood(c, 4 * MIB, { prefix: 'a/new/', valueBytes: 1000, loops: 1 }), OVER_QUOTA);
  },
);

scenario('an upload that fails on its way to the backups no longer counts', {}, async (t, c) => {
  await c.client.admin().setPolicy('a/', { quotaBytes: MIB });
  const primary = c.primary;
  const heal = c.cutOff(c.backups[0]);
  const value = Buffer.alloc(0.6 * MIB - 0.6);
  const put = c.client.put('a/1', value.toString('latin1'));
  await c.until(() => nodeOf(primary).dataPlane.largeWrites.bytes > 0);
  t.is(nodeOf(primary).dataPlane.policies.quotas?.pendingBytes[0], value.length + 67);
  await put;
  heal();
  await t.throwsAsync(c.client.put('a/2', value.toString('latin1')), OVER_QUOTA);
  t.deepEqual(pendingBytes(c), [0, 0, 0]);
});

const UNEQUAL_ZONES = { ...UNLIMITED, nodes: 5, zones: ['a', 'b', 'c'], partitions: 32 };

/** Returns the most bytes that the replicas of any node have under the only quota. */
function highestSum(c: StoredCluster): number {
  const replicasOfNodes = c.seats.map((seat) => nodeOf(seat).context.replicas);
  return Math.max(
    ...replicasOfNodes.map((all) => all.reduce((sum, one) => sum + (one?.state.keys.usage?.used[0] ?? 0), 0)),
  );
}

cacheScenario('a flood neither fails nor overfills the only node of a zone', UNEQUAL_ZONES, async (t, c) => {
  await c.sleep(5000);
  await c.client.admin().setPolicy('cache/', { quotaBytes: 2 * MIB });
  await flood(c, 10 * MIB, { valueBytes: 1000, loops: 64 });
  await c.sleep(500);
  t.true(highestSum(c) > 1.5 * MIB && highestSum(c) < 2 * MIB, `the fullest node has ${highestSum(c)} bytes`);
});

scenario(
  'with unequal zones, one hash tag can use an entire quota whose prefix has none',
  UNEQUAL_ZONES,
  async (t, c) => {
    await c.sleep(5000);
    await c.client.admin().setPolicy('', { quotaBytes: MIB });
    await fillQuota(c, '{a}/');
    t.true(highestSum(c) > 0.999 * MIB && highestSum(c) <= MIB);
  },
);

scenario(
  'a node that the primaries of large tags have overfilled rejects writes instead of delaying them',
  { ...cacheWith('lru'), ...UNLIMITED, nodes: 5, replicas: 2, partitions: 32 },
  async (t, c) => {
    await c.sleep(5000);
    await c.client.admin().changeSettings({ primaries: 'spread' });
    await c.sleep(20_000);
    await c.client.admin().setPolicy('', { quotaBytes: MIB });
    const tagIn = (id: number): string =>
      Array.from({ length: 1000 }, (_, at) => `{${at}}/`).find(
        (tag) => partitionOfPrefix(Buffer.from(tag), 32) === id,
      ) as string;
    const { partitions } = c.map;
    // The node is the primary of `own`, and a backup of two partitions whose primaries do not see each other's.
    const [own, ...tags] = partitions.flatMap(({ primary: node }, own) => {
      const backed = partitions.filter(({ primary, isr }) => primary !== node && isr.includes(node));
      const pairs = backed.flatMap((one) => backed.map((other) => [one, other] as const));
      const pair = pairs.find(([one, other]) => !one.isr.includes(other.primary) && !other.isr.includes(one.primary));
      return pair === undefined ? [] : [[own, ...pair.map((one) => partitions.indexOf(one))].map(tagIn)];
    })[0] as string[];
    for (const prefix of tags) await flood(c, 0.8 * MIB, { prefix });
    await t.throwsAsync(c.client.put(`${own}k`, 'x'), OVER_QUOTA);
  },
);

scenario('repeated races of transactions that replace the same key do not accumulate', DISTANT, async (t, c) => {
  const value = 'v'.repeat(5000);
  await c.client.admin().setPolicy('{a}/', { quotaBytes: MIB });
  await c.client.put('{a}/100/0', value);
  await fillQuota(c, '{a}/filler/');
  for (let round = 100; round < 130; round += 1) {
    const replace = (at: number): Promise<unknown> =>
      c.client.atomic([{ delete: `{a}/${round}/0` }, { put: `{a}/${round + 1}/${at}`, value }]);
    await countOutcomes(Array.from({ length: 10 }, (_, at) => replace(at)));
  }
  t.true(highestUse(c, '{a}/') < 1.11, `the use is ${highestUse(c, '{a}/')}`);
});

cacheScenario('a flood of small writes does not starve a large one', { ...DISTANT, ...UNLIMITED }, async (t, c) => {
  await c.client.admin().setPolicy('{a}/', { quotaBytes: 2 * MIB });
  const flooded = flood(c, 80 * MIB, { prefix: '{a}/small/', loops: 100 });
  await c.sleep(500);
  const { client } = c.sim.addClient({ timeoutMs: 3000 });
  await t.notThrowsAsync(client.atomic([{ put: '{a}/large', value: 'v'.repeat(400_000), ttlMs: HOUR_MS }]));
  await flooded;
});

scenario('a quota evicts while the table of another primary is not counted yet', cacheWith('lru'), async (t, c) => {
  await flood(c, 1.2 * MIB);
  await c.client.admin().setPolicy('cache/', { quotaBytes: 2 * MIB });
  const node = nodeOf(c.primary);
  const { quotas } = node.dataPlane.policies;
  node.context.primaries[0]?.state.keys.usage?.detach();
  quotas?.limits.fill(MIB / 2);
  c.sim.world.schedule(c.primary.process, 0, () => quotas?.evict());
  await c.sleep(1000);
  t.true(evictedKeys(c) > 0);
});

scenario(
  'a delayed write that finally fails leaves no memory set aside',
  { ...cacheWith('lru'), ...DISTANT, ...UNLIMITED },
  async (t, c) => {
    await c.client.admin().setPolicy('{a}/', { quotaBytes: MIB });
    await flood(c, 100_000, { prefix: '{a}/cache/' });
    for (let key = 0; key < 8; key += 1) await c.client.put(`{a}/${key}`, 'v'.repeat(50_000));
    const writes = ['x', 'y'].map((name) => c.client.atomic([{ put: `{a}/${name}`, value: 'v'.repeat(350_000) }]));
    t.deepEqual(await countOutcomes(writes), { ok: 1, KV_OUT_OF_MEMORY: 1 });
    await t.notThrowsAsync(c.client.put('{a}/small', 'v', { timeoutMs: 500 }));
  },
);
