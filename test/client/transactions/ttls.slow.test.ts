/** The TTL operations of transactions (C44) with durable stores, failovers, watches and caches. */
import { replicaVerdicts, synced } from '../../node/support/coordination.ts';
import { nearClient } from '../../node/support/readers.ts';
import { EVERY_STORE, scenario, THROUGH } from '../../node/support/stored-cluster.ts';

const HOUR = 3_600_000;

scenario('the TTLs that a transaction sets survive a restart of all nodes', { stores: EVERY_STORE }, async (t, c) => {
  const keys = ['kept', 'extended', 'persisted'];
  for (const key of keys) await c.client.put(key, 'old', { ttlMs: HOUR });
  await c.stored();
  await c.client.atomic([{ put: 'kept', value: 'new', keepTtl: true }]);
  await c.client.atomic([
    { expire: 'extended', ttlMs: 5 * HOUR },
    { expire: 'persisted', ttlMs: Number.POSITIVE_INFINITY },
  ]);
  if (c.map.store?.mode === 'behind') await c.sleep(3000);
  await c.killAndStart();
  const entries = await Promise.all(keys.map((key) => c.client.getEntry(key)));
  const found = entries.map((entry) => `${entry?.value} ${entry?.ttlMs && Math.round(entry.ttlMs / HOUR)}`);
  t.deepEqual(found, ['new 1', 'old 5', 'old null']);
});

scenario(
  'in through mode, a new TTL is neither acknowledged nor read before it is stored',
  { stores: THROUGH },
  async (t, c) => {
    const reader = c.sim.addClient({ timeoutMs: 20_000 }).client;
    await reader.put('a', '1');
    const resume = c.suffer('stalled');
    const write = c.client.atomic([{ expire: 'a', ttlMs: HOUR }]);
    t.true(await c.waits(write));
    const read = reader.transaction((tx) => tx.getEntry('a'));
    t.true(await c.waits(read));
    resume();
    await write;
    t.truthy((await read)?.ttlMs);
  },
);

scenario('a TTL that was read before a failover still passes its check on every replica', {}, async (t, c) => {
  await c.client.put('a', '1', { ttlMs: HOUR });
  let runs = 0;
  await c.client.transaction(async (tx) => {
    await tx.getEntry('a');
    const { primary } = c;
    if (++runs === 1) c.kill([primary]);
    await c.until(() => c.primary !== primary);
    await c.start();
    tx.put('a', '2', { keepTtl: true });
  });
  t.is(runs, 1);
  t.deepEqual(await replicaVerdicts(c), ['same']);
});

scenario('a new TTL reaches cached copies, and a watch reports only the expiry that follows', {}, async (t, c) => {
  const { client } = await nearClient(c);
  await c.client.put('a', '1');
  const watch = await synced(c, { key: 'a' });
  await c.client.atomic([{ expire: 'a', ttlMs: 500 }]);
  await c.sleep(20);
  t.truthy((await client.getEntry('a'))?.ttlMs);
  t.deepEqual(watch.take(), []);
  await c.sleep(2000);
  t.is(watch.take().length, 1);
  t.is(await client.get('a'), null);
});
