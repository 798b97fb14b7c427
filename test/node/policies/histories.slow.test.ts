/** Tests histories with TTLs, large values, failures, restarts and little memory (Q9 to Q13). */
import { HISTORY_PREFIX } from '../../../src/base/protected-keys.ts';
import type { Client } from '../../../src/client.ts';
import { cacheWith, flood, HOUR_MS, keysOf, MIB } from '../eviction/support.ts';
import { replicaVerdicts, slotOf, stateOf, synced } from '../support/coordination.ts';
import { scenario, THROUGH } from '../support/stored-cluster.ts';
import { countOutcomes, DISTANT, fillQuota, highestUse, savedValues } from './support.ts';

const NEEDS_PURGE = { code: 'KV_OUT_OF_MEMORY', message: /keyval history --purge/ };

async function purge(kv: Client): Promise<void> {
  await kv.deletePrefix(HISTORY_PREFIX);
}

scenario('only values without a TTL are recorded, and absence only before it can end', {}, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('c/', { history: 10 });
  await kv.put('c/k', '1', { ttlMs: HOUR_MS });
  await kv.incr('c/k');
  await kv.delete('c/missing');
  await kv.expire('c/missing', Number.POSITIVE_INFINITY);
  await (await kv.register('c/ephemeral', 'x')).close();
  t.deepEqual(await keysOf(c, HISTORY_PREFIX), []);
  await kv.expire('c/k', Number.POSITIVE_INFINITY);
  await kv.touch('c/k');
  t.deepEqual(await savedValues(kv, 'c/k'), [null]);
  await kv.expire('c/k', 1000);
  await c.sleep(2000);
  await kv.put('c/k', '3');
  t.deepEqual(await savedValues(kv, 'c/k'), [null, '2', null]);
});

scenario('names that cannot have a history are written without a record', {}, async (t, c) => {
  await c.client.admin().setPolicy('c', { history: 10 });
  for (const key of ['c/.keep', 'c\0', 'c{', 'c}', 'c{}x', 'c}{', 'c'.repeat(1025)]) await c.client.put(key, 'v');
  t.deepEqual(await keysOf(c, HISTORY_PREFIX), []);
  await c.client.put('c'.repeat(1024), 'v');
  t.deepEqual(await savedValues(c.client, 'c'.repeat(1024)), [null]);
});

scenario(
  'the longest prefix with a history decides, and a lower number trims the four oldest records per write',
  {},
  async (t, c) => {
    const kv = c.client;
    await kv.admin().setPolicy('c/', { history: 10 });
    await kv.admin().setPolicy('c/inner/', { quotaBytes: MIB });
    for (let value = 0; value < 12; value += 1) await kv.put('c/inner/k', `${value}`);
    t.is((await savedValues(kv, 'c/inner/k')).length, 12);
    await kv.admin().setPolicy('c/inner/', { history: 1 });
    await kv.put('c/inner/k', '12');
    t.deepEqual(await savedValues(kv, 'c/inner/k'), ['3', '4', '5', '6', '7', '8', '9', '10', '11']);
    for (const value of ['13', '14']) await kv.put('c/inner/k', value);
    t.deepEqual(await savedValues(kv, 'c/inner/k'), ['11', '12', '13']);
  },
);

scenario(
  'records are never evicted but expire, and a watch of their keys does not see them',
  cacheWith('lru'),
  async (t, c) => {
    const kv = c.client;
    await kv.admin().setPolicy('c/', { history: 10, historyTtlMs: 60_000 });
    const watch = await synced(c, { prefix: 'c/' });
    await kv.put('c/k', 'v');
    await kv.delete('c/k');
    await flood(c, 4 * MIB);
    t.deepEqual(await savedValues(kv, 'c/k'), [null, 'v']);
    await c.sleep(70_000);
    t.deepEqual(await keysOf(c, HISTORY_PREFIX), []);
    t.is(watch.take().length, 2);
  },
);

scenario('a record shares the array of a large value, and copies one that just fits a block', {}, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('c/', { history: 5 });
  const values = ['a'.repeat(32_730), 'b'.repeat(2 * MIB)];
  for (const value of values) await kv.put('c/k', value);
  const { keys } = stateOf(c.primary);
  const array = keys.largeValue(slotOf(c.primary, 'c/k'));
  await kv.delete('c/k');
  t.deepEqual(await savedValues(kv, 'c/k'), [null, ...values]);
  t.is(keys.largeValue(slotOf(c.primary, (await keysOf(c, HISTORY_PREFIX)).at(-1) as string)), array);
  t.deepEqual(await replicaVerdicts(c), ['same']);
});

scenario(
  'every history is exact after two failovers and a restart of all nodes',
  { ...DISTANT, partitions: 4, stores: THROUGH },
  async (t, c) => {
    await c.client.admin().setPolicy('c/', { history: 5 });
    const { client: kv } = c.sim.addClient({ timeoutMs: 60_000 });
    const keys = Array.from({ length: 50 }, (_, at) => `c/${at}`);
    const incrementAll = (): Promise<unknown> => countOutcomes([...keys, ...keys, ...keys].map((key) => kv.incr(key)));
    for (const victims of [() => [c.primary], () => [c.primary], () => c.seats]) {
      await incrementAll();
      const running = incrementAll();
      await c.sleep(25);
      c.kill(victims());
      await c.start();
      await running;
      await c.until(() => c.map.partitions.every(({ isr }) => isr.length === 3));
    }
    for (const key of keys) {
      const value = Number(await c.client.get(key));
      const previous = (await savedValues(c.client, key)).map(Number).filter((saved) => saved !== value);
      t.deepEqual(
        previous.slice(-5),
        [5, 4, 3, 2, 1].map((back) => value - back),
      );
    }
    t.deepEqual(await replicaVerdicts(c), ['same']);
  },
);

scenario("at a full quota, deletes may use the reserve, and a purge frees the records' memory", {}, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('c/', { quotaBytes: MIB });
  const keys = Array.from({ length: 2000 }, (_, at) => `c/small/${at}`);
  await Promise.all(keys.map((key) => kv.put(key, 'v')));
  await fillQuota(c, 'c/');
  await kv.admin().setPolicy('c/', { history: 1 });
  await t.throwsAsync(kv.put('c/small/0', 'w'), NEEDS_PURGE);
  await kv.lead('c/leader', { value: 'me' }, () => undefined);
  const deleteAll = async (): Promise<void> => {
    for (const key of keys) await kv.delete(key);
  };
  await t.throwsAsync(deleteAll(), NEEDS_PURGE);
  t.true(highestUse(c, 'c/') > 1.099 && highestUse(c, 'c/') <= 1.1, `the use is ${highestUse(c, 'c/')}`);
  t.is((await keysOf(c, 'c/small/')).length + (await keysOf(c, HISTORY_PREFIX)).length, keys.length);
  await purge(kv);
  await deleteAll();
});

scenario(
  'on a full node, deletes may use the reserve, and purges and elections work',
  { memoryBytesMax: 8 * MIB },
  async (t, c) => {
    const kv = c.client;
    let count = 0;
    await t.throwsAsync(async () => {
      for (;;) await kv.put(`c/${count++}`, 'v'.repeat(1000));
    });
    await kv.admin().setPolicy('c/', { history: 1 });
    await kv.lead('c/leader', { value: 'me' }, () => undefined);
    let deleted = 0;
    const deleteAll = async (): Promise<void> => {
      for (; deleted < count; deleted += 1) await kv.delete(`c/${deleted}`);
    };
    await t.throwsAsync(deleteAll(), NEEDS_PURGE);
    t.true(deleted > 100);
    t.is((await keysOf(c, HISTORY_PREFIX)).length, deleted);
    await purge(kv);
    t.true(await kv.delete(`c/${deleted}`));
  },
);

scenario('deletes that fail their condition cannot take a quota above 110 %', DISTANT, async (t, c) => {
  const kv = c.client;
  const keys = Array.from({ length: 45 }, (_, at) => `{c}/${at}`);
  await Promise.all(keys.map((key) => kv.put(key, 'v'.repeat(20_000))));
  await kv.admin().setPolicy('{c}/', { quotaBytes: MIB, history: 3 });
  const deletes = keys.map((key) => ({ delete: key }));
  await t.throwsAsync(kv.atomic([{ check: '{c}/0', revision: 1n }, ...deletes]), NEEDS_PURGE);
  const clients = keys.map(() => c.sim.addClient({ timeoutMs: 20_000 }).client);
  await countOutcomes(clients.map((client, at) => client.delete(keys[at] as string, { ifRevision: 1n })));
  t.true(highestUse(c, '{c}/') <= 1.1, `the use is ${highestUse(c, '{c}/')}`);
  await purge(kv);
  t.is(await kv.deletePrefix('{c}/'), keys.length);
});

scenario(
  'deleting a large prefix that has a history evicts no key of another prefix',
  { ...cacheWith('lru'), ...DISTANT, memoryBytesMax: 32 * MIB },
  async (t, c) => {
    const count = await flood(c, 4 * MIB, { prefix: 'other/' });
    for (let batch = 0; batch < 10; batch += 1)
      await Promise.all(Array.from({ length: 50 }, (_, at) => c.client.put(`{c}/${batch}/${at}`, 'v'.repeat(30_000))));
    await c.client.admin().setPolicy('{c}/', { history: 3 });
    t.is(await c.client.deletePrefix('{c}/'), 500);
    await c.sleep(500);
    t.is((await keysOf(c, 'other/')).length, count);
  },
);

scenario('pipelined changes of a TTL cannot copy a value beyond its quota', DISTANT, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('c/', { quotaBytes: MIB, history: 100 });
  await kv.put('c/k', 'v'.repeat(300_000), { ttlMs: HOUR_MS });
  await countOutcomes(Array.from({ length: 80 }, (_, at) => kv.expire('c/k', at % 2 ? HOUR_MS : Infinity)));
  t.true(highestUse(c, 'c/') <= 1.1, `the use is ${highestUse(c, 'c/')}`);
});

scenario('pipelined puts over values with a TTL cannot copy them beyond the quota', DISTANT, async (t, c) => {
  const kv = c.client;
  const value = 'v'.repeat(30_000);
  await kv.admin().setPolicy('{c}/', { quotaBytes: MIB, history: 10 });
  for (let key = 0; key < 30; key += 1) await kv.put(`{c}/${key}`, value, { ttlMs: HOUR_MS });
  await countOutcomes(Array.from({ length: 150 }, (_, at) => kv.put(`{c}/${Math.floor(at / 5)}`, value)));
  t.true(highestUse(c, '{c}/') <= 1.01, `the use is ${highestUse(c, '{c}/')}`);
});

scenario('removing a TTL and a conditional rollback need no memory for a copy of the value', {}, async (t, c) => {
  const kv = c.client;
  await kv.admin().setPolicy('c/', { quotaBytes: MIB, history: 3 });
  await kv.put('c/large', 'v'.repeat(700_000), { ttlMs: HOUR_MS });
  await kv.expire('c/large', Infinity);
  const good = await kv.put('c/k', 'good');
  const bad = await kv.put('c/k', 'v'.repeat(200_000));
  await t.throwsAsync(kv.rollback('c/k', good, { ifRevision: good }), NEEDS_PURGE);
  await kv.rollback('c/k', good, { ifRevision: bad });
  t.is(await kv.get('c/k'), 'good');
});

scenario(
  'concurrent writes that expect the same revision cannot copy values beyond the quota',
  DISTANT,
  async (t, c) => {
    await c.client.admin().setPolicy('{c}/', { quotaBytes: MIB, history: 10 });
    const keys = Array.from({ length: 30 }, (_, at) => `{c}/${at}`);
    const value = 'v'.repeat(15_000);
    const revisions = await Promise.all(keys.map((key) => c.client.put(key, value)));
    const writes = keys.flatMap((key, at) =>
      [value, ''].map((next) => c.client.put(key, next, { ifRevision: revisions[at] as bigint })),
    );
    await countOutcomes(writes);
    t.true(highestUse(c, '{c}/') <= 1.01, `the use is ${highestUse(c, '{c}/')}`);
  },
);
