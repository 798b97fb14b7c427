/** A value that the codec cannot encode or decode fails alone, without affecting the rest of a scan or batch. */
import { inspect } from 'node:util';
import test from 'ava';
import * as v from 'valibot';
import { z } from 'zod';
import { type Client, type ConnectOptions, KeyvalError, type Namespace } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';
import { inTurn, redisClient } from '../../redis/support/clients.ts';

type Reads =
  'get' | 'getEntry' | 'getMany' | 'getAndDelete' | 'atomic' | 'transaction' | 'lock' | 'scan' | 'watch' | 'mirror';

const file = new FileNode();
let plain: Client;
let json: Client<unknown>;

async function clientWith(codec: NonNullable<ConnectOptions<unknown>['codec']>): Promise<Client<unknown>> {
  return connect((await file.node()).address, { codec });
}

test.before(async () => {
  plain = await file.client();
  json = await clientWith('json');
});
test.after.always(() => json?.close());

/** Returns the value of each key, or the error that its entry throws. */
async function scanned(client: Client<unknown>, prefix: string): Promise<Record<string, unknown>> {
  const found: Record<string, unknown> = {};
  for await (const entry of client.scan({ prefix })) {
    try {
      found[entry.key] = entry.value;
    } catch (error) {
      found[entry.key] = error;
    }
  }
  return found;
}

test('a scan continues past a value that the codec cannot decode', async (t) => {
  const large = 'x'.repeat(2_000_000);
  await plain.batch([
    { put: 'scan:1', value: '1' },
    { put: 'scan:2', value: 'no json {' },
    { put: 'scan:3', value: large },
    { put: 'scan:4', value: '4' },
  ]);
  const found = await scanned(json, 'scan:');
  t.deepEqual([found['scan:1'], found['scan:4']], [1, 4]);
  for (const key of ['scan:2', 'scan:3']) {
    const error = found[key] as KeyvalError;
    t.true(error instanceof KeyvalError);
    t.is(error.code, 'KV_USAGE');
    t.regex(error.message, new RegExp(`^the codec cannot decode the stored value: .*'${key}'`));
  }
  const keys = [];
  for await (const { key } of json.scan({ prefix: 'scan:' })) keys.push(key);
  t.is(keys.length, 4);
});

test('an exception from a custom codec fails only the affected scan entry or batch operation', async (t) => {
  const cause = new RangeError('odd');
  const refuse = (): never => {
    throw cause;
  };
  const odd = await clientWith({ encode: refuse, decode: refuse });
  t.teardown(() => odd.close());
  await plain.put('own:1', '1');
  t.regex(((await scanned(odd, 'own:'))['own:1'] as KeyvalError).message, /it threw RangeError; .*'buffer'/);
  t.is(await t.throwsAsync(odd.put('own:2', 2)), cause);
  const [put, get] = await odd.batch([{ put: 'own:2', value: 2 }, { get: 'own:none' }]);
  t.is(put?.ok === false && put.error.cause, cause);
  t.deepEqual(get, { ok: true, value: null });
});

test('writing an object with a bigint as JSON fails with KV_USAGE, and a held lock stays held', async (t) => {
  const refused = { code: 'KV_USAGE', message: /^JSON cannot represent a bigint.*'job'/ };
  const lock = await json.lock('job');
  await t.throwsAsync(json.put('job', { by: lock.token }), refused);
  await t.throwsAsync(lock.release({ value: { by: lock.token } }), refused);
  t.true(lock.held);
  await lock.release({ value: { by: `${lock.token}` } });
  t.deepEqual(await json.get('job'), { by: `${lock.token}` });
});

test('lock.value throws KV_USAGE if the json codec cannot decode the stored value', async (t) => {
  await plain.put('odd', '{');
  await using lock = await json.lock('odd');
  t.throws(() => lock.value, { code: 'KV_USAGE', instanceOf: KeyvalError });
});

/** Returns the error of each way to read a key. The key must be the only one with itself as a prefix. */
async function readErrors(kv: Pick<Namespace<unknown>, Reads>, key: string): Promise<unknown[]> {
  const firstEvent = async (): Promise<unknown> => {
    for await (const update of kv.watch({ key })) if (update.type === 'changes') return update.events[0]?.value;
    return null;
  };
  const reads = [
    () => kv.get(key),
    () => kv.get(key, { reads: 'cached' }),
    () => kv.getEntry(key),
    () => kv.getMany([key]),
    () => kv.getAndDelete(key),
    () => kv.atomic([{ get: key }]),
    () => kv.transaction((tx) => tx.get(key)),
    () => kv.lock(key, (lock) => lock.value),
    () => kv.lock(key, (lock) => lock.get()),
    () => Array.fromAsync(kv.scan({ prefix: key }), ({ value }) => value),
    firstEvent,
    async () => {
      await using mirror = await kv.mirror(key);
      throw mirror.invalid.get(key);
    },
  ];
  const errors: unknown[] = [];
  for (const read of reads) errors.push(await read().catch((error) => error));
  return errors;
}

test("every read of a value that is not UTF-8 fails with the string codec, and names the codec 'buffer'", async (t) => {
  plain.on('warning', () => undefined);
  await plain.namespace('', { codec: 'buffer' }).put('binary', Buffer.of(31, 139));
  for (const kv of [plain, plain.namespace('')])
    for (const error of await readErrors(kv as never, 'binary')) {
      t.like(error, { code: 'KV_USAGE' });
      t.regex((error as Error).message, /not UTF-8; read it with codec 'buffer' \(key 'binary'\)/);
    }
  t.is(await plain.adapterView().get('binary'), '\x1f\ufffd');
});

test('no error of a codec or schema quotes the stored value, even in its cause', async (t) => {
  const parse = (text: unknown): unknown => JSON.parse(`${text}`);
  const custom = await clientWith({
    encode: () => new Uint8Array(),
    decode: (bytes, start, end) => parse(Buffer.from(bytes.subarray(start, end))),
  });
  t.teardown(() => custom.close());
  for (const kv of [plain, json, custom]) kv.on('warning', () => undefined);
  await plain.put('secret', 'swordfish');
  const schemas = [
    v.number(),
    z.string().refine(() => false, { error: ({ input }) => `${input}` }),
    z.string().transform(parse),
  ];
  for (const kv of [json, custom, ...schemas.map((schema) => plain.namespace<unknown, unknown>('', { schema }))])
    for (const error of await readErrors(kv as never, 'secret')) {
      t.like(error, { code: 'KV_USAGE' });
      t.notRegex(inspect(error, { depth: null, showHidden: true }), /swordfish/);
    }
});

test("a schema's issues about a stored value have their paths and the expected types", async (t) => {
  await json.put('issues', { users: [{ age: 'swordfish' }] });
  for (const schema of [
    z.object({ users: z.array(z.object({ age: z.number() })) }),
    v.object({ users: v.array(v.object({ age: v.number() })) }),
  ]) {
    const reading = json.namespace<unknown, unknown>('', { schema }).get('issues');
    const error = await t.throwsAsync(reading, { message: /users\.0\.age: expected number; to inspect it/ });
    t.deepEqual(error.cause, { issues: [{ message: 'expected number', path: ['users', 0, 'age'] }] });
  }
});

for (const [type, write, read] of [
  ['hash', 'HSET KEY field 1', 'HGETALL'],
  ['list', 'RPUSH KEY 1', 'LRANGE'],
  ['set', 'SADD KEY 1', 'SMEMBERS'],
  ['sorted set', 'ZADD KEY 1 member', 'ZRANGE'],
] as const) {
  test(`reading a Redis ${type} with the string or json codec fails with an error that names the type`, async (t) => {
    const key = `redis:${read}`;
    await inTurn(await redisClient(t, (await file.node()).address), write.replace('KEY', key));
    const message = `the codec cannot decode the stored value: it is a Redis ${type}; read it with ${read} in a Redis client, or copy its bytes with codec 'buffer' (key '${key}')`;
    for (const kv of [plain, json]) await t.throwsAsync(kv.get(key), { code: 'KV_USAGE', message });
    await t.throwsAsync(plain.namespace('redis:', { codec: 'json' }).get(read), { code: 'KV_USAGE', message });
    t.like((await scanned(json, key))[key], { code: 'KV_USAGE', message });
  });
}
