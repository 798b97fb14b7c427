/** A value that the codec cannot encode or decode fails alone, without affecting the rest of a scan or batch. */
import test from 'ava';
import { type Client, type ConnectOptions, KeyvalError } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';
import { inTurn, redisClient } from '../../redis/support/clients.ts';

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
  t.is(((await scanned(odd, 'own:'))['own:1'] as KeyvalError).cause, cause);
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

for (const [type, write, read] of [
  ['hash', 'HSET KEY field 1', 'HGETALL'],
  ['list', 'RPUSH KEY 1', 'LRANGE'],
  ['set', 'SADD KEY 1', 'SMEMBERS'],
  ['sorted set', 'ZADD KEY 1 member', 'ZRANGE'],
] as const) {
  test(`reading a Redis ${type} with the json codec fails with an error that names the type`, async (t) => {
    const key = `redis:${read}`;
    await inTurn(await redisClient(t, (await file.node()).address), write.replace('KEY', key));
    const message = `the codec cannot decode the stored value: it is a Redis ${type}, not JSON; read it with ${read} in a Redis client, or store JSON with SET (key '${key}')`;
    const error = await t.throwsAsync(json.get(key), { code: 'KV_USAGE', message });
    t.true(error.cause instanceof SyntaxError);
    await t.throwsAsync(plain.namespace('redis:', { codec: 'json' }).get(read), { code: 'KV_USAGE', message });
    t.like((await scanned(json, key))[key], { code: 'KV_USAGE', message });
  });
}
