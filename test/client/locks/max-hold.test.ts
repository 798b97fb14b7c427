/** Tests `maxHoldMs` on a simulated cluster. All times are virtual, and the clients' clocks drift. */
import { once } from 'node:events';
import type { Client } from '../../../src/index.ts';
import { setAside } from '../../node/support/conditions.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const LIMIT = { maxHoldMs: 1000 };
const EXCEEDED = { code: 'KV_LOCK_LOST', message: /exceeded maxHoldMs \(1000\)/ };
const quality = { delayMs: 5, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 };
const SETUP = { network: { quality, roomBytes: 2 ** 20, giveUpMs: 2000 } };

const addHolder = (c: StoredCluster): Client => c.sim.addClient({ leaseMs: 4000 }).client;

async function untilAborted({ signal }: { signal: AbortSignal }): Promise<void> {
  await once(signal, 'abort');
  signal.throwIfAborted();
}

scenario('a callback that reaches maxHoldMs can clean up, and releases without a lock-delay', SETUP, async (t, c) => {
  const result = await addHolder(c).lock('a', { ...LIMIT, delayMs: 60_000 }, async (lock) => {
    await c.sleep(800);
    t.false(lock.signal.aborted);
    await t.throwsAsync(untilAborted(lock), EXCEEDED);
    t.is(await c.client.tryLock('a'), null);
    await lock.put('cleaned');
    return 'result';
  });
  t.deepEqual([result, (await c.client.lock('a', { waitMs: 500 })).value], ['result', 'cleaned']);
});

scenario('a stuck holder loses only that lock a lease after maxHoldMs, despite a failover', SETUP, async (t, c) => {
  const kv = addHolder(c);
  const other = await kv.lock('other', { maxHoldMs: 2 ** 32 });
  const causes: string[] = [];
  const call = kv.lock('a', { ...LIMIT, delayMs: 2000 }, async (lock) => {
    lock.on('lost', ({ cause }) => causes.push(cause));
    c.kill([c.primary]);
    await c.sleep(4400);
    t.is(causes.length, 0);
    await c.sleep(1200);
    t.deepEqual(causes, ['max-hold']);
    await t.throwsAsync(c.client.put('a', 'late', { fence: { key: 'a', token: lock.token } }), { code: 'KV_FENCED' });
    t.is(await c.client.tryLock('a'), null);
    await c.client.lock('a', { waitMs: 3000 });
  });
  await t.throwsAsync(call, EXCEEDED);
  t.true(other.held && !other.signal.aborted);
});

scenario('maxHoldMs applies to tryLock, groups, permits and oncePer, also in a namespace', SETUP, async (t, c) => {
  for (const kv of [c.client, c.client.namespace('{app}/')]) {
    await t.throwsAsync(untilAborted((await kv.tryLock('try', LIMIT)) as { signal: AbortSignal }), EXCEEDED);
    await t.throwsAsync(kv.lock(['a', 'b'], { ...LIMIT, leaseMs: 500 }, untilAborted), EXCEEDED);
    await t.throwsAsync(kv.semaphore('gpu', 2).withPermit(LIMIT, untilAborted), EXCEEDED);
    await t.throwsAsync(kv.oncePer('job', { ...LIMIT, periodMs: 1e9 }, untilAborted), EXCEEDED);
    t.true(await kv.oncePer('job', { periodMs: 1e9 }, () => undefined));
    for (const maxHoldMs of [0, -1, Number.NaN, '5' as never])
      await t.throwsAsync(kv.lock('a', { maxHoldMs }), { code: 'KV_USAGE', message: /maxHoldMs/ });
  }
});

scenario("a group's maxHoldMs starts when it has all locks, and the group stays held for cleanup", {}, async (t, c) => {
  const blocker = await c.client.lock('{g}b');
  void c.sleep(6000).then(() => blocker.release());
  const group = await addHolder(c).lock(['{g}a', '{g}b'], LIMIT);
  t.false(group.signal.aborted);
  await c.sleep(1600);
  t.true(group.signal.aborted && group.held);
  await c.sleep(4000);
  t.false(group.held);
  t.truthy(await c.client.tryLock(['{g}a', '{g}b']));
});

scenario("a re-entry's maxHoldMs ends with it, and cannot extend the outer limit", {}, async (t, c) => {
  const kv = addHolder(c);
  const within = await kv.lock('a');
  await kv.lock('a', { within, maxHoldMs: 500 }, () => undefined);
  await c.sleep(6000);
  t.false(within.signal.aborted);
  await t.throwsAsync(kv.lock('a', { within, ...LIMIT }, untilAborted), EXCEEDED);

  const outer = await kv.lock('b', LIMIT);
  await kv.lock('b', { within: outer, maxHoldMs: 500 }, () => undefined);
  const inner = await kv.lock('b', { within: outer, maxHoldMs: 9000 });
  await outer.release();
  await t.throwsAsync(untilAborted(inner), EXCEEDED);
});

scenario('with renew: false, the earlier of the expiry and maxHoldMs ends the lock', {}, async (t, c) => {
  const kv = addHolder(c);
  const losses: string[] = [];
  for (const key of ['extended', 'expiring', 'released']) {
    const lock = await kv.lock(key, { ...LIMIT, renew: false });
    lock.on('lost', ({ cause }) => losses.push(`${key}: ${cause}`));
    if (key === 'extended') lock.extend(60_000);
    if (key === 'released') await lock.release();
  }
  await c.sleep(5600);
  t.deepEqual(losses, ['expiring: lease', 'extended: max-hold']);
});

scenario('close() waits for the cleanup of a callback that has reached maxHoldMs', {}, async (t, c) => {
  const kv = addHolder(c);
  const call = kv.lock('a', LIMIT, (lock) => c.sleep(1500).then(() => lock.put('cleaned')));
  await c.sleep(1200);
  await Promise.all([kv.close(), call]);
  t.is((await c.client.tryLock('a'))?.value, 'cleaned');
});

scenario(
  'maxHoldMs signals in an outage, and the lock is free after the restart',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const kv = addHolder(c);
    const lock = await kv.lock('a', LIMIT);
    await lock.put('stored');
    c.kill();
    await t.throwsAsync(untilAborted(lock), EXCEEDED);
    await c.sleep(300_000);
    t.false(lock.held);
    await c.start();
    t.is((await kv.lock('a', LIMIT)).value, 'stored');
    await t.notThrowsAsync(c.client.lock('a', { waitMs: 6000 }));
  },
);

scenario('a full node passes a lock on after maxHoldMs', { memoryBytesMax: 2 ** 21 }, async (t, c) => {
  const lock = await addHolder(c).lock('a', LIMIT);
  const fill = async (): Promise<void> => {
    for (let index = 0; index < 1000; index += 1) await c.client.put(`k${index}`, 'x'.repeat(20_000));
  };
  await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
  t.true(lock.held);
  await t.notThrowsAsync(c.client.lock('a', { waitMs: 6000 }));
});

scenario('a lock passes on after maxHoldMs while its primary is sick', {}, async (t, c) => {
  const lock = await addHolder(c).lock('a', LIMIT);
  await Promise.all([setAside(c, c.primary, 150), c.client.lock('a', { waitMs: 7000 })]);
  t.throws(() => lock.assertHeld(), EXCEEDED);
});
