// The client checks option names and types from untyped JavaScript before it does anything.
import test from 'ava';
import { type Client, connect, KeyvalError, type RunningNode } from '../../../src/index.ts';
import { FileNode } from '../../helpers/node.ts';

const file = new FileNode();
let node: RunningNode;
let kv: Client;

test.before(async () => {
  node = await file.node();
  kv = await file.client();
});

// biome-ignore lint/suspicious/noExplicitAny: these tests pass arguments that the types forbid
type Untyped = any;

/** Returns the message of the KV_USAGE error, or else a description of what happened instead. */
async function refusal(run: () => unknown): Promise<string> {
  try {
    await run();
    return 'nothing';
  } catch (error) {
    if (!(error instanceof KeyvalError)) return String(error);
    return error.code === 'KV_USAGE' ? error.message : error.code;
  }
}

async function walk(pages: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of pages) break;
}

/** Each row holds the method name in the message, the call, a misspelled option and the suggested option. */
const slips: readonly [string, (client: Untyped, options: object) => unknown, string, string][] = [
  ['get', (client, options) => client.get('k', options), 'read', 'reads'],
  ['getEntry', (client, options) => client.getEntry('k', options), 'timeout', 'timeoutMs'],
  ['getMany', (client, options) => client.getMany(['k'], options), 'read', 'reads'],
  ['getAndDelete', (client, options) => client.getAndDelete('k', options), 'fenced', 'fence'],
  ['put', (client, options) => client.put('k', 'v', options), 'fenc', 'fence'],
  ['delete', (client, options) => client.delete('k', options), 'ifRevison', 'ifRevision'],
  ['expire', (client, options) => client.expire('k', 1, options), 'ifRevison', 'ifRevision'],
  ['touch', (client, options) => client.touch('k', options), 'fenc', 'fence'],
  ['cas', (client, options) => client.cas('k', 0n, 'v', options), 'ttl', 'ttlMs'],
  ['incr', (client, options) => client.incr('n', 1, options), 'fenced', 'fence'],
  ['batch', (client, options) => client.batch([{ get: 'k' }], options), 'signals', 'signal'],
  ['load', (client, options) => client.load('', options), 'timeoutms', 'timeoutMs'],
  ['digest', (client, options) => client.digest('k', options), 'timeOutMs', 'timeoutMs'],
  ['scan', (client, options) => walk(client.scan(options)), 'prefx', 'prefix'],
  ['export', (client, options) => walk(client.export(options)), 'pageRow', 'pageRows'],
  ['exportPartition', (client, options) => walk(client.exportPartition(0, options)), 'perfix', 'prefix'],
  ['check', (client, options) => walk(client.check(options)), 'timeout', 'timeoutMs'],
  ['ping', (client, options) => client.ping(undefined, options), 'timeout', 'timeoutMs'],
  ['status', (client, options) => client.status(options), 'timeout', 'timeoutMs'],
  ['connections', (client, options) => client.connections(options), 'timeout', 'timeoutMs'],
  ['admin', (client, options) => client.admin(options), 'timeout', 'timeoutMs'],
  ['partitions', (client, options) => client.admin().partitions(options), 'lots', 'lost'],
  ['locks', (client, options) => client.admin().locks(options), 'limits', 'limit'],
  ['breakLock', (client, options) => client.admin().breakLock('k', options), 'tokn', 'token'],
  ['lock', (client, options) => client.lock('k', options), 'wiatMs', 'waitMs'],
  ['lock', (client, options) => client.lock(['k', 'l'], options), 'lease', 'leaseMs'],
  ['tryLock', (client, options) => client.tryLock('k', options), 'delay', 'delayMs'],
  ['lock', (client, options) => client.lock('k', options, () => 1), 'wait', 'waitMs'],
];

for (const [method, call, slip, meant] of slips) {
  test(`${method} rejects the misspelled option '${slip}', and rejects null in place of an options object`, async (t) => {
    const message = `${method}: unknown option '${slip}'; did you mean ${meant}?`;
    t.is(await refusal(() => call(kv, { [slip]: 1 })), message);
    t.is(await refusal(() => call(kv, null as never)), `${method}: options must be an object, got null`);
  });
}

test('an option set to undefined is treated as absent', async (t) => {
  t.is(await kv.get('absent', { reads: undefined, signal: undefined } as Untyped), null);
});

test('connect() rejects unknown options and arguments of the wrong type', async (t) => {
  const from = connect as Untyped;
  t.is(
    await refusal(() => from(node.address, { leaseMz: 5 })),
    "connect: unknown option 'leaseMz'; did you mean leaseMs?",
  );
  t.is(await refusal(() => from(node.address, null)), 'connect: options must be an object, got null');
  t.is(
    await refusal(() => from(null)),
    'endpoints must be a string, a URL, { host, port } or a list of them, got null',
  );
  t.is(await refusal(() => from([5])), 'endpoints must be a string, a URL, { host, port } or a list of them, got 5');
});

test('lock and tryLock reject invalid options without acquiring the lock', async (t) => {
  const client = kv as Untyped;
  for (const [options, fault] of [
    [{ ttlMs: 100 }, /^lock: unknown option 'ttlMs'; valid options: mode, leaseMs, renew, /],
    [{ renew: 'no' }, /^lock: renew must be true or false, got 'no'$/],
    [{ signal: 5 }, /^lock: signal must be an AbortSignal, got 5$/],
    [{ waitMs: '5' }, /^lock: waitMs must be a number, got '5'$/],
  ] as const)
    t.regex(await refusal(() => client.lock('k', options)), fault);
  // @ts-expect-error tryLock does not wait
  t.regex(await refusal(() => kv.tryLock('k', { waitMs: 5 })), /^tryLock: unknown option 'waitMs'/);
  t.deepEqual((await kv.admin().lock('k')).lock, null, 'no lock was acquired');
});

test('methods of a lock or lock group reject invalid options, and the locks stay held', async (t) => {
  await using lock = await kv.lock('{own}');
  await using group = await kv.lock(['{own}a', '{own}b']);
  const one = lock as Untyped;
  for (const [run, fault] of [
    [() => one.release({ vlaue: '5' }), "release: unknown option 'vlaue'; did you mean value?"],
    [() => one.release(null), 'release: options must be an object, got null'],
    // @ts-expect-error a group has no single key that could store the value
    [() => group.release({ value: '5' }), "release of several locks: unknown option 'value'; valid options: confirm"],
    [() => one.convert('read', { wait: 5 }), "convert: unknown option 'wait'; did you mean waitMs?"],
    [() => one.get({ read: 'stale' }), "lock.get: unknown option 'read'; did you mean reads?"],
    [() => one.put('v', { ttl: 5 }), "lock.put: unknown option 'ttl'; did you mean ttlMs?"],
    [
      // @ts-expect-error lock.put is always fenced by its own lock
      () => lock.put('v', { fence: lock }),
      "lock.put: unknown option 'fence'; valid options: timeoutMs, signal, failFast, ifRevision, ttlMs, ifAbsent, ephemeral",
    ],
    [() => one.delete({ ifRevison: 5n }), "lock.delete: unknown option 'ifRevison'; did you mean ifRevision?"],
    [() => one.on('lost'), 'listener must be a function, got undefined'],
  ] as const)
    t.is(await refusal(run), fault);
  t.true(lock.held && group.held);
  t.is(await kv.get('{own}'), null);
});

test('put() rejects a Lock object as its options argument', async (t) => {
  await using lock = await kv.lock('{place}');
  t.is(await refusal(() => kv.put('{place}', 'v', lock as Untyped)), 'put: options must be an object, got a Lock');
});

test('an invalid operation in batch() gets its own error and does not fail the valid operations', async (t) => {
  const parts = [
    { put: 'b', value: 'v', fenc: 5 },
    { put: 'b', value: 'v', ifRevision: 1n },
    { delete: 'b', ifRevision: 1n },
    { incr: 'b', of: 5 },
    { incr: 'b', by: 'x' },
    { get: 'b', reads: 'stale' },
    null,
    { gte: 'b' },
    { get: 'b' },
  ];
  const results = await kv.batch(parts as Untyped);
  t.deepEqual(
    results.map((result) => (result.ok ? result.value : result.error.message)),
    [
      "batch, put: unknown option 'fenc'; did you mean fence?",
      "batch, put: unknown option 'ifRevision'; valid options: put, value, ttlMs, fence",
      "batch, delete: unknown option 'ifRevision'; valid options: delete, fence",
      "batch, incr: unknown option 'of'; valid options: incr, by, ttlMs, fence",
      "incr requires an integer amount, got 'x'",
      "batch, get: unknown option 'reads'; valid options: get",
      'a batch operation must be an object with get, put, delete, incr or expire, got null',
      'a batch operation must have a get, put, delete, incr or expire property, got gte',
      null,
    ],
  );
  t.is(await refusal(() => kv.batch({ get: 'b' } as Untyped)), 'batch expects an array of operations, got an object');
});

test('the client methods that run a callback, lock() and flow(), reject a callback that is missing or in the wrong argument position', async (t) => {
  const client = kv as Untyped;
  t.is(await refusal(() => client.flow()), 'flow requires a function, got undefined');
  const needed = 'lock requires a function as its last argument';
  t.is(await refusal(() => client.lock('k', {}, Promise.resolve())), `${needed}, got a Promise`);
  t.is(await refusal(() => client.lock('k', {}, 'job')), `${needed}, got 'job'`);
  const swapped = (): unknown => client.lock('k', () => 1, { mode: 'read' });
  t.is(await refusal(swapped), 'lock expects the options before the callback: lock(key, options, callback)');
  t.is(await client.lock('k', undefined, () => 1), 1);
});

test('keys, prefixes and tokens of the wrong type are rejected with KV_USAGE', async (t) => {
  const client = kv as Untyped;
  const admin = kv.admin() as Untyped;
  const noKey = 'key must be a string or a Uint8Array, got 5';
  for (const run of [
    () => client.get(5),
    () => client.lock(5),
    () => client.lock([5]),
    () => client.lock('around', () => client.lock(5)),
    () => admin.lock(5),
    () => admin.breakLock(5),
    () => admin.breakLock(5, { token: 5n }),
  ])
    t.is(await refusal(run), noKey);
  t.is(await refusal(() => admin.locks({ prefix: 5 })), 'locks: prefix must be a string or a Uint8Array, got 5');
  await using _ = await kv.lock('kept');
  t.is(await refusal(() => admin.breakLock('kept', 5n)), 'breakLock: options must be an object, got 5n');
  t.is(await refusal(() => admin.breakLock('kept', { token: '5' })), "breakLock: token must be a bigint, got '5'");
  t.is(await refusal(() => client.incr('n', { fence: {} })), 'incr requires an integer amount, got an object');
});

test('scan() returns a 300 kB value in full even with a small pageSize', async (t) => {
  await kv.put('large page', 'x'.repeat(300_000));
  const sizes: (number | undefined)[] = [];
  for await (const { value } of kv.scan({ prefix: 'large page', pageSize: 10, values: true, timeoutMs: 5000 }))
    sizes.push(value?.length);
  t.deepEqual(sizes, [300_000]);
});
