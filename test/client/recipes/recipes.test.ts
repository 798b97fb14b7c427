/** The API of the recipes and their handling of bad input, on one node with real sockets. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { counterKey, escapeId, statePrefix } from '../../../src/client/input/recipe-names.ts';
import type { Client, KeyvalError } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';

const file = new FileNode();
let kv: Client;
let other: Client;
test.before(async () => {
  [kv, other] = await Promise.all([file.client(), file.client()]);
});

const USAGE = { code: 'KV_USAGE' };
const BUSY = { code: 'KV_LOCK_BUSY' };
const ABORTED = { code: 'KV_ABORTED' };
const HOUR = { limit: 3, windowMs: 3_600_000 };
/** The period is long, so that no test crosses its end. */
const DECADE = { periodMs: 3660 * 86_400_000 };
const ODD_IDS = [
  '',
  'a',
  'a/b',
  'a%2Fb',
  '{a}',
  '{}',
  '}',
  '\ud800',
  '\udc00',
  '%uD800',
  '\ufffd',
  '😀',
  'a/.keep',
  '\n',
];

async function keysUnder(prefix: string): Promise<string[]> {
  return (await Array.fromAsync(other.text.range({ prefix }))).map(({ key }) => key);
}

async function untilKeys(prefix: string, count: number): Promise<void> {
  while ((await keysUnder(prefix)).length !== count) await sleep(5);
}

function untilAborted(signal: AbortSignal): Promise<unknown> {
  return signal.aborted ? Promise.resolve() : once(signal, 'abort');
}

function useAll(client: Client, name: string): Record<string, () => Promise<unknown>> {
  return {
    lead: () => client.lead(name, { value: 'me' }, () => undefined),
    leaders: async () => {
      for await (const _ of client.leaders(name)) break;
    },
    barrier: async () => client.barrier(name, 1).wait(),
    latch: async () => client.latch(name, 1).countDown('a'),
    rateLimiter: async () => client.rateLimiter(name, HOUR).consume('a'),
    oncePer: () => client.oncePer(name, DECADE, () => undefined),
  };
}

test('barriers, latches and rate limiters use their name as key prefix, even with slashes or a hash tag', async (t) => {
  for (const name of ['n1/a/b/', 'n2/{t}/a', 'n3}{t}{', 'n4/é😀']) {
    for (const use of Object.values(useAll(kv, name))) await use();
    await untilKeys(name, 6); // These are a barrier gate, three latch keys, a counter and a marker.
    for (const key of await keysUnder(name.slice(0, 2)))
      t.true(key.startsWith(`${name}/`) && key.endsWith('/.keep'), key);
  }
});

test('every coordination primitive rejects an invalid name', async (t) => {
  for (const name of ['', 'a{}b', '{}{a}', 'a{b', 'a}b', '\ud800', 'a/.keep', 'x'.repeat(1025)])
    for (const [call, use] of Object.entries(useAll(kv, name)))
      await t.throwsAsync(use, { code: 'KV_BAD_KEY', message: new RegExp(`^${call}: the name`) });
  for (const use of Object.values(useAll(kv, 7 as never))) await t.throwsAsync(use, USAGE);
});

test('coordination primitives with different names or IDs never use the same key', (t) => {
  const names = ['a', 'a/{a}', '{a}', 'a/rate', 'a/rate/a', 'a/latch', 'a/latch{a}', 'a/latch{a}/a', '{a}/latch'];
  const keys = names.flatMap((name) =>
    ODD_IDS.flatMap((id) => [counterKey(name, id), `${statePrefix(name, 'latch')}${escapeId(id)}/.keep`]),
  );
  t.is(new Set(keys.map((key) => key.toWellFormed())).size, keys.length);
});

test('coordination primitives reject invalid arguments with KV_USAGE', async (t) => {
  const body = (): void => t.fail();
  const calls: (() => unknown)[] = [
    () => kv.lead('bad', {} as never, body),
    () => kv.lead('bad', body as never, undefined as never),
    () => kv.lead('bad', { value: 7 as never }, body),
    () => kv.lead('bad', { value: '', waitMs: -1 }, body),
    () => kv.lead('bad', { value: '', leaseMs: 1 }, body),
    () => kv.lead('bad', { value: '', mode: 'read' } as never, body),
    () => kv.leaders('bad', body as never),
    ...[0, -1, 1.5, Number.NaN, '2' as never].flatMap((n) => [() => kv.barrier('bad', n), () => kv.latch('bad', n)]),
    () => kv.barrier('bad', 1025),
    () => Reflect.apply(kv.barrier, kv, ['bad', 2, { waitMs: 5 }]),
    () => kv.barrier('bad', 2).wait({ waitMs: 0 }),
    () => kv.latch('bad', 2, { ttlMs: 0 }),
    () => kv.latch('bad', 2).countDown(undefined as never),
    () => kv.latch('bad', 2).wait({ wait: 1 } as never),
    () => kv.rateLimiter('bad', undefined as never),
    () => kv.rateLimiter('bad', { limit: 1 } as never),
    () => kv.rateLimiter('bad', HOUR).consume('a', { cost: 4 }),
    () => kv.rateLimiter('bad', HOUR).consume('a', 2 as never),
    () => kv.oncePer('bad', undefined as never, body),
    () => kv.oncePer('bad', { periodMs: 0 }, body),
    () => kv.oncePer('bad', { ...DECADE, waitMs: -1 }, body),
    () => kv.oncePer('bad', DECADE, undefined as never),
  ];
  for (const call of calls) await t.throwsAsync(async () => call(), USAGE, String(call));
  await t.throwsAsync(kv.lead('bad', body as never, undefined as never), { message: /requires options before/ });
  await t.throwsAsync(kv.lead('bad', { value: 'x'.repeat(70_000) }, body), { code: 'KV_TOO_LARGE' });
  await t.throwsAsync(kv.rateLimiter('bad', HOUR).consume('x'.repeat(70_000)), { code: 'KV_BAD_KEY' });
  t.deepEqual(await keysUnder('bad'), []);
});

test("the winner of a leader election can publish a value and fence writes inside its lead() callback, and lead() returns the callback's result", async (t) => {
  await using json = await connect<unknown>((await file.node()).address, { codec: 'json' });
  const seen = json.leaders('{codec}')[Symbol.asyncIterator]();
  t.is((await seen.next()).value, null);
  const term = await json.lead('{codec}', { value: { host: 1 } }, async (leadership) => {
    t.like((await seen.next()).value, { value: { host: 1 } });
    await leadership.update({ host: 2 });
    t.like((await seen.next()).value, { value: { host: 2 } });
    await json.put('{codec}/out', 1, { fence: leadership });
    await t.throwsAsync(
      other.lead('{codec}', { value: '', waitMs: 0 }, () => t.fail()),
      BUSY,
    );
    return leadership;
  });
  t.false(term.held);
  t.is((await seen.next()).value, null);
  await t.throwsAsync(json.put('{codec}/out', 2, { fence: term }), { code: 'KV_FENCED' });
  const waiting = seen.next();
  await seen.return?.();
  t.true((await waiting).done);
  for (const [name, use] of Object.entries(useAll(json as Client, 'json'))) await t.notThrowsAsync(use, name);
});

test('after losing leadership, lead() runs for leader again once its callback has finished', async (t) => {
  const tokens: bigint[] = [];
  const result = await kv.lead('lost', { value: 'me' }, async ({ token, signal }) => {
    if (tokens.push(token) === 3) return 'third';
    await other.admin().breakLock('lost');
    await untilAborted(signal);
    t.is(signal.reason.code, 'KV_LOCK_LOST');
    t.is((await other.admin().lock('lost')).lock, null);
    if (tokens.length === 1) throw new Error('discarded');
    return 'discarded';
  });
  t.is(result, 'third');
  t.is(new Set(tokens).size, 3);
});

test('lead() frees the lock and rethrows if its callback throws', async (t) => {
  const stale = { key: '{throws}/other', token: 1n };
  await t.throwsAsync(
    kv.lead('{throws}', { value: '' }, () => kv.put('{throws}/a', '', { fence: stale })),
    { code: 'KV_FENCED' },
  );
  const stop = new AbortController();
  const stopped = kv.lead('{throws}', { value: '', signal: stop.signal }, ({ signal }) => {
    stop.abort();
    return sleep(60_000, undefined, { signal });
  });
  await t.throwsAsync(stopped, ABORTED);
  await other
    .put('{throws}', 'persistent', { fence: await other.lock('{throws}') })
    .then(() => other.admin().breakLock('{throws}'));
  await t.throwsAsync(
    kv.lead('{throws}', { value: '' }, () => t.fail()),
    { code: 'KV_CONFLICT' },
  );
});

test('closing the client fails the pending calls of every coordination primitive with KV_CLOSED', async (t) => {
  const client = await connect((await file.node()).address);
  const ends = [
    client.lead('close/lead', { value: '' }, ({ signal }) => untilAborted(signal)),
    client.lead('close/lead', { value: '' }, ({ signal }) => untilAborted(signal)),
    Array.fromAsync(client.leaders('close/lead')),
    client.barrier('close/barrier', 2).wait(),
    client.latch('close/latch', 2).wait(),
    client.oncePer('close/once', DECADE, ({ signal }) => untilAborted(signal)),
  ].map((call) => call.catch((error: KeyvalError) => error.code));
  await untilKeys('close/', 3);
  await client.close();
  t.deepEqual(await Promise.all(ends), Array(6).fill('KV_CLOSED'));
});

test('a reusable barrier releases callers in groups of exactly the configured size', async (t) => {
  let passed = 0;
  const wait = (index: number) =>
    (index % 2 ? kv : other)
      .barrier('groups', 3)
      .wait()
      .then(() => passed++);
  const waits = Array.from({ length: 8 }, (_, index) => wait(index));
  while (passed < 6) await sleep(5);
  await untilKeys('groups/', 3); // These are the gate and two waiting callers.
  t.is(passed, 6);
  await Promise.all([...waits, wait(8)]);
  await untilKeys('groups/', 1);
});

test('a barrier does not count callers that have aborted or that expect a different group size', async (t) => {
  const stop = new AbortController();
  const first = kv.barrier('left', 2).wait({ signal: stop.signal });
  await untilKeys('left/', 1);
  await t.throwsAsync(other.barrier('left', 1).wait(), { ...USAGE, message: /count of 2, got 1/ });
  stop.abort();
  await t.throwsAsync(first, ABORTED);
  await t.throwsAsync(other.barrier('left', 2).wait({ waitMs: 100 }), BUSY);
  await untilKeys('left/', 0);
});

test('a countdown latch ignores repeated countDown() calls for one ID, and stays open until it is reset', async (t) => {
  const latch = kv.latch('ids', ODD_IDS.length + 1);
  const opened = other.latch('ids', latch.count).wait();
  await Promise.all([...ODD_IDS, ...ODD_IDS].map((id) => latch.countDown(id)));
  t.is(await latch.countDown('a'), 1);
  await t.throwsAsync(latch.wait({ waitMs: 0 }), BUSY);
  await t.throwsAsync(latch.wait({ waitMs: 20 }), BUSY);
  await t.throwsAsync(other.latch('ids', 2).countDown('b'), USAGE);
  await t.throwsAsync(other.latch('ids', 2).wait(), USAGE);
  t.deepEqual(await Promise.all(['x', 'y', 'z'].map((id) => latch.countDown(id))), [0, 0, 0]);
  await Promise.all([opened, latch.wait(), latch.wait({ waitMs: 0 })]);
  const nested = kv.latch('ids/latch{ids}/id.a', 2);
  await nested.countDown('a');
  await latch.reset();
  t.is((await keysUnder(nested.name)).filter((key) => key.startsWith(`${nested.name}/latch/`)).length, 3);
  await nested.reset();
  t.deepEqual(await keysUnder('ids/'), []);
  t.is(await kv.latch('ids', 2).countDown('a'), 1);
});

test('a rate limiter allows exactly the configured number of requests per ID', async (t) => {
  const limiter = kv.rateLimiter('exact', HOUR);
  for (const id of ODD_IDS)
    t.deepEqual(await limiter.consume(id, { cost: 2 }), { allowed: true, remaining: 1, retryAfterMs: 0 });
  const denied = await limiter.consume('a', { cost: 2 });
  t.like(denied, { allowed: false, remaining: 1 });
  t.true(denied.retryAfterMs > 0 && denied.retryAfterMs <= HOUR.windowMs);
  t.like(await limiter.consume('a'), { allowed: true, remaining: 0 });
  await limiter.reset('a');
  const results = await Promise.all(Array.from({ length: 20 }, () => limiter.consume('a')));
  t.is(results.filter(({ allowed }) => allowed).length, 3);
});

test('oncePer() lets only one of several callers run a job, and a second caller only if that run fails', async (t) => {
  let runs = 0;
  const calls = [kv, other, kv, other].map((client) =>
    client
      .oncePer('{once}', DECADE, async (run) => {
        if (++runs === 1) throw new Error('failed');
        await client.put('{once}/period', `${run.period}`, { fence: run });
      })
      .then(String, (error: Error) => error.message),
  );
  t.deepEqual((await Promise.all(calls)).sort(), ['failed', 'false', 'false', 'true']);
  t.is(await kv.get('{once}/period'), `${Math.floor(Date.now() / DECADE.periodMs)}`);
});

test('oncePer() reruns an interrupted job within the same time interval unless atMostOnce is set', async (t) => {
  const stop = new AbortController();
  await t.throwsAsync(
    kv.oncePer('open', { ...DECADE, signal: stop.signal }, () => stop.abort()),
    ABORTED,
  );
  await t.throwsAsync(
    kv.oncePer('open', DECADE, () => other.admin().breakLock('open')),
    { code: 'KV_LOCK_LOST' },
  );
  const failing = kv.oncePer('open', { ...DECADE, atMostOnce: true }, () => Promise.reject(new Error('failed')));
  await t.throwsAsync(failing, { message: 'failed' });
  t.false(await kv.oncePer('open', DECADE, () => t.fail()));
});
