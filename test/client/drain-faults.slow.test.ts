/** L24: a closing client finishes its writes on an impaired cluster, and gives up soon if they cannot succeed. */
import type { SimClient } from '../../src/testing/cluster/sim-cluster.ts';
import {
  LOCAL_BEHIND,
  type Setup,
  type StoredCluster,
  scenario,
  THROUGH,
  WITNESSED_PAIR,
} from '../node/support/stored-cluster.ts';
import { timed } from './support/outages.ts';

function network(delayMs: number, bytesPerMs = 100_000): Setup {
  return { network: { quality: { delayMs, jitterMs: 0, bytesPerMs, tears: 0 }, roomBytes: 2 ** 20, giveUpMs: 60_000 } };
}

async function connected(c: StoredCluster): Promise<SimClient> {
  const added = c.sim.addClient({ timeoutMs: 30_000, leaseMs: 10_000 });
  await added.client.put('warm', '');
  await c.sleep(1000);
  return added;
}

/** Delays the traffic between `host` and the nodes by a factor. */
function slowDown(c: StoredCluster, host: string, factor: number): void {
  for (const seat of c.seats) {
    c.sim.network.link(host, seat.host).slowness = factor;
    c.sim.network.link(seat.host, host).slowness = factor;
  }
}

const SURVIVABLE: Readonly<Record<string, [Setup, (c: StoredCluster, host: string) => unknown]>> = {
  'the primary is sick': [{}, (c) => slowDown(c, c.primary.host, 1000)],
  'a backup is sick': [{}, (c) => slowDown(c, c.backups[0].host, 1000)],
  'the primary loses power': [{}, (c) => c.sim.crashNode(c.primary, true)],
  'the primary loses power behind a balancer': [{ viaBalancer: true }, (c) => c.sim.crashNode(c.primary, true)],
  'the primary is cut off': [{}, (c) => c.cutOff(c.primary)],
  'the round trip rises to 600 ms': [{}, (c, host) => slowDown(c, host, 1500)],
  'the only link is narrow': [{ nodes: 1, replicas: 1, ...network(5, 10) }, () => undefined],
  'long connections are reset': [network(50), (c, host) => c.seats.map((seat) => c.sim.network.reset(host, seat.host))],
  'a NAT has dropped the connections': [
    {},
    (c, host) => c.sleep(30_000).then(() => c.seats.map((seat) => c.sim.network.forget(host, seat.host))),
  ],
  'the store stalls': [{ store: LOCAL_BEHIND }, (c) => c.suffer('stalled')],
  'the store stalls briefly': [{ stores: THROUGH }, (c) => void c.sleep(1500).then(c.suffer('stalled'))],
};

for (const [name, [setup, impair]] of Object.entries(SURVIVABLE)) {
  scenario(`close() drops no write if ${name}`, { ...network(0.2), ...setup }, async (t, c) => {
    const { client: kv, process } = await connected(c);
    await impair(c, process.host);
    const value = 'x'.repeat(name.includes('narrow') ? 18_000 : 1);
    const calls = timed(c, () => Promise.all([kv.put('a', value), kv.incr('n'), kv.get('n'), kv.incr('n')]));
    await kv.close();
    t.is((await calls).code, 'ok');
    t.is(await c.client.get('n'), '2');
  });
}

const DURING_DRAIN: typeof SURVIVABLE = {
  ...SURVIVABLE,
  'the round trip is 10 ms': [network(5), () => undefined],
  'the primary loses power beside a witness': [
    { ...WITNESSED_PAIR, replicas: 2 },
    (c) => c.sim.crashNode(c.primary, true),
  ],
};

for (const [name, [setup, impair]] of Object.entries(DURING_DRAIN))
  scenario(`drain() lets 20 callbacks finish if ${name}`, { ...network(0.2), ...setup }, async (t, c) => {
    const { client: kv, process } = await connected(c);
    const value = 'x'.repeat(name.includes('narrow') ? 100 : 100_000);
    const [started, impaired] = [new Set<number>(), Promise.withResolvers<void>()];
    const calls = Array.from({ length: 20 }, (_, index) =>
      kv.oncePer(`{jobs}/${index}`, { periodMs: 1e10 }, async (run) => {
        started.add(index);
        await impaired.promise;
        await kv.lock('{jobs}/count', async (lock) => kv.incr('{jobs}/count', 1, { fence: lock }));
        await kv.put(`{jobs}/${index}/result`, value, { fence: run });
      }),
    );
    await c.until(() => started.size === calls.length);
    const drained = kv.drain({ timeoutMs: 120_000 });
    await impair(c, process.host);
    impaired.resolve();
    t.deepEqual(await Promise.all(calls), Array(calls.length).fill(true));
    await drained;
    t.is(await c.client.get('{jobs}/count'), '20');
    t.false(await c.client.oncePer('{jobs}/0', { periodMs: 1e10 }, () => t.fail()));
  });

scenario('drain() ends as soon as its callback has returned during a long outage', network(0.2), async (t, c) => {
  const { client: kv } = await connected(c);
  const call = t.throwsAsync(
    kv.lock('job', ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve))),
    { code: 'KV_LOCK_LOST' },
  );
  await c.sleep(100);
  c.kill();
  const { ms } = await timed(c, () => kv.drain({ timeoutMs: 120_000 }));
  await call;
  t.true(ms > 5000 && ms < 12_000, `${ms} ms`);
});

scenario('drain() lets a callback outlast a restart from the store', { stores: THROUGH }, async (t, c) => {
  const { client: kv } = await connected(c);
  const restarted = Promise.withResolvers<void>();
  const call = kv.cached('report', { ttlMs: 600_000, waitMs: 100_000 }, () => restarted.promise.then(() => 'done'));
  await c.sleep(500);
  const drained = kv.drain({ timeoutMs: 120_000 });
  await c.killAndStart();
  restarted.resolve();
  await drained;
  t.deepEqual([await call, await c.client.get('report')], ['done', 'done']);
});

scenario('close() takes a second if most machines lose power', network(0.2), async (t, c) => {
  const { client: kv } = await connected(c);
  for (const seat of [c.primary, c.backups[0]]) c.sim.crashNode(seat, true);
  const write = t.throwsAsync(kv.put('a', '1'), { code: 'KV_AMBIGUOUS' });
  const { ms } = await timed(c, () => kv.close());
  t.true(ms < 1150, `${ms} ms`);
  await write;
});

scenario('close() on a full node settles each write and frees the locks', { memoryBytesMax: 2 ** 24 }, async (t, c) => {
  const { client: kv } = await connected(c);
  const value = 'x'.repeat(30_000);
  const isFull = Promise.withResolvers<void>();
  const holder = timed(c, () => kv.lock('held', (lock) => isFull.promise.then(() => lock.put(value))));
  for (let count = 0; (await timed(c, () => kv.put(`filler${count}`, value))).code === 'ok';) count += 1;
  const calls = Promise.all([holder, timed(c, () => kv.put('a', value)), timed(c, () => kv.delete('warm'))]);
  isFull.resolve();
  t.true((await timed(c, () => kv.close())).ms < 300);
  t.deepEqual(
    (await calls).map(({ code }) => code),
    ['KV_OUT_OF_MEMORY', 'KV_OUT_OF_MEMORY', 'ok'],
  );
  t.not(await c.client.tryLock('held'), null);
});

for (const stalledMs of [0, 10_000]) {
  scenario(`close() gives up on a store that stalled ${stalledMs} ms ago`, { stores: THROUGH }, async (t, c) => {
    const { client: kv } = await connected(c);
    await kv.lock('held');
    c.suffer('stalled');
    void timed(c, () => c.client.put('first', ''));
    await c.sleep(stalledMs);
    const writes = [kv.put('a', '1'), kv.put('a', '2'), kv.getAndDelete('a'), kv.incr('n'), kv.incr('n')];
    const failures = writes.map((write) => t.throwsAsync(write));
    const { ms } = await timed(c, () => kv.close());
    t.true(ms < (stalledMs === 0 ? 4000 : 500), `${ms} ms`);
    await Promise.all(failures);
    t.not(await c.client.tryLock('held'), null);
  });
}

scenario('close() releases its locks at any moment of a hand-over', network(5), async (t, c) => {
  for (let afterMs = 0; afterMs <= 200; afterMs += 10) {
    const { client: kv } = await connected(c);
    await kv.lock(`job${afterMs}`);
    const moved = c.client.admin().transfer(0, c.backups[0].address);
    await c.sleep(afterMs);
    await Promise.all([kv.close(), moved]);
    t.true((await c.client.tryLock(`job${afterMs}`)) !== null, `${afterMs} ms after the start`);
  }
});

/** Closes a client whose callback needs 2.5 s after `impair`. Returns the callback's result and the order of events. */
async function closeDuringCallback(c: StoredCluster, impair: (host: string) => void): Promise<string[]> {
  const { client: kv, process } = await connected(c);
  const events: string[] = [];
  const job = timed(c, () => kv.lock('job', () => c.sleep(2500).then(() => events.push('finished'))));
  await c.sleep(50);
  const next = c.client.lock('job', () => events.push('next'));
  impair(process.host);
  const [{ code }] = await Promise.all([job, next, kv.close()]);
  return [code, ...events];
}

for (const isReset of [false, true])
  scenario(`close() waits for a callback if it reaches only the primary (reset: ${isReset})`, {}, async (t, c) => {
    const events = await closeDuringCallback(c, (host) => {
      for (const seat of c.backups) c.sim.network.cut(host, seat.host);
      if (isReset) for (const seat of c.backups) c.sim.network.reset(host, seat.host);
    });
    t.deepEqual(events, ['ok', 'finished', 'next']);
  });

scenario('close() does not hand over the lock of a running callback after a brief silence', {}, async (t, c) => {
  const events = await closeDuringCallback(c, (host) => {
    for (const seat of c.seats) c.sim.network.cut(seat.host, host);
    void c.sleep(1200).then(() => c.seats.map((seat) => c.sim.network.heal(seat.host, host)));
  });
  t.deepEqual(events, ['KV_LOCK_LOST', 'finished', 'next']);
});
