/** C51: `idempotent` on a test cluster. idempotent-faults.slow.test.ts adds quotas, stores and failovers. */
import { once } from 'node:events';
import test, { type ExecutionContext } from 'ava';
import { z } from 'zod';
import type { Client, IdempotentRun, KeyvalError } from '../../../src/index.ts';
import { GETK } from '../../../src/protocol/opcode.ts';
import { type TestCluster, testCluster } from '../../../src/testing/index.ts';

const HOUR = { ttlMs: 3_600_000 };
const never = (): Promise<never> => new Promise(() => undefined);
const fail = (): unknown => {
  throw new Error('the work has failed');
};
const FAILED = { message: 'the work has failed' };

async function setUp(t: ExecutionContext): Promise<{ cluster: TestCluster; a: Client; b: Client }> {
  const cluster = await testCluster({ callbackWaitMs: 0 });
  t.teardown(() => cluster.close());
  return { cluster, a: await cluster.client(), b: await cluster.client() };
}

/** Handles an ID as a program does that locks the key itself. Returns whether it did the work. */
function handleByHand(kv: Client, id: string, work: () => unknown = () => undefined): Promise<boolean> {
  return kv.lock(`${id}/.keep`, async (lock) => {
    if (lock.value === 'done') return false;
    await lock.put('started', HOUR);
    await work();
    await lock.put('done', HOUR);
    return true;
  });
}

test('concurrent and late duplicates get the result of one run, until ttlMs after its end', async (t) => {
  const { cluster, a, b } = await setUp(t);
  const work = Promise.withResolvers<{ order: number }>();
  const runs: boolean[] = [];
  const call = (kv: Client) =>
    kv.idempotent('id', HOUR, ({ isRetry }) => {
      runs.push(isRetry);
      return work.promise;
    });
  const calls = Promise.all([a, b, a, b].map(call));
  await cluster.advance(120_000);
  t.is(await b.idempotent('other', HOUR, () => 1), 1);
  work.resolve({ order: 41 });
  t.deepEqual(await calls, Array(4).fill({ order: 41 }));
  await cluster.advance(HOUR.ttlMs - 1000);
  t.deepEqual([await call(b), runs], [{ order: 41 }, [false]]);
  await cluster.advance(2000);
  await call(b);
  t.deepEqual(runs, [false, false]);
});

test('a duplicate fails with KV_LOCK_BUSY after waitMs, and with KV_ABORTED after its signal', async (t) => {
  const { cluster, a, b } = await setUp(t);
  void a.idempotent('id', HOUR, never);
  await cluster.advance(0);
  const stop = new AbortController();
  const busy = t.throwsAsync(b.idempotent('id', { ...HOUR, waitMs: 500 }, fail), { code: 'KV_LOCK_BUSY' });
  const aborted = t.throwsAsync(b.idempotent('id', { ...HOUR, signal: stop.signal }, fail), { code: 'KV_ABORTED' });
  await cluster.advance(600);
  stop.abort();
  await Promise.all([busy, aborted]);
  await cluster.crash(a);
});

test('the first caller and a duplicate get the same JSON form of each result', async (t) => {
  const { a, b } = await setUp(t);
  const large = 'é'.repeat(700_000);
  const cases = [[undefined], [null], [''], ['done'], [0], [false], ['\ud800'], [large], [[undefined], [null]]];
  for (const [index, [given, expected = given]] of cases.entries()) {
    for (const fingerprint of [undefined, 'payload']) {
      const call = (kv: Client, work: () => unknown) =>
        kv.idempotent(`${index}${fingerprint}`, { ...HOUR, fingerprint }, work);
      t.deepEqual(await Promise.all([call(a, () => given), call(b, fail)]), [expected, expected]);
      t.deepEqual(await call(b, fail), expected);
    }
  }
  const dated: { at: string; list: string[] } = await a.idempotent('date', HOUR, async () => ({
    at: new Date(0),
    list: [new Date(0)],
  }));
  t.deepEqual(dated, { at: '1970-01-01T00:00:00.000Z', list: ['1970-01-01T00:00:00.000Z'] });
});

test('work whose result JSON cannot represent is done, and every caller gets KV_NO_RESULT', async (t) => {
  const { a, b } = await setUp(t);
  for (const [index, result] of [1n, new Map(), { total: Number.NaN }, fail].entries()) {
    const first = a.idempotent(`${index}`, HOUR, () => result);
    const duplicate = t.throwsAsync(b.idempotent(`${index}`, HOUR, fail), { code: 'KV_NO_RESULT', message: /is done/ });
    await t.throwsAsync(first, { code: 'KV_NO_RESULT', message: /is done .* JSON cannot represent/ });
    await duplicate;
    await t.throwsAsync(b.idempotent(`${index}`, HOUR, fail), { code: 'KV_NO_RESULT' });
  }
});

test('after the work throws, a waiting duplicate runs it as a retry with a greater token', async (t) => {
  const { a, b } = await setUp(t);
  let token = 0n;
  const first = a.idempotent('id', HOUR, (run) => {
    token = run.token;
    fail();
  });
  const second = b.idempotent('id', HOUR, (run) => [run.isRetry, run.token > token]);
  await t.throwsAsync(first, FAILED);
  t.deepEqual(await second, [true, true]);
});

test('after a crash, the next caller runs the work as a retry, even if it had outlasted ttlMs', async (t) => {
  const { cluster, a, b } = await setUp(t);
  void a.idempotent('id', { ttlMs: 100 }, never);
  await cluster.advance(60_000);
  const next = b.idempotent('id', HOUR, ({ isRetry }) => isRetry);
  await cluster.crash(a);
  await cluster.advance(15_000);
  t.true(await next);
});

test('the record of work that has thrown expires after ttlMs', async (t) => {
  const { cluster, a } = await setUp(t);
  await t.throwsAsync(a.idempotent('id', { ttlMs: 1000 }, fail), FAILED);
  await cluster.advance(1100);
  t.is(await a.get('id/.keep'), null);
});

test('work that returns after the caller signal or maxHoldMs has aborted its signal is done', async (t) => {
  const { cluster, a, b } = await setUp(t);
  const stop = new AbortController();
  const work = ({ signal }: IdempotentRun) => once(signal, 'abort').then(() => signal.reason.code);
  const calls = [
    a.idempotent('signal', { ...HOUR, signal: stop.signal }, work),
    a.idempotent('limit', { ...HOUR, maxHoldMs: 100 }, work),
  ];
  await cluster.advance(200);
  stop.abort();
  t.deepEqual(await Promise.all(calls), ['KV_ABORTED', 'KV_LOCK_LOST']);
  t.deepEqual(
    [await b.idempotent('signal', HOUR, fail), await b.idempotent('limit', HOUR, fail)],
    await Promise.all(calls),
  );
});

test('work that has lost its lock is fenced, fails with KV_NOT_RECORDED, and leaves the next result intact', async (t) => {
  const { a, b } = await setUp(t);
  const shop = a.namespace('{shop}/');
  const call = shop.idempotent('id', HOUR, async (run) => {
    t.like(run, { key: 'id/.keep', fullKey: '{shop}/id/.keep', held: true });
    await shop.put('stock', '1', { fence: run });
    await a.put('{shop}/stock', '2', { fence: run });
    await b.admin().breakLock(run.fullKey);
    t.true(await b.idempotent('{shop}/id', HOUR, ({ isRetry }) => isRetry));
    await t.throwsAsync(shop.put('stock', '3', { fence: run }), { code: 'KV_FENCED' });
    t.deepEqual([run.held, run.signal.aborted], [false, true]);
    return 'late';
  });
  await t.throwsAsync(call, { code: 'KV_NOT_RECORDED', message: /ran, but/ });
  t.deepEqual([await shop.idempotent('id', HOUR, fail), await shop.get('stock')], [true, '2']);
});

test('the final write outlasts a short outage, and reports a long one as KV_NOT_RECORDED', async (t) => {
  const { cluster, a } = await setUp(t);
  const warnings: string[] = [];
  a.on('warning', ({ message }) => warnings.push(message));
  const through = async (ms: number): Promise<unknown> => {
    const call = a.idempotent(`${ms}`, HOUR, () => cluster.startOutage().then(() => 'sent')).catch(({ code }) => code);
    await once(a, 'warning');
    await cluster.advance(ms);
    await cluster.endOutage();
    return call;
  };
  t.is(await through(1000), 'sent');
  t.regex(warnings.join(), /cannot record finished work yet/);
  await cluster.advance(60_000);
  t.is(await through(30_000), 'KV_NOT_RECORDED');
});

test('another fingerprint fails while the work runs, after it has thrown and after it is done', async (t) => {
  const { a, b } = await setUp(t);
  const call = (kv: Client, fingerprint: string | Uint8Array | undefined, work: () => unknown) =>
    kv.idempotent('id', { ...HOUR, fingerprint }, work);
  const conflicts = (): Promise<unknown> => t.throwsAsync(call(b, 'other', fail), { code: 'KV_CONFLICT' });
  // This duplicate reads the key before the first call has written it.
  await Promise.all([
    t.throwsAsync(
      call(a, 'secret', () => conflicts().then(fail)),
      FAILED,
    ),
    conflicts(),
  ]);
  await conflicts();
  await t.throwsAsync(call(a, undefined, fail), FAILED);
  await conflicts();
  t.is(await call(a, 'secret', () => 1), 1);
  await conflicts();
  t.deepEqual([await call(b, Buffer.from('secret'), fail), await call(b, undefined, fail)], [1, 1]);
  t.is(await a.get('id/.keep'), 'idempotent done K7gNU3sdo-OL0wNhqoVWhr3g6s1xYv72ol_pe_Unols 1');
});

test('idempotent and a program that locks the key itself exclude each other, and read each other', async (t) => {
  const { cluster, a, b } = await setUp(t);
  const marked = { ...HOUR, fingerprint: 'any' };
  t.deepEqual(await Promise.all([handleByHand(a, '1'), b.idempotent('1', marked, fail)]), [true, undefined]);
  let duplicate: Promise<boolean> | undefined;
  await b.idempotent('2', HOUR, () => {
    duplicate = handleByHand(a, '2');
  });
  t.false(await duplicate);
  await t.throwsAsync(handleByHand(a, '3', fail), FAILED);
  t.true(await b.idempotent('3', marked, ({ isRetry }) => isRetry));
  await t.throwsAsync(b.idempotent('4', marked, fail), FAILED);
  t.true(await handleByHand(a, '4'));
  await handleByHand(await cluster.client<string>({ codec: 'json' }), '5');
  t.is(await b.idempotent('5', HOUR, fail), undefined);
});

test('a call from the work for the same ID fails with KV_DEADLOCK, and one for another ID runs', async (t) => {
  const { cluster, a } = await setUp(t);
  const outer = a.idempotent('id', HOUR, async () => {
    await t.throwsAsync(a.idempotent('id', HOUR, fail), { code: 'KV_DEADLOCK', message: /its own caller/ });
    return a.idempotent('id/step', HOUR, () => 1);
  });
  await cluster.advance(2100);
  t.is(await outer, 1);
});

test('of two runs that wait for each other, one fails with KV_DEADLOCK', async (t) => {
  const { cluster, a, b } = await setUp(t);
  const cross = (kv: Client, own: string, other: string) =>
    kv.idempotent(own, HOUR, () => kv.idempotent(other, HOUR, () => 'ran')).catch(({ code }) => code);
  const calls = Promise.all([cross(a, 'x', 'y'), cross(b, 'y', 'x')]);
  await cluster.advance(20_000);
  t.deepEqual((await calls).sort(), ['KV_DEADLOCK', 'ran']);
});

test('IDs may contain any text, and an invalid call fails before its work', async (t) => {
  const { a } = await setUp(t);
  const ids = ['a', 'a/', 'a/.keep', '{', '}{', '{}', '{a}', '%2F', '\0', 'é', 'x'.repeat(65_000)];
  for (const work of [(index: number) => index, fail])
    t.deepEqual(await Promise.all(ids.map((id, index) => a.namespace('n/').idempotent(id, HOUR, () => work(index)))), [
      ...ids.keys(),
    ]);
  for (const id of ['', '\ud800', 'x'.repeat(65_535)])
    await t.throwsAsync(a.namespace('n/').idempotent(id, HOUR, fail), { code: 'KV_BAD_KEY' });
  const options = [
    undefined,
    {},
    { ttlMs: 0 },
    { ...HOUR, fingerprint: {} },
    { ...HOUR, waitMs: -1 },
    { ...HOUR, mode: 'read' },
  ];
  for (const given of [
    [undefined, HOUR, fail],
    [41, HOUR, fail],
    ['a', fail],
    ...options.map((one) => ['a', one, fail]),
  ])
    await t.throwsAsync(a.namespace('n/').idempotent(...(given as ['a', typeof HOUR, typeof fail])), {
      code: 'KV_USAGE',
    });
  await a.put('own/.keep', 'a photo');
  await t.throwsAsync(a.idempotent('own', HOUR, fail), { code: 'KV_USAGE', message: /not a record/ });
  t.is(await a.get('own/.keep'), 'a photo');
});

test('a codec and a schema do not apply to results, and listings and mirrors omit the records', async (t) => {
  const { cluster, a } = await setUp(t);
  const odd = await cluster.client({ codec: { encode: fail as () => never, decode: fail }, reads: 'cached' });
  const numbers = a.namespace('n/', { codec: 'json', schema: z.number() });
  await numbers.put('own/.keep', 1);
  await using early = await numbers.mirror('');
  for (const [id, result] of Object.entries({ none: undefined, text: 'a', large: 'x'.repeat(100_000) })) {
    t.is(await odd.idempotent(`n/${id}`, HOUR, () => result), result);
    t.is(await numbers.idempotent(id, HOUR, fail), result);
  }
  await t.throwsAsync(numbers.idempotent('failed', HOUR, fail), FAILED);
  await t.throwsAsync(
    numbers.idempotent('lost', HOUR, () => 1n),
    { code: 'KV_NO_RESULT' },
  );
  await using late = await numbers.mirror('');
  await early.sync();
  for (const mirror of [early, late]) t.deepEqual([[...mirror], mirror.invalid.size], [[['own/.keep', 1]], 0]);
  for (const listing of [numbers.scan(), numbers.range()])
    t.deepEqual(await Array.fromAsync(listing, ({ key, value }) => [key, value]), [['own/.keep', 1]]);
  t.is((await Array.fromAsync(numbers.scan({ values: false }))).length, 6);
  await numbers.delete('own/.keep');
  await early.sync();
  t.is(early.size, 0);
});

test('a watch without values still reports a key of the application that ends with /.keep', async (t) => {
  const { a } = await setUp(t);
  await a.put('photos/.keep', '');
  for await (const update of a.watch({ prefix: 'photos', values: false })) {
    if (update.type === 'changes') return void t.is(update.events[0]?.key, 'photos/.keep');
    if (update.type === 'synced') return t.fail();
  }
});

test('a client that reads from its cache by default does not return an expired result', async (t) => {
  const { cluster, a } = await setUp(t);
  const cached = await cluster.client({ reads: 'cached' });
  await a.idempotent('id', HOUR, () => 1);
  await cached.get('id/.keep');
  t.is(await cached.idempotent('id', HOUR, fail), 1);
  await a.delete('id/.keep');
  t.is(await cached.idempotent('id', HOUR, () => 2), 2);
});

test('drain waits for a call that has just been made, for its work and for a queued duplicate', async (t) => {
  const { cluster, a, b } = await setUp(t);
  const work = Promise.withResolvers<string>();
  const calls = Promise.all([a.idempotent('id', HOUR, () => work.promise), a.idempotent('id', HOUR, fail)]);
  const drained = a.drain({ timeoutMs: 1e9 });
  await cluster.advance(0);
  work.resolve('sent');
  t.deepEqual(await calls, ['sent', 'sent']);
  await drained;
  t.is(await b.idempotent('id', HOUR, fail), 'sent');
});

for (const method of ['drain', 'close'] as const) {
  test(`${method} signals the work late, and records it if it then returns`, async (t) => {
    await using cluster = await testCluster({ callbackWaitMs: 20 });
    const [a, b] = [await cluster.client(), await cluster.client()];
    const startMs = cluster.now;
    const call = a.idempotent('id', HOUR, ({ signal }) => once(signal, 'abort').then(() => cluster.now - startMs));
    await cluster.advance(0);
    await a[method]({ timeoutMs: 11_000 });
    t.true((await call) >= 8000);
    t.is(await b.idempotent('id', HOUR, fail), await call);
    await t.throwsAsync<KeyvalError>(a.idempotent('id', HOUR, fail), { code: 'KV_CLOSED' });
  });
}

test('work that awaits close is recorded', async (t) => {
  const { a, b } = await setUp(t);
  t.is(
    await a.idempotent('id', HOUR, async () => {
      await a.close();
      return 1;
    }),
    1,
  );
  t.is(await b.idempotent('id', HOUR, fail), 1);
});

test("a listing with the string codec retains a key that an application has set to 'done'", async (t) => {
  const { a } = await setUp(t);
  const webhooks = a.namespace('webhooks/');
  await webhooks.put('own/.keep', 'done');
  await webhooks.idempotent('new', HOUR, () => 1);
  await using mirror = await webhooks.mirror();
  t.deepEqual([...mirror], [['own/.keep', 'done']]);
  for (const view of [a, webhooks]) t.deepEqual(await Array.fromAsync(view.scan(), ({ value }) => value), ['done']);
});

for (const options of [{ ...HOUR, waitMs: 1000 }, { ttlMs: 2000 }])
  test(`a duplicate that is queued behind a dead one gets the result: ${JSON.stringify(options)}`, async (t) => {
    const { cluster, a, b } = await setUp(t);
    const [dying, work] = [await cluster.client(), Promise.withResolvers<string>()];
    const first = a.idempotent('id', options, () => work.promise);
    await cluster.advance(10);
    dying.idempotent('id', options, fail).catch(() => undefined);
    await cluster.advance(10);
    const last = b.idempotent('id', options, fail);
    await cluster.advance(10);
    await cluster.crash(dying);
    work.resolve('sent');
    await cluster.advance(1500);
    t.deepEqual(await Promise.all([first, last]), ['sent', 'sent']);
  });

test('a listing downloads each large value of a key that ends with /.keep once, and only when it gets there', async (t) => {
  const { a } = await setUp(t);
  for (const name of ['a', 'b', 'c']) await a.put(`files/${name}/.keep`, name.repeat(100_000));
  const [submit, read] = [a.dispatcher.submit.bind(a.dispatcher), [] as string[]];
  a.dispatcher.submit = (operation) => {
    if (operation.opcode === GETK) read.push(Buffer.from(operation.key).toString());
    return submit(operation);
  };
  t.deepEqual(await Array.fromAsync(a.range({ prefix: 'files/' }), ({ value }) => [value?.[0], read.length]), [
    ['a', 1],
    ['b', 2],
    ['c', 3],
  ]);
});
