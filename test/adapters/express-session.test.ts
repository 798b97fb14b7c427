/** The session store's expiry, touch, listings and saves after a logout. */
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import type { Request } from 'express';
import session, { type SessionData } from 'express-session';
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

for (const [size, padding] of [
  ['small', ''],
  ['large', 'x'.repeat(100_000)],
] as const) {
  test(`without userOf, saving a ${size} session that another process has destroyed stores nothing`, async (t) => {
    const options = { prefix: `destroyed-${size}` };
    const store = new KeyvalSessionStore(await server.client(), options);
    const other = new KeyvalSessionStore(await server.client(), options);
    const created = { ...sessionOf('ada'), padding };
    await store.set('a', created);
    const loaded = (await store.get('a')) as SessionData;
    const copies = [created, loaded, { ...loaded }, await store.load('a'), (await store.all()).a] as SessionData[];
    await other.destroy('a');
    for (const [at, stale] of copies.entries()) {
      await store.set('a', stale);
      t.is(await store.get('a'), null, `copy ${at}`);
    }
    await store.set('a', sessionOf('bob'));
    t.is((await other.get('a'))?.user, 'bob');
  });
}

test('without userOf, a slow request does not restore a session that another request has regenerated', async (t) => {
  const store = new KeyvalSessionStore(await server.client(), { prefix: 'regenerated' });
  session({ store, secret: 'test', resave: false, saveUninitialized: false });
  await store.set('a', sessionOf('ada'));
  const slow = (await store.load('a')) as SessionData;
  const request = { sessionID: 'a', sessionStore: store } as unknown as Request;
  store.createSession(request, (await store.get('a')) as SessionData);
  await new Promise((resolve) => request.session.regenerate(resolve));
  await store.set(request.sessionID, request.session as SessionData);
  await store.set('a', slow);
  t.deepEqual(Object.keys(await store.all()), [request.sessionID]);
});

test('a save, a destroy and another save that do not wait for each other leave no session', async (t) => {
  const store = new KeyvalSessionStore(await server.client(), { prefix: 'unawaited' });
  const created = sessionOf('ada');
  await Promise.all([store.set('a', created), store.destroy('a'), store.set('a', created)]);
  t.is(await store.get('a'), null);
});

test('a save takes one request even if it is contended, and the later save wins', async (t) => {
  const kv = await server.client();
  const store = new KeyvalSessionStore(kv, { prefix: 'counted' });
  const submit = kv.dispatcher.submit.bind(kv.dispatcher);
  let requests = 0;
  kv.dispatcher.submit = (operation) => {
    if (`${Buffer.from(operation.key)}` === 'counted/a') requests += 1;
    submit(operation);
  };
  const countSave = async (saved: SessionData): Promise<number> => {
    requests = 0;
    await store.set('a', saved);
    return requests;
  };
  t.is(await countSave(sessionOf('ada')), 1);
  t.is(await countSave(sessionOf('ada')), 1);
  const [first, second] = [await store.get('a'), await store.get('a')] as [SessionData, SessionData];
  await store.touch('a', second);
  t.is(await countSave(Object.assign(first, { visits: 1 })), 1);
  t.is(await countSave(Object.assign(first, { visits: 2 })), 1);
  t.is(await countSave(Object.assign(second, { visits: 3 })), 1);
  t.is((await store.get('a'))?.visits, 3);
});

test('a logout behind many saves of its session takes effect although the client closes', async (t) => {
  const kv = await server.client();
  const store = new KeyvalSessionStore(kv, { prefix: 'closing' });
  await store.set('a', sessionOf('ada'));
  const copies = await Promise.all(Array.from({ length: 20 }, () => store.get('a')));
  const calls = [...copies.map((copy) => store.set('a', copy as SessionData)), store.destroy('a')];
  await Promise.all([...calls, kv.close()]);
  t.is(await (await server.client()).get('closing/a'), null);
});

test('a new session whose first save has failed can be saved again', async (t) => {
  const kv = await server.client();
  const store = new KeyvalSessionStore(kv, { prefix: 'retried' });
  const { submit } = kv.dispatcher;
  kv.dispatcher.submit = () => {
    throw new Error('rejected');
  };
  const created = sessionOf('ada');
  await t.throwsAsync(store.set('a', created));
  kv.dispatcher.submit = submit;
  await store.set('a', created);
  t.is((await store.get('a'))?.user, 'ada');
});
