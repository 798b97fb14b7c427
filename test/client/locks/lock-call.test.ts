/** L22, L23: which calls enter a lock that is held in their async context, and the warnings about them. */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Client } from '../../../src/client/client.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { timed } from '../support/outages.ts';

const ONE = { nodes: 1, replicas: 1 };
const BUSY = { code: 'KV_LOCK_BUSY' };
const NOW = { waitMs: 0 };
const nothing = (): void => undefined;
const increment = (lock: Lock): Promise<bigint> => lock.put(String(Number(lock.value) + 1));

function warningsOf(kv: Client): string[] {
  const warnings: string[] = [];
  kv.on('warning', ({ message }) => warnings.push(message));
  return warnings;
}

scenario(
  'lock() with a callback returns its result or error, and releases the lock',
  ONE,
  async (t, { client: kv }) => {
    const numbers = kv.namespace<number>('n/', { codec: 'json' });
    await numbers.lock('a', (lock) => lock.put(7));
    t.deepEqual(await numbers.lock(['a', 'b'], NOW, ({ locks }) => locks.map(({ value }) => value)), [7, null]);
    await t.throwsAsync(
      kv.lock('n/a', NOW, () => Promise.reject(new Error('own'))),
      { message: 'own' },
    );
    t.is(await kv.lock('n/a', undefined, ({ value }) => value), '7');
    await t.throwsAsync(kv.lock('a', nothing as never, NOW as never), { message: /^lock expects the options before/ });
  },
);

scenario('no call joins the grant of lock() through the async context', ONE, async (t, { client: kv }) => {
  const check = async (): Promise<void> => {
    await t.throwsAsync(kv.lock('a', NOW, nothing), BUSY);
    await t.throwsAsync(kv.lock(['a', 'b'], NOW, nothing), BUSY);
    t.is(await kv.tryLock('a'), null);
  };
  await kv.lock('a', check);
  await kv.namespace('').lock(['a'], check);
  await kv.lock('a', (within) => kv.lock('a', { within }, check));
});

scenario('no recipe shares a grant with the callback in whose context it runs', ONE, async (t, { client: kv }) => {
  const calls: ((callback: () => unknown) => Promise<unknown>)[] = [
    (callback) => kv.lock('a', NOW, callback),
    (callback) => kv.namespace('').lock(['a'], NOW, callback),
    (callback) => kv.lead('a', { ...NOW, value: '' }, callback),
    (callback) => kv.semaphore('a', 1).withPermit(NOW, callback),
    (callback) => kv.oncePer('a', { ...NOW, periodMs: 86_400_000 }, callback),
  ];
  for (const call of calls) {
    await kv.lock('a', () => t.throwsAsync(call(nothing), BUSY));
    await call(() => Promise.all([call(nothing), kv.lock('a', NOW, nothing)].map((one) => t.throwsAsync(one, BUSY))));
  }
  await kv.lock('a', () => t.throwsAsync(kv.register('a', '', NOW), BUSY));
  const tryWebLock = (): Promise<unknown> => kv.locks.request('w', { ifAvailable: true }, (lock) => lock);
  t.is(await kv.locks.request('w', tryWebLock), null);
  t.is(await kv.lock(await kv.locks.request('w', (lock) => lock?.key as string), tryWebLock), null);
});

scenario('within re-enters a lock from any context, and rejects a lock that does not fit', ONE, async (t, c) => {
  const kv = c.client;
  const within = await kv.namespace('n/').lock('a', { leaseMs: 2000 });
  t.is(await kv.lock(['n/a', 'b'], { within }, ({ locks }) => locks[0]?.token), within.token);
  await ((await kv.tryLock('n/a', { within, mode: 'read' })) as Lock).release();
  t.is(await kv.tryLock('n/a'), null);
  await t.throwsAsync(kv.lock('a', { within }), { code: 'KV_USAGE' });
  await t.throwsAsync(kv.lock('n/a', { within: null as never }), { code: 'KV_USAGE' });
  await t.throwsAsync(c.sim.addClient({}).client.lock('n/a', { within }), { code: 'KV_USAGE' });
  await within.convert('read');
  await t.throwsAsync(kv.lock('n/a', { within }), { code: 'KV_DEADLOCK' });
  await within.release();
  await t.throwsAsync(kv.lock('n/a', { within }, nothing), { code: 'KV_NOT_HELD' });
  const lost = await kv.lock('b', { renew: false, leaseMs: 125 });
  await c.sleep(200);
  await t.throwsAsync(kv.lock('b', { within: lost }, nothing), { code: 'KV_LOCK_LOST' });
});

scenario('a call that seems to wait for its own caller warns, and is not aborted as a deadlock', ONE, async (t, c) => {
  const kv = c.client;
  const warnings = warningsOf(kv);
  const waits: Promise<unknown>[] = [];
  const hold = (wait: Promise<unknown>): Promise<void> => {
    waits.push(wait);
    return c.sleep(5000);
  };
  await Promise.all([
    kv.lock('a', () => hold(kv.lock('a', nothing))),
    kv.lock(['b'], () => hold(kv.lock('b', nothing))),
    kv.lock('c', () => hold(kv.lock(['c', 'other']))),
    kv.tryLock('d', () => hold(kv.lock('d', nothing))),
    kv.flow(async () => {
      await using _lock = await kv.lock('e');
      await hold(kv.lock('e', nothing));
    }),
    kv.lock('brief', () => void waits.push(kv.lock('brief', () => c.sleep(5000)))),
  ]);
  await Promise.all(waits);
  t.is(warnings.length, 5);
  for (const warning of warnings) t.regex(warning, /as an argument.*\{ within: lock \}/);
});

scenario('a cycle of callbacks over different keys fails one call with KV_DEADLOCK', ONE, async (t, c) => {
  const cross = (first: string, second: string): ReturnType<typeof timed> =>
    timed(c, () => c.client.lock(first, () => c.sleep(100).then(() => c.client.lock(second, nothing))));
  const results = await Promise.all([cross('a', 'b'), cross('b', 'a')]);
  t.deepEqual(results.map(({ code }) => code).sort(), ['KV_DEADLOCK', 'ok']);
  for (const { ms } of results) t.true(ms < 6000, `${ms} ms`);
});

scenario('a cycle through an unrelated request in an inherited context fails no call', ONE, async (t, c) => {
  const kv = c.client;
  const other = c.sim.addClient({}).client;
  // The later of the two waits is the one that the node aborts.
  for (const [afterMs, waitMs, code] of [
    [100, 9000, 'ok'],
    [300, 9000, 'ok'],
    [300, 2500, BUSY.code],
  ] as const) {
    const crossing = other.lock('b', () => c.sleep(200).then(() => other.lock('a', nothing)));
    const { unrelated } = await kv.lock('a', async () => {
      const request = timed(c, () => c.sleep(afterMs).then(() => kv.lock('b', { waitMs }, nothing)));
      await c.sleep(3500);
      return { unrelated: request };
    });
    await crossing;
    t.is((await unrelated).code, code);
  }
});

scenario('sibling re-entries take turns at every depth, and each sees the previous write', ONE, async (t, c) => {
  const kv = c.client;
  const warnings = warningsOf(kv);
  const thrice = (call: () => Promise<unknown>): Promise<unknown> => Promise.all([call(), call(), call()]);
  await kv.lock('a', (outer) =>
    thrice(() =>
      kv.lock(['a'], { within: outer }, (within) => thrice(() => kv.lock('a', { within, ...NOW }, increment))),
    ),
  );
  t.is(await kv.get('a'), '9');
  t.deepEqual(warnings, []);
});

scenario('only exclusive callbacks take turns, while handles and readers do not wait', ONE, async (t, c) => {
  const kv = c.client;
  for (const mode of ['read', 'exclusive'] as const) {
    await kv.lock('a', { mode }, async (within) => {
      const first = kv.lock('a', { within, mode }, () => c.sleep(10_000));
      t.true((await timed(c, async () => (await kv.lock('a', { within, mode })).release())).ms < 100);
      const { ms } = await timed(c, () => kv.lock('a', { within, mode }, nothing));
      t.is(Math.round(ms / 1000), mode === 'read' ? 0 : 10);
      await first;
    });
  }
});

scenario('tryLock runs its callback under a free lock, and returns null for a busy one', ONE, async (t, c) => {
  const numbers = c.client.namespace<number>('n/', { codec: 'json' });
  await numbers.put('a', 7);
  t.is(await numbers.tryLock('a', ({ value }) => value), 7);
  t.deepEqual(await numbers.tryLock(['a', 'b'], { label: 'x' }, ({ locks }) => locks.map(({ key }) => key)), [
    'a',
    'b',
  ]);
  t.is(await c.client.tryLock('n/a', undefined, ({ value }) => value), '7');
  await using within = await numbers.lock('a');
  t.is(await numbers.tryLock('a', () => t.fail()), null);
  t.is(await c.client.tryLock(['n/b', 'n/a'], () => t.fail()), null);
  t.is(await numbers.tryLock('a', { within }, ({ token }) => token), within.token);
});

scenario('tryLock rethrows the errors of its callback, even KV_LOCK_BUSY, and releases the lock', ONE, async (t, c) => {
  await using _busy = await c.client.lock('b');
  for (const view of [c.client, c.client.namespace('')])
    await t.throwsAsync(
      view.tryLock('a', () => view.lock('b', NOW)),
      BUSY,
    );
  t.true(await c.client.tryLock('a', ({ held }) => held));
});

scenario('tryLock rejects misplaced arguments without acquiring the lock', ONE, async (t, { client: kv }) => {
  for (const view of [kv, kv.namespace('')]) {
    const tryLock = (...rest: unknown[]): Promise<unknown> => Reflect.apply(view.tryLock, view, ['a', ...rest]);
    await t.throwsAsync(tryLock(t.fail, {}), { message: /^tryLock expects the options before the callback/ });
    await t.throwsAsync(tryLock({}, Promise.resolve()), { message: /^tryLock requires a function/ });
    await t.throwsAsync(tryLock({ waitMs: 5 }, t.fail), { code: 'KV_USAGE', message: /waitMs/ });
  }
  t.not(await kv.tryLock('a'), null);
});

scenario('a sibling that is aborted or fails passes its turn on and does not retain the lock', ONE, async (t, c) => {
  const kv = c.client;
  await kv.lock('a', async (within) => {
    const stop = new AbortController();
    const calls = [
      timed(c, () => kv.lock('a', { within }, () => c.sleep(500).then(() => kv.get('')))),
      timed(c, () => kv.lock('a', { within, signal: stop.signal }, nothing)),
      timed(c, () => kv.lock('a', { within }, nothing)),
    ];
    stop.abort();
    const results = (await Promise.all(calls)).map(({ code, ms }) => `${code} ${Math.round(ms / 100)}`);
    t.deepEqual(results, ['KV_BAD_KEY 5', 'KV_ABORTED 0', 'ok 5']);
  });
  t.not(await kv.tryLock('a'), null);
});

scenario('listeners do not run in the async context of the request that causes their event', ONE, async (t, c) => {
  const request = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const look = (): unknown => seen.push(request.getStore());
  (await c.client.lock('a')).on('lost', look).signal.addEventListener('abort', look);
  (await c.client.register('b', '')).on('close', look);
  await request.run('unrelated', () => c.client.close());
  t.deepEqual(seen, [undefined, undefined, undefined]);
});
