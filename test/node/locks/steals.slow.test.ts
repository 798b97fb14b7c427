/** C30: the steal flag of a lock request, on a simulated cluster. */
import type { Client } from '../../../src/client/client.ts';
import type { ClientCore } from '../../../src/client/client-core.ts';
import type { Lock, LockOptions } from '../../../src/index.ts';
import { LOCK_STEALS } from '../../../src/protocol/write.ts';
import { handOver, rebuild, replicaVerdicts, synced } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

function steal(client: Client, options: LockOptions = {}): Promise<Lock> {
  return (client.namespaceHost.core as ClientCore<string>).lock('k', options, { flags: LOCK_STEALS });
}

function newClient(c: StoredCluster, name = 'client'): Client {
  return c.sim.addClient({ name, timeoutMs: 20_000 }).client;
}

async function holderTokens({ client }: StoredCluster): Promise<bigint[]> {
  return (await client.admin().lock('k')).lock?.holders.map(({ token }) => token) ?? [];
}

/** Queues requests in the given modes, and returns a promise of the order in which they are granted. */
async function queue(c: StoredCluster, ...modes: ('read' | 'exclusive')[]): Promise<{ order: Promise<number[]> }> {
  const order: number[] = [];
  const waiters: Promise<unknown>[] = [];
  for (const [index, mode] of modes.entries()) {
    waiters.push(newClient(c).lock('k', { mode }, () => order.push(index)));
    await c.sleep(100);
  }
  return { order: Promise.all(waiters).then(() => order) };
}

scenario('taking a shared lock by force (`steal`) notifies all 70 sessions that held it', {}, async (t, c) => {
  const readers = await Promise.all(Array.from({ length: 70 }, () => newClient(c).lock('k', { mode: 'read' })));
  const causes: string[] = [];
  for (const reader of readers) reader.on('lost', ({ cause }) => causes.push(cause));
  const thief = await steal(newClient(c, 'thief'));
  await c.sleep(100);
  t.deepEqual(causes, Array(70).fill('broken'));
  t.true(readers.every(({ token }) => token < thief.token));
  t.deepEqual(await holderTokens(c), [thief.token]);
  t.like((await c.client.admin().lock('k')).losses[0], { cause: 'broken', by: 'thief' });
});

scenario('waiters stay queued in order when another client takes the lock by force', {}, async (t, c) => {
  await c.client.lock('k');
  const { order } = await queue(c, 'read', 'exclusive', 'read', 'exclusive');
  const thief = await steal(newClient(c));
  t.true(await c.waits(order));
  t.like((await c.client.admin().lock('k')).lock, { holderCount: 1, waiterCount: 4 });
  await thief.release();
  t.deepEqual(await order, [0, 1, 2, 3]);
});

scenario(
  "taking a lock by force makes a reader's pending upgrade to exclusive mode fail with KV_LOCK_BUSY",
  {},
  async (t, c) => {
    const [reader, converter, placeholder] = [
      await newClient(c).lock('k', { mode: 'read' }),
      await newClient(c).lock('k', { mode: 'read' }),
      await newClient(c).lock('k', { mode: 'null' }),
    ];
    const conversion = converter.convert('exclusive').catch(({ code }) => code);
    t.true(await c.waits(conversion));
    const fromNull = placeholder.convert('read');
    t.true(await c.waits(fromNull));
    const thief = await steal(newClient(c));
    t.is(await conversion, 'KV_LOCK_BUSY'); // The node ends the wait as it does when an operator breaks the lock.
    t.true(await c.waits(fromNull));
    t.deepEqual([reader.held, converter.held, placeholder.held], [false, false, true]);
    await thief.release();
    await fromNull;
    t.deepEqual(await holderTokens(c), [placeholder.token]);
  },
);

for (const how of ['broken', 'stolen']) {
  scenario(
    `a reader that waits to upgrade to exclusive mode gets a 'lost' event when its lock is ${how}`,
    {},
    async (t, c) => {
      await c.client.lock('k', { mode: 'read' });
      const lock = await newClient(c).lock('k', { mode: 'read' });
      const lost = new Promise((resolve) => lock.on('lost', resolve));
      const conversion = t.throwsAsync(lock.convert('exclusive'), { code: 'KV_LOCK_BUSY' });
      t.true(await c.waits(conversion));
      await (how === 'stolen' ? steal(newClient(c)) : c.client.admin().breakLock('k', { token: lock.token }));
      await conversion;
      t.like(await lost, { cause: 'broken' });
      await t.throwsAsync(lock.convert('exclusive'), { code: 'KV_LOCK_LOST' });
    },
  );
}

scenario(
  "a client that steals a lock during an expired holder's `delayMs` still holds it when that delay ends",
  {},
  async (t, c) => {
    await newClient(c).lock('k', { delayMs: 3000, renew: false, leaseMs: 200 });
    await c.sleep(500);
    const { order } = await queue(c, 'exclusive');
    const thief = await steal(newClient(c));
    t.like((await c.client.admin().lock('k')).losses[0], { cause: 'delay-ended' });
    await c.sleep(5000);
    t.deepEqual(await holderTokens(c), [thief.token]);
    await thief.release();
    t.deepEqual(await order, [0]);
  },
);

scenario(
  'a stolen lock is free as soon as it is released, even if the previous holder had set `delayMs`',
  {},
  async (t, c) => {
    await newClient(c).lock('k', { delayMs: 3000 });
    await (await steal(c.client)).release({ confirm: true });
    t.deepEqual(await holderTokens(c), []);
  },
);

scenario(
  "taking a lock by force deletes the previous holder's ephemeral key before the new holder can read it",
  {},
  async (t, c) => {
    const holder = await newClient(c).lock('k');
    await holder.put('mine', { ephemeral: true });
    const watch = await synced(c, { key: 'k' });
    const thief = await steal(newClient(c));
    t.is(thief.value, null);
    await t.throwsAsync(c.client.put('k', 'late', { fence: { key: 'k', token: holder.token } }), { code: 'KV_FENCED' });
    await thief.put('stolen', { ephemeral: true });
    t.deepEqual(await watch.through('write k=stolen'), ['release k', 'write k=stolen']);
  },
);

scenario('taking a semaphore by force revokes the permits of all its holders', {}, async (t, c) => {
  const semaphore = c.client.semaphore('k', 2);
  const permits = [await semaphore.acquire(), await semaphore.acquire()];
  const waiter = semaphore.acquire({ permits: 2 });
  await c.sleep(100);
  const thief = await steal(newClient(c));
  t.true(await c.waits(waiter));
  t.false(permits.some(({ held }) => held));
  await thief.release();
  t.is((await waiter).slots.length, 2);
});

scenario(
  'retrying a forced acquisition does not take the lock back from a client that took it later',
  {},
  async (t, c) => {
    const slow = c.sim.addClient({ timeoutMs: 20_000 });
    await slow.client.put('attach', '');
    await c.client.lock('k');
    const { primary } = c;
    c.sim.network.cut(primary.host, slow.process.host);
    const first = steal(slow.client, { fetch: false });
    await c.sleep(50);
    const [firstToken] = await holderTokens(c);
    const later = await steal(newClient(c));
    c.kill([primary]);
    const retried = await first;
    await c.sleep(500);
    t.deepEqual([retried.token, retried.held, later.held], [firstToken, false, true]);
    t.deepEqual(await holderTokens(c), [later.token]);
  },
);

scenario(
  'a Web Locks request fails with AbortError if its lock is stolen before the grant reaches the client',
  {},
  async (t, c) => {
    const slow = c.sim.addClient({ timeoutMs: 20_000 });
    const scope = '{s}';
    const holder = await c.client.lock(`${scope}/a`);
    const request = slow.client
      .lockManager(scope)
      .request('a', () => 'ran')
      .catch(({ name }) => name);
    await c.sleep(100);
    const { primary } = c;
    c.sim.network.cut(primary.host, slow.process.host);
    await holder.release({ confirm: true });
    await c.client.lockManager(scope).request('a', { steal: true }, async () => {
      c.kill([primary]);
      t.is(await request, 'AbortError');
    });
  },
);

scenario(
  'aborting a forced acquisition at any moment never leaves the lock with the aborted client',
  {},
  async (t, c) => {
    const [thief, waiter] = [newClient(c), newClient(c)];
    const outcomes = new Set<string>();
    for (let step = 0; step < 20; step += 1) {
      const holder = await c.client.lock('k');
      const next = waiter.lock('k');
      await c.sleep(50);
      const controller = new AbortController();
      // A client that is still connecting has not sent its request.
      const stealing = steal(step === 0 ? newClient(c) : thief, { signal: controller.signal }).then(
        (lock) => lock.release().then(() => 'granted'),
        ({ code }) => code,
      );
      if (step > 0) await c.sleep(step * 0.15);
      controller.abort();
      const outcome = await stealing;
      await c.sleep(50);
      outcomes.add(`${outcome}, ${holder.held ? 'not stolen' : 'stolen'}`);
      await holder[Symbol.asyncDispose]();
      t.deepEqual([(await next).token], await holderTokens(c));
      await (await next).release();
    }
    t.deepEqual([...outcomes].sort(), ['KV_ABORTED, not stolen', 'KV_ABORTED, stolen', 'granted, stolen']);
  },
);

scenario(
  'a replica that is rebuilt from a snapshot has the holder and waiters of a lock that was taken by force',
  {},
  async (t, c) => {
    const holder = await c.client.lock('k');
    const { order } = await queue(c, 'exclusive', 'read', 'exclusive');
    const first = await steal(newClient(c));
    const [rebuilt] = c.backups;
    await rebuild(c, rebuilt);
    await handOver(c, rebuilt);
    t.deepEqual(await holderTokens(c), [first.token]);
    const second = await steal(newClient(c));
    t.deepEqual(await replicaVerdicts(c), ['same']);
    t.true(await c.waits(order));
    t.deepEqual([holder.held, first.held], [false, false]);
    await second.release();
    t.deepEqual(await order, [0, 1, 2]);
  },
);
