/** Tests how `cached` protects its callers and its source, on a simulated cluster with a 10 ms round trip. */
import test from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import type { Client } from '../../../src/client/client.ts';
import { REQUIREMENTS } from '../../../tools/test/requirements.ts';
import { released } from '../../../tools/upgrade/versions.ts';
import { needs } from '../../helpers/needs.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const quality = { delayMs: 5, jitterMs: 0.5, bytesPerMs: 100_000, tears: 0 };
const SETUP = { network: { quality, roomBytes: 2 ** 20, giveUpMs: 2000 } };
const HOUR = { ttlMs: 3_600_000 };
const FALLBACK = { ...HOUR, fallbackMs: 60_000 };
const QUERY_MS = 1500;
/** A call's own computation, two that were invalidated, and for each the round trips and the drift of the clocks. */
const WAIT_MS_MAX = 3 * (QUERY_MS + 300);
const times = <T>(length: number, create: (index: number) => T): T[] => Array.from({ length }, (_, at) => create(at));
const ignore = (): void => undefined;
const addClient = (c: StoredCluster): Client => c.sim.addClient({}).client.on('warning', ignore);

/** Resolves after `ms`, or rejects when the signal aborts, as `fetch` does. */
function query<T>(c: StoredCluster, ms: number, value: T, signal?: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    signal?.addEventListener('abort', () => reject(signal.reason));
    void c.sleep(ms).then(() => resolve(value));
  });
}

function timeout(c: StoredCluster, ms: number): AbortSignal {
  const controller = new AbortController();
  void c.sleep(ms).then(() => controller.abort(new Error('the request has timed out')));
  return controller.signal;
}

interface SlowCall {
  readonly client: number;
  readonly key: string;
  readonly ms: number;
}

/** Calls `cached` while the key is invalidated about every `gapMs`. Returns the outdated results and the slow calls. */
async function race(
  c: StoredCluster,
  clients: Client[],
  seed: number,
  gapMs: number,
  options: () => typeof HOUR & { signal?: AbortSignal },
): Promise<{ outdated: string[]; slow: SlowCall[] }> {
  const random = new Prng(seed);
  const pick = (): Client => clients[random.below(clients.length)] as Client;
  const key = `race${gapMs}`;
  const faults = { outdated: [] as string[], slow: [] as SlowCall[] };
  let [row, acknowledged, isRunning] = [0, 0, true];
  const invalidate = async (): Promise<void> => {
    for (; isRunning; await c.sleep(random.below(2 * gapMs))) {
      row += 1;
      await (random.below(20) === 0 ? pick().put(key, `${row}`) : pick().delete(key));
      acknowledged = row;
    }
  };
  const call = async (): Promise<void> => {
    const [kv, oldest, given] = [pick(), acknowledged, options()];
    const { clock } = kv.dispatcher.ports;
    const startMs = clock.monotonicMs();
    await kv
      .cached(key, given, () => query(c, QUERY_MS, `${row}`, given.signal))
      .then(
        (value) => void (Number(value) >= oldest || faults.outdated.push(`${value} after ${oldest}`)),
        (error) => (given.signal?.aborted ? undefined : Promise.reject(error)),
      );
    const ms = clock.monotonicMs() - startMs;
    if (ms > WAIT_MS_MAX) faults.slow.push({ client: clients.indexOf(kv), key, ms });
  };
  const invalidating = invalidate();
  await Promise.all(times(60, () => c.sleep(random.below(4000)).then(call)));
  isRunning = false;
  await invalidating;
  return faults;
}

for (const seed of [1, 2])
  scenario(
    `C47: random invalidations cause no outdated result or long wait (seed ${seed})`,
    { ...SETUP, seed },
    async (t, c) => {
      const clients = times(4, () => addClient(c));
      const options = seed % 2 === 0 ? FALLBACK : { ttlMs: 100, staleMs: 5000 };
      for (const gapMs of [40, 600, 2200])
        t.deepEqual(await race(c, clients, seed, gapMs, () => options), { outdated: [], slow: [] });
      // Aborts and a failover add to the waits, but must not fail other calls or outdate their results.
      const random = new Prng(seed);
      const aborting = () => (random.below(3) === 0 ? { ...options, signal: timeout(c, random.below(800)) } : options);
      void c.sleep(random.below(3000)).then(() => c.kill([c.primary]));
      t.deepEqual((await race(c, clients, seed, 400, aborting)).outdated, []);
    },
  );

const MIXED = 'released clients share computations and invalidations with current ones';
if (REQUIREMENTS['git-history'].isMet()) {
  let addOldClient: (c: StoredCluster) => Client;
  test.before(async () => {
    await using version = await released();
    const old = await import(`${version.root}/src/client/client.ts`);
    const { clientSettings } = await import(`${version.root}/src/client/input/options.ts`);
    addOldClient = (c) => new old.Client(clientSettings(c.sim.addresses, {}, 'old'), addClient(c).dispatcher.ports);
  });
  scenario(MIXED, SETUP, async (t, c) => {
    const old = addOldClient(c);
    const kv = addClient(c);
    for (const [key, first, second] of [
      ['a', old, kv],
      ['b', kv, old],
    ] as const) {
      const computing = first.cached(key, HOUR, () => query(c, 500, null));
      await c.sleep(300);
      t.deepEqual([await second.cached(key, HOUR, () => 'duplicate'), await computing], [null, null]);
    }
    const { outdated, slow } = await race(c, [old, kv, addClient(c)], 1, 600, () => HOUR);
    t.deepEqual(outdated, []);
    t.deepEqual(
      slow.filter(({ client }) => client > 0),
      [],
    );
  });
} else needs('git-history')(MIXED, ignore);

scenario('one invalidation costs one more computation, however many clients wait', SETUP, async (t, c) => {
  let queries = 0;
  const calls = times(6, () => addClient(c).cached('k', HOUR, () => query(c, QUERY_MS, `${++queries}`)));
  await c.until(() => queries === 1);
  await c.client.delete('k');
  await Promise.all(calls);
  t.is(queries, 2);
});

scenario('the newest caller takes over from one that has aborted', SETUP, async (t, c) => {
  let queries = 0;
  const call = (): Promise<string> => {
    const signal = timeout(c, 1000);
    const compute = (): Promise<string> => query(c, ++queries === 1 ? 5000 : 500, 'value', signal);
    return c.client.cached('k', { ...HOUR, signal }, compute).catch((error) => error.code);
  };
  const results = await Promise.all([0, 200, 400, 700, 900].map((ms) => c.sleep(ms).then(call)));
  t.deepEqual([...results, queries], [...times(3, () => 'KV_ABORTED'), 'value', 'value', 2]);
});

scenario('an AbortError without a signal gives the other callers one more attempt', SETUP, async (t, c) => {
  let queries = 0;
  const abort = (): Promise<string> => query(c, 0, `${++queries}`, AbortSignal.abort());
  const call = (key: string, compute: typeof abort) => c.client.cached(key, HOUR, compute).catch(({ name }) => name);
  t.deepEqual([await Promise.all(times(9, () => call('a', abort))), queries], [times(9, () => 'AbortError'), 2]);
  t.deepEqual(await Promise.all([call('b', abort), call('b', async () => 'value')]), ['AbortError', 'value']);
});

scenario('ttlMs can depend on the result, and an invalid duration leaves no key', SETUP, async (t, { client: kv }) => {
  const space = kv.namespace<{ ms: number }>('n/', { codec: 'json' });
  await space.cached('a', { ttlMs: ({ ms }) => ms, staleMs: 2000 }, async () => ({ ms: 7000.5 }));
  await space.cached('b', { ttlMs: (row) => row?.ms ?? 3000 }, () => space.get('none'));
  await kv.cached('n/c', { ttlMs: (text) => 1000 * text.length }, () => 'four');
  for (const [key, seconds] of Object.entries({ a: 9, b: 3, c: 4 }))
    t.is(Math.round(Number((await kv.getEntry(`n/${key}`))?.ttlMs) / 1000), seconds);
  const call = (options: object): Promise<string> => kv.cached('k', { ...HOUR, ...options }, () => 'value');
  t.is(await kv.cached('expired', { ttlMs: () => -1, staleMs: 9000 }, () => 'value'), 'value');
  t.is(await kv.get('expired'), null);
  for (const ms of [NaN, Infinity, '5', 5n, undefined])
    await t.throwsAsync(call({ ttlMs: () => ms }), { code: 'KV_USAGE', message: /the result of ttlMs/ });
  await t.throwsAsync(call({ ttlMs: JSON.parse }), { instanceOf: SyntaxError });
  for (const fallbackMs of [-1, NaN, Infinity, true])
    await t.throwsAsync(call({ fallbackMs }), { code: 'KV_USAGE', message: /fallbackMs/ });
  t.is(await kv.get('k'), null);
});

scenario('fallbackMs limits the queries for four warm keys in an outage of 30 s', SETUP, async (t, c) => {
  const variants = [HOUR, FALLBACK, { ...HOUR, fallbackMs: 12_000 }, { ...FALLBACK, ttlMs: 20_000 }];
  const kv = addClient(c);
  const queries = variants.map(() => 0);
  const callAll = (): Promise<string>[] =>
    variants.flatMap((options, at) =>
      times(4, (key) => kv.cached(`${at}/${key}`, options, () => query(c, 50, `${(queries[at] as number)++}`))),
    );
  await Promise.all(callAll());
  queries.fill(0);
  c.kill();
  await Promise.all(times(43, (round) => c.sleep(700 * round).then(() => Promise.all(callAll()))));
  t.deepEqual(queries, [160, 0, 8, 4]);
});

scenario(
  'a last value is a copy, and any invalidation that the client knows discards it',
  { ...SETUP, store: LOCAL_THROUGH },
  async (t, c) => {
    const [kv, other] = [addClient(c), addClient(c)];
    const read = (key: string, value: string | null) => kv.cached(key, FALLBACK, () => value);
    await using mirror = await kv.mirror('watched');
    const before: Record<string, (key: string) => Promise<unknown>> = {
      délete: (key) => kv.delete(Buffer.from(key)),
      put: (key) => kv.put(key, 'other'),
      atomic: (key) => kv.atomic([{ put: 'first', value: '' }, { delete: key }]),
      pipelined: (key) => Promise.all([read(key, 'old'), kv.delete(key)]),
      get: (key) => other.delete(key).then(() => kv.get(key)),
      replaced: (key) => other.put(key, 'new').then(() => kv.cached(key, HOUR, () => 'old')),
      watched: (key) => other.put(key, 'other').then(() => c.until(() => mirror.get(key) === 'other')),
      overridden: (key) =>
        other.delete(key).then(() => kv.cached(key, FALLBACK, () => other.delete(key).then(() => 'old'))),
    };
    const during: typeof before = {
      failed: (key) => kv.delete(key, { failFast: true }),
      prefix: () => kv.deletePrefix('pre', { failFast: true }),
      pending: async (key) => void kv.delete(key).catch(ignore),
    };
    const keys = Object.keys({ ...before, ...during });
    for (const key of [...keys, 'locked', 'watched-only']) await read(key, 'old').then(() => read(key, 'old'));
    await read('null', null);
    const buffers = kv.namespace('b/', { codec: 'buffer' });
    (await buffers.cached('k', FALLBACK, () => Buffer.from([1]))).fill(9);
    await kv.lock('locked', ignore);
    for (const [key, invalidate] of Object.entries(before)) await invalidate(key);
    c.kill();
    t.deepEqual(await Promise.all(['locked', 'watched-only', 'null'].map((key) => read(key, 'new'))), [
      'old',
      'old',
      null,
    ]);
    for (const [key, invalidate] of Object.entries(during)) await invalidate(key).catch(ignore);
    await Promise.all(keys.map(async (key) => t.is(await read(key, 'new'), 'new', key)));
    for (let round = 0; round < 2; round += 1) {
      const bytes = await buffers.cached('k', FALLBACK, () => Buffer.from([2]));
      t.is(bytes[0], 1);
      bytes.fill(9);
    }
    t.is(await kv.namespace('lock', { codec: 'json' }).cached('ed', FALLBACK, () => 5), 5);
    await c.start();
    await c.sleep(2500);
    await other.delete('null');
    t.is(await read('null', 'new'), 'new');
  },
);

scenario('rapid invalidations cause only a few concurrent computations in one client', SETUP, async (t, c) => {
  const [kv, calls] = [addClient(c), [] as Promise<unknown>[]];
  let [running, peak] = [0, 0];
  for (let count = 0; count < 60; count += 1) {
    await c.client.delete('k');
    const compute = () => {
      peak = Math.max(peak, ++running);
      return query(c, 1000, '').finally(() => running--);
    };
    calls.push(kv.cached('k', HOUR, compute));
    await c.sleep(70);
  }
  await Promise.all(calls);
  t.true(peak <= 5, `${peak} computations`);
});

scenario(
  'in an outage, a short waitMs gets the last value, and a delete detaches a computation',
  SETUP,
  async (t, c) => {
    const kv = addClient(c);
    await kv.cached('warm', FALLBACK, () => 'last');
    c.kill();
    t.is(await kv.cached('warm', { ...FALLBACK, waitMs: 500 }, (): string => 'computed'), 'last');
    const early = kv.cached('cold', FALLBACK, () => query(c, 5000, 'old'));
    await c.sleep(4000);
    await t.throwsAsync(kv.delete('cold', { failFast: true }));
    t.deepEqual([await kv.cached('cold', FALLBACK, () => 'new'), await early], ['new', 'old']);
  },
);
