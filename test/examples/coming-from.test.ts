/** Checks the lock behaviour that the manual promises to users who migrate from other lock services. */
import test from 'ava';
import { type Client, KeyvalError, type RunningNode, startNode } from '../../src/index.ts';

let node: RunningNode;
let kv: Client;
let other: Client;

test.before('start a node and two clients', async () => {
  node = await startNode({ port: 0, logLevel: 'silent' });
  await node.ready();
  [kv, other] = await Promise.all([node.client(), node.client()]);
});

test.after.always('stop the clients and the node', async () => {
  await kv.close();
  await other.close();
  await node.close();
});

function refused(code: string): { instanceOf: typeof KeyvalError; code: string } {
  return { instanceOf: KeyvalError, code };
}

test('if a lock is held, tryLock() returns null, and both forms of lock() fail with KV_LOCK_BUSY after waitMs', async (t) => {
  await using lock = await kv.lock('taken');
  t.is(await other.tryLock('taken'), null);
  await t.throwsAsync(other.lock('taken', { waitMs: 20 }), refused('KV_LOCK_BUSY'));
  await t.throwsAsync(
    other.lock('taken', { waitMs: 0 }, () => t.fail()),
    refused('KV_LOCK_BUSY'),
  );
  t.true(lock.held);
});

test('two lock calls of one client exclude each other, unless the nested one passes the lock as within', async (t) => {
  const first = await kv.lock('twice');
  t.is(await kv.tryLock('twice'), null);
  await t.throwsAsync(kv.lock('twice', { waitMs: 20 }), refused('KV_LOCK_BUSY'));
  await first.release();
  await kv.lock('twice', async (lock) => {
    t.is(await kv.tryLock('twice'), null);
    await kv.lock('twice', { within: lock }, (again) => t.is(again.token, lock.token));
  });
});

test('locking several keys in one call acquires either all of the locks or none', async (t) => {
  await using taken = await other.lock('b');
  t.is(await kv.tryLock(['a', 'b']), null);
  const free = await kv.tryLock('a');
  t.true(free?.held, 'the failed attempt has released the lock that it took');
  await free?.release();
  await taken.release();
  await using both = await kv.lock(['a', 'b']);
  t.is(new Set(both.locks.map(({ token }) => token)).size, 2);
});

test('waiters are granted a lock in FIFO order with increasing fencing tokens', async (t) => {
  const first = await kv.lock('line');
  const order: string[] = [];
  const wait = async (client: Client, name: string): Promise<bigint> => {
    await using lock = await client.lock('line');
    order.push(name);
    return lock.token;
  };
  const second = wait(other, 'second');
  const third = wait(other, 'third');
  await first.release();
  const tokens = [first.token, await second, await third];
  t.deepEqual(order, ['second', 'third']);
  t.deepEqual(
    tokens,
    tokens.toSorted((a, b) => (a < b ? -1 : 1)),
  );
});

test('a put with ifAbsent and a TTL makes a second such put fail with KV_CONFLICT', async (t) => {
  await kv.put('mark', 'v', { ifAbsent: true, ttlMs: 10_000 });
  await t.throwsAsync(other.put('mark', 'w', { ifAbsent: true, ttlMs: 10_000 }), refused('KV_CONFLICT'));
});

test('holding a lock neither creates the key of the same name nor blocks ordinary writes to it', async (t) => {
  const lock = await kv.lock('leader');
  t.is(await other.get('leader'), null);
  for await (const { key } of other.scan({ prefix: 'leader' })) t.fail(key);
  await lock.put('host-1');
  await lock.release({ confirm: true });
  await t.throwsAsync(lock.release(), refused('KV_NOT_HELD'));
  t.is(await other.get('leader'), 'host-1');
  await using next = await other.lock('leader');
  t.is(next.value, 'host-1');
  await kv.put('leader', 'by somebody without a fence');
  await t.throwsAsync(kv.put('leader', 'late', { fence: { key: 'leader', token: lock.token } }), refused('KV_FENCED'));
});

test('lock.release() fails with KV_NOT_HELD after the client has been closed', async (t) => {
  const third = await node.client();
  await using lock = await third.lock('lost');
  await third.close();
  t.false(lock.held);
  await t.throwsAsync(lock.release(), refused('KV_NOT_HELD'));
});
