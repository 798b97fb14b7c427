// S11: with --store-mode through, locks and reads of unchanged keys go on while the store is unavailable.
import type { Client } from '../../../src/client/client.ts';
import { SHARED_THROUGH, type StoredCluster, scenario, THROUGH } from '../support/stored-cluster.ts';

const STALLED = { code: 'KV_NO_QUORUM', message: /--store-mode through/ };
/** A request that waits for this deadline fails the test. */
const NO_DEADLINE = { timeoutMs: 100_000_000 };

/** Leaves `key` changed in memory and not in the store, which stays down. */
async function changeDuringOutage(c: StoredCluster, key: string): Promise<() => void> {
  await c.client.put(key, 'stored');
  const mend = c.suffer('down');
  await Promise.allSettled([c.client.put(key, 'unstored', { timeoutMs: 5000 })]);
  return mend;
}

scenario(
  'S11: during a store outage, unchanged keys can still be read and locked, even after many other keys have expired and the primary has failed over',
  { stores: THROUGH, memoryBytesMax: 2 ** 22 },
  async (t, c) => {
    const { client } = c;
    const names = Array.from({ length: 100 }, (_, index) => `${index}`.padEnd(2000, '.'));
    await client.put('quiet', '1');
    await Promise.all(names.map((name) => client.put(name, '1', { ttlMs: 3000 })));
    await c.stored();
    const mend = c.suffer('down');
    await c.sleep(10_000);
    const check = async (): Promise<void> => {
      t.is(await client.get('quiet'), '1');
      t.is(await client.get('never written'), null);
      t.is(await client.lock('quiet', ({ value }) => value), '1');
      t.is(await client.lock('never written', ({ value }) => value), null);
      await t.throwsAsync(client.get(names[7] as string, { timeoutMs: 500 }), STALLED);
    };
    await check();
    c.kill([c.primary]);
    await c.sleep(3000);
    await check();
    mend();
    await c.start();
    await c.stored();
    t.deepEqual(c.storedKeys(), ['quiet']);
  },
);

scenario(
  'S11: when a store outage keeps a write to a key from being persisted, the key can still be locked, but the holder cannot read its value',
  { stores: THROUGH },
  async (t, c) => {
    const mend = await changeDuringOutage(c, 'a');
    const other: Client = c.sim.addClient().client;
    const lock = await c.client.lock('a', { mode: 'read', ...NO_DEADLINE });
    t.throws(() => lock.value, STALLED);
    t.throws(() => lock.revision, STALLED);
    await lock.convert('exclusive', NO_DEADLINE);
    t.throws(() => lock.value, STALLED);
    await c.sleep(30_000);
    t.true(lock.held);
    t.is(await other.tryLock('a'), null);
    const waiting = other.lock('a');
    t.true(await c.waits(waiting));
    await lock.release({ confirm: true });
    const next = await waiting;
    t.true(next.token > lock.token);
    mend();
    await c.stored();
    t.is(await next.get(), 'unstored');
  },
);

scenario(
  'S11: when a write to a key is stuck because the durable store hangs, `lock()` on that key succeeds, but `lock.value` throws',
  { store: SHARED_THROUGH, nodes: 1 },
  async (t, c) => {
    c.suffer('stalled');
    t.true(await c.waits(c.client.put('a', '1').catch(() => undefined)));
    const lock = await c.client.lock('a', { timeoutMs: 1000 });
    t.true(lock.held);
    t.throws(() => lock.value, { code: 'KV_DEADLINE' });
  },
);

scenario(
  'S11: when a call that writes a value and releases a lock fails because the durable store is down, the client still holds the lock',
  { store: SHARED_THROUGH, nodes: 1 },
  async (t, c) => {
    const mend = await changeDuringOutage(c, 'unrelated');
    const { client } = c.sim.addClient({ timeoutMs: 2000, leaseMs: 8000 });
    const lock = await client.lock('a');
    await t.throwsAsync(lock.release({ value: '1' }), STALLED);
    t.true(lock.held);
    await lock.release({ confirm: true });
    t.not(await c.client.tryLock('a'), null);
    mend();
    await c.stored();
    t.is(await client.get('a'), null);
  },
);
