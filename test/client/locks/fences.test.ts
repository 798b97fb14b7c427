// L9: fenced writes as a program makes them, against a real node.
import test from 'ava';
import { type Client, KeyvalError, type RunningNode } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';

const file = new FileNode();
let node: RunningNode;
let kv: Client;

test.before(async () => {
  node = await file.node();
  kv = await file.client();
});

const fenced = { instanceOf: KeyvalError, code: 'KV_FENCED' };

test('fenced writes succeed while the lock is held and fail once another client holds it', async (t) => {
  const other = await connect(node.address);
  const former = await kv.lock('{report}');
  const { token } = former;
  await kv.put('{report}.rows', '1', { fence: former });
  t.is(await kv.incr('{report}.count', 2, { fence: former }), 2n);
  const { ok, revision } = await kv.cas('{report}.head', 0n, 'a', { fence: former });
  t.true(ok);
  await former.release();
  const holder = await other.lock('{report}');
  const late = { key: '{report}', token };
  await t.throwsAsync(kv.put('{report}.rows', '2', { fence: late }), fenced);
  await t.throwsAsync(kv.incr('{report}.count', 1, { fence: late }), fenced);
  await t.throwsAsync(kv.cas('{report}.head', revision, 'b', { fence: late }), fenced);
  await t.throwsAsync(kv.delete('{report}.rows', { fence: late }), fenced);
  t.is(await kv.get('{report}.rows'), '1');
  t.true(await kv.delete('{report}.rows', { fence: holder }), "any client can write with the holder's token");
  await other.close();
});

test('a lock object can read and write the locked key only while the lock is held', async (t) => {
  const lock = await kv.lock('own');
  await lock.put('mine', { ttlMs: 60_000 });
  t.is(await lock.get(), 'mine');
  const copy = { key: 'own', token: lock.token };
  await lock.release({ confirm: true });
  for (const use of [() => lock.put('late'), () => lock.get(), () => lock.delete()])
    await t.throwsAsync(use(), { code: 'KV_NOT_HELD' });
  await t.throwsAsync(kv.put('own', 'late', { fence: copy }), fenced);
  await using again = await kv.lock('own');
  t.true(await again.delete());
  t.is(await kv.get('own'), null);
});

test('a large write with a stale fencing token is rejected', async (t) => {
  const value = 'x'.repeat(300_000);
  const lock = await kv.lock('large');
  await lock.put(value);
  const { token } = lock;
  await lock.release({ confirm: true });
  await t.throwsAsync(kv.put('large', 'y'.repeat(300_000), { fence: { key: 'large', token } }), fenced);
  t.is(await kv.get('large'), value);
});

test('each operation of a batch is checked against its own fencing token', async (t) => {
  await using lock = await kv.lock('{b}');
  const stale = { key: '{b}', token: lock.token - 1n };
  const results = await kv.batch([
    { put: '{b}1', value: 'a', fence: lock },
    { put: '{b}2', value: 'b', fence: stale },
    { incr: '{b}3', fence: stale },
    { delete: '{b}1', fence: lock },
    { get: '{b}2' },
  ]);
  t.deepEqual(
    results.map((result) => (result.ok ? 'ok' : result.error.code)),
    ['ok', 'KV_FENCED', 'KV_FENCED', 'ok', 'ok'],
  );
  t.is(await kv.get('{b}2'), null);
});

test('a write cannot be fenced by a lock in another partition, and the error suggests a hash tag', async (t) => {
  await using lock = await kv.lock('orders');
  const error = await t.throwsAsync(kv.put('total', '1', { fence: lock }), { code: 'KV_FENCE_PARTITION' });
  t.is(
    error?.message,
    "the lock 'orders' cannot guard 'total', which is in another partition; use a tagged namespace like kv.namespace('{app}/'), or a key with the lock's tag, such as '{orders}total'",
  );
  await kv.put('{orders}total', '1', { fence: lock });
  await t.throwsAsync(kv.put(Buffer.from('bytes'), '1', { fence: lock }), { code: 'KV_FENCE_PARTITION' });
});

test("if a fenced key is not in its lock's partition, the error suggests a key with the same path prefix", async (t) => {
  for (const [name, key, suggested] of [
    ['shop/l', 'shop/l/x', 'shop/l/x{shop/l}'],
    ['shop/{gpu}', 'shop/{a}x', 'shop/x{gpu}'],
    ['shop/l', 'shop/{a}{b}', '{shop/l}shop/{b}'],
    ['shop/l', 'other/x', '{shop/l}other/x'],
  ] as const) {
    await using lock = await kv.lock(name);
    const error = await t.throwsAsync(kv.put(key, '1', { fence: lock }), { code: 'KV_FENCE_PARTITION' });
    t.is(/such as '(.*)'$/.exec(error.message)?.[1], suggested);
    await kv.put(suggested, '1', { fence: lock });
  }
});

test('an invalid fence option is rejected with an explanation and writes nothing', async (t) => {
  for (const token of [0n, -1n, 2n ** 64n, 7 as unknown as bigint, undefined as unknown as bigint])
    await t.throwsAsync(kv.put('k', 'v', { fence: { key: 'k', token } }), { code: 'KV_USAGE' }, String(token));
  await using group = await kv.lock(['{g}a', '{g}b']);
  const [lock] = group.locks;
  for (const [fence, message] of [
    [null, 'fence is null; check the result of tryLock, which returns null if the lock is busy'],
    [group.locks, 'fence must be a lock or a group, got a list of locks; pass the result of lock(keys)'],
    [Promise.resolve(lock), 'fence is a promise: await the lock first'],
    [lock?.token, `fence must be a lock or { key, token }, got ${lock?.token}n`],
    [{ key: 'k', token: '5' }, "fence.token must be a bigint, got the string '5'; convert it with BigInt(token)"],
  ] as const)
    await t.throwsAsync(kv.put('k', 'v', { fence: fence as never }), { code: 'KV_USAGE', message });
  await t.throwsAsync(kv.put('k', 'v', { fence: { key: '', token: 1n } }), { code: 'KV_BAD_KEY' });
  t.is(await kv.get('k'), null);
});

test('a group passed as plain data fences with all its locks, and the error names them', async (t) => {
  const other = await file.client();
  for (const prefix of ['', 'shop/']) {
    const [holder, writer] = [kv.namespace(prefix), other.namespace(prefix)];
    const group = await holder.lock(['{plain}a', '{plain}b']);
    const first = { key: group.key, token: group.token };
    const fence = { ...first, locks: group.locks.map(({ key, token }) => ({ key, token })) };
    await writer.put('{plain}k', '1', { fence });
    await writer.put('{plain}k', '1', { fence: { ...first, locks: group.locks } });
    for (const locks of [null, [], fence.locks.slice(1), [first, null], [first, fence], [first, { key: 'a' }]])
      await t.throwsAsync(writer.put('{plain}k', '2', { fence: { ...first, locks } as never }), { code: 'KV_USAGE' });

    await group.locks[1]?.release({ confirm: true });
    const named = { ...fenced, message: /fenced by '(shop\/)?\{plain\}a', '(shop\/)?\{plain\}b'/ };
    await t.throwsAsync(writer.put('{plain}k', '2', { fence }), named);
    await t.throwsAsync(writer.atomic([{ delete: '{plain}k' }], { fence }), named);
    t.is(await writer.incr('{plain}k', 1, { fence: first }), 2n);
    await group.locks[0]?.release();
  }
});
