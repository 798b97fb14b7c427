/** The session store's expiry, touch and listings. */
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import type { SessionData } from 'express-session';
import { KeyvalSessionStore } from '../../src/adapters/express-session.ts';
import { FileNode } from '../helpers/node.ts';
import { sessionOf } from './support/adapters.ts';

const HOUR = 3_600_000;
const server = new FileNode();

test('an Express session expires with its cookie, or after ttlMs if the cookie has no expiry', async (t) => {
  const kv = await server.client();
  const store = new KeyvalSessionStore(kv, { prefix: 'ttl', ttlMs: 5 * HOUR });
  const hoursLeft = async (): Promise<number> => Math.round(((await kv.getEntry('ttl/a'))?.ttlMs ?? 0) / HOUR);
  await store.set('a', sessionOf('ada', 2 * HOUR));
  t.is(await hoursLeft(), 2);
  await store.touch('a', sessionOf('ada', 3 * HOUR));
  t.is(await hoursLeft(), 3);
  await store.set('a', sessionOf('ada'));
  t.is(await hoursLeft(), 5);
  await store.set('a', sessionOf('ada', -1));
  t.is(await store.get('a'), null);
  t.throws(() => new KeyvalSessionStore(kv, { ttlMs: 0 }), { code: 'KV_USAGE' });
});

test("the session store's touch() neither overwrites a session nor restores a destroyed one", async (t) => {
  const store = new KeyvalSessionStore(await server.client(), { prefix: 'touch' });
  await store.set('a', sessionOf('new'));
  await store.touch('a', sessionOf('old', HOUR));
  t.is((await store.get('a'))?.user, 'new');
  await store.destroy('a');
  await store.touch('a', sessionOf('old', HOUR));
  t.is(await store.get('a'), null);
});

test("the session store's all(), length() and get() ignore values that are not sessions", async (t) => {
  const kv = await server.client();
  const store = new KeyvalSessionStore(kv, { prefix: 'all' });
  await store.set('a/b', sessionOf('ada'));
  for (const [index, value] of ['{', 'null', '{"cookie":null}'].entries()) {
    await kv.put(`all/${index}`, value);
    t.is(await store.get(String(index)), null);
  }
  t.deepEqual(await store.all(), { 'a/b': sessionOf('ada') });
  t.is(await store.length(), 1);
});

test('saving a session that cannot be serialized as JSON fails with KV_USAGE', async (t) => {
  const store = new KeyvalSessionStore(await server.client());
  await t.throwsAsync(store.set('a', sessionOf(1n as never)), { code: 'KV_USAGE' });
});

test('saving a session again preserves its TTL even if the expiry date in its stored cookie has passed', async (t) => {
  const kv = await server.client();
  const store = new KeyvalSessionStore(kv, { prefix: 'renewed' });
  await kv.put('renewed/a', JSON.stringify(sessionOf('ada', -HOUR)), { ttlMs: HOUR });
  await store.set('a', (await store.get('a')) as SessionData);
  t.is(Math.round(Number((await kv.getEntry('renewed/a'))?.ttlMs) / HOUR), 1);
});

test('touch() does not rewrite a loaded session if its cookie settings are unchanged', async (t) => {
  const kv = await server.client();
  const store = new KeyvalSessionStore(kv, { prefix: 'unchanged', userOf: ({ user }) => user });
  await store.set('a', sessionOf('ada'));
  const before = await kv.getEntry('unchanged/a');
  await store.touch('a', (await store.get('a')) as SessionData);
  t.is((await kv.getEntry('unchanged/a'))?.revision, before?.revision);
});

test('a session store error becomes a process warning if the caller has no callback and ignores the promise', async (t) => {
  const store = new KeyvalSessionStore('keyval://127.0.0.1');
  await store.close();
  const warned = once(process, 'warning');
  await t.throwsAsync(store.get('a'), { code: 'KV_CLOSED' });
  await t.throwsAsync(store.load('a'), { code: 'KV_CLOSED' });
  await setImmediate();
  void store.set('a', sessionOf(1n as never));
  t.is((await warned)[0].code, 'KV_USAGE');
});
