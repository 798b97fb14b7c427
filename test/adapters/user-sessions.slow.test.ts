/** Listing and ending the sessions of one user. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import express from 'express';
import session, { type SessionData } from 'express-session';
import { KeyvalSessionStore } from '../../src/adapters/express-session.ts';
import type { Client } from '../../src/index.ts';
import { FileNode } from '../helpers/node.ts';
import { LOCAL_THROUGH, scenario } from '../node/support/stored-cluster.ts';
import { keysUnder, sessionOf } from './support/adapters.ts';

const HOUR = 3_600_000;
const server = new FileNode();

function indexed(kv: Client, prefix: string, ttlMs = HOUR): KeyvalSessionStore {
  return new KeyvalSessionStore(kv, { prefix, ttlMs, userOf: ({ user }) => user });
}

async function idsOf(store: KeyvalSessionStore, user: string | number): Promise<string[]> {
  return Object.keys(await store.sessionsOf(user)).sort();
}

async function load(store: KeyvalSessionStore, id: string): Promise<SessionData> {
  return (await store.get(id)) as SessionData;
}

test("listing and ending a user's sessions affects no other user", async (t) => {
  const kv = await server.client();
  const store = indexed(kv, 'users');
  const users = ['ada', 'ada/x', 'ad', '', '{ada}', '\ud800', 42];
  for (const user of users)
    for (const id of ['a', 'b', 'c']) await store.set(`${id} ${user}`, sessionOf(user as string));
  for (const user of users) {
    t.deepEqual(await idsOf(store, String(user)), [`a ${user}`, `b ${user}`, `c ${user}`]);
    t.is(await store.destroySessionsOf(user, { except: `b ${user}` }), 2);
    t.deepEqual(await idsOf(store, user), [`b ${user}`]);
  }
  await store.destroy('b ada');
  const revocations = await keysUnder(kv, 'users/.revoked/');
  t.is((await keysUnder(kv, 'users/')).length - revocations.length, 2 * (users.length - 1));
  await store.clear();
  t.deepEqual(await keysUnder(kv, 'users/'), revocations);
});

test('a session store with a per-user index rejects invalid user IDs, options and prefixes', async (t) => {
  const kv = await server.client();
  const store = indexed(kv, 'invalid');
  await t.throwsAsync(store.destroySessionsOf(undefined as never), { code: 'KV_USAGE', message: /user ID/ });
  await t.throwsAsync(store.destroySessionsOf('ada', { exept: 'a' } as never), { code: 'KV_USAGE' });
  await t.throwsAsync(store.set('a', sessionOf({ id: 1 } as never)), { code: 'KV_USAGE', message: /userOf/ });
  await t.throwsAsync(new KeyvalSessionStore(kv).sessionsOf('ada'), { code: 'KV_USAGE', message: /userOf/ });
  t.throws(() => indexed(kv, 'a{b'), { code: 'KV_USAGE', message: /hash tag/ });
  await indexed(kv, '{shop}/session').set('a', sessionOf('ada'));
});

for (const [size, padding] of [
  ['small', ''],
  ['large', 'x'.repeat(100_000)],
] as const) {
  test(`saving an old copy of a destroyed ${size} session does not restore the session`, async (t) => {
    const [store, other] = [indexed(await server.client(), size), indexed(await server.client(), size)];
    const created = { ...sessionOf('ada'), padding };
    await store.set('a', created);
    const loaded = await load(store, 'a');
    t.is(await other.destroySessionsOf('ada'), 1);
    for (const stale of [created, loaded, { ...loaded }]) {
      await store.touch('a', stale);
      await store.set('a', stale);
      t.is(await store.get('a'), null);
    }
    await store.set('b', loaded);
    t.deepEqual(await idsOf(other, 'ada'), ['b']);
  });

  test(`concurrent saves and touches of a ${size} session all succeed, in the order of the calls`, async (t) => {
    const store = indexed(await server.client(), `busy-${size}`);
    await store.set('a', { ...sessionOf('ada'), padding } as SessionData);
    const copies = await Promise.all(Array.from({ length: 120 }, () => load(store, 'a')));
    const saves = copies.slice(0, 5).map((copy, visits) => store.set('a', Object.assign(copy, { visits })));
    t.is((await store.get('a'))?.visits, 4);
    await Promise.all([...saves, ...copies.slice(5).map((copy) => store.touch('a', copy))]);
    t.is((await store.sessionsOf('ada')).a?.visits, 4);
  });
}

test('saving a stale copy of a session does not move the session back to its previous user', async (t) => {
  const kv = await server.client();
  const store = indexed(kv, 'change');
  await store.set('a', sessionOf('ada'));
  const stale = await load(store, 'a');
  await store.set('a', Object.assign(await load(store, 'a'), { user: 'bob' }));
  t.is(await store.destroySessionsOf('ada'), 0);
  await store.set('a', stale);
  t.deepEqual(await idsOf(store, 'bob'), ['a']);
  await store.set('a', Object.assign(await load(store, 'a'), { user: undefined }));
  await store.set('a', stale);
  t.deepEqual(await keysUnder(kv, 'change/'), ['change/.revoked/ada/.keep', 'change/a']);
});

test('a session saved before per-user indexing was enabled is indexed by its next save or by reindex()', async (t) => {
  const kv = await server.client();
  const [plain, store] = [new KeyvalSessionStore(kv, { prefix: 'mixed' }), indexed(kv, 'mixed')];
  for (const id of ['idle', 'saved', 'touched']) await plain.set(id, sessionOf('ada'));
  await store.set('saved', await load(store, 'saved'));
  await store.touch('touched', await load(store, 'touched'));
  t.deepEqual(await idsOf(store, 'ada'), ['saved', 'touched']);
  await store.reindex();
  await plain.set('saved', sessionOf('bob'));
  t.deepEqual(await idsOf(store, 'ada'), ['idle', 'touched']);
  t.is(await store.destroySessionsOf('ada'), 2);
  t.deepEqual(await plain.all(), { saved: sessionOf('bob') });
});

test('an Express request in flight cannot restore its session after destroySessionsOf', async (t) => {
  const kv = await server.client();
  const app = express();
  app.use(session({ store: indexed(kv, 'express'), secret: 'test', resave: true, saveUninitialized: false }));
  app.get('/login', (request, response) => {
    request.session.user = 'ada';
    response.send('welcome');
  });
  app.get('/slow', async (request, response) => {
    t.is(await indexed(kv, 'express').destroySessionsOf('ada'), 1);
    request.session.visits = 1;
    request.session.save(() => response.send(request.session.user));
  });
  const listener = app.listen(0, '127.0.0.1');
  t.teardown(() => void listener.close());
  await once(listener, 'listening');
  const url = `http://127.0.0.1:${(listener.address() as AddressInfo).port}`;
  const login = await fetch(`${url}/login`);
  await login.text();
  const cookie = login.headers.getSetCookie()[0]?.split(';')[0] ?? '';
  t.is(await (await fetch(`${url}/slow`, { headers: { cookie } })).text(), 'ada');
  t.deepEqual(await keysUnder(kv, 'express/'), ['express/.revoked/ada/.keep']);
});

/** Loads a session as a request does, and returns the steps with which the request moves its user to a new ID. */
async function startRotation(store: KeyvalSessionStore, id: string) {
  const request = { sessionID: id, sessionStore: store } as unknown as express.Request;
  // The middleware gives the store its function for generating sessions.
  if (!('generate' in store)) session({ store, secret: 'test', resave: false, saveUninitialized: false });
  store.createSession(request, await load(store, id));
  return {
    regenerate: () => new Promise((resolve) => request.session.regenerate(resolve)),
    save: (user = 'ada') => store.set(request.sessionID, Object.assign(request.session, { user })),
  };
}

test('regenerating a session ID does not restore a session that destroySessionsOf() has ended', async (t) => {
  const [store, other] = [indexed(await server.client(), 'rotate'), indexed(await server.client(), 'rotate')];
  for (const position of [0, 1, 2, 3]) {
    await store.set('a', sessionOf('ada'));
    const { regenerate, save } = await startRotation(store, 'a');
    const steps = [regenerate, regenerate, save, save].toSpliced(position, 0, () => other.destroySessionsOf('ada'));
    for (const step of steps) await step();
    t.deepEqual(await store.all(), {}, `destroySessionsOf is step ${position}`);
  }
});

test('after all sessions of a user are destroyed, a session that was exempted, created later or saved for another user can still get a new ID', async (t) => {
  const store = indexed(await server.client(), 'spare');
  for (const id of ['own', 'shared']) await store.set(id, sessionOf('ada'));
  const [own, shared] = [await startRotation(store, 'own'), await startRotation(store, 'shared')];
  await store.destroySessionsOf('ada', { except: 'own' });
  await store.set('later', sessionOf('ada'));
  const later = await startRotation(store, 'later');
  for (const { regenerate } of [own, shared, later]) await regenerate();
  await Promise.all([own.save(), shared.save('bob'), later.save()]);
  t.deepEqual([(await idsOf(store, 'ada')).length, (await idsOf(store, 'bob')).length], [2, 1]);
});

scenario(
  "destroySessionsOf() ends a user's session even if the session's ID is being regenerated concurrently",
  { partitions: 4 },
  async (t, cluster) => {
    const store = indexed(cluster.client, 'session');
    const other = indexed(cluster.sim.addClient({ timeoutMs: 20_000 }).client, 'session');
    for (let leadMs = -4; leadMs <= 4; leadMs += 0.2) {
      await store.set('a', sessionOf('ada'));
      const { regenerate, save } = await startRotation(store, 'a');
      await Promise.all([
        cluster.sleep(4).then(() => other.destroySessionsOf('ada')),
        cluster.sleep(4 + leadMs).then(() => regenerate().then(() => save())),
      ]);
      t.deepEqual(await store.all(), {}, `the regeneration starts ${leadMs} ms after destroySessionsOf`);
    }
  },
);

scenario(
  'an entry of the per-user session index is renewed with its session and expires with it',
  { partitions: 4 },
  async (t, cluster) => {
    const store = indexed(cluster.client, 'session', 10_000);
    for (const id of ['active', 'idle']) await store.set(id, sessionOf('ada'));
    for (let visit = 0; visit < 4; visit += 1) {
      await cluster.sleep(6000);
      await store.touch('active', await load(store, 'active'));
    }
    t.deepEqual(await idsOf(store, 'ada'), ['active']);
    t.is(Object.keys(await cluster.content()).length, 2);
    await cluster.sleep(12_000);
    t.deepEqual(await cluster.content(), {});
  },
);

scenario(
  'the per-user session index survives failovers and a restart',
  { partitions: 4, stores: [LOCAL_THROUGH] },
  async (t, cluster) => {
    const ids = Array.from({ length: 16 }, (_, index) => `id${index}`).sort();
    const first = indexed(cluster.client, 'session');
    const logins = Promise.all(ids.map((id) => first.set(id, sessionOf('ada')).then(() => undefined)));
    await cluster.sleep(0.4);
    cluster.kill([cluster.primary]);
    await logins;
    await cluster.start();
    await cluster.stored();
    await cluster.killAndStart();

    const store = indexed(cluster.client, 'session');
    t.deepEqual(await idsOf(store, 'ada'), ids);
    const other = indexed(cluster.sim.addClient({ timeoutMs: 20_000 }).client, 'session');
    const loaded = await Promise.all(ids.map((id) => load(store, id)));
    const requests = ids.map(async (id, index) => {
      for (let save = 0; save < 6; save += 1) await store.set(id, loaded[index] as SessionData);
    });
    const ending = other.destroySessionsOf('ada');
    await cluster.sleep(2);
    cluster.kill([cluster.primary]);
    t.is(await ending, ids.length);
    await Promise.all(requests);
    t.deepEqual(Object.keys(await cluster.content()), ['session/.revoked/ada/.keep']);
  },
);

scenario(
  "a cluster that is out of memory still renews, lists and destroys a user's sessions",
  { memoryBytesMax: 2 ** 22 },
  async (t, cluster) => {
    const store = indexed(cluster.client, 'session');
    for (const id of ['a', 'b']) await store.set(id, sessionOf('ada'));
    let count = 0;
    for (const size of [50_000, 1000, 1]) {
      await t.throwsAsync(
        async () => {
          for (;;) await cluster.client.put(`filler/${count++}`, 'x'.repeat(size));
        },
        { code: 'KV_OUT_OF_MEMORY' },
      );
    }
    await store.touch('a', await load(store, 'a'));
    t.deepEqual(await idsOf(store, 'ada'), ['a', 'b']);
    t.is(await store.destroySessionsOf('ada'), 2);
  },
);
