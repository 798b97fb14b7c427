/** The records that Redis writes leave in a history, and their omission from database 0 (X26). */
import { isRecord } from '../../src/redis/execution/native-keys.ts';
import { decodeReply, type RespClient } from '../../tools/resp-client.ts';
import { savedValues } from '../node/policies/support.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';
import { inTurn, pipelined } from './support/clients.ts';
import { fill, scanAll, scanPages } from './support/scans.ts';
import { SimGateway } from './support/simulated.ts';

const DB1 = 'redis/{db1}/';
/** These keys are no records. They sort before, between and after the records of the prefix `config/`. */
const LOOKALIKES = ['.keyval-history/a', '.keyval-history/config/00001x', '.keyval-history/z'];

async function open(c: StoredCluster, prefix: string): Promise<RespClient> {
  await c.client.admin().setPolicy(prefix, { history: 20 });
  return new SimGateway(c, c.backups[0], { allowsFlush: true }).connect();
}

async function recordsOf(c: StoredCluster): Promise<string[]> {
  return Object.keys(await c.content()).filter(isRecord);
}

scenario('each kind of Redis write saves the previous value of a string', { partitions: 4 }, async (t, c) => {
  const redis = await open(c, DB1);
  await inTurn(redis, 'SELECT 1', 'SET k a', 'SET k b', 'APPEND k c', 'DEL k', 'SETNX k 1', 'INCR k', 'EXPIRE k 900');
  await inTurn(redis, 'SET k cached EX 900', 'PERSIST k', 'MSET k d other e', 'RENAME other k');
  await pipelined(redis, 'MULTI', 'SET k skipped', 'SET k f', 'EXEC');
  await inTurn(redis, "EVAL redis.call('set',KEYS[1],'g') 1 k", "EVAL redis.call('set','k','h') 0", 'FLUSHDB');
  const values = [null, 'a', 'b', 'bc', null, '1', '2', null, 'cached', 'd', 'e', 'f', 'g', 'h'];
  t.deepEqual(await savedValues(c.client, `${DB1}k`), values);
  t.deepEqual(await savedValues(c.client, `${DB1}other`), [null, 'e']);
  t.deepEqual(await inTurn(redis, 'DBSIZE', "EVAL return(redis.call('keys','*')) 0"), [0, []]);
});

for (const bytes of [10, 200_000]) {
  scenario(`an edit of a collection of ${bytes} bytes saves its previous value`, {}, async (t, c) => {
    const redis = await open(c, 'config/');
    const padding = 'x'.repeat(bytes);
    for (const [key, read, ...edits] of [
      ['hash', 'HGETALL K', `HSET K p ${padding}`, 'HSET K a 1', 'HINCRBY K a 1', 'HDEL K a'],
      ['list', 'LRANGE K 0 -1', `RPUSH K ${padding}`, 'LPUSH K a', 'LSET K 0 b', 'LPOP K'],
      ['set', 'SMEMBERS K', `SADD K ${padding}`, 'SADD K a', 'SREM K a'],
      ['zset', 'ZRANGE K 0 -1 WITHSCORES', `ZADD K 1 ${padding}`, 'ZADD K 2 a', 'ZPOPMIN K'],
    ] as const) {
      const call = async (line: string, name: string): Promise<unknown> =>
        (await inTurn(redis, line.replace(' K', ` ${name}`)))[0];
      const states = [];
      for (const edit of [...edits, 'DEL K']) {
        states.push(await call(read, `config/${key}`));
        await call(edit, `config/${key}`);
      }
      const records = (await recordsOf(c)).filter((name) => name.includes(`config/${key}`)).sort();
      const saved = [];
      for (const record of records.slice(1)) saved.push(await call(read, record));
      t.deepEqual(saved, states.slice(1), key);
    }
  });
}

scenario('listings omit records, but not other keys with their prefix', { partitions: 4 }, async (t, c) => {
  const redis = await open(c, 'config/');
  const keys = [...LOOKALIKES, ...(await fill(redis, 'config/', 3))];
  for (const key of LOOKALIKES) await redis.call('SET', key, 'v');
  t.is((await recordsOf(c)).length, 3);
  for (const count of [1, 2, 100]) t.deepEqual(await scanAll([redis], 'COUNT', count), keys);
  t.deepEqual(await scanAll([redis], 'MATCH', '.keyval-history/*', 'TYPE', 'string'), LOOKALIKES);
  t.deepEqual(((await redis.call('KEYS', '*')) as string[]).sort(), keys);
  t.is(await redis.call('DBSIZE'), keys.length);
  t.regex(`${await redis.call('INFO', 'keyspace')}`, /db0:keys=9,/);
  t.regex(`${await redis.call('EVAL', "return redis.call('keys', '*')", 0)}`, /^-ERR/);
});

for (const command of ['FLUSHDB', 'FLUSHALL']) {
  scenario(`${command} saves the values that it deletes, and deletes no record`, { partitions: 4 }, async (t, c) => {
    const redis = await open(c, 'config/');
    await inTurn(redis, 'SET config/k a', 'SET config/k b', ...LOOKALIKES.map((key) => `SET ${key} v`));
    t.deepEqual(await inTurn(redis, command, command, 'DBSIZE', 'RANDOMKEY'), ['+OK', '+OK', 0, null]);
    t.deepEqual(await savedValues(c.client, 'config/k'), [null, 'a', 'b']);
    t.is(Object.keys(await c.content()).length, 3);
  });
}

scenario('SCAN and RANDOMKEY pass many records in a few steps', { partitions: 4, isObserved: false }, async (t, c) => {
  const redis = await open(c, 'config/');
  const keys = await fill(redis, 'config/', 25_000);
  const pages: string[][] = [];
  for await (const page of scanPages([redis])) if (pages.push(page) > 20 || page.length > 0) break;
  t.deepEqual(pages.at(-1), keys.slice(0, 10));
  t.true(pages.length >= 4 && pages.length <= 6, `${pages.length} pages`);
  await fill(redis, '!', 40);
  const startMs = c.sim.world.nowMs;
  const found = (await inTurn(redis, ...Array(50).fill('RANDOMKEY'))) as string[];
  t.deepEqual([...new Set(found.map((key) => key.replace(/\d+$/, '')))].sort(), ['!', 'config/']);
  t.true(c.sim.world.nowMs - startMs < 2000);
});

scenario('RANDOMKEY finds the only key of a database wherever it lies among records', {}, async (t, c) => {
  const redis = await open(c, 'config/');
  await fill(redis, 'config/', 100);
  await redis.call('FLUSHDB');
  for (const key of ['!', ...LOOKALIKES, 'z'])
    t.deepEqual(await inTurn(redis, `SET ${key} v`, 'RANDOMKEY', `DEL ${key}`), ['+OK', key, 1]);
});

scenario('records that are replaced, purged or expire cause no keyspace events', {}, async (t, c) => {
  await c.client.admin().setPolicy('config/', { history: 1, historyTtlMs: 5000 });
  const gateway = new SimGateway(c);
  const [redis, subscriber] = [await gateway.connect(), await gateway.connect()];
  await subscriber.call('PSUBSCRIBE', '__keyevent@0__:*');
  const lookalike = LOOKALIKES[1] as string;
  await inTurn(
    redis,
    ...[...'abcd'].map((value) => `SET config/k ${value}`),
    'DEL config/k',
    `SET ${lookalike} v EX 1`,
  );
  await c.client.delete((await recordsOf(c))[0] as string);
  await c.sleep(10_000);
  t.deepEqual(await recordsOf(c), []);
  t.deepEqual(
    subscriber.unread.map((raw) => (decodeReply(raw) as string[]).slice(-2)),
    [
      ['__keyevent@0__:del', 'config/k'],
      ['__keyevent@0__:expired', lookalike],
    ],
  );
});
