/** `kv.semaphore` against a real node: its API, its listing and bad input. */
import test from 'ava';
import type { Client, Permit } from '../../../src/client.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';

const server = new FileNode();
const USAGE = { code: 'KV_USAGE' };

async function open(): Promise<Client> {
  return connect((await server.node()).address);
}

function indexesOf({ slots }: Permit): number[] {
  return slots.map(({ index }) => index);
}

async function untilWaiting(kv: Client, name: string, count: number): Promise<void> {
  while ((await kv.admin().lock(name)).lock?.waiterCount !== count) await kv.ping();
}

test('a waiting request for several permits is not overtaken by smaller requests', async (t) => {
  await using kv = await open();
  const semaphore = kv.semaphore('order', 3);
  const first = await semaphore.acquire();
  const second = await semaphore.acquire();
  const large = semaphore.acquire({ permits: 2 });
  await untilWaiting(kv, 'order', 1);
  t.is(await semaphore.tryAcquire(), null);
  await t.throwsAsync(semaphore.acquire({ waitMs: 1 }), { code: 'KV_LOCK_BUSY', message: /semaphore .*order/ });
  await first.release();
  t.deepEqual([first, second, await large].map(indexesOf), [[0], [1], [0, 2]]);
  t.true((await large).slots.every(({ token }) => token > second.token));
  await t.throwsAsync(first.release(), { code: 'KV_NOT_HELD' });
});

test('lock listings show the limit of a semaphore and the permits held', async (t) => {
  await using kv = await open();
  await using _held = await kv.semaphore('listed', 3).acquire({ permits: 2, label: 'render' });
  const expected = { limit: 3, holders: [{ permits: 2, label: 'render' }] };
  t.like((await kv.admin().lock('listed')).lock, expected);
  t.like((await kv.admin().locks({ prefix: 'listed' })).locks, [expected]);
});

test('if callers pass different limits for one semaphore, each request is checked against its own limit', async (t) => {
  await using kv = await open();
  kv.on('warning', () => undefined);
  const [lower, higher] = [kv.semaphore('limits', 2), kv.semaphore('limits', 4)];
  const first = await lower.acquire({ permits: 2 });
  const second = await higher.acquire();
  t.deepEqual(indexesOf(second), [2]);
  t.is(await lower.tryAcquire(), null);
  const waiting = lower.acquire();
  await untilWaiting(kv, 'limits', 1);
  t.is(await higher.tryAcquire(), null, 'a free permit of the higher limit does not overtake the waiter');
  const expected = { limit: 4, permitsHeld: 3, holders: [{ limit: 2 }, { limit: 4 }], waiters: [{ limit: 2 }] };
  t.like((await kv.admin().lock('limits')).lock, expected);
  await second.release({ confirm: true });
  t.like((await kv.admin().lock('limits')).lock, { limit: 2, waiterCount: 1 });
  await first.release();
  t.deepEqual(indexesOf(await waiting), [0]);
});

test("when a caller's limit for a semaphore differs from the limit that the current holders use, the client warns once for each differing limit", async (t) => {
  await using kv = await open();
  const warnings: string[] = [];
  kv.on('warning', ({ code, message }) => warnings.push(`${code} ${message.match(/'warned'|\d+/g)}`));
  await kv.semaphore('warned', 3).acquire();
  await kv.semaphore('warned', 3).acquire();
  t.deepEqual(warnings, []);
  for (let call = 0; call < 3; call += 1) {
    await kv.semaphore('warned', 4).withPermit(() => undefined);
    await t.throwsAsync(kv.semaphore('warned', 2).acquire({ waitMs: 1 }), { code: 'KV_LOCK_BUSY' });
    t.is(await kv.semaphore('warned', 1).tryAcquire(), null);
  }
  t.deepEqual(warnings, ["KV_USAGE 'warned',4,3", "KV_USAGE 'warned',2,3", "KV_USAGE 'warned',1,3"]);
});

test('a semaphore rejects invalid limits, permit counts, options and arguments', async (t) => {
  await using kv = await open();
  for (const limit of [0, -1, 1.5, 1025, Number.NaN, Number.POSITIVE_INFINITY, '2', undefined])
    t.throws(() => kv.semaphore('bad', limit as number), USAGE, `${limit}`);
  t.throws(() => Reflect.apply(kv.semaphore, kv, ['bad', 2, { waitMs: 5 }]), USAGE);
  const semaphore = kv.semaphore('bad', 2);
  for (const permits of [0, -1, 1.5, 3, 65_537, Number.NaN, '1', null])
    await t.throwsAsync(semaphore.acquire({ permits: permits as number }), USAGE, `${permits}`);
  const body = (): void => t.fail();
  for (const [method, ...args] of [
    ['acquire', { mode: 'shared' }],
    ['acquire', { waitMs: -1 }],
    ['acquire', 2],
    ['acquire', {}, body],
    ['tryAcquire', { waitMs: 5 }],
    ['tryAcquire', {}, body],
    ['withPermit', {}],
    ['withPermit', body, {}],
  ] as const)
    await t.throwsAsync(Reflect.apply(semaphore[method], semaphore, args), USAGE, method);
  t.is((await kv.admin().lock('bad')).lock, null);
});

test('one call can acquire all 1,024 permits of the largest semaphore', async (t) => {
  await using kv = await open();
  const slots = await kv.semaphore('largest', 1024).withPermit({ permits: 1024, label: 'x'.repeat(255) }, indexesOf);
  t.deepEqual(slots, [...Array(1024).keys()]);
});

test('any valid key can name a semaphore, and different names never share permits', async (t) => {
  await using kv = await open();
  for (const name of ['{n}', '{n}/', '{n}/0', '{', '}{', '{}', '/', 'n/.keep', '\ufffd', Uint8Array.of(255)]) {
    t.not(await kv.semaphore(name, 1).tryAcquire(), null, `${name}`);
    t.is(await kv.semaphore(name, 1).tryAcquire(), null, `${name}`);
  }
  for (const name of ['', '\ud800', 'a\udc00'])
    await t.throwsAsync(async () => kv.semaphore(name, 1).acquire(), { code: 'KV_BAD_KEY' });
});

test('withPermit() fails if its callback throws or its permit is forcibly released', async (t) => {
  await using kv = await open();
  const semaphore = kv.semaphore('body', 1);
  const failure = new Error('the body failed');
  await t.throwsAsync(
    semaphore.withPermit(() => Promise.reject(failure)),
    { is: failure },
  );
  const broken = semaphore.withPermit(async (permit) => {
    const lost = new Promise((resolve) => permit.on('lost', resolve));
    await kv.admin().breakLock('body');
    await lost;
  });
  await t.throwsAsync(broken, { code: 'KV_LOCK_LOST' });
  t.deepEqual(await semaphore.withPermit(indexesOf), [0]);
});

test('closing a client cancels its waiting semaphore requests and frees its permits', async (t) => {
  await using kv = await open();
  const closing = await open();
  await closing.semaphore('closed', 2).acquire();
  const waiting = t.throwsAsync(closing.semaphore('closed', 2).acquire({ permits: 2 }), { code: 'KV_CLOSED' });
  await untilWaiting(kv, 'closed', 1);
  await closing.close();
  await waiting;
  await t.throwsAsync(closing.semaphore('closed', 2).acquire(), { code: 'KV_CLOSED' });
  t.deepEqual(await kv.semaphore('closed', 2).withPermit({ permits: 2 }, indexesOf), [0, 1]);
});
