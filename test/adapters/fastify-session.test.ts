/** The store for @fastify/session in real Fastify applications, and beside the store for express-session. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import fastifyCookie from '@fastify/cookie';
import fastifySession, { type FastifySessionOptions } from '@fastify/session';
import test, { type ExecutionContext } from 'ava';
import express, { type Request } from 'express';
import expressSession from 'express-session';
import fastify, { type FastifyRequest } from 'fastify';
import { KeyvalSessionStore as ExpressStore } from '../../src/adapters/express-session.ts';
import { KeyvalSessionStore } from '../../src/adapters/fastify-session.ts';
import { until } from '../../tools/until.ts';
import { FileNode } from '../helpers/node.ts';
import { keysUnder } from './support/adapters.ts';

declare module 'fastify' {
  interface Session {
    user?: string | undefined;
    cart?: string[];
  }
}

const HOUR = 3_600_000;
const secret = 'a secret that has at least 32 characters';
const node = new FileNode();

type Handler<R = FastifyRequest> = (request: R) => unknown;

/** Runs `handler` in a request with this cookie. */
type Send<R = FastifyRequest> = (cookie: string, handler: Handler<R>) => Promise<{ result: unknown; cookie: string }>;

/** Starts an application with its own client and store, as each process of a service has. */
async function application(
  t: ExecutionContext,
  prefix: string,
  isIndexed: boolean,
  options: Partial<FastifySessionOptions> = {},
): Promise<{ store: KeyvalSessionStore; send: Send }> {
  const store = new KeyvalSessionStore(await node.client(), {
    prefix,
    ...(isIndexed && { userOf: ({ user }) => user }),
  });
  const app = fastify();
  t.teardown(() => app.close());
  const handlers: Handler[] = [];
  app.register(fastifyCookie);
  const cookie = { secure: false, maxAge: HOUR };
  app.register(fastifySession, { store, secret, cookie, cookiePrefix: 's:', saveUninitialized: false, ...options });
  app.get<{ Params: { index: number } }>('/:index', async (request) => ({
    result: await handlers[request.params.index]?.(request),
  }));
  const send: Send = async (sent, handler) => {
    const response = await app.inject({ url: `/${handlers.push(handler) - 1}`, headers: { cookie: sent } });
    if (response.statusCode !== 200) throw response.json();
    return {
      result: response.json().result,
      cookie: String(response.headers['set-cookie'] ?? sent).split(';')[0] ?? '',
    };
  };
  return { store, send };
}

/** Starts a request, and holds it after it has loaded its session. The returned function runs the handler. */
async function slow<R>(send: Send<R>, cookie: string, handler: Handler<R>): Promise<() => ReturnType<Send>> {
  const [loaded, gate] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const response = send(cookie, (request) =>
    Promise.try(loaded.resolve)
      .then(() => gate.promise)
      .then(() => handler(request)),
  );
  await loaded.promise;
  return () => Promise.try(gate.resolve).then(() => response);
}

const logIn: Handler = async (request) => {
  await request.session.regenerate();
  Object.assign(request.session, { user: 'ada', cart: [] });
  return request.session.sessionStoreId;
};
const read: Handler = ({ session }) => `${session.user} ${session.cart}`;
const add: Handler = ({ session }) => session.cart?.push('tea');
const ANONYMOUS = { result: 'undefined undefined' };

for (const isIndexed of [false, true]) {
  const condition = isIndexed ? 'with userOf' : 'without userOf';

  /** Returns two applications, and the cookie and key of a user who is logged in. */
  const service = async (t: ExecutionContext, options?: Partial<FastifySessionOptions>) => {
    const prefix = `${crypto.randomUUID()}/`;
    const [one, other] = [
      await application(t, prefix, isIndexed, options),
      await application(t, prefix, isIndexed, options),
    ];
    const { cookie, result } = await one.send('', logIn);
    return { one, other, cookie, prefix, id: String(result), key: `${prefix}${result}`, kv: await node.client() };
  };

  test(`${condition}, concurrent requests that only read do not undo a change`, async (t) => {
    const { one, other, cookie, kv, key } = await service(t);
    const readers = await Promise.all(
      Array.from({ length: 20 }, (_, n) => slow((n % 2 ? one : other).send, cookie, read)),
    );
    await other.send(cookie, add);
    for (const response of await Promise.all(readers.map((finish) => finish()))) t.is(response.cookie, cookie);
    t.like(await one.send(cookie, read), { result: 'ada tea' });
    t.deepEqual(Object.keys(JSON.parse(String(await kv.get(key)))), [
      'cookie',
      '__fastifySessionMetadata',
      'user',
      'cart',
    ]);
  });

  test(`${condition}, concurrent changes all succeed, and the last one wins`, async (t) => {
    const { one, other, cookie } = await service(t);
    const last = await slow(one.send, cookie, ({ session }) => session.cart?.push('last'));
    const responses = await Promise.all(Array.from({ length: 20 }, (_, n) => (n % 2 ? one : other).send(cookie, add)));
    for (const response of [...responses, await last()]) t.is(response.cookie, cookie);
    t.like(await other.send(cookie, read), { result: 'ada last' });
  });

  test(`${condition}, a request can save a change and then revert it`, async (t) => {
    const { one, cookie } = await service(t);
    await one.send(cookie, async ({ session }) => {
      session.cart?.push('tea');
      await session.save();
      session.cart?.pop();
    });
    t.like(await one.send(cookie, read), { result: 'ada ' });
  });

  test(`${condition}, a slow request cannot undo a logout or a regeneration`, async (t) => {
    const { one, other, prefix, kv, id } = await service(t);
    await one.store.destroy(id);
    for (const end of ['destroy', 'regenerate'] as const) {
      const { cookie } = await one.send('', logIn);
      const requests = [await slow(one.send, cookie, read), await slow(one.send, cookie, add)];
      const regenerating = await slow(one.send, cookie, ({ session }) => session.regenerate(['user']));
      const next = await other.send(cookie, ({ session }) => session[end]());
      for (const finish of requests) t.like(await finish(), { cookie: 'sessionId=' });
      t.like(await regenerating().catch((error) => error), { code: 'ENOENT' });
      for (const sent of [cookie, next.cookie]) t.like(await one.send(sent, read), ANONYMOUS);
      t.is((await keysUnder(kv, prefix)).length, end === 'destroy' ? 0 : 1);
    }
  });

  test(`${condition}, exactly one of several concurrent regenerations succeeds`, async (t) => {
    const { one, other, cookie } = await service(t);
    const regenerate: Handler = ({ session }) => session.regenerate(['user', 'cart']);
    const requests = await Promise.all([one, other, one, other].map(({ send }) => slow(send, cookie, regenerate)));
    const responses = await Promise.all(requests.map((finish) => finish().catch(() => [])));
    const winners = responses.flat();
    t.is(winners.length, 1);
    t.like(await one.send(winners[0]?.cookie ?? '', read), { result: 'ada ' });
  });

  test(`${condition}, a rolling cookie renews the TTL without a rewrite, and a fixed one does not`, async (t) => {
    for (const rolling of [true, false]) {
      const { one, cookie, kv, key } = await service(t, { rolling });
      await kv.expire(key, HOUR / 4);
      const before = await kv.getEntry(key);
      await one.send(cookie, read);
      const after = await kv.getEntry(key);
      t.deepEqual([Number(after?.ttlMs) > HOUR / 2, after?.revision], [rolling, before?.revision]);
    }
  });

  test(`${condition}, a renewed session outlives the date in its record, and ends with its key`, async (t) => {
    const { one, cookie, kv, key } = await service(t);
    const record = JSON.parse(String(await kv.get(key)));
    await kv.put(key, JSON.stringify({ ...record, cookie: { ...record.cookie, expires: new Date(0) } }), {
      ttlMs: HOUR,
    });
    t.like(await one.send(cookie, read), { result: 'ada ' });
    const finish = await slow(one.send, cookie, add);
    await one.send(cookie, ({ session }) => session.options({ maxAge: 50 }));
    await until(async () => (await kv.get(key)) === null);
    await finish();
    t.like(await one.send(cookie, read), ANONYMOUS);
  });

  test(`${condition}, a session that is too large for a transaction has the same rules`, async (t) => {
    const { one, other, cookie } = await service(t);
    await one.send(cookie, ({ session }) => session.cart?.push('x'.repeat(200_000)));
    const finish = await slow(one.send, cookie, add);
    const next = await other.send(cookie, ({ session }) => session.regenerate(['cart']));
    await finish();
    t.like(await one.send(next.cookie, ({ session }) => session.cart?.length), { result: 1 });
  });

  test(`${condition}, a browser can alternate between Express and Fastify, and a regeneration holds in both`, async (t) => {
    const { one, prefix } = await service(t);
    const send = await expressApplication(t, prefix, isIndexed);
    const user: Handler<Request> = ({ session }) => session.user ?? null;
    const first = await send('', ({ session }) => Object.assign(session, { user: 'bob' }).user);
    const second = await one.send(first.cookie, read);
    t.is(second.result, 'bob undefined');
    const finish = await slow(send, second.cookie, ({ session }) => Object.assign(session, { visits: 1 }).visits);
    const { cookie } = await one.send(second.cookie, logIn);
    await finish();
    for (const outdated of [first, second]) t.like(await send(outdated.cookie, user), { result: null });
    t.like(await send(cookie, ({ session }) => Object.assign(session, { cart: ['jam'] }).user), { result: 'ada' });
    t.like(await one.send(cookie, read), { result: 'ada jam' });
    const copied = await send(cookie, async (request) => {
      const data = { ...request.session };
      await new Promise((resolve) => request.session.regenerate(resolve));
      Object.assign(request.session, data);
    });
    t.like(await one.send(cookie, read), ANONYMOUS);
    t.like(await send(copied.cookie, user), { result: 'ada' });
    t.like(await one.send(copied.cookie, read), { result: 'ada jam' });
  });
}

async function expressApplication(t: ExecutionContext, prefix: string, isIndexed: boolean): Promise<Send<Request>> {
  const store = new ExpressStore(await node.client(), { prefix, ...(isIndexed && { userOf: ({ user }) => user }) });
  const handlers: Handler<Request>[] = [];
  const app = express();
  app.use(expressSession({ store, secret, name: 'sessionId', resave: false, saveUninitialized: false }));
  app.get('/:index', async (request, response) => {
    response.json({ result: await handlers[Number(request.params.index)]?.(request) });
  });
  const server = app.listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  return async (cookie, handler) => {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/${handlers.push(handler) - 1}`;
    const response = await fetch(url, { headers: { cookie } });
    const { result } = (await response.json()) as { result: unknown };
    return { result, cookie: response.headers.get('set-cookie')?.split(';')[0] ?? cookie };
  };
}

test('either store lists and ends the sessions of a user that the other has stored', async (t) => {
  const { store, send } = await application(t, 'everywhere/', true);
  const expressStore = new ExpressStore(await node.client(), { prefix: 'everywhere/', userOf: ({ user }) => user });
  const [laptop, phone] = [await send('', logIn), await send('', logIn)];
  await expressStore.set('tablet', { cookie: { originalMaxAge: null }, user: 'ada' });
  t.is((await expressStore.get(String(phone.result)))?.user, 'ada');
  t.is(Object.keys(await expressStore.sessionsOf('ada')).length, 3);
  t.is(await store.destroySessionsOf('ada', { except: String(laptop.result) }), 2);
  t.like(await send(phone.cookie, read), ANONYMOUS);
  await store.reindex();
  t.like(await send(laptop.cookie, read), { result: 'ada ' });
  t.is(await expressStore.destroySessionsOf('ada'), 1);
  t.like(await send(laptop.cookie, read), ANONYMOUS);
});

test('with userOf, a slow change cannot undo a logout that only removed the user', async (t) => {
  const { send } = await application(t, 'removed/', true);
  const { cookie } = await send('', logIn);
  const finish = await slow(send, cookie, add);
  await send(cookie, ({ session }) => session.set('user', undefined));
  await finish();
  t.like(await send(cookie, read), { result: 'undefined ' });
});

test('a request that regenerates its session during destroySessionsOf does not stay logged in', async (t) => {
  const { store, send } = await application(t, 'revoked/', true);
  const { cookie } = await send((await send('', logIn)).cookie, async (request) => {
    await request.session.regenerate();
    await store.destroySessionsOf('ada');
    request.session.user = 'ada';
  });
  t.like(await send(cookie, read), ANONYMOUS);
  const again = await send((await send('', logIn)).cookie, logIn);
  t.like(await send(again.cookie, read), { result: 'ada ' });
});

test('a session that cannot be loaded or saved fails its request, and is not replaced', async (t) => {
  const { send } = await application(t, 'failing/', false);
  const { cookie } = await send('', logIn);
  const kv = await node.client();
  const closed = await application(t, 'failing/', false, { store: new KeyvalSessionStore(kv, { prefix: 'failing/' }) });
  const finish = await slow(closed.send, cookie, add);
  await kv.close();
  for (const request of [finish(), closed.send(cookie, read)])
    t.like(await request.catch((error) => error), { statusCode: 500 });
  t.like(await send(cookie, read), { result: 'ada ' });
});
