// The public API against a real node, over a socket.
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { type Client, connect, KeyvalError, type RunningNode } from '../../src/index.ts';
import { FileNode } from '../helpers/node.ts';

const PATIENT = { connectTimeoutMs: 60_000 };
const file = new FileNode();
let node: RunningNode;
let kv: Client;

test.before(async () => {
  node = await file.node();
  kv = await file.client();
});

test('get returns what put stored, and null after delete', async (t) => {
  t.is(await kv.get('a'), null);
  const revision = await kv.put('a', 'one');
  t.is(await kv.get('a'), 'one');
  t.deepEqual(await kv.getEntry('a'), { value: 'one', revision, ttlMs: null, staleMs: null });
  t.true((await kv.put('a', 'two')) > revision);
  t.true(await kv.delete('a'));
  t.false(await kv.delete('a'));
  t.is(await kv.getEntry('a'), null);
});

test('keys and values can contain any bytes, and values can be empty', async (t) => {
  const raw = await connect(node.address, { ...PATIENT, codec: 'buffer' });
  t.teardown(() => raw.close());
  for (const key of [Uint8Array.of(0), Uint8Array.of(255, 0, 10, 13), Buffer.alloc(65_535, 7)]) {
    for (const value of [Buffer.alloc(0), Buffer.from([0, 255, 0]), Buffer.alloc(100_000, 3)]) {
      await raw.put(key, value);
      t.true(value.equals((await raw.get(key)) as Uint8Array));
    }
  }
});

test('values from 30 bytes to 3 MB are returned intact, including sizes around 32 KiB and 64 KiB', async (t) => {
  for (const length of [31, 32, 32_700, 32_768, 65_535, 65_536, 65_537, 131_072, 3_000_000]) {
    const value = 'ä'.repeat(length / 2);
    await kv.put(`size:${length}`, value);
    t.is(await kv.get(`size:${length}`), value);
    t.is((await kv.getEntry(`size:${length}`))?.value, value);
  }
});

test('invalid keys, values and arguments are rejected with the matching error code', async (t) => {
  const code = async (promise: Promise<unknown>): Promise<string> =>
    ((await t.throwsAsync(promise, { instanceOf: KeyvalError })) as KeyvalError).code;
  t.is(await code(kv.get('')), 'KV_BAD_KEY');
  t.is(await code(kv.get('x'.repeat(65_536))), 'KV_BAD_KEY');
  t.is(await code(kv.put('k', 5 as unknown as string)), 'KV_USAGE');
  t.is(await code(kv.put('k', 'x'.repeat(64 * 1024 * 1024 + 1))), 'KV_TOO_LARGE');
  t.is(await code(kv.put('k', 'v', { ttlMs: -1 })), 'KV_USAGE');
  t.is(await code(kv.incr('k', 1.5)), 'KV_USAGE');
  t.is(await code(kv.cas('k', 1 as unknown as bigint, 'v')), 'KV_USAGE');
});

test('cas writes only if the revision matches, and otherwise returns the current revision', async (t) => {
  const first = await kv.cas('cas', 0n, 'one');
  t.true(first.ok);
  const again = await kv.cas('cas', 0n, 'two');
  t.deepEqual(again, { ok: false, revision: first.revision });
  t.true((await kv.cas('cas', first.revision, 'three')).ok);
  t.is(await kv.get('cas'), 'three');
});

test('put and delete fail with KV_CONFLICT if their condition is not met', async (t) => {
  const revision = await kv.put('if', 'one', { ifAbsent: true });
  const refusal = (await t.throwsAsync(kv.put('if', 'two', { ifAbsent: true }))) as KeyvalError;
  t.is(refusal.code, 'KV_CONFLICT');
  t.is(refusal.revision, revision);
  await t.throwsAsync(kv.delete('if', { ifRevision: revision + 1n }), { code: 'KV_CONFLICT' });
  t.true(await kv.delete('if', { ifRevision: revision }));
});

test('incr counts every concurrent call and rejects non-integers and overflow', async (t) => {
  await Promise.all(Array.from({ length: 500 }, () => kv.incr('count')));
  t.is(await kv.get('count'), '500');
  t.is(await kv.incr('count', -501n), -1n);
  await kv.put('word', 'abc');
  await t.throwsAsync(kv.incr('word'), { code: 'KV_NOT_INTEGER' });
  await kv.put('most', '9223372036854775807');
  await t.throwsAsync(kv.incr('most'), { code: 'KV_NOT_INTEGER' });
  t.is(await kv.get('most'), '9223372036854775807');
});

// Serial, because the large requests of the other tests could delay the first three calls beyond the TTL.
test.serial('R23: a key expires after its TTL, and incr preserves the TTL', async (t) => {
  await kv.put('short', '1', { ttlMs: 1500 });
  t.is(await kv.incr('short'), 2n);
  const { ttlMs } = (await kv.getEntry('short')) as { ttlMs: number | null };
  t.true(ttlMs !== null && ttlMs > 0 && ttlMs <= 1500);
  while ((await kv.get('short')) !== null) await sleep(20);
  t.is(await kv.incr('short'), 1n);
});

test('a paged scan returns each key with the prefix once, with or without values', async (t) => {
  const keys = Array.from({ length: 300 }, (_, i) => `scan:${i}`);
  await Promise.all(keys.map((key) => kv.put(key, `value of ${key}`)));
  await kv.put('scan:large', 'x'.repeat(200_000));
  const seen = new Map<string, string | null>();
  for await (const { key, value } of kv.scan({ prefix: 'scan:', pageSize: 2 })) {
    t.false(seen.has(key), key);
    seen.set(key, value);
  }
  t.is(seen.size, 301);
  t.is(seen.get('scan:7'), 'value of scan:7');
  t.is(seen.get('scan:large')?.length, 200_000);
  for await (const { value } of kv.scan({ prefix: 'scan:', values: false })) t.is(value, null);
});

test('batch returns a separate result for each operation, even if one fails', async (t) => {
  await kv.put('b:word', 'abc');
  const results = await kv.batch([
    { put: 'b:1', value: 'x' },
    { incr: 'b:word' },
    { get: 'b:word' },
    { delete: 'b:none' },
  ]);
  t.deepEqual(
    results.map(({ ok }) => ok),
    [true, false, true, true],
  );
  t.is((results[1] as { error: KeyvalError }).error.code, 'KV_NOT_INTEGER');
});

test('expire changes the TTL of a key but not its value or revision', async (t) => {
  const revision = await kv.put('session', 'data');
  t.true(await kv.expire('session', 60_000));
  const entry = await kv.getEntry('session');
  t.deepEqual([entry?.value, entry?.revision], ['data', revision]);
  t.true((entry?.ttlMs ?? 0) > 0 && (entry?.ttlMs ?? 0) <= 60_000);
  t.true(await kv.expire('session', Number.POSITIVE_INFINITY, { ifRevision: revision }));
  t.is((await kv.getEntry('session'))?.ttlMs, null);
  await t.throwsAsync(kv.expire('session', 1, { ifRevision: revision + 1n }), { code: 'KV_CONFLICT' });
  t.false(await kv.expire('nowhere', 1000));
  await kv.expire('session', 60_000);
  t.deepEqual([await kv.touch('session'), await kv.touch('nowhere')], [true, false]);
  t.true(((await kv.getEntry('session'))?.ttlMs ?? 0) > 0);
  await t.throwsAsync(kv.touch('session', { ifRevision: revision + 1n }), { code: 'KV_CONFLICT' });
  t.true(await kv.expire('session', 1));
  while ((await kv.get('session')) !== null);
  for (const ttlMs of [0, -1, Number.NaN, 2 ** 48, '5', undefined]) {
    await t.throwsAsync(kv.expire('session', ttlMs as number), { code: 'KV_USAGE' }, String(ttlMs));
  }
});

test('incr with ttlMs sets the TTL only when it creates the key', async (t) => {
  t.is(await kv.incr('rate', 1, { ttlMs: 60_000 }), 1n);
  t.is(await kv.incr('rate', 1, { ttlMs: 600_000 }), 2n);
  t.true(((await kv.getEntry('rate'))?.ttlMs ?? 0) <= 60_000);
  await kv.expire('rate', 1);
  while ((await kv.get('rate')) !== null);
  const [counted, incarnations, gone] = await kv.batch([
    { incr: 'rate', ttlMs: 60_000 },
    { expire: 'rate', ttlMs: 1000 },
    { expire: 'nowhere', ttlMs: 1000 },
  ]);
  t.deepEqual(
    [counted, incarnations, gone],
    [
      { ok: true, value: 1n },
      { ok: true, found: true },
      { ok: true, found: false },
    ],
  );
});

test('getMany returns values in request order, with null for missing keys', async (t) => {
  await Promise.all([kv.put('m:1', 'one'), kv.put('m:2', 'x'.repeat(200_000)), kv.put('m:3', '')]);
  const found = await kv.getMany(['m:3', 'm:none', 'm:2', 'm:1', 'm:1']);
  t.deepEqual(found, ['', null, 'x'.repeat(200_000), 'one', 'one']);
  t.deepEqual(await kv.getMany([]), []);
  const keys = Array.from({ length: 10_000 }, (_, i) => `m:${i}`);
  const many = await kv.getMany(keys, { reads: 'strict' });
  t.deepEqual([many.length, many[1], many[4], many.at(-1)], [10_000, 'one', null, null]);
});

test('getMany rejects a non-array, invalid keys and more than 10,000 keys', async (t) => {
  const usage = { instanceOf: KeyvalError, code: 'KV_USAGE' };
  await t.throwsAsync(kv.getMany('m:1' as unknown as string[]), { ...usage, message: /array of keys, got 'm:1'/ });
  await t.throwsAsync(kv.getMany(Array(10_001).fill('k')), { ...usage, message: /at most 10000 keys, got 10001/ });
  await t.throwsAsync(kv.getMany(['m:1', '']), { code: 'KV_BAD_KEY' });
  await t.throwsAsync(kv.getMany(Array(3)), { instanceOf: KeyvalError });
  await t.throwsAsync(kv.getMany(['m:1'], { signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
});

test.serial(
  'an aborted put fails with KV_ABORTED if it was not yet sent, and with KV_AMBIGUOUS if it was',
  async (t) => {
    await t.throwsAsync(kv.put('abort', 'v', { signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
    t.is(await kv.get('abort'), null);
    await kv.put('aborted', '0'); // A write is sent immediately only if the session is attached to its partition.
    const stop = new AbortController();
    const put = kv.put('aborted', '0', { signal: stop.signal });
    stop.abort();
    await t.throwsAsync(put, { code: 'KV_AMBIGUOUS' });
  },
);

test('the json codec round-trips objects and rejects a stored value that is not JSON', async (t) => {
  const json = await connect<{ a: number[] }>(node.address, { ...PATIENT, codec: 'json' });
  t.teardown(() => json.close());
  await json.put('json', { a: [1, 2] });
  t.deepEqual(await json.get('json'), { a: [1, 2] });
  await kv.put('json', 'not json');
  await t.throwsAsync(json.get('json'), { code: 'KV_USAGE' });
});

test('a closed client rejects calls with KV_CLOSED, and close is idempotent', async (t) => {
  const other = await connect(node.address, PATIENT);
  await other.close();
  await other.close();
  await t.throwsAsync(other.get('a'), { code: 'KV_CLOSED' });
});

test('connect fails for an unreachable node, a wrong cluster name and invalid arguments', async (t) => {
  await t.throwsAsync(connect('127.0.0.1:9', { connectTimeoutMs: 100 }), {
    code: 'KV_UNREACHABLE',
    // Under `npm run test:transport -- relay` the client knows only the address of its relay.
    message: process.env.TEST_TRANSPORT === 'relay' ? /no node is reachable: 127\.0\.0\.1:\d+/ : /127\.0\.0\.1:9/,
  });
  await t.throwsAsync(connect(node.address, { ...PATIENT, cluster: 'other' }), { code: 'KV_WRONG_CLUSTER' });
  await t.throwsAsync(connect('no such host!'), { code: 'KV_USAGE' });
  await t.throwsAsync(connect(node.address, { codec: 'yaml' as 'json' }), { code: 'KV_USAGE' });
});

test('status() and ping() report the node that the client is connected to', async (t) => {
  const { nodes } = await kv.status();
  t.is(nodes.length, 1);
  const [only] = nodes;
  if (only?.state !== 'up') return t.fail('it is down');
  t.is(only.pid, process.pid);
  t.is(only.keptIn, 'memory');
  t.is(only.partitions.serving, only.partitions.total);
  t.is((await kv.ping())[0]?.node, node.address);
  await t.throwsAsync(async () => kv.ping('127.0.0.1:1'), { code: 'KV_USAGE' });
});

test('set() is an alias of put()', async (t) => {
  const revision = await kv.set('set:a', 'one', { ttlMs: 600_000 });
  const entry = await kv.getEntry('set:a');
  t.like(entry, { value: 'one', revision });
  t.is(typeof entry?.ttlMs, 'number');
  await t.throwsAsync(kv.set('set:a', 'two', { ifAbsent: true }), { code: 'KV_CONFLICT' });
});

test('set() and put() reject Redis-style options with an error that names the equivalent option', async (t) => {
  const untyped = kv as unknown as Record<'set' | 'put', (...args: unknown[]) => Promise<bigint>>;
  const seconds = 'is not supported; pass { ttlMs: seconds * 1000 } as the third argument';
  for (const [method, args, message] of [
    ['set', ['EX', 10], `set: the Redis option EX ${seconds}`],
    ['set', [{ EX: 10 }], `set: the Redis option EX ${seconds}`],
    ['set', [{ ifAbsent: true }, 'ex', 10], `set: the Redis option ex ${seconds}`],
    ['put', ['EX', 10], `put: the Redis option EX ${seconds}`],
    ['set', ['NX'], 'set: the Redis option NX is not supported; pass { ifAbsent: true } as the third argument'],
    ['set', [10], 'set: options must be an object, got 10'],
    ['set', [undefined, 10], 'set takes a key, a value and one object of options, but got more'],
    ['set', [{ ttl: 10 }], "set: unknown option 'ttl'; did you mean ttlMs?"],
  ] as const) {
    await t.throwsAsync(untyped[method]('set:redis', 'v', ...args), { code: 'KV_USAGE', message });
  }
  t.is(await kv.get('set:redis'), null);
});

test('deleteMany reports in order which keys existed', async (t) => {
  const binary = Uint8Array.of(0xff, 0xfe);
  await Promise.all([kv.put('dm:1', 'a'), kv.put('dm:2', 'b'), kv.put(binary, 'c'), kv.put('dm:9999', 'd')]);
  t.deepEqual(await kv.deleteMany(['dm:1', 'dm:none', binary, 'dm:1']), [true, false, true, false]);
  t.deepEqual(await kv.getMany(['dm:1', 'dm:2', binary]), [null, 'b', null]);
  t.deepEqual(await kv.deleteMany([]), []);
  const keys = Array.from({ length: 10_000 }, (_, index) => `dm:${index}`);
  const existed = await kv.deleteMany(keys, { timeoutMs: 50_000 });
  t.deepEqual(
    keys.filter((_, index) => existed[index]),
    ['dm:2', 'dm:9999'],
  );
});

test('deleteMany deletes nothing if its arguments are invalid', async (t) => {
  await kv.put('dm:stays', 'v');
  await t.throwsAsync(kv.deleteMany(['dm:stays', '']), { code: 'KV_BAD_KEY' });
  await t.throwsAsync(kv.deleteMany(['dm:stays', 7 as never]), { code: 'KV_USAGE' });
  await t.throwsAsync(kv.deleteMany('dm:stays' as never), { message: /^deleteMany expects an array of keys/ });
  await t.throwsAsync(kv.deleteMany(Array(10_001).fill('dm:stays')), { message: /at most 10000 keys, got 10001/ });
  await t.throwsAsync(kv.deleteMany(['dm:stays'], { ifRevision: 1n } as never), { code: 'KV_USAGE' });
  await t.throwsAsync(kv.deleteMany(['dm:stays'], { signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
  t.is(await kv.get('dm:stays'), 'v');
});

test('deleteMany fails with KV_FENCED if the lock passed as its `fence` has been released', async (t) => {
  await Promise.all([kv.put('{dm}.a', '1'), kv.put('{dm}.b', '2')]);
  const lock = await kv.lock('{dm}');
  t.deepEqual(await kv.deleteMany(['{dm}.a'], { fence: lock }), [true]);
  await lock.release({ confirm: true });
  await t.throwsAsync(kv.deleteMany(['{dm}.b'], { fence: lock }), { code: 'KV_FENCED' });
  t.is(await kv.get('{dm}.b'), '2');
});

test('connect() accepts a { host, port } object, and uses KEYVAL_ENDPOINTS if no address is given', async (t) => {
  const [host, port] = node.address.split(':');
  await kv.put('connect:json', '[1]');
  await using json = await connect<number[]>({ ...PATIENT, host, port: Number(port), codec: 'json' });
  t.deepEqual(await json.get('connect:json'), [1]);
  process.env.KEYVAL_ENDPOINTS = node.address;
  t.teardown(() => void delete process.env.KEYVAL_ENDPOINTS);
  await using text: Client<string> = await connect(undefined, PATIENT);
  t.is(await text.get('connect:json'), '[1]');
  await using bytes: Client<Uint8Array> = await connect({ ...PATIENT, codec: 'buffer' });
  t.deepEqual([...((await bytes.get('connect:json')) ?? [])], [0x5b, 0x31, 0x5d]);
});
