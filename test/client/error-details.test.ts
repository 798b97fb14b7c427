/** An error reports its key, and whether a failed lock call can simply be repeated. */
import { inspect } from 'node:util';
import { z } from 'zod';
import type { Client } from '../../src/client/client.ts';
import type { KeyvalError } from '../../src/errors.ts';
import { LOCK_STEALS } from '../../src/protocol/write.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';

type Calls = Readonly<Record<string, (kv: Client) => Promise<unknown>>>;

const ONE_NODE = { nodes: 1, replicas: 1, isObserved: false };
const WAIT = { waitMs: 1000 };
const never = (): never => {
  throw new Error('the callback ran');
};
const errorOf = (call: Promise<unknown>): Promise<KeyvalError> => call.then(never, (error) => error);

const LOCK_CALLS: Calls = {
  lock: (kv) => kv.lock('a', WAIT, never),
  'lock without a callback': (kv) => kv.lock('a', WAIT),
  'lock with its own lease': (kv) => kv.lock('a', { ...WAIT, leaseMs: 7000 }, never),
  'lock of a group': (kv) => kv.lock(['a', 'b'], WAIT, never),
  tryLock: (kv) => kv.tryLock('a'),
  'lock with a callback': (kv) => kv.lock('a', WAIT, never),
  withPermit: (kv) => kv.semaphore('a', 2).withPermit(WAIT, never),
};
const KEY_CALLS: Calls = {
  get: (kv) => kv.get('n/a'),
  'get of bytes': (kv) => kv.get(Buffer.from('n/a')),
  'get in a namespace': (kv) => kv.namespace('n/').get('a'),
  put: (kv) => kv.put('n/a', '1'),
  'large put': (kv) => kv.put('n/a', 'x'.repeat(300_000)),
  delete: (kv) => kv.delete('n/a'),
  getAndDelete: (kv) => kv.getAndDelete('n/a'),
  incr: (kv) => kv.incr('n/a'),
  expire: (kv) => kv.expire('n/a', 1000),
  lock: (kv) => kv.lock('n/a', WAIT),
  register: (kv) => kv.register('n/a', 'here', { timeoutMs: 1500 }),
};
const OTHER_CALLS: Calls = {
  atomic: (kv) => kv.atomic(['{t}a', '{t}b'].map((key) => ({ put: key, value: '1' }))),
  publish: (kv) => kv.publish('news', '1'),
  scan: (kv) => Array.fromAsync(kv.scan({ prefix: 'n/' })),
};

/** Returns the error of each call on a node that has frozen after the call's session was attached. */
async function failInOutage(c: StoredCluster, calls: Calls): Promise<[string, KeyvalError][]> {
  const { client } = c.sim.addClient({ timeoutMs: 1500, leaseMs: 10_000 });
  for (const leaseMs of [7000, 10_000]) await client.lock('warm', { leaseMs }, () => undefined);
  await c.sleep(100);
  c.seats[0]?.process?.pause();
  return Promise.all(Object.entries(calls).map(async ([name, call]) => [name, await errorOf(call(client))]));
}

scenario('a lock call that fails before its callback has started has the outcome not-done', ONE_NODE, async (t, c) => {
  for (const [name, error] of await failInOutage(c, LOCK_CALLS))
    t.like(error, { code: 'KV_AMBIGUOUS', retryable: false, outcome: 'not-done' }, name);
});

scenario('a request that may have stolen a lock, and a write, retain the outcome unknown', ONE_NODE, async (t, c) => {
  const errors = await failInOutage(c, {
    steal: (kv) => kv.namespaceHost.core.lock('a', WAIT, { flags: LOCK_STEALS }),
    put: (kv) => kv.put('a', '1'),
  });
  for (const [name, error] of errors) t.like(error, { code: 'KV_AMBIGUOUS', outcome: 'unknown' }, name);
});

scenario('a lock that is lost during its callback has the outcome unknown, and its key', ONE_NODE, async (t, c) => {
  const call = c.client.lock('job', { leaseMs: 1000 }, async (lock) => {
    c.seats[0]?.process?.pause();
    await c.sleep(3000);
    t.is(lock.signal.reason.key, 'job');
  });
  t.like(await errorOf(call), { code: 'KV_LOCK_LOST', outcome: 'unknown', key: 'job' });
});

scenario('in an outage, only the error of a call for one key has that full key', ONE_NODE, async (t, c) => {
  const errors = await failInOutage(c, { ...KEY_CALLS, ...OTHER_CALLS });
  t.deepEqual(
    errors.map(([name, { key }]) => [name, key]),
    errors.map(([name]) => [name, name in KEY_CALLS ? 'n/a' : undefined]),
  );
});

scenario("the error of a rate limiter has its counter's key", ONE_NODE, async (t, c) => {
  const limiter = (kv: Client) => kv.rateLimiter('logins', { limit: 5, windowMs: 1000 });
  const errors = await failInOutage(c, {
    consume: (kv) => limiter(kv).consume('ada'),
    reset: (kv) => limiter(kv).reset('ada'),
  });
  for (const [name, { key }] of errors) t.is(key, 'logins/rate/ada/.keep', name);
});

scenario('a rejection has the key that caused it, as a property that is not enumerable', ONE_NODE, async (t, c) => {
  const [kv, other] = [c.client, c.sim.addClient({}).client];
  const [key, binary] = ['{t}größe', Uint8Array.of(0xff, 1)];
  await Promise.all([kv.put(key, 'text'), kv.put(binary, 'text'), other.lock(key)]);
  const released = await kv.lock('{t}released');
  await released.release();
  const calls: Calls = {
    conflict: () => kv.put(key, '1', { ifAbsent: true }),
    incr: () => kv.incr(key),
    busy: () => kv.lock(key, { waitMs: 0 }),
    'busy group': () => kv.lock(['{t}free', key], { waitMs: 0 }),
    'busy registration': () => kv.register(key, '1', { waitMs: 0 }),
    fenced: () => kv.put(key, '1', { fence: released }),
    atomic: () => kv.atomic([{ put: '{t}first', value: '1' }, { incr: key }]),
    codec: () => kv.namespace('{t}', { codec: 'json' }).get('größe'),
    schema: () => kv.namespace('{t}', { schema: z.number() }).put('größe', 'text' as never),
  };
  for (const [name, call] of Object.entries(calls)) {
    const error = await errorOf(call(kv));
    t.is(error.key, key, `${name}: ${error.message}`);
    t.false('key' in { ...error, ...error.toJSON() } || /\n {2}key:/.test(inspect(error)), name);
  }
  t.deepEqual((await errorOf(kv.incr(binary))).key, Buffer.from(binary));
  t.is((await errorOf(released.release())).key, '{t}released');
});

scenario('a lock call with a value that is not a key fails with KV_USAGE and no key', ONE_NODE, async (t, c) => {
  for (const key of [5, {}, null])
    t.like(await errorOf(c.client.lock(key as never)), { code: 'KV_USAGE', key: undefined });
});
