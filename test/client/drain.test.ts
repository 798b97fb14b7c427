/** L24: a closing client lets its callbacks and requests finish before it releases its locks. */
import { once } from 'node:events';
import type { Client } from '../../src/client/client.ts';
import type { Fence } from '../../src/client/input/fence.ts';
import type { Lock } from '../../src/client/locks/lock.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';
import { OUTAGES, timed } from './support/outages.ts';

type Holder = Fence & { readonly signal: AbortSignal };
type Call = (kv: Client, callback: (holder: Holder) => unknown) => Promise<unknown>;

const DELAY = { delayMs: 3000 };
const DAILY = { periodMs: 86_400_000 };
const DELAYED_CALLS: Readonly<Record<string, Call>> = {
  lock: (kv, callback) => kv.lock('lock', DELAY, callback),
  'another lease': (kv, callback) => kv.lock('lease', { ...DELAY, leaseMs: 500 }, callback),
  group: (kv, callback) => kv.lock(['a', 'b'], DELAY, ({ locks }) => callback(locks[0] as Lock)),
  namespace: (kv, callback) => kv.namespace('n/').lock('a', DELAY, (lock) => callback(lock.unscoped)),
  withPermit: (kv, callback) => kv.semaphore('permit', 1).withPermit(DELAY, callback),
  lead: (kv, callback) => kv.lead('lead', { ...DELAY, value: '' }, callback),
  oncePer: (kv, callback) => kv.oncePer('once', { ...DELAY, ...DAILY }, callback),
};
const CALLS: Readonly<Record<string, Call>> = {
  ...DELAYED_CALLS,
  'Web Lock': (kv, callback) => kv.locks.request('web', (lock) => callback(lock as Holder)),
};

const forever = (): Promise<never> => new Promise(() => undefined);

async function connected(c: StoredCluster, leaseMs = 10_000): Promise<Client> {
  const { client } = c.sim.addClient({ leaseMs, timeoutMs: 5000 });
  await client.get('warm');
  return client;
}

scenario('close() signals each kind of callback, and renews its lock until it has finished', {}, async (t, c) => {
  const checks = Object.entries(CALLS).map(async ([name, call]) => {
    const kv = await connected(c, 1000);
    const events: string[] = [];
    void timed(c, () =>
      call(kv, async (holder) => {
        await once(holder.signal, 'abort');
        await c.sleep(2000);
        await kv.touch(holder.key, { fence: holder });
        events.push('finished');
      }),
    );
    await c.sleep(300);
    const next = timed(c, () => call(c.client, () => events.push('next')));
    void kv.close();
    await kv.close(); // The second call signals the jobs too.
    t.true((await next).ms < 2300, name);
    t.deepEqual(events, ['finished', 'next'], name);
  });
  await Promise.all(checks);
});

scenario('a callback that outlasts the timeout of close() loses its lock with its lock-delay', {}, async (t, c) => {
  const kv = await connected(c);
  for (const call of Object.values(DELAYED_CALLS)) void call(kv, forever);
  await c.sleep(300);
  const { ms } = await timed(c, () => kv.close({ timeoutMs: 500 }));
  t.true(ms > 350 && ms <= 500, `${ms} ms`);
  const waits = Object.values(DELAYED_CALLS).map((call) => timed(c, () => call(c.client, () => undefined)));
  for (const next of await Promise.all(waits)) t.true(next.ms > 2900 && next.ms < 3500, `${next.ms} ms`);
});

scenario('a callback that awaits close() waits only for the other callbacks', {}, async (t, c) => {
  const transaction: Call = (kv, callback) => kv.transaction((tx) => callback(tx as never));
  const nested: Call = (kv, callback) => kv.lock('outer', () => kv.flow(() => kv.lock('inner', callback)));
  for (const [name, call] of Object.entries({ ...CALLS, transaction, nested })) {
    const kv = await connected(c);
    const other = kv.lock('other', (lock) => c.sleep(200).then(() => lock.put(name)));
    await c.sleep(100);
    const { ms } = await timed(c, () => call(kv, () => kv.close()));
    t.true(ms < 300, name);
    await t.notThrowsAsync(other);
  }
});

scenario('close() in an inherited context does not hand over the lock of a running callback', {}, async (t, c) => {
  for (const [name, call] of Object.entries(CALLS)) {
    const kv = await connected(c);
    const events: string[] = [];
    let others: Promise<unknown>[] = [];
    await timed(c, () =>
      call(kv, async (holder) => {
        const onClosed = (): unknown => events.push('after');
        others = [kv.close().then(onClosed), kv.close().finally(onClosed), call(c.client, () => undefined)];
        void (async () => await kv.close())();
        await c.sleep(2000);
        await kv.touch(holder.key, { fence: holder });
        events.push('finished');
      }),
    );
    await Promise.all(others);
    t.deepEqual(events, ['finished', 'after', 'after'], name);
  }
});

scenario('a callback can repeatedly await a promise that is chained to close()', {}, async (t, c) => {
  const kv = await connected(c);
  const { ms } = await timed(c, () =>
    kv.lock('a', async () => {
      await kv.close().catch(forever).finally();
      t.is(await kv.close().then(() => 1), 1);
    }),
  );
  t.true(ms < 300);
});

scenario('close() warns of a timeout given as a number, and a later call can shorten it', {}, async (t, c) => {
  const kv = await connected(c);
  const warnings: string[] = [];
  kv.on('warning', ({ message }) => warnings.push(message));
  void kv.lock('a', forever);
  await c.sleep(100);
  for (const given of [143, 'SIGTERM', 30_000, { timeoutMs: 500 }]) void kv.close(given as never);
  t.true((await timed(c, () => kv.close({ timeoutMs: 9000 }))).ms <= 500);
  t.deepEqual(warnings, ['close(30000) ignores its argument; use close({ timeoutMs: 30000 })']);
});

scenario('the error of a leader whose client closes names the call', {}, async (t, c) => {
  const leading = c.client.lead('a', { value: '' }, () => c.client.close());
  await t.throwsAsync(leading, { code: 'KV_CLOSED', message: /closed during lead\(.a.\)/ });
});

scenario('a callback that starts close() can still write and re-enter, but gets no new lock', {}, async (t, c) => {
  const kv = await connected(c);
  await c.client.lock('shared', { mode: 'read' });
  const upgrade = t.throwsAsync((await kv.lock('shared', { mode: 'read' })).convert('exclusive'), {
    code: 'KV_CLOSED',
  });
  await kv.lock(['a', 'b'], async (group) => {
    void kv.close();
    await upgrade;
    await c.sleep(300);
    t.is(group.signal.reason.code, 'KV_CLOSED');
    t.true(group.held);
    await kv.lock(['a', 'b'], { within: group }, ({ locks }) => locks[0]?.put('written'));
    for (const options of [{}, { leaseMs: 500 }]) await t.throwsAsync(kv.lock('c', options), { code: 'KV_CLOSED' });
  });
  await kv.close();
  t.is(await c.client.get('a'), 'written');
});

scenario(
  'a run of oncePer that ignores its signal and finishes during close() uses up its period',
  {},
  async (t, c) => {
    const kv = await connected(c);
    const run = kv.oncePer('job', DAILY, () => c.sleep(500));
    await c.sleep(300);
    await kv.close();
    t.true(await run);
    t.false(await c.client.oncePer('job', DAILY, () => undefined));
  },
);

for (const hasFailover of [false, true]) {
  scenario(`close() lets earlier calls of several requests finish (failover: ${hasFailover})`, {}, async (t, c) => {
    const kv = await connected(c);
    for (const key of ['taken', 'old/1']) await c.client.put(key, '1');
    if (hasFailover) c.kill([c.primary]);
    const calls = Promise.all([
      kv.put('large', 'x'.repeat(200_000)),
      kv.getAndDelete('taken'),
      kv.deletePrefix('old/'),
      kv.transaction((tx) => c.sleep(300).then(() => tx.put('late', '1'))),
    ]);
    await kv.close();
    await calls;
    t.deepEqual(Object.keys(await c.content()).sort(), ['large', 'late']);
  });
}

scenario("close() waits for an adapter's call that has not submitted its request yet", {}, async (t, c) => {
  const kv = await connected(c);
  const write = Promise.resolve(kv.adapterView()).then((view) => view.put('a', '1'));
  await kv.close();
  await t.notThrowsAsync(write);
});

scenario('loops of calls do not delay close(), and end with KV_CLOSED and no write in doubt', {}, async (t, c) => {
  const kv = await connected(c);
  let count = 0;
  const loop = async (): Promise<void> => {
    for (; ; count += 1) await kv.incr('count');
  };
  const loops = [1, 2, 3].map(() => t.throwsAsync(loop, { code: 'KV_CLOSED' }));
  t.true((await timed(c, () => kv.close())).ms < 100);
  await Promise.all(loops);
  t.is(await c.client.get('count'), String(count));
});

scenario('close() rejects invalid options and leaves the client open', { nodes: 1, replicas: 1 }, async (t, c) => {
  for (const options of [{ timeoutMs: -1 }, { timeoutMs: '1' }, { timeout: 1 }])
    await t.throwsAsync(c.client.close(options as never), { code: 'KV_USAGE' });
  const write = c.client.put('a', '1');
  await c.client.close({ timeoutMs: Number.POSITIVE_INFINITY });
  await t.notThrowsAsync(write);
});

for (const [name, start] of Object.entries(OUTAGES)) {
  scenario(`close() does not wait for its timeout if ${name}`, {}, async (t, c) => {
    const added = c.sim.addClient({ timeoutMs: 60_000 });
    await added.client.put('a', '1');
    void added.client.lock('held', forever);
    await c.sleep(50);
    await start(c, added);
    const write = t.throwsAsync(added.client.put('a', '2'));
    const { ms } = await timed(c, () => added.client.close());
    t.true(ms < (/killed|stopped|survives/.test(name) ? 300 : /each other/.test(name) ? 3200 : 1150), `${ms} ms`);
    await write;
  });
}
