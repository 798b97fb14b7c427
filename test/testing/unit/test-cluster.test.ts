import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import type { KeyvalError } from '../../../src/errors.ts';
import { simulate, type TestCluster, testCluster } from '../../../src/testing/index.ts';

const DAY_MS = 86_400_000;
const now = Date.UTC(2030, 0, 1);

/** Returns how `call` has ended, and when. */
function outcomeOf(cluster: TestCluster, call: Promise<unknown>): Promise<string> {
  return call
    .then(
      () => 'ok',
      ({ code }: KeyvalError) => code,
    )
    .then((code) => `${code} at ${cluster.now - now}`);
}

test('a key expires exactly at its TTL, whatever real time and other clusters do', async (t) => {
  await using cluster = await testCluster({ now: new Date(now) });
  await using other = await testCluster({ now });
  const kv = await cluster.client<{ n: number }>({ codec: 'json' });
  for (const ttlMs of [1, 600_000, DAY_MS]) {
    await kv.put('k', { n: 1 }, { ttlMs });
    await Promise.all([cluster.advance(ttlMs - 1), other.advance(2 * DAY_MS), sleep(5)]);
    t.is((await kv.get('k'))?.n, 1);
    t.is(await (await other.client()).get('k'), null);
    await cluster.advance(1);
    t.is(await kv.get('k'), null);
  }
  t.is(cluster.now, now + 600_001 + DAY_MS);
});

test('locks, waiters, registrations and connections survive ten years', async (t) => {
  await using cluster = await testCluster({ now });
  const [a, b] = [await cluster.client({ failFast: true }), await cluster.client()];
  const events: unknown[] = [];
  for (const kv of [a, b]) kv.on('status', (event) => events.push(event));
  const locks = [await a.lock('long'), await a.lock('short', { leaseMs: 100 })];
  await a.register('service', 'here');
  const waiter = outcomeOf(cluster, b.lock('long', { waitMs: Number.POSITIVE_INFINITY }));
  for (let year = 0; year < 10; year += 1) await cluster.advance(365 * DAY_MS);
  t.is(await b.get('service'), 'here');
  t.is(await b.tryLock('short'), null);
  for (const lock of locks) {
    await lock.put('fenced');
    await lock.release();
  }
  t.is(await waiter, `ok at ${3650 * DAY_MS}`);
  t.deepEqual(events, []);
});

test('a watch reports expiries at their time, and is not reset while its reader is busy', async (t) => {
  await using cluster = await testCluster({ now });
  const kv = await cluster.client();
  const seen: string[] = [];
  let busy: Promise<void> | undefined;
  const watch = kv.watch({ prefix: 'w/' });
  const reading = (async (): Promise<void> => {
    for await (const { type } of watch) {
      seen.push(`${type} ${(cluster.now - now) / DAY_MS}`);
      await busy;
    }
  })();
  await cluster.advance(0);
  seen.length = 0;
  await cluster.advance(DAY_MS);
  await kv.put('w/a', '1', { ttlMs: DAY_MS });
  await cluster.advance(2 * DAY_MS);
  const gate = Promise.withResolvers<void>();
  busy = gate.promise;
  await kv.put('w/b', '1', { ttlMs: 2 * DAY_MS });
  for (let day = 0; day < 3; day += 1) await cluster.advance(DAY_MS);
  gate.resolve();
  await cluster.advance(0);
  await watch.close();
  await reading;
  t.deepEqual(seen, ['changes 1', 'changes 2', 'changes 3', 'changes 6']);
});

test('waitMs, renew: false and deadlock detection take effect at their time', async (t) => {
  await using cluster = await testCluster({ now });
  const [a, b] = [await cluster.client(), await cluster.client()];
  await a.lock('k', { renew: false, leaseMs: 50_003 });
  const waits = [7, 40_001, DAY_MS].map((waitMs) => outcomeOf(cluster, b.lock('k', { waitMs })));
  const cross = async (kv: typeof a, first: string, second: string): Promise<void> =>
    kv.lock(first, () => kv.lock(second, { waitMs: DAY_MS }, () => undefined));
  await Promise.all([a, b].flatMap((kv) => [kv.put('x', ''), kv.put('y', '')]));
  const crossed = [outcomeOf(cluster, cross(a, 'x', 'y')), outcomeOf(cluster, cross(b, 'y', 'x'))];
  await cluster.advance(DAY_MS);
  t.deepEqual(await Promise.all(waits), ['KV_LOCK_BUSY at 7', 'KV_LOCK_BUSY at 40001', 'ok at 50003']);
  // The victim of the first search retries for 3 s.
  t.regex((await Promise.all(crossed)).sort().join(), /^KV_DEADLOCK at (4\d{3}),ok at \1$/);
});

test('contended transactions and locks with real I/O complete without time passing', async (t) => {
  await using cluster = await testCluster({ now });
  const [a, b] = [await cluster.client(), await cluster.client()];
  const work = async (kv: typeof a): Promise<void> => {
    await kv.transaction(async (tx) => {
      const count = Number(await tx.get('n'));
      await readFile(import.meta.filename);
      tx.put('n', String(count + 1));
    });
    await kv.lock('l', () => sleep(1));
    await kv.incr('n');
  };
  await Promise.all(Array.from({ length: 40 }, (_, index) => work(index % 2 === 0 ? a : b)));
  t.is(await a.get('n'), '80');
  t.is(cluster.now, now);
});

test('a transaction that conflicts in every attempt fails instead of hanging', async (t) => {
  await using cluster = await testCluster({ now });
  const [a, b] = [await cluster.client(), await cluster.client()];
  const conflicting = a.transaction(
    async (tx) => {
      await tx.get('n');
      await b.incr('n');
      tx.put('n', '0');
    },
    { timeoutMs: 200 },
  );
  t.is(await outcomeOf(cluster, conflicting), 'KV_CONFLICT at 0');
});

test('a transaction that is blocked during its turn does not block other writers forever', async (t) => {
  await using cluster = await testCluster({ now });
  const [a, b] = [await cluster.client(), await cluster.client()];
  await a.transaction(async (tx) => {
    if (Number(await tx.get('n')) < 6) await b.incr('n');
    tx.put('n', 'done');
  });
  t.is(await b.get('n'), 'done');
  t.is(cluster.now, now);
});

test('the lock of a crashed client passes on after its lease and its lock-delay', async (t) => {
  await using cluster = await testCluster({ now });
  await using a = await cluster.client();
  const b = await cluster.client();
  await a.lock('k', { leaseMs: 5000, delayMs: 20_000 });
  await cluster.advance(DAY_MS);
  await cluster.crash(a);
  const waiter = outcomeOf(cluster, b.lock('k', { waitMs: DAY_MS }));
  await cluster.advance(365 * DAY_MS);
  t.is(await waiter, `ok at ${DAY_MS + 26_100}`);
});

test('close releases locks without time passing, and times out a callback that never ends', async (t) => {
  await using cluster = await testCluster({ now, callbackWaitMs: 0 });
  const [a, b, c] = [await cluster.client(), await cluster.client(), await cluster.client()];
  await a.lock('k');
  void b.lock('k', () => new Promise(() => undefined));
  t.is(await outcomeOf(cluster, a.close()), 'ok at 0');
  t.is(await c.tryLock('k'), null);
  await b.close();
  t.not(await c.tryLock('k'), null);
});

test('drain waits for the real I/O of a callback without time passing, and releases its lock', async (t) => {
  await using cluster = await testCluster({ now, callbackWaitMs: DAY_MS });
  const [a, b] = [await cluster.client(), await cluster.client()];
  const started = Promise.withResolvers<void>();
  const work = a.lock('k', async (lock) => {
    started.resolve();
    await sleep(20);
    await lock.put('done');
    return lock.signal.aborted;
  });
  await started.promise;
  t.is(await outcomeOf(cluster, a.drain()), 'ok at 0');
  t.false(await work);
  t.is((await b.tryLock('k'))?.value, 'done');
  await t.throwsAsync(a.get('k'), { code: 'KV_CLOSED' });
});

test('drain signals a callback that outlasts it, and then takes its lock away', async (t) => {
  await using cluster = await testCluster({ now, callbackWaitMs: 0 });
  const [a, b] = [await cluster.client(), await cluster.client()];
  const signal = await new Promise<AbortSignal>((resolve) => {
    void a.lock('k', (lock) => new Promise(() => resolve(lock.signal)));
  });
  const signalled = outcomeOf(cluster, new Promise((resolve) => signal.addEventListener('abort', resolve)));
  t.is(await outcomeOf(cluster, a.drain({ timeoutMs: 11_000 })), 'ok at 10000');
  t.is(await signalled, 'ok at 8000');
  t.not(await b.tryLock('k'), null);
});

test('invalid arguments are rejected with their cause', async (t) => {
  await using cluster = await testCluster();
  for (const ms of [-1, 0.5, Number.NaN, Number.POSITIVE_INFINITY, '10m', undefined])
    await t.throwsAsync(cluster.advance(ms as number), { code: 'KV_USAGE', message: /duration must be an integer/ });
  for (const bad of [0, new Date('never'), '2030-01-01', null])
    await t.throwsAsync(testCluster({ now: bad as number }), { code: 'KV_USAGE', message: /now .*1971 to 2099/ });
  await t.throwsAsync(testCluster({ nodes: 3 } as object), { code: 'KV_USAGE', message: /nodes/ });
  await t.throwsAsync(cluster.crash({} as never), { code: 'KV_USAGE' });
  await cluster.close();
  await t.throwsAsync(cluster.client(), { code: 'KV_CLOSED' });
  await t.throwsAsync(cluster.advance(1), { code: 'KV_CLOSED' });
});

test('advance waits for a refresh of cached that does real I/O', async (t) => {
  await using cluster = await testCluster({ callbackWaitMs: DAY_MS });
  const kv = await cluster.client();
  const read = (value: string) => kv.cached('k', { ttlMs: 1000, staleMs: DAY_MS }, () => sleep(200, value));
  await read('old');
  await cluster.advance(2000);
  t.is(await read('new'), 'old');
  await cluster.advance(0);
  t.is(await read('unused'), 'new');
});

test('simulate without faults neither stretches nor shortens a TTL', async (t) => {
  for (const seed of [1, 2, 3]) {
    const { breach } = await simulate({
      seed,
      nodes: 1,
      faults: [],
      run: async (cluster) => {
        const kv = await cluster.client();
        await kv.put('k', 'v', { ttlMs: 60_000 });
        await cluster.sleep(59_500);
        t.is(await kv.get('k'), 'v');
        await cluster.sleep(500);
        t.is(await kv.get('k'), null);
      },
    });
    t.is(breach, null);
  }
});
