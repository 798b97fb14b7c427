/** The rows for keyval's adapters, beside each library's own adapter for Redis. One call in five is a write. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import KeyvRedis from '@keyv/redis';
import { RedisStore } from 'connect-redis';
import type { SessionData, Store } from 'express-session';
import { Keyv } from 'keyv';
import { createClient } from 'redis';
import { createStorage, type Driver } from 'unstorage';
import redisDriver from 'unstorage/drivers/redis';
import { addressOf, CALLERS, fill, KEYS, keyAt, repeat, TTL_MS, VALUE } from '../loads.ts';
import { type Job, onRedis, type Row, type Run, redisRow, row } from '../row.ts';
import type { Keyval } from '../systems.ts';
import { flexibleLimiter } from './recipes.ts';

const FASTIFY_ADAPTER = 'adapters/fastify-session.js';

async function readMostly(
  get: (key: string) => Promise<unknown>,
  set: (key: string) => Promise<unknown>,
): Promise<Run> {
  await fill(set);
  return repeat(CALLERS, (index) => (index % 5 ? get : set)(keyAt(index)));
}

function useKeyv(cache: Keyv): Promise<Run> {
  return readMostly(
    (key) => cache.get(key),
    (key) => cache.set(key, VALUE, TTL_MS),
  );
}

function useStorage(driver: Driver, stack: AsyncDisposableStack): Promise<Run> {
  const storage = stack.adopt(createStorage({ driver }), (created) => created.dispose());
  return readMostly(
    (key) => storage.getItem(key),
    (key) => storage.setItem(key, VALUE),
  );
}

function newSession(): { cookie: { originalMaxAge: number; maxAge: number; expires: Date }; user: string } {
  const cookie = { originalMaxAge: TTL_MS, maxAge: TTL_MS, expires: new Date(Date.now() + TTL_MS) };
  return { cookie, user: VALUE };
}

/** An operation is a request of express-session, which loads the session and then extends or saves it. */
async function useSessions(store: Required<Pick<Store, 'get' | 'set' | 'touch'>>): Promise<Run> {
  const set = (id: string, session: SessionData): Promise<unknown> => settle((done) => store.set(id, session, done));
  await fill((id) => set(id, newSession()));
  return repeat(CALLERS, async (index) => {
    const id = keyAt(index);
    const session = await settle<SessionData | null>((done) => store.get(id, done));
    if (!session) throw new Error(`the session ${id} is missing`);
    if (index % 5) await settle((done) => store.touch(id, session, done));
    else await set(id, Object.assign(session, { visit: index }));
  });
}

/** Waits for a callback. `promisify` would warn about the stores whose methods also return a promise. */
function settle<T>(call: (done: (error?: unknown, result?: T) => void) => void): Promise<T | undefined> {
  return new Promise((resolve, reject) => call((error, result) => (error ? reject(error) : resolve(result))));
}

const keyv: Job<Keyval> = async ({ kv, load }) => {
  const { KeyvalStore } = await load<typeof import('../../../../src/adapters/keyv.ts')>('adapters/keyv.js');
  return await useKeyv(new Keyv(new KeyvalStore(kv)));
};

const redisKeyv: Job = ({ endpoints, stack }) =>
  useKeyv(stack.adopt(new Keyv(new KeyvRedis(`redis://${endpoints[0]}/1`)), (cache) => cache.disconnect()));

const expressSessions: Job<Keyval> = async ({ kv, load }) => {
  const adapter =
    await load<typeof import('../../../../src/adapters/express-session.ts')>('adapters/express-session.js');
  return await useSessions(new adapter.KeyvalSessionStore(kv));
};

const fastifySessions: Job<Keyval> = async ({ kv, load }) => {
  const adapter = await load<typeof import('../../../../src/adapters/fastify-session.ts')>(FASTIFY_ADAPTER);
  const store = new adapter.KeyvalSessionStore(kv, { prefix: 'fastify/' });
  await fill((id) => store.set(id, newSession()));
  // The store itself extends a session that has not changed.
  return repeat(CALLERS, async (index) => {
    const id = keyAt(index);
    const session = await store.get(id);
    if (!session) throw new Error(`the session ${id} is missing`);
    await store.compareAndSet(id, id, index % 5 ? session : Object.assign(session, { visit: index }));
  });
};

const redisSessions: Job = async ({ endpoints, stack }) => {
  const client = await createClient({ url: `redis://${endpoints[0]}/1` }).connect();
  stack.defer(() => client.destroy());
  return await useSessions(new RedisStore({ client }));
};

const rateLimitStore: Job<Keyval> = async ({ kv, load }) => {
  const adapter = await load<typeof import('../../../../src/adapters/express-rate-limit.ts')>(
    'adapters/express-rate-limit.js',
  );
  const store = new adapter.KeyvalRateLimitStore(kv);
  store.init({ windowMs: 60_000 });
  return repeat(CALLERS, (index) => store.increment(`${index % KEYS}`));
};

const unstorage: Job<Keyval> = async ({ endpoints, load, stack }) => {
  const adapter = await load<typeof import('../../../../src/adapters/unstorage.ts')>('adapters/unstorage.js');
  return await useStorage(adapter.default({ url: `keyval://${endpoints.join()}` }), stack);
};

const redisUnstorage: Job = ({ endpoints, stack }) =>
  useStorage(redisDriver({ ...addressOf(endpoints), db: 1, enableAutoPipelining: true }), stack);

export const adapterRows: readonly Row[] = [
  row('adapter Keyv', keyv, onRedis(redisKeyv)),
  row('adapter express-session', expressSessions, onRedis(redisSessions)),
  row('adapter fastify-session', fastifySessions, onRedis(redisSessions), {
    isSupported: ({ checkout }) => existsSync(join(checkout, '.dist', FASTIFY_ADAPTER)),
  }),
  row('adapter express-rate-limit', rateLimitStore, onRedis(flexibleLimiter)),
  row('adapter unstorage', unstorage, onRedis(redisUnstorage)),
  redisRow('redis connect-redis', redisSessions),
];
