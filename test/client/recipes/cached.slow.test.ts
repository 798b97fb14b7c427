/** Tests `cached` on a simulated cluster with a 10 ms round trip. All times are virtual. */

import { z } from 'zod';
import type { Client } from '../../../src/client/client.ts';
import { NULL, PLACEHOLDER } from '../../../src/client/input/cached-markers.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { VALUE_BYTES_MAX } from '../../../src/protocol/limits.ts';
import { GETK } from '../../../src/protocol/opcode.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const quality = { delayMs: 5, jitterMs: 0.5, bytesPerMs: 100_000, tears: 0 };
const SETUP = { network: { quality, roomBytes: 2 ** 20, giveUpMs: 2000 } };
const HOUR = { ttlMs: 3_600_000 };
const BUSY = { code: 'KV_LOCK_BUSY' };
const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16)));
const hang = (): Promise<string> => new Promise(() => undefined);
const times = <T>(length: number, create: (index: number) => T): T[] => Array.from({ length }, (_, at) => create(at));

function fail(): never {
  throw new Error('the source is down');
}

/** Returns a computation that takes `ms`, and whose results are v1, v2 and so on. */
function source(c: StoredCluster, ms: number): { calls: number; isDown: boolean; compute(): Promise<string> } {
  const state = {
    calls: 0,
    isDown: false,
    compute: async () => {
      const value = `v${++state.calls}`;
      await c.sleep(ms);
      return state.isDown ? fail() : value;
    },
  };
  return state;
}

function addClient(c: StoredCluster, warnings: KeyvalError[] = []): Client {
  return c.sim.addClient({}).client.on('warning', (warning) => warnings.push(warning));
}

scenario('cached rejects invalid arguments and results, and leaves no key', SETUP, async (t, { client: kv }) => {
  const invalid = {
    ttlMs: [undefined, 0, -0.5, '1', Infinity],
    staleMs: [-1, NaN],
    waitMs: [0],
    timeoutMs: [0],
    ttl: [1],
  };
  for (const [name, values] of Object.entries(invalid))
    for (const value of values)
      await t.throwsAsync(kv.cached('k', { ...HOUR, [name]: value }, fail), {
        code: 'KV_USAGE',
        message: RegExp(name),
      });
  await t.throwsAsync(kv.cached('k', fail as never, undefined as never), { message: /requires a function/ });
  await t.throwsAsync(kv.cached('k', undefined as never, fail), { code: 'KV_USAGE', message: /ttlMs/ });
  await t.throwsAsync(kv.cached('', HOUR, fail), { code: 'KV_BAD_KEY' });
  await t.throwsAsync(
    kv.cached('k', HOUR, () => undefined as never),
    { message: /'k' returned undefined/ },
  );
  await t.throwsAsync(
    kv.cached('k', HOUR, () => 1 as never),
    { message: /must be a string/ },
  );
  t.is(await kv.get('k'), null);
});

scenario('a hit costs one get with every codec, also for null', SETUP, async (t, { client: kv }) => {
  const sent: number[] = [];
  const { core } = kv.namespaceHost;
  const submit = core.submit.bind(core);
  core.submit = (operation, signal) => void (sent.push(operation.opcode) && submit(operation, signal));
  const samples = { string: ['', 'null'], json: [0, { a: 1 }], buffer: [Buffer.from([255])] };
  for (const [codec, values] of Object.entries(samples)) {
    const space = kv.namespace(codec, { codec: codec as 'json' });
    for (const [at, value] of [null, ...values].entries()) {
      const key = Buffer.from([255, at]);
      t.deepEqual(await space.cached(key, HOUR, () => value), value);
      sent.length = 0;
      t.deepEqual(await space.cached(key, HOUR, fail), value);
      t.deepEqual(sent, [GETK]);
      if (value !== null || codec === 'json') t.deepEqual(await space.get(key), value);
    }
  }
  for (const marker of [`${NULL}`, `${PLACEHOLDER}`, 'other']) t.is(await kv.cached('k', HOUR, () => marker), marker);
  t.is(await kv.cached('k'.repeat(65_535), HOUR, () => 'long'), 'long');
});

scenario('each caller gets its own output of the schema, and an invalid value is a miss', SETUP, async (t, c) => {
  const schema = z.object({ at: z.number().transform(async (ms) => new Date(ms)) });
  const space = () => c.client.namespace('n/', { codec: 'json', schema });
  for (const old of ['{"at":"old"}', 'not JSON']) {
    await c.client.put('n/k', old);
    const values = await Promise.all([space().cached('k', HOUR, () => ({ at: 5 })), space().cached('k', HOUR, fail)]);
    t.not(values[0], values[1]);
    for (const value of [...values, await space().cached('k', HOUR, fail)]) t.deepEqual(value, { at: new Date(5) });
  }
  t.is(await space().cached('none', HOUR, () => null), null);
  await t.throwsAsync(
    space().cached('bad', HOUR, () => ({}) as never),
    { message: /does not match the schema/ },
  );
  const mixed = [c.client.cached('n/m', HOUR, () => 'text'), space().cached('m', HOUR, () => ({ at: 1 }))];
  t.deepEqual(await Promise.all(mixed), ['text', { at: new Date(1) }]);
});

scenario('waiting clients receive a value together, and each tries a failing source once', SETUP, async (t, c) => {
  const clients = times(12, () => addClient(c));
  const db = source(c, 500);
  const calls = clients.flatMap((kv) => times(5, () => kv.cached('k', HOUR, db.compute)));
  await Promise.race(calls);
  t.deepEqual(await Promise.race([Promise.all(calls), c.sleep(60)]), Array(60).fill('v1'));
  const broken = Object.assign(source(c, 0), { isDown: true });
  await Promise.all(
    clients.flatMap((kv) =>
      times(5, () => t.throwsAsync(kv.cached('f', HOUR, broken.compute), { message: /is down/ })),
    ),
  );
  t.deepEqual([db.calls, broken.calls, await c.client.get('f')], [1, 12, null]);
  const unrelated = times(200, (at) => c.client.cached(`u${at}`, HOUR, () => `${at}`));
  t.false(await c.waits(Promise.all(unrelated)));
  t.deepEqual(await Promise.all(unrelated), times(200, String));
});

scenario(
  'a put or delete at any moment overrides a computation, and later calls do not join it',
  SETUP,
  async (t, c) => {
    const [kv, other] = [addClient(c), addClient(c)];
    for (const action of ['put', 'delete', 'own delete'])
      for (let ms = 0; ms < 180; ms += 9) {
        const key = `${action}${ms}`;
        let row = 'old';
        const query = (tookMs: number) => async (): Promise<string> => (await Promise.all([row, c.sleep(tookMs)]))[0];
        const first = kv.cached(key, HOUR, query(100));
        await c.sleep(ms);
        row = 'new';
        if (action === 'own delete') void kv.delete(key);
        else await (action === 'put' ? other.put(key, row) : other.delete(key));
        if (ms % 2 === 0) t.is(await kv.cached(key, HOUR, query(0)), 'new', key);
        await first;
        t.not(await kv.get(key), 'old', key);
      }
  },
);

scenario('one client refreshes a stale value, and reports and paces its failures', SETUP, async (t, c) => {
  const warnings: KeyvalError[] = [];
  const clients = times(4, () => addClient(c, warnings));
  const db = source(c, 200);
  const readAll = async (): Promise<string> =>
    [
      ...new Set(await Promise.all(clients.map((kv) => kv.cached('k', { ttlMs: 1000, staleMs: 9000 }, db.compute)))),
    ].join();
  for (const [expected, pauseMs] of [
    ['v1', 1100],
    ['v1', 400],
    ['v2', 1100],
  ] as const) {
    t.is(await readAll(), expected);
    await c.sleep(pauseMs);
  }
  t.is(db.calls, 2);
  db.isDown = true;
  for (let round = 0; round < 100; round += 1) t.is(await c.sleep(20).then(readAll), 'v2');
  await c.sleep(1500);
  t.true(warnings.length === db.calls - 2 && [2, 3].includes(warnings.length), `${db.calls} calls`);
  t.like(warnings[0], { code: 'KV_CALLBACK', cause: { message: 'the source is down' } });
  db.isDown = false;
  const { calls } = db;
  await readAll();
  await c.until(() => db.calls > calls);
  await c.client.delete('k');
  await c.sleep(500);
  t.is(await c.client.get('k'), null);
});

scenario('a shared error names each caller, unless the computation has thrown it', SETUP, async (t, { client: kv }) => {
  async function joiningCaller(): Promise<void> {
    await kv.cached('k', HOUR, fail);
  }
  const first = t.throwsAsync(kv.cached('k', HOUR, () => undefined as never));
  t.regex(String((await t.throwsAsync(joiningCaller, { code: 'KV_USAGE' })).stack), /joiningCaller/);
  await first;
  const own = new KeyvalError('KV_DEADLINE', 'the source is slow');
  await t.throwsAsync(
    kv.cached('k', HOUR, () => Promise.reject(own)),
    { is: own },
  );
});

scenario('a signal or waitMs ends only its own call', SETUP, async (t, c) => {
  const [db, controller] = [source(c, 1000), new AbortController()];
  const call = (options: object): Promise<string> => c.client.cached('k', { ...HOUR, ...options }, db.compute);
  const aborted = t.throwsAsync(call({ signal: controller.signal }), { code: 'KV_ABORTED' });
  await t.throwsAsync(call({ waitMs: 300 }), BUSY);
  controller.abort();
  await aborted;
  t.is(await call({}), 'v1');
  await t.throwsAsync(call({ signal: controller.signal }), { code: 'KV_ABORTED' });
});

scenario('one caller takes over from a computation that hangs or whose process crashes', SETUP, async (t, c) => {
  const hung = ['local', 'remote'].map((key) => t.throwsAsync(c.client.cached(key, HOUR, hang), BUSY));
  const victim = c.sim.addClient({});
  victim.client.cached('lost', HOUR, hang).catch(() => undefined);
  await c.sleep(5000); // This exceeds the drift between the simulated clocks.
  victim.process.crash(true);
  const db = source(c, 100);
  const clients = times(3, () => addClient(c));
  const calls = ['lost', 'remote'].flatMap((key) => clients.map((kv) => kv.cached(key, HOUR, db.compute)));
  t.deepEqual(await Promise.all(calls), ['v1', 'v1', 'v1', 'v2', 'v2', 'v2']);
  await Promise.all(hung);
  t.is(await c.client.cached('local', HOUR, db.compute), 'v3');
});

scenario('a late result reaches an immediate retry, and the callers that have taken over', SETUP, async (t, c) => {
  const [local, remote, unwanted] = [source(c, 36_000), source(c, 36_000), source(c, 36_000)];
  const timeOut = (key: string, db: typeof local) => t.throwsAsync(c.client.cached(key, HOUR, db.compute), BUSY);
  const expired = [timeOut('remote', remote), ...times(3, () => timeOut('unwanted', unwanted))];
  const retry = timeOut('local', local).then(() => c.client.cached('local', HOUR, local.compute));
  await c.sleep(25_000);
  const others = times(2, () => addClient(c).cached('remote', HOUR, remote.compute));
  t.deepEqual(await Promise.all([retry, ...others]), ['v1', 'v1', 'v1']);
  await Promise.all(expired);
  t.deepEqual([local.calls, remote.calls, unwanted.calls], [2, 2, 1]);
});

scenario('cached rounds durations, and infers the type in an untyped namespace', SETUP, async (t, c) => {
  const space = c.client.namespace('n/', { codec: 'json' });
  t.is((await space.cached('k', { ttlMs: 1000.3, staleMs: 0.2, waitMs: 9000.5 }, async () => ({ x: 1 }))).x, 1);
  t.deepEqual(await space.get('k'), { x: 1 });
});

scenario(
  'a namespace with a schema reads a pending or null result as null, and does not list it',
  SETUP,
  async (t, c) => {
    const space = c.client.namespace('n/', { codec: 'json', schema: z.number() });
    const read = async (): Promise<null> => {
      await using mirror = await space.mirror();
      const [entry] = await Array.fromAsync(space.scan());
      t.deepEqual([await space.get('k'), entry?.value, mirror.get('k')], [null, undefined, undefined]);
      return null;
    };
    await space.cached('k', HOUR, read);
    await read();
    await c.client.put('n/k', 'null');
    await t.throwsAsync(space.get('k'), { message: /does not match the schema/ });
  },
);

scenario('cached can be nested, and called under the lock of its key', SETUP, async (t, { client: kv }) => {
  kv.on('warning', () => undefined);
  for (const key of ['a', 'c']) {
    const result = await kv.lock(key, (within) =>
      kv.cached(key, HOUR, () => kv.cached('b', HOUR, () => kv.lock(key, { within }, () => 'value'))),
    );
    t.is(result, 'value');
  }
  await t.throwsAsync(
    kv.cached('d', HOUR, () => kv.cached('d', { ...HOUR, waitMs: 100 }, fail)),
    { ...BUSY, message: /its own key/ },
  );
});

scenario('a failover at any step causes no second computation', SETUP, async (t, c) => {
  const clients = times(3, () => addClient(c));
  for (const fault of ['kill', 'cut']) {
    const db = source(c, 100);
    const calls: Promise<string>[] = [];
    const { primary } = c;
    const faulty = c.sleep(200).then(() => (fault === 'cut' ? c.cutOff(primary) : c.kill([primary])));
    for (let at = 0; at < 30; at += 1) {
      calls.push(...clients.map((kv) => kv.cached(fault + at, HOUR, db.compute)));
      await c.sleep(8);
    }
    await Promise.all([...calls, faulty]);
    t.is(db.calls, 30, fault);
    if (fault === 'kill') await c.start().then(() => c.sleep(3000));
  }
});

scenario(
  'calls compute locally during an outage, and share again after it',
  { ...SETUP, store: LOCAL_THROUGH },
  async (t, c) => {
    const warnings: KeyvalError[] = [];
    const [kv, other] = [addClient(c, warnings), addClient(c)];
    await kv.cached('k', HOUR, () => 'stored');
    const interrupted = [kv, other].map((client) => client.cached('slow', HOUR, source(c, 1000).compute));
    await c.sleep(500);
    c.kill();
    t.deepEqual(await Promise.all(interrupted), ['v1', 'v1']);
    const db = source(c, 100);
    for (let round = 1; round <= 5; round += 1) {
      const calls = Promise.all(times(5, (at) => c.sleep(at * 10).then(() => kv.cached('k', HOUR, db.compute))));
      t.false(await c.waits(calls));
      t.deepEqual(await calls, Array(5).fill(`v${round}`));
      await c.sleep(5000);
    }
    t.true([1, 2].includes(warnings.length));
    const patient = kv.cached('k', { ...HOUR, failFast: false }, () => 'local');
    t.deepEqual([await c.waits(patient), await patient], [true, 'local']);
    await c.start();
    await c.sleep(2500);
    t.is(await kv.cached<string>('k', HOUR, fail), 'stored');
    const resumed = Promise.all([kv, other].map((client) => client.cached('slow', HOUR, db.compute)));
    t.false(await c.waits(resumed));
    t.deepEqual(await resumed, ['v6', 'v6']);
  },
);

scenario(
  'a result is returned if it is too large or the node is full',
  { ...SETUP, memoryBytesMax: 2 ** 20 },
  async (t, c) => {
    const warnings: KeyvalError[] = [];
    const kv = addClient(c, warnings);
    const huge = Buffer.alloc(VALUE_BYTES_MAX + 1);
    t.is((await kv.namespace('b', { codec: 'buffer' }).cached('ig', HOUR, () => huge)).length, huge.length);
    t.is(await kv.get('big'), null);
    for (const size of [30_000, 1000, 8])
      for (let at = 0; await kv.put(`${size}/${at}`, 'x'.repeat(size)).catch(() => false);) at += 1;
    const [db, key] = [source(c, 300), 'k'.repeat(2000)];
    const callAll = (): Promise<string[]> => Promise.all(times(3, () => kv.cached(key, HOUR, db.compute)));
    const early = callAll();
    await c.until(() => db.calls === 1);
    await kv.delete(key);
    t.deepEqual([await callAll(), await early], [Array(3).fill('v2'), Array(3).fill('v1')]);
    t.deepEqual(
      warnings.map(({ code }) => code),
      ['KV_TOO_LARGE', 'KV_OUT_OF_MEMORY'],
    );
  },
);

scenario(
  'cached needs only its prefix, and reports a missing permission',
  { ...SETUP, partitions: 4, secret: Buffer.from('secret') },
  async (t, c) => {
    const users = [{ name: 'anna', passwordHash, read: ['r'], write: ['rw'], lock: ['rwl'] }];
    for (const { node } of c.seats) node?.context.access.replace({ users });
    const kv = c.sim.addClient({ user: 'anna', password: 'password' }).client;
    t.is(await kv.namespace('rwl/').cached('k', HOUR, () => 'value'), 'value');
    for (const key of ['none', 'r', 'rw']) await t.throwsAsync(kv.cached(key, HOUR, fail), { code: 'KV_FORBIDDEN' });
    t.deepEqual(await c.content(), { 'rwl/k': 'value' });
  },
);

scenario('close at any moment lets a computation finish, and ends waits and hung calls', SETUP, async (t, c) => {
  for (let ms = 0; ms < 150; ms += 10) {
    const [kv, db] = [addClient(c), source(c, 50)];
    await kv.put('warm-up', '');
    const outcome = kv.cached(`k${ms}`, HOUR, db.compute).catch((error) => error.code);
    await c.sleep(ms);
    await kv.close();
    t.deepEqual(
      [await outcome, await c.client.get(`k${ms}`)],
      db.calls > 0 ? ['v1', 'v1'] : ['KV_CLOSED', null],
      `${ms}`,
    );
    await t.throwsAsync(kv.cached('k', HOUR, fail), { code: 'KV_CLOSED' });
  }
  const clients = times(2, () => addClient(c));
  const calls = clients.map((kv) => t.throwsAsync(kv.cached('hung', HOUR, hang), { code: 'KV_CLOSED' }));
  await c.sleep(500);
  await Promise.all([...calls, ...clients.map((kv) => kv.close())]);
});

scenario('waitMs also limits the read and the schema', SETUP, async (t, c) => {
  const options = { ...HOUR, waitMs: 200 };
  await c.client.put('n/k', 'value');
  const slow = c.client.namespace('n/', { schema: z.string().transform(hang) });
  t.false(await c.waits(t.throwsAsync(slow.cached('k', options, fail), BUSY)));
  const kv = addClient(c);
  for (const { process } of c.seats) process?.pause();
  t.false(await c.waits(t.throwsAsync(kv.cached('k', options, fail), BUSY)));
  t.is(await kv.cached('other', { ...options, timeoutMs: 100 }, () => 'local'), 'local');
});

scenario(
  'a placeholder outlasts waitMs, and its early removal only prevents storing the result',
  SETUP,
  async (t, c) => {
    const kv = c.client;
    for (const [waitMs, minutes] of [
      [1000, 5],
      [3_600_000, 600],
    ] as const) {
      const compute = async (): Promise<string> => {
        t.is(Math.round(Number((await kv.getEntry('k'))?.ttlMs) / 60_000), minutes);
        await kv.expire('k', 1);
        await c.sleep(200);
        return 'late';
      };
      t.deepEqual([await kv.cached('k', { ...HOUR, waitMs }, compute), await kv.get('k')], ['late', null]);
    }
  },
);

scenario('a client with a near cache computes again immediately after a delete', SETUP, async (t, c) => {
  const [{ client: kv }, db] = [c.sim.addClient({ nearCache: true }), source(c, 0)];
  for (const expected of ['v1', 'v2']) {
    t.is(await kv.cached('k', HOUR, db.compute), expected);
    for (let round = 0; round < 20; round += 1) await Promise.all(times(50, () => kv.get('k')));
    await c.client.delete('k');
  }
});

scenario('calls compute locally while the store is down', { ...SETUP, store: LOCAL_THROUGH }, async (t, c) => {
  const [kv, db] = [addClient(c), source(c, 0)];
  const heal = c.suffer('down');
  t.is(await kv.cached('k', HOUR, db.compute), 'v1');
  t.false(await c.waits(kv.cached('k', HOUR, db.compute)));
  heal();
  await c.stored();
  t.deepEqual([await kv.cached('k', HOUR, db.compute), await kv.get('k')], ['v3', 'v3']);
});
