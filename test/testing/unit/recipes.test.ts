import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { testCluster } from '../../../src/testing/index.ts';

const DAY_MS = 86_400_000;
const options = { now: Date.UTC(2030, 0, 1), callbackWaitMs: 600_000 };
const CLOSED = { code: 'KV_CLOSED' };

test('advance runs every occurrence at its time, and waits for its real I/O', async (t) => {
  await using cluster = await testCluster(options);
  const days: number[] = [];
  const job = async (): Promise<void> => {
    await Promise.all([readFile(import.meta.filename), sleep(20)]);
    days.push((cluster.now - options.now) / DAY_MS);
  };
  const [a, b] = [await cluster.client(), await cluster.client()];
  const calls = [a, b].map((kv) => t.throwsAsync(kv.schedule('job', { cron: '0 0 * * *' }, job), CLOSED));
  await cluster.advance(3 * DAY_MS);
  await a.close();
  await cluster.advance(2 * DAY_MS);
  t.deepEqual(days, [1, 2, 3, 4, 5]);
  await Promise.all([...calls, cluster.close()]);
});

for (const kind of ['advances the clock', 'hangs'])
  test(`a run that ${kind} is signalled at maxHoldMs`, async (t) => {
    await using cluster = await testCluster({ ...options, ...(kind === 'hangs' && { callbackWaitMs: 10 }) });
    const kv = await cluster.client();
    const signalled: number[] = [];
    const settings = { everyMs: DAY_MS, maxHoldMs: 60_000, atMostOnce: true, onError: () => undefined };
    const call = kv.schedule('job', settings, async ({ signal, scheduledAt }) => {
      const aborted = new Promise((resolve) =>
        signal.addEventListener('abort', () => resolve(signalled.push(cluster.now - scheduledAt.getTime()))),
      );
      await (kind === 'hangs' ? aborted : cluster.advance(61_000));
    });
    await cluster.advance(2.5 * DAY_MS);
    t.deepEqual(signalled, [60_000, 60_000]);
    await Promise.all([t.throwsAsync(call, CLOSED), cluster.close()]);
  });

test('distribute settles without time passing, stays stable and takes over after a crash', async (t) => {
  await using cluster = await testCluster(options);
  const [a, b] = [await cluster.client(), await cluster.client()];
  const owners: string[] = [];
  let starts = 0;
  const own =
    (name: string) =>
    (item: number): void => {
      owners[item] = name;
      starts += 1;
    };
  void a.distribute('work', [0, 1, 2, 3], own('a'));
  const call = b.distribute('work', [0, 1, 2, 3], own('b'));
  await cluster.advance(0);
  t.is(owners.toSorted().join(''), 'aabb');
  starts = 0;
  await cluster.advance(365 * DAY_MS);
  t.is(starts, 0);
  await cluster.crash(a);
  await cluster.advance(DAY_MS);
  t.is(owners.join(''), 'bbbb');
  await Promise.all([t.throwsAsync(call, CLOSED), cluster.close()]);
});

test('cached values turn stale and expire on the clock of the cluster', async (t) => {
  await using cluster = await testCluster(options);
  const kv = await cluster.client();
  let computed = 0;
  const seen: unknown[] = [];
  for (const ms of [0, 59_999, 1, 0, 60_000 + DAY_MS]) {
    await cluster.advance(ms);
    seen.push(await kv.cached('k', { ttlMs: 60_000, staleMs: DAY_MS }, () => String(++computed)));
  }
  t.deepEqual(seen, ['1', '1', '1', '2', '3']);
});

test('rate limiters refill on the clock of the cluster', async (t) => {
  await using cluster = await testCluster(options);
  const kv = await cluster.client();
  for (const algorithm of ['fixed-window', 'token-bucket'] as const) {
    const limiter = kv.rateLimiter(algorithm, { algorithm, limit: 1, windowMs: 60_000 });
    const allowed: boolean[] = [];
    for (const ms of [0, 59_999, 1]) {
      await cluster.advance(ms);
      allowed.push((await limiter.consume('ada')).allowed);
    }
    t.deepEqual(allowed, [true, false, true]);
  }
});

test('a computation that waits for its own key does not restart forever', async (t) => {
  await using cluster = await testCluster({ callbackWaitMs: 10 });
  const kv = await cluster.client();
  let starts = 0;
  const load = (waitMs: number): Promise<string> =>
    kv.cached('page', { ttlMs: 1000, waitMs }, () => {
      starts += 1;
      return load(waitMs + 1000);
    });
  const call = t.throwsAsync(load(30_000), { code: 'KV_LOCK_BUSY' });
  await cluster.advance(600_000);
  await call;
  t.is(starts, 4);
});
