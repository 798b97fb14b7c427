/** Runs the same calls against each library's own memory store and against its adapter, and compares the results. */

import test, { type ExecutionContext } from 'ava';
import { MemoryStore as HitMemory, type Options, type Store } from 'express-rate-limit';
import session, { type SessionData } from 'express-session';
import { Keyv as Keyv6 } from 'keyv';
import Keyv5 from 'keyv5';
import { createStorage, type Storage } from 'unstorage';
import { KeyvalRateLimitStore } from '../../src/adapters/express-rate-limit.ts';
import { KeyvalSessionStore } from '../../src/adapters/express-session.ts';
import { KeyvalStore } from '../../src/adapters/keyv.ts';
import keyvalDriver from '../../src/adapters/unstorage.ts';
import { until } from '../../tools/until.ts';
import { FileNode } from '../helpers/node.ts';
import { keysUnder, sessionOf } from './support/adapters.ts';

const HOUR = 3_600_000;
const LONG = 'x'.repeat(70_000);
/** These exceed a key by their length, by their UTF-8 bytes or by their escapes, and some differ only at the end. */
const LONG_KEYS = [`${LONG}\ud800`, `${LONG}\ud801`, `a${'😀'.repeat(20_000)}`, '%'.repeat(30_000)];
const TEXT_KEYS = ['', ' ', '\0', '__proto__', '.keep', '{a}', 'a/b', '\ud800', '\ufffd', `%#${'0'.repeat(64)}`];
const KEYS = [...TEXT_KEYS, ...LONG_KEYS, 0, 42, 1.5, 7n, Number.NaN, true, null, undefined] as string[];
const TTLS = [
  undefined,
  null,
  0,
  -1000,
  HOUR + 0.5,
  2 ** 47 + 1,
  2 ** 53,
  1e300,
  1 / 0,
  -1 / 0,
  0 / 0,
  '600000',
] as number[];
const server = new FileNode();
let prefixes = 0;

async function compare<S>(t: ExecutionContext, own: S, ours: S, use: (store: S) => Promise<unknown>): Promise<void> {
  t.deepEqual(await use(ours), await use(own));
}

for (const [version, Keyv, options] of [
  ['5', Keyv5, {}],
  ['5 without a key prefix', Keyv5, { useKeyPrefix: false }],
  ['5 without a serializer', Keyv5, { serialize: undefined, deserialize: undefined }],
  ['6', Keyv6, {}],
  ['6 with a namespace', Keyv6, { namespace: 'a/{b}' }],
  ['6 without a serializer', Keyv6, { serialization: false }],
] as unknown as [string, typeof Keyv5, object][]) {
  const pair = async (): Promise<[Keyv5, Keyv5]> => [
    new Keyv(options),
    new Keyv(new KeyvalStore(await server.client(), { prefix: `keyv${prefixes++}` }), options),
  ];

  test.serial(`Keyv ${version}: unusual keys behave as in Keyv's memory store`, async (t) => {
    await compare(t, ...(await pair()), async (keyv) => {
      const results: unknown[] = [];
      // Keyv 5 itself throws for a key that is not a string, unless it adds no prefix.
      for (const [index, key] of KEYS.entries()) results.push(await keyv.set(key, index).catch(() => 'rejected'));
      for (const key of KEYS) results.push(await keyv.get(key).catch(() => 'rejected'));
      results.push(await keyv.delete(LONG_KEYS[0] as string), await keyv.getMany(LONG_KEYS));
      await keyv.clear();
      return [results, await keyv.getMany(LONG_KEYS)];
    });
  });

  test.serial(`Keyv ${version}: unusual TTLs and values behave as in Keyv's memory store`, async (t) => {
    const values = ['\ud800', '\0keyval:{}', Buffer.of(255), new Date(0), { list: [null] }];
    await compare(t, ...(await pair()), async (keyv) => {
      const results: unknown[] = [];
      for (const [index, ttl] of TTLS.entries()) {
        await keyv.set('a', 'previous');
        results.push(await keyv.set('a', index, ttl), await keyv.get('a'));
      }
      for (const value of values) results.push(await keyv.set('a', value), await keyv.get('a'));
      return results;
    });
  });
}

test.serial("Keyv: iteration returns the same long and unusual keys as with Keyv's memory store", async (t) => {
  const ours = new Keyv5(new KeyvalStore(await server.client(), { prefix: 'iterate' }));
  await compare(t, new Keyv5(), ours, async (keyv) => {
    for (const [index, key] of [...TEXT_KEYS, ...LONG_KEYS].entries()) await keyv.set(key, index);
    return Object.fromEntries(await Array.fromAsync(keyv.iterator?.(undefined) ?? []));
  });
});

test.serial(
  "keyval's store for Keyv can be passed in place of Keyv's options: spreading it yields a `store` property, as Keyv 3 and 4 require",
  async (t) => {
    const store = new KeyvalStore(await server.client());
    const options: Record<string, unknown> = { namespace: 'keyv', ...(store as object) };
    t.true(options.store === store);
    t.is(options.namespace, 'keyv');
  },
);

async function limiters(windowMs: number): Promise<[Store, Store]> {
  const stores: [Store, Store] = [
    new HitMemory(),
    new KeyvalRateLimitStore(await server.client(), { prefix: `hits${prefixes++}` }),
  ];
  for (const store of stores) store.init?.({ windowMs } as Options);
  return stores;
}

test.serial("express-rate-limit: unusual keys are counted as in the library's memory store", async (t) => {
  const keys = [...KEYS, { id: 1 }, { id: 2 }, ['a', 'b'], Object.create(null)];
  await compare(t, ...(await limiters(HOUR)), async (store) => {
    const hits: unknown[] = [];
    for (const key of [...keys, ...keys]) hits.push((await store.increment(key)).totalHits);
    for (const key of keys) await store.decrement(key);
    for (const key of [42 as never, LONG_KEYS[0] as string]) await store.resetKey(key);
    for (const key of keys) hits.push((await store.get?.(key))?.totalHits);
    await store.resetAll?.();
    for (const key of keys) hits.push(await store.get?.(key));
    return hits;
  });
});

test.serial(
  "express-rate-limit: hits are counted as in the library's memory store for unusual windowMs values",
  async (t) => {
    for (const windowMs of [0, -1, HOUR + 0.5, '3600000', 2 ** 53, Number.POSITIVE_INFINITY] as number[]) {
      const [own, ours] = await limiters(windowMs);
      // The library's store has a timer that overflows for long windows, so no timer may run between its hits.
      const hitTwice = (store: Store): Promise<unknown> =>
        Promise.all([store.increment('a'), store.increment('a')]).then((hits) => hits.map((hit) => hit.totalHits));
      await compare(t, own, ours, hitTwice);
      await own.shutdown?.();
      t.false(Number.isNaN(Number((await ours.increment('a')).resetTime)));
    }
  },
);

test.serial(
  'express-rate-limit 5: incr() fails with advice to call store.init() until the store is initialized',
  async (t) => {
    const store = new KeyvalRateLimitStore(await server.client(), { prefix: 'legacy' });
    const incr = (): Promise<unknown[]> => new Promise((resolve) => store.incr('a', (...result) => resolve(result)));
    t.regex(String((await incr())[0]), /before express-rate-limit 6 also call store.init/);
    store.init({ windowMs: HOUR });
    t.like(await incr(), [null, 1]);
  },
);

function call(store: session.Store, method: keyof session.Store, ...given: unknown[]): Promise<SessionData | null> {
  return new Promise((resolve, reject) => {
    const callback = (error: unknown, result: SessionData): void => (error ? reject(error) : resolve(result ?? null));
    Reflect.apply(store[method] as () => void, store, [...given, callback]);
  });
}

for (const options of [{}, { userOf: ({ user }: SessionData) => user }]) {
  const title = `express-session${'userOf' in options ? ' with userOf' : ''}`;
  const pair = async (): Promise<[session.Store, session.Store]> => [
    new session.MemoryStore(),
    new KeyvalSessionStore(await server.client(), { ...options, prefix: `sessions${prefixes++}` }),
  ];

  test.serial(`${title}: unusual session IDs behave as in the library's memory store`, async (t) => {
    await compare(t, ...(await pair()), async (store) => {
      const results: unknown[] = [];
      for (const [index, id] of KEYS.entries()) await call(store, 'set', id, sessionOf(`user${index}`));
      for (const id of KEYS) await call(store, 'touch', id, await call(store, 'get', id));
      for (const id of [42, LONG_KEYS[0]]) await call(store, 'destroy', id);
      for (const id of KEYS) results.push(await call(store, 'get', id));
      results.push({ ...(await call(store, 'all')) }, await call(store, 'length'));
      await call(store, 'clear');
      return [results, await call(store, 'length')];
    });
  });

  test.serial(`${title}: set() and touch() handle cookie expiry like the library's memory store`, async (t) => {
    const inHours = (hours: number): number => Date.now() + hours * HOUR;
    const expiries = [
      undefined,
      null,
      false,
      new Date(Number.NaN),
      new Date(inHours(-1)),
      inHours(2),
      new Date(inHours(3)),
    ];
    const cookies = [
      ...expiries.map((expires) => ({ expires })),
      { expires: new Date(inHours(4)), originalMaxAge: 4 * HOUR },
    ];
    const summary = (found: SessionData | null): unknown =>
      found && {
        ...found,
        cookie: {
          ...found.cookie,
          expires: found.cookie.expires && Math.round((+new Date(found.cookie.expires) - Date.now()) / HOUR),
        },
      };
    await compare(t, ...(await pair()), async (store) => {
      const results: unknown[] = [];
      for (const cookie of cookies) {
        await call(store, 'set', 'a', { user: 'ada', cookie });
        results.push(summary(await call(store, 'get', 'a')));
        await call(store, 'set', 'b', { user: 'ada', cookie: { expires: new Date(inHours(1)) } });
        await call(store, 'touch', 'b', Object.assign((await call(store, 'get', 'b')) ?? {}, { user: 'bob', cookie }));
        results.push(summary(await call(store, 'get', 'b')), summary(Object(await call(store, 'all')).b ?? null));
      }
      await call(store, 'set', 'c', { user: 'ada', cookie: { expires: new Date(8.64e15) } });
      return [results, (await call(store, 'get', 'c'))?.user];
    });
  });
}

async function storages(): Promise<[Storage, Storage]> {
  const driver = keyvalDriver({ client: await server.client(), prefix: `items${prefixes++}` });
  return [createStorage(), createStorage({ driver })];
}

test.serial('unstorage: unusual keys behave as in the memory driver', async (t) => {
  const keys = [...TEXT_KEYS.slice(1), ...LONG_KEYS, `dir:${LONG}`, `${LONG}:a`, `${LONG}y:a`];
  await compare(t, ...(await storages()), async (storage) => {
    await storage.setItems(keys.map((key, value) => ({ key, value })));
    await storage.setMeta(`dir:${LONG}`, { owner: 'ada' });
    await storage.removeItem(LONG_KEYS[0] as string);
    const results: unknown[] = [await storage.getItems(keys), await storage.getMeta(`dir:${LONG}`)];
    for (const base of ['', 'dir', LONG]) results.push((await storage.getKeys(base)).sort());
    await storage.clear();
    return [results, await storage.getKeys()];
  });
});

test.serial('unstorage: unusual values and non-negative TTLs behave as in the memory driver', async (t) => {
  const values = ['', 'half of \ud83d', '\0keyval:{"text":"a"}', null, 1.5, { a: [1] }];
  await compare(t, ...(await storages()), async (storage) => {
    const results: unknown[] = [];
    for (const value of values) results.push(await storage.setItem('a', value), await storage.getItem('a'));
    for (const value of [...values, Buffer.of(255), new Map([[1, 2n]])])
      results.push(await storage.setItemRaw('a', value), await storage.hasItem('a'), await storage.getItemRaw('a'));
    for (const [index, ttl] of [...TTLS.filter((one) => !(one < 0)), false].entries())
      results.push(await storage.setItem('a', index, { ttl }), await storage.getItem('a'));
    return results;
  });
});

test.serial('unstorage: watch() reports long keys as the memory driver does', async (t) => {
  await compare(t, ...(await storages()), async (storage) => {
    const events: string[] = [];
    await storage.setItem(`old:${LONG}`, 1);
    await storage.watch((event, key) => events.push(`${event} ${key}`));
    await storage.removeItem(`old:${LONG}`);
    await until(() => events.length === 1);
    await storage.setItem(`new:${LONG}`, 1);
    await until(() => events.length === 2);
    await storage.dispose();
    return events;
  });
});

test.serial('unstorage: the driver accepts the options of a Nitro mount', async (t) => {
  const client = await server.client();
  const mount = { driver: 'keyval/unstorage', client, base: 'nitro', ttl: '3600' as never };
  await createStorage().mount('cache', keyvalDriver(mount)).setItem('cache:page', 'hello');
  t.deepEqual(await keysUnder(client, 'nitro/'), ['nitro/page']);
  t.is(Math.round(Number((await client.getEntry('nitro/page'))?.ttlMs) / HOUR), 1);
  t.throws(() => keyvalDriver({ ...mount, prefix: 'other' }), { code: 'KV_USAGE', message: /only one/ });
});

test.serial(
  'the adapters for Keyv, unstorage and express-session store ordinary keys and values in the same format as earlier keyval releases',
  async (t) => {
    const kv = await server.client();
    const storage = createStorage({ driver: keyvalDriver({ client: kv, prefix: 'format/items' }) });
    const longestName = 'x'.repeat(65_535 - 'format/items/'.length);
    await storage.setItem(longestName, 'text');
    await storage.setItemRaw('raw', Uint8Array.of(255));
    await new Keyv5(new KeyvalStore(kv, { prefix: 'format/keyv' })).set('a/b', 1);
    await new KeyvalSessionStore(kv, { prefix: 'format/sessions', userOf: ({ user }) => user }).set(
      'a',
      sessionOf('ada'),
    );
    const entries = await Array.fromAsync(kv.range({ prefix: 'format/' }), ({ key, value }) => [key, value]);
    t.deepEqual(Object.fromEntries(entries), {
      [`format/items/${longestName}`]: 'text',
      'format/items/raw': 'base64:/w==',
      'format/keyv/keyv:keyv:a%2Fb': '{"value":1}',
      'format/sessions/a': JSON.stringify(sessionOf('ada')),
      'format/sessions/.users/ada/{format/sessions/a}/.keep': '',
    });
  },
);
