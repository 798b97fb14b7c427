/** The largest transactions and messages on a simulated cluster, with stores and failovers. */
import { Attempt } from '../../../src/client/transactions/attempt.ts';
import { replicaVerdicts } from '../../node/support/coordination.ts';
import { EVERY_STORE, scenario } from '../../node/support/stored-cluster.ts';

const KEYS = Array.from({ length: 4096 }, (_, index) => `k${index}`);
const LARGEST = 'x'.repeat(2 ** 20);
const HOUR = 3_600_000;

scenario('4,096 writes with a value of 1 MiB survive a restart of all nodes', { stores: EVERY_STORE }, async (t, c) => {
  const values = KEYS.map((key, index) => (index === 7 ? LARGEST : key.padEnd(160)));
  await c.client.atomic(KEYS.map((put, index) => ({ put, value: values[index] as string })));
  await c.sleep(3000);
  await c.killAndStart();
  const read = await c.client.transaction((tx) => tx.getMany(KEYS));
  t.true(values.every((value, index) => value === read[index]));
});

scenario('conflicting transactions on 4,096 keys each commit once during a failover', {}, async (t, c) => {
  let runs = 0;
  const increment = (): Promise<void> =>
    c.sim.addClient({ timeoutMs: 20_000 }).client.transaction(async (tx) => {
      const values = await tx.getMany(KEYS);
      if (++runs === 4) c.kill([c.primary]);
      for (const [index, key] of KEYS.entries()) tx.put(key, `${Number(values[index]) + 1}`);
    });
  await Promise.all([increment(), increment(), increment()]);
  t.true(runs >= 4);
  t.deepEqual([...new Set(await c.client.transaction((tx) => tx.getMany(KEYS)))], ['3']);
  await c.start();
  t.deepEqual(await replicaVerdicts(c), ['same']);
});

scenario('tx.getEntry reads a value of 1 MiB, and a change of its TTL is a conflict', {}, async (t, c) => {
  const { client } = c.sim.addClient();
  await c.client.put('a', LARGEST, { ttlMs: HOUR });
  const hours: number[] = [];
  await client.transaction(async (tx) => {
    const entry = await tx.getEntry('a');
    if (hours.push(Math.round(Number(entry?.ttlMs) / HOUR)) === 1) await c.client.expire('a', 2 * HOUR);
    tx.put('b', `${entry?.value}`);
  });
  t.deepEqual(hours, [1, 2]);
  t.true((await client.get('b')) === LARGEST);
});

scenario('a message of 1 MiB reaches a subscriber', {}, async (t, c) => {
  const updates = (await c.sim.addClient().client.subscribe({ channel: 'news' }))[Symbol.asyncIterator]();
  for (const value of [LARGEST, 'small']) {
    await c.client.publish('news', value);
    t.like((await updates.next()).value, { value });
  }
});

scenario(
  'a key counts as one of 4,096 reads even if its TTL or large value needs another request',
  {},
  async (t, c) => {
    await c.client.put('k0', LARGEST);
    await c.client.transaction(async (tx) => {
      await tx.getMany(KEYS.slice(1));
      t.true((await tx.getEntry('k0'))?.value === LARGEST);
      t.is(await tx.getEntry('k1'), null);
      tx.put('k1', 'done');
    });
    t.is(await c.client.get('k1'), 'done');
  },
);

scenario('a key that changes before its TTL or large value is read is a conflict', {}, async (t, c) => {
  await c.client.put('a', LARGEST);
  for (const [first, second] of [
    ['readEntries', 'read'],
    ['read', 'readEntries'],
  ] as const) {
    const attempt = new Attempt(c.client.transactionParts(), null);
    await attempt[first](['a']);
    const revision = await c.client.put('a', LARGEST);
    t.like(await t.throwsAsync(attempt[second](['a'])), { code: 'KV_CONFLICT', revision });
    t.is(attempt.failure.changedKey, 'a');
  }
});
