import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import type { KeyvalError } from '../../../src/errors.ts';
import { type TestCluster, testCluster } from '../../../src/testing/index.ts';

const DAY_MS = 86_400_000;
const now = Date.UTC(2030, 0, 1);
/** A test that waits for `callbackWaitMs` times out. */
const options = { now, callbackWaitMs: DAY_MS };
const UNREACHABLE = { code: 'KV_UNREACHABLE', message: /cluster\.endOutage\(\)/ };
const CLOSED = { code: 'KV_CLOSED' };

/** Returns how `call` has ended, and when. */
async function outcomeOf(cluster: TestCluster, call: Promise<unknown>): Promise<string> {
  const code = await call.then(
    () => 'ok',
    (error: KeyvalError) => error.code,
  );
  return `${code} at ${cluster.now - now}`;
}

test('requests fail during an outage without time passing, and find their keys intact after it', async (t) => {
  await using cluster = await testCluster(options);
  const kv = await cluster.client();
  const events: string[] = [];
  kv.on('connected', () => events.push('connected')).on('disconnected', () => events.push('disconnected'));
  await kv.put('k', 'old');
  await cluster.endOutage();
  await Promise.all([cluster.startOutage(), cluster.startOutage()]);
  t.deepEqual([kv.connected, ...events], [false, 'disconnected']);
  await sleep(1); // The clock's loop ends, so the next request has to restart it.
  await t.throwsAsync(kv.get('k'), UNREACHABLE);
  await sleep(1);
  await t.throwsAsync(kv.put('k', 'new'), UNREACHABLE);
  await t.throwsAsync(kv.lock('k', { leaseMs: 3000 }), UNREACHABLE);
  t.is(cluster.now, now);
  await cluster.endOutage();
  await cluster.endOutage();
  t.is(cluster.now, now + 2000);
  t.deepEqual([kv.connected, ...events], [true, 'disconnected', 'connected']);
  t.is(await kv.get('k'), 'old');
});

test('during advance, a request retries until its timeout, or until failFast ends it', async (t) => {
  await using cluster = await testCluster(options);
  const [kv, fast] = [await cluster.client(), await cluster.client({ failFast: true })];
  await cluster.advance(DAY_MS);
  await cluster.startOutage();
  const calls = [kv.get('k'), fast.get('k'), kv.put('k', 'v', { timeoutMs: 9000 })].map((call) =>
    outcomeOf(cluster, call),
  );
  await cluster.advance(8000);
  await cluster.endOutage();
  const [slow, failedFast, patient] = await Promise.all(calls);
  t.regex(slow as string, /^KV_UNREACHABLE at 864050\d\d$/);
  t.regex(failedFast as string, /^KV_UNREACHABLE at 86402[5-8]\d\d$/);
  t.is(patient, `ok at ${DAY_MS + 8000}`);
  t.is(await fast.get('k'), 'v');
});

test('a new client fails to connect during an outage, unless it starts offline', async (t) => {
  await using cluster = await testCluster(options);
  await cluster.startOutage();
  t.is(await outcomeOf(cluster, cluster.client({ connectTimeoutMs: 1000 })), 'KV_UNREACHABLE at 1000');
  const kv = await cluster.client({ startOffline: true });
  const mirror = kv.mirror('m/');
  await t.throwsAsync(kv.get('k'), UNREACHABLE);
  await sleep(5);
  t.is(cluster.now, now + 1100);
  await cluster.endOutage();
  t.false((await mirror).stale);
  t.is(await kv.incr('n'), 1n);
});

for (const leaseMs of [10_000, 60_000])
  test(`a lock with a lease of ${leaseMs} ms survives a shorter outage, and is lost in a longer one`, async (t) => {
    await using cluster = await testCluster(options);
    const [a, b] = [await cluster.client(), await cluster.client()];
    const lock = await a.lock('k', { leaseMs });
    const lost = outcomeOf(cluster, once(lock.signal, 'abort'));
    await cluster.startOutage();
    await cluster.advance(leaseMs - 1);
    await cluster.endOutage();
    await lock.put('held');
    t.is(await b.tryLock('k'), null);
    const lostAtMs = cluster.now - now + leaseMs;
    await cluster.startOutage();
    await cluster.advance(DAY_MS);
    t.is(await lost, `ok at ${lostAtMs}`);
    await cluster.endOutage();
    t.is((await b.tryLock('k'))?.value, 'held');
  });

test('an outage that a scheduled run starts fails its request, and costs a lock after one lease', async (t) => {
  await using cluster = await testCluster(options);
  const kv = await cluster.client();
  const lost = outcomeOf(cluster, once((await kv.lock('k')).signal, 'abort'));
  const outcomes: string[] = [];
  const call = kv.schedule('job', { cron: '1 0 * * *', onError: () => undefined }, async () => {
    await cluster.startOutage();
    outcomes.push(await outcomeOf(cluster, kv.get('k')));
  });
  await cluster.advance(3_600_000);
  t.deepEqual([...outcomes, await lost], ['KV_UNREACHABLE at 60000', 'ok at 70000']);
  await Promise.all([t.throwsAsync(call, CLOSED), cluster.close()]);
});

test('cached falls back to its last value for fallbackMs, and a mirror retains its contents', async (t) => {
  await using cluster = await testCluster(options);
  const kv = await cluster.client();
  const read = (value: string): Promise<string> => kv.cached('c', { ttlMs: DAY_MS, fallbackMs: 60_000 }, () => value);
  await kv.put('m/a', '1');
  const mirror = await kv.namespace('m/').mirror('');
  kv.on('warning', () => undefined);
  await read('first');
  await cluster.startOutage();
  t.is(await read('second'), 'first');
  await cluster.advance(1000);
  t.deepEqual([mirror.stale, mirror.get('a')], [true, '1']);
  await t.throwsAsync(mirror.sync(), { code: 'KV_DEADLINE' });
  await cluster.advance(60_000);
  t.is(await read('third'), 'third');
  await cluster.endOutage();
  t.false(mirror.stale);
});

for (const outageMs of [0, 3000, 10_500, 60_000, DAY_MS + 1000])
  test(`long-running calls have resumed when an outage of ${outageMs} ms has ended`, async (t) => {
    await using cluster = await testCluster(options);
    const [kv, other] = [await cluster.client(), await cluster.client()];
    const running: string[] = [];
    const hold = async (name: string, { signal }: { signal: AbortSignal }): Promise<void> => {
      running.push(name);
      await once(signal, 'abort');
      running.splice(running.indexOf(name), 1);
    };
    let [runs, changes] = [0, 0];
    const watch = async (): Promise<void> => {
      for await (const { type } of kv.watch({ prefix: 'w/' })) if (type === 'changes') changes += 1;
    };
    const calls = [
      kv.lead('leader', { value: 'kv' }, (term) => hold('leader', term)),
      kv.distribute('work', ['a', 'b'], hold),
      kv.schedule('job', { everyMs: 1000 }, () => ++runs),
      watch(),
    ].map((call) => t.throwsAsync(call, CLOSED));
    await kv.register('service', 'here');
    await cluster.advance(5000);
    await cluster.startOutage();
    [runs, changes] = [0, 0];
    await cluster.advance(outageMs);
    await sleep(5); // The retries must not move the clock.
    t.deepEqual([cluster.now - now, runs, running.length], [5000 + outageMs, 0, outageMs < 10_000 ? 3 : 0]);
    await cluster.endOutage();
    t.deepEqual(running.toSorted(), ['a', 'b', 'leader']);
    t.true(runs > 0);
    t.is(await other.get('service'), 'here');
    await other.put('w/a', '1');
    await cluster.advance(0);
    t.is(changes, 1);
    await cluster.startOutage();
    await Promise.all([...calls, cluster.close()]);
  });

test('close, drain, crash and disposal end during an outage, and the locks expire', async (t) => {
  await using cluster = await testCluster({ now, callbackWaitMs: 0 });
  const [a, b, c, d] = [await cluster.client(), await cluster.client(), await cluster.client(), await cluster.client()];
  await Promise.all([a.lock('a'), b.lock('b'), c.lock('c'), d.put('d', '')]);
  const registration = await a.register('service', 'here');
  await cluster.startOutage();
  await registration.close();
  let hasSettled = false;
  for (const call of [c.get('k'), c.mirror('m/')]) void call.finally(() => (hasSettled = true));
  await cluster.crash(c);
  await sleep(5);
  t.is(cluster.now, now);
  await Promise.all([a.close(), b.drain()]);
  await cluster.advance(13_000);
  await cluster.endOutage();
  t.false(hasSettled);
  for (const key of ['a', 'b', 'c']) t.not(await d.tryLock(key), null);
  await cluster.startOutage();
  await cluster[Symbol.asyncDispose]();
  await t.throwsAsync(cluster.startOutage(), CLOSED);
  await t.throwsAsync(cluster.endOutage(), CLOSED);
});
