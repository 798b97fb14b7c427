/** C29: what `kv.locks` adds to `navigator.locks`, and the parts of the specification from which Node.js deviates. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { inspect } from 'node:util';
import test from 'ava';
import { keyOfName, nameOfKey } from '../../../src/client/web-locks/names.ts';
import type { KeyvalError, WebLock } from '../../../src/index.ts';
import { KEY_BYTES_MAX } from '../../../src/protocol/limits.ts';
import { FileNode } from '../../helpers/node.ts';
import { ABORT_ERROR, held, hold, isAvailable, modesOf, numbers } from './support.ts';

const node = new FileNode();
const NOT_SUPPORTED = { ...ABORT_ERROR, name: 'NotSupportedError' };

test('a callback that throws synchronously releases the lock', async (t) => {
  const { locks } = await node.client();
  const error = new Error('callback');
  await t.throwsAsync(
    locks.request('throws', () => {
      throw error;
    }),
    { is: error },
  );
  t.true(await isAvailable(locks, 'throws'));
});

test('an aborted request leaves the queue and unblocks the requests after it', async (t) => {
  const { locks } = await node.client();
  const reader = await held(locks, 'aborted', { mode: 'shared' });
  const controller = new AbortController();
  const writer = hold(locks, 'aborted', { signal: controller.signal });
  await locks.query();
  const before = isAvailable(locks, 'aborted', { mode: 'shared' });
  controller.abort(0);
  t.deepEqual(await Promise.all([before, isAvailable(locks, 'aborted', { mode: 'shared' })]), [false, true]);
  t.is(await writer.result.catch((reason) => reason), 0);
  t.deepEqual(await modesOf(locks, 'aborted'), { held: ['shared'], pending: [] });
  await reader.release();
});

test('request() reports invalid arguments in the order that the Web Locks specification requires', async (t) => {
  const { locks } = await node.client();
  await t.throwsAsync(
    locks.request('-', { signal: AbortSignal.abort() }, () => t.fail()),
    NOT_SUPPORTED,
  );
  await t.throwsAsync(Reflect.apply(locks.request, locks, ['a', t.fail, undefined]), { instanceOf: TypeError });
});

test("the callback of a request that had to wait for its lock runs in the caller's async context", async (t) => {
  const { locks } = await node.client();
  const storage = new AsyncLocalStorage<number>();
  const requests = numbers(3).map((n) => storage.run(n, () => locks.request('context', () => storage.getStore())));
  t.deepEqual(await Promise.all(requests), numbers(3));
});

test('a Web Lock held by one client is unavailable to another client until it is released', async (t) => {
  const [one, other] = [await node.client(), await node.client()];
  const holder = await held(one.locks, 'two');
  t.false(await isAvailable(other.locks, 'two'));
  await holder.release();
  for (const n of numbers(40)) t.true(await isAvailable((n % 2 === 0 ? other : one).locks, 'two'));
});

test('the clientId in a query() result equals the session ID in the admin API', async (t) => {
  const [one, other] = [await node.client(), await node.client()];
  const holder = await held(one.lockManager('ids'), 'a');
  const waiter = hold(other.lockManager('ids'), 'a');
  const snapshot = await other.lockManager('ids').query();
  const { lock } = await one.admin().lock('ids/{ids}/a');
  t.like(snapshot, {
    held: [{ clientId: lock?.holders[0]?.session }],
    pending: [{ clientId: lock?.waiters[0]?.session }],
  });
  t.not(snapshot.held[0]?.clientId, snapshot.pending[0]?.clientId);
  await Promise.all([holder.release(), waiter.release()]);
});

test('a lock that is forcibly taken over aborts its signal and can no longer fence writes', async (t) => {
  const [one, other] = [await node.client(), await node.client()];
  const holder = await held(one.locks, 'fence');
  const fence = await holder.granted;
  await one.put('{web-locks}/data', 'first', { fence });
  const thief = await held(other.locks, 'fence', { steal: true });
  await t.throwsAsync(one.put('{web-locks}/data', 'late', { fence }), { code: 'KV_FENCED' });
  const error = await t.throwsAsync(holder.result, ABORT_ERROR);
  t.is(fence.signal.reason, error);
  t.is(((error as Error).cause as KeyvalError).code, 'KV_LOCK_LOST');
  const { token, signal } = await thief.granted;
  t.true(token > fence.token);
  await thief.release();
  t.false(signal.aborted);
  t.is(await one.get('{web-locks}/data'), 'first');
});

test("when a client steals its own lock, the old holder's signal is aborted before the new callback starts", async (t) => {
  const { locks } = await node.client();
  const lock = await hold(locks, 'own').granted;
  t.true(await locks.request('own', { steal: true }, () => lock.signal.aborted));
});

test('request() rejects with an AbortError when an operator forcibly releases the lock', async (t) => {
  const client = await node.client();
  const holder = await held(client.locks, 'broken');
  await client.admin().breakLock((await holder.granted).key);
  await t.throwsAsync(holder.result, ABORT_ERROR);
});

test('closing the client aborts its held Web Locks and fails its pending requests with KV_CLOSED', async (t) => {
  const client = await node.client();
  const { locks } = client;
  const [holder, queued] = [hold(locks, 'closed'), hold(locks, 'closed')];
  await locks.query();
  const unsent = numbers(3).map(() => hold(locks, 'closed'));
  await client.close({ timeoutMs: 500 });
  await t.throwsAsync(holder.result, ABORT_ERROR);
  for (const { result } of [queued, ...unsent, hold(locks, 'closed')])
    await t.throwsAsync(result, { code: 'KV_CLOSED' });
  await t.throwsAsync(locks.query(), { code: 'KV_CLOSED' });
  t.true(await (await node.client()).locks.request('closed', () => true));
});

test('lock managers with different scope names share no locks, even if one name is a prefix of another', async (t) => {
  const client = await node.client();
  const scopes = ['s', 's/t', '{s}', '{s}/t', 's{', 's}'].map((scope) => client.lockManager(scope));
  const holders = scopes.flatMap((locks) => ['a', 't/a'].map((name) => hold(locks, name, { ifAvailable: true })));
  for (const { granted } of holders) t.not<WebLock | null, null>(await granted, null);
  for (const locks of scopes) t.deepEqual((await locks.query()).held.map(({ name }) => name).sort(), ['a', 't/a']);
  await Promise.all(holders.map(({ release }) => release()));
});

test('requests made through two lock managers with the same scope name are queued in call order', async (t) => {
  const client = await node.client();
  t.is(client.locks, client.locks);
  const holders = [hold(client.locks, 'same'), hold(client.lockManager('web-locks'), 'same', { mode: 'shared' })];
  t.deepEqual(await modesOf(client.lockManager('web-locks'), 'same'), { held: ['exclusive'], pending: ['shared'] });
  t.regex(inspect([client.locks, await holders[0]?.granted]), /web-locks\/\{web-locks\}\/.*name: 'same'/s);
  await Promise.all(holders.map(({ release }) => release()));
});

test('lockManager rejects an invalid scope', async (t) => {
  const client = await node.client();
  for (const scope of ['', 'a{}', '}', '\ud800', 'x'.repeat(40_000)])
    t.throws(() => client.lockManager(scope), { code: 'KV_BAD_KEY' });
  for (const scope of [undefined, 1, Buffer.from('a')])
    t.throws(() => client.lockManager(scope as never), { code: 'KV_USAGE' });
});

test('Web Lock names of the maximum length are reported intact, and longer ones are rejected', async (t) => {
  const locks = (await node.client()).lockManager('long');
  const names = numbers(12).map((n) => `${n}`.padStart(KEY_BYTES_MAX - locks.prefix.length, '"'));
  const holders = names.map((name) => hold(locks, name));
  t.true(
    (await locks.query()).held
      .map(({ name }) => name)
      .sort()
      .join() === names.toSorted().join(),
  );
  await t.throwsAsync(
    locks.request(`${names[0]}x`, () => t.fail()),
    { ...NOT_SUPPORTED, message: /too long/ },
  );
  await Promise.all(holders.map(({ release }) => release()));
});

test('each Web Lock name maps to a distinct valid key and can be recovered from it', (t) => {
  const parts = ['', '%', '/', '2F', 'u', 'D800', '\0', '\x9f', '\ud800', '\udc00', '{', '}'];
  const names = parts.flatMap((a) => parts.flatMap((b) => parts.map((c) => a + b + c)));
  const keys = names.map((name) => keyOfName('{p}/', name));
  t.true(keys.every((key) => key.isWellFormed()));
  t.deepEqual(
    keys.map((key) => nameOfKey('{p}/', key)),
    names,
  );
  for (const foreign of ['a/b', '%', '%41', '%u002F']) t.is(nameOfKey('{p}/', `{p}/${foreign}`), null);
});
