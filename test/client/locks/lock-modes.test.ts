// L7, L13: locks in several modes, as a program uses them, against a real node.
import test from 'ava';
import type { Client, FullLockModeName } from '../../../src/index.ts';
import { FileNode } from '../../helpers/node.ts';

const file = new FileNode();
let kv: Client;
let other: Client;

test.before(async () => {
  kv = await file.client();
  other = await file.client();
});

const modes: readonly FullLockModeName[] = [
  'null',
  'concurrent-read',
  'concurrent-write',
  'protected-read',
  'protected-write',
  'exclusive',
];
/** The compatibility matrix, in the order of `modes`. */
const together = ['111111', '111110', '111000', '110100', '110000', '100000'];

test('L7: the six lock modes conflict with each other as in the VMS distributed lock manager', async (t) => {
  for (const [row, held] of modes.entries()) {
    for (const [column, wanted] of modes.entries()) {
      const key = `pair ${held} ${wanted}`;
      const first = await kv.lock(key, { mode: held });
      const second = await other.tryLock(key, { mode: wanted });
      t.is(second !== null, together[row]?.[column] === '1', key);
      t.is(first.mode, held);
      await first.release();
      await second?.release();
    }
  }
});

test("the `mode` option accepts the string 'null' but rejects the JavaScript value null", async (t) => {
  const message = "mode must be a string, got null; for the null lock mode, pass the string 'null'";
  await t.throwsAsync(kv.lock('no mode', { mode: null as never }), { code: 'KV_USAGE', message });
  await using lock = await kv.lock('no mode', { mode: 'null' });
  await t.throwsAsync(lock.convert(null as never), { code: 'KV_USAGE', message });
  await t.throwsAsync(kv.lock('no mode', { mode: ['null'] as never }), { code: 'KV_USAGE' });
  t.is(lock.mode, 'null');
});

test("a lock requested in the mode 'read' is reported as 'protected-read'", async (t) => {
  await using lock = await kv.lock('said', { mode: 'read' });
  t.is(lock.mode, 'protected-read');
  // @ts-expect-error a lock never reports the alias
  t.false(lock.mode === 'read');
  const [holder] = (await kv.admin().lock('said')).lock?.holders ?? [];
  // @ts-expect-error a listing never reports the alias
  t.false(holder?.mode === 'read');
  lock.on('wanted', ({ mode }) => {
    // @ts-expect-error a wanted event never reports the alias
    t.false(mode === 'read');
  });
});

test('L7: readers share a lock, and a waiting writer is served before later readers', async (t) => {
  const readers = await Promise.all([kv, other].map((client) => client.lock('shared', { mode: 'read' })));
  const order: string[] = [];
  const writer = other.lock('shared').then(async (lock) => {
    order.push('writer');
    await lock.release();
  });
  await other.get('shared');
  t.is(await kv.tryLock('shared', { mode: 'read' }), null, 'a new reader must not overtake the writer');
  const late = kv.lock('shared', { mode: 'read' }).then(async (lock) => {
    order.push('late reader');
    await lock.release();
  });
  await kv.get('shared');
  for (const reader of readers) await reader.release();
  await Promise.all([writer, late]);
  t.deepEqual(order, ['writer', 'late reader']);
});

test('L7: upgrading a read lock waits until the other readers have released it', async (t) => {
  const lock = await kv.lock('converted', { mode: 'read' });
  const reader = await other.lock('converted', { mode: 'read' });
  await t.throwsAsync(lock.put('too early'), { code: 'KV_USAGE' });
  const { token } = lock;
  const waiting = other.lock('converted');
  const converted = lock.convert('exclusive');
  await kv.put('converted', 'present');
  t.is(lock.mode, 'protected-read', 'the mode is unchanged while the upgrade waits');
  await reader.release();
  await converted;
  t.is(lock.mode, 'exclusive');
  t.true(lock.token > token);
  t.is(lock.value, 'present');
  await lock.put('written');
  await lock.convert('read');
  t.is(lock.mode, 'protected-read');
  await lock.release();
  const next = await waiting;
  t.is(next.value, 'written');
  t.true(next.token > lock.token);
  await next.release();
});

test('L7: a change of lock mode that times out or is aborted leaves the lock unchanged', async (t) => {
  const lock = await kv.lock('given up', { mode: 'read' });
  const reader = await other.lock('given up', { mode: 'read' });
  const { token } = lock;
  await t.throwsAsync(lock.convert('exclusive', { waitMs: 0 }), { code: 'KV_LOCK_BUSY' });
  await t.throwsAsync(lock.convert('exclusive', { waitMs: 30 }), { code: 'KV_LOCK_BUSY' });
  const patience = new AbortController();
  const converted = lock.convert('exclusive', { signal: patience.signal });
  await t.throwsAsync(lock.convert('exclusive'), { code: 'KV_USAGE' }, 'only one conversion can be pending');
  patience.abort();
  await t.throwsAsync(converted, { code: 'KV_ABORTED' });
  t.is(lock.mode, 'protected-read');
  t.is(lock.token, token);
  t.true(lock.held);
  await reader.release({ confirm: true });
  await lock.convert('protected-write');
  t.is(await other.tryLock('given up', { mode: 'read' }), null);
  await lock.release();
});

test('L7: if two readers both upgrade, the second fails with KV_DEADLOCK', async (t) => {
  const first = await kv.lock('both', { mode: 'read' });
  const second = await other.lock('both', { mode: 'read' });
  const converted = first.convert('exclusive');
  await kv.get('both');
  await t.throwsAsync(second.convert('exclusive'), { code: 'KV_DEADLOCK' });
  t.true(second.held, 'the second reader still holds its lock');
  await second.release();
  await converted;
  await first.release();
});

test('L7: releasing a lock aborts its pending mode change and frees the lock', async (t) => {
  const lock = await kv.lock('let go', { mode: 'read' });
  const reader = await other.lock('let go', { mode: 'read' });
  const converted = lock.convert('exclusive');
  await kv.get('let go');
  await lock.release({ confirm: true });
  await t.throwsAsync(converted, { code: 'KV_ABORTED' });
  await reader.release();
  const next = await other.tryLock('let go');
  t.truthy(next);
  await next?.release();
});

test("L7: changing a lock from 'concurrent-write' to 'read' first downgrades it to 'concurrent-read'", async (t) => {
  const lock = await kv.lock('sideways', { mode: 'concurrent-write' });
  const writer = await other.lock('sideways', { mode: 'concurrent-write' });
  await t.throwsAsync(lock.convert('read', { waitMs: 20 }), { code: 'KV_LOCK_BUSY' });
  t.is(lock.mode, 'concurrent-read');
  await writer.release();
  await lock.convert('read');
  t.is(lock.mode, 'protected-read');
  await lock.release();
});

test('L7: a lock emits a `wanted` event with the requested mode when another client waits for it', async (t) => {
  const lock = await kv.lock('wanted', { mode: 'read' });
  const heard = new Promise<string>((resolve) => {
    lock.on('wanted', ({ key, mode }) => resolve(`${String(key)} ${mode}`));
  });
  const patience = new AbortController();
  const waiting = other.lock('wanted', { mode: 'protected-write', signal: patience.signal });
  t.is(await heard, 'wanted protected-write');
  const again = new Promise<string>((resolve) => {
    lock.on('wanted', ({ mode }) => resolve(mode));
  });
  const second = other.lock('wanted');
  t.is(await again, 'exclusive');
  await lock.release();
  await (await waiting).release();
  await (await second).release();
});

test("L7: a lock's `wanted` listener fires for a client that started waiting before the listener was added", async (t) => {
  const lock = await kv.lock('wanted before');
  const waiting = other.lock('wanted before');
  await other.get('wanted before');
  const mode = await new Promise<string>((resolve) => {
    lock.on('wanted', (wanted) => resolve(wanted.mode));
  });
  t.is(mode, 'exclusive');
  await lock.release();
  await (await waiting).release();
});

test('L7: a shared lock notifies its holder of a waiting client only if their lock modes conflict', async (t) => {
  const writer = await other.lock('batch wanted');
  const waiting = (['read', 'concurrent-read'] as const).map((mode) => kv.lock('batch wanted', { mode }));
  await kv.get('batch wanted');
  await writer.release();
  const locks = await Promise.all(waiting);
  t.is(locks[0]?.token, locks[1]?.token, 'granted in one step');
  const heard: string[] = [];
  const heardFirst = new Promise<void>((resolve) => {
    for (const lock of locks) {
      lock.on('wanted', ({ mode }) => {
        heard.push(`${lock.mode} ${mode}`);
        if (mode === 'exclusive') resolve();
      });
    }
  });
  const patience = new AbortController();
  const asking = (['protected-write', 'exclusive'] as const).map((mode) =>
    other.lock('batch wanted', { mode, signal: patience.signal }),
  );
  await heardFirst;
  await kv.get('batch wanted');
  t.deepEqual(heard.toSorted(), [
    'concurrent-read exclusive',
    'protected-read exclusive',
    'protected-read protected-write',
  ]);
  patience.abort();
  for (const wait of asking) await t.throwsAsync(wait, { code: 'KV_ABORTED' });
  for (const lock of locks) await lock.release();
});

test('L7: two shared locks with the same session and fencing token are released independently', async (t) => {
  const writer = await other.lock('batch');
  const waiting = [kv.lock('batch', { mode: 'read' }), kv.lock('batch', { mode: 'concurrent-read' })];
  while ((await kv.admin().lock('batch')).lock?.waiterCount !== 2) await kv.get('batch');
  await writer.release();
  const [read, concurrent] = await Promise.all(waiting);
  t.is(read?.token, concurrent?.token, 'granted in one step');
  await read?.release({ confirm: true });
  const next = await other.tryLock('batch', { mode: 'protected-write' });
  t.truthy(next, 'this mode is compatible with the remaining grant');
  await concurrent?.release({ confirm: true });
  await next?.convert('exclusive');
  await next?.release();
});

test('invalid lock arguments are rejected with an error that names them', async (t) => {
  const lock = await kv.lock('bad input');
  await t.throwsAsync(lock.convert('shared' as never), { code: 'KV_USAGE', message: /'shared'.*protected-read/ });
  await t.throwsAsync(kv.lock('bad input', { mode: 'toString' as never }), { code: 'KV_USAGE' });
  for (const leaseMs of [0, -1, 99, 60_001, 31_536_000_000, 1.5])
    await t.throwsAsync(kv.lock('bad input', { leaseMs }), { code: 'KV_USAGE', message: /leaseMs/ });
  await t.throwsAsync(kv.lock('bad input', { delayMs: -1 }), { code: 'KV_USAGE', message: /delayMs/ });
  await t.throwsAsync(kv.lock('bad input', { label: 'é'.repeat(128) }), { code: 'KV_USAGE', message: /label/ });
  t.throws(() => lock.on('found' as never, () => undefined), { code: 'KV_USAGE' });
  t.throws(() => lock.extend(), { code: 'KV_USAGE', message: /renew: false/ });
  await lock.release();
  await t.throwsAsync(lock.convert('read'), { code: 'KV_NOT_HELD' });
});
