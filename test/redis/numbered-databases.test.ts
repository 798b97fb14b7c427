import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { bytesOfText } from '../../src/redis/reply.ts';
import { decodeReply, type RespClient } from '../../tools/resp-client.ts';
import { connect } from '../helpers/connect.ts';
import { FileNode, readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';

const shared = new FileNode();
const codeOf = (reply: unknown): string => `${reply}`.split(' ')[0] as string;

async function selected(t: ExecutionContext, database: number, address?: string): Promise<RespClient> {
  const client = await redisClient(t, address ?? (await shared.node()).address);
  t.is(await client.call('SELECT', `${database}`), '+OK');
  return client;
}

async function scanPages(client: RespClient, start = '0'): Promise<string[][]> {
  const [cursor, keys] = (await client.call('SCAN', start, 'COUNT', '2')) as [string, string[]];
  return [keys, ...(cursor === '0' ? [] : await scanPages(client, cursor))];
}

test.serial('commands and scripts use any keys of a database together, and see names without its prefix', async (t) => {
  const client = await selected(t, 2);
  const replies = await pipelined(client, 'MSET a a {x}b 2', 'MSETNX c c d 4', 'RENAME a e', 'MGET a {x}b c d e');
  t.deepEqual(replies, ['+OK', 1, '+OK', [null, '2', 'c', '4', 'a']]);
  const script = "return {KEYS, ARGV, redis.call('mget', KEYS[1], 'e')}";
  const [result] = await client.pipeline(['EVAL', script, '2', 'd', 'e', 'd'], ['SELECT', '3']);
  t.deepEqual(result, [['d', 'e'], ['d'], ['4', 'a']]);
  t.deepEqual(await client.call('EVAL', script, '1', 'd'), [['d'], [], [null, null]]);
  t.deepEqual(await inTurn(client, 'GET d', 'GET redis/{db2}/d', 'RESET', 'GET redis/{db2}/d'), [
    null,
    null,
    '+RESET',
    '4',
  ]);
});

test.serial('WATCH applies to the key of its database, and fails a block in another one', async (t) => {
  const client = await selected(t, 4);
  const exec = async (...lines: string[]) => (await pipelined(client, 'MULTI', ...lines, 'EXEC')).at(-1);
  for (const database of [0, 4]) {
    await client.call('WATCH', 'w');
    await (await selected(t, database)).call('SET', 'w', '1');
    t.deepEqual(await exec('SELECT 4', 'INCR n'), database === 4 ? null : ['+OK', 1]);
  }
  t.is(codeOf(await exec('SELECT 16', 'INCR n')), '-EXECABORT');
  t.deepEqual(await pipelined(client, 'GET n', 'WATCH w', 'SELECT 5'), ['1', '+OK', '+OK']);
  t.regex(`${await exec('INCR n')}`, /^-CROSSSLOT .*different databases/);
});

test.serial('a lock belongs to its database, and fences any key there', async (t) => {
  const [client, other] = [await selected(t, 6), await selected(t, 7)];
  const [token, handle] = (await client.call('KV.LOCK', 'job', 'LEASE', '30000')) as string[];
  t.true(Array.isArray(await other.call('KV.LOCK', 'job')));
  for (const name of ['KV.RENEW', 'KV.UNLOCK']) t.not(await other.call(name, 'job', `${handle}`), 1);
  t.is(await client.call('KV.RENEW', 'job', `${handle}`), 1);
  const block = ['MULTI', `KV.FENCE job ${token}`, 'MSET a 1 b 2', `KV.UNLOCK job ${handle}`, 'EXEC'];
  t.deepEqual((await pipelined(client, ...block))[4], ['+OK', '+OK', 1]);
  t.is(codeOf((await pipelined(client, ...block))[4]), '-FENCED');
});

test.serial(
  'FLUSHDB in database 1 needs no flag, and the locks of database 0 and native clients stay held',
  async (t) => {
    const [zero, one, ten] = [await selected(t, 0), await selected(t, 1), await selected(t, 10)];
    await using kv = await connect((await shared.node()).address);
    await using _outside = await kv.lock('native');
    await using _inside = await kv.lock('redis/{db1}/native');
    for (const client of [zero, one, ten]) await inTurn(client, 'SET job holder NX', 'KV.LOCK own LEASE 30000');
    t.deepEqual(await inTurn(one, 'FLUSHDB', 'DBSIZE'), ['+OK', 0]);
    t.regex(`${await one.call('FLUSHALL')}`, /--redis-flush/);
    for (const client of [zero, ten]) t.is(await client.call('GET', 'job'), 'holder');
    for (const client of [zero, one]) t.deepEqual(await inTurn(client, 'KV.LOCK own', 'KV.LOCK native'), [null, null]);
  },
);

test.serial('listings, cursors and FLUSHDB stay in their database, and FLUSHALL empties every database', async (t) => {
  const { address } = await readyNode(t, { redisFlush: true });
  const [zero, one, two] = [
    await selected(t, 0, address),
    await selected(t, 1, address),
    await selected(t, 2, address),
  ];
  const names = ['', ...Array.from({ length: 40 }, (_, at) => `k${at}`)].sort();
  const plain = ['a', 'redis/{db16}/a', 'redis/{db1}0'];
  for (const name of plain) await zero.call('SET', name, '1');
  await one.call('MSET', ...names.flatMap((name) => [name, '1']));
  await inTurn(two, 'MSET w 1 x 1 y 1 z 1');
  const pages = await scanPages(zero);
  t.deepEqual(pages.flat(), plain);
  t.true(pages.length <= 4);
  t.deepEqual((await scanPages(one)).flat(), names);
  const cursorOf = async (client: RespClient) => ((await inTurn(client, 'SCAN 0 COUNT 1'))[0] as string[])[0];
  t.deepEqual((await scanPages(one, await cursorOf(zero))).flat(), names);
  t.deepEqual((await scanPages(one, await cursorOf(two))).flat(), []);
  t.deepEqual(await inTurn(zero, 'KEYS redis/{db1}/*', 'DBSIZE', 'FLUSHDB', 'DBSIZE'), [[], 3, '+OK', 0]);
  t.deepEqual(await inTurn(one, 'KEYS ?7', 'KEYS *db*', 'DBSIZE', 'FLUSHALL'), [['k7'], [], 41, '+OK']);
  t.is(await two.call('DBSIZE'), 0);
});

test.serial('subscribers in any database receive the messages from a numbered one once, and in order', async (t) => {
  const [publisher, byName, byPattern] = [await selected(t, 8), await selected(t, 9), await selected(t, 0)];
  const channels = ['a', 'b', 'c', 'redis/{channels}/a'];
  await inTurn(byName, 'SUBSCRIBE a', 'UNSUBSCRIBE a', ...channels.map((channel) => `SUBSCRIBE ${channel}`));
  await byPattern.call('PSUBSCRIBE', '*');
  const messages = Array.from({ length: 24 }, (_, at) => [channels[at % 4] as string, `${at}`]);
  const lines = messages.flatMap(([channel, text], at) => {
    if (at % 3 === 0) return `EVAL redis.call('publish',unpack(ARGV)) 0 ${channel} ${text}`;
    return at % 3 === 1 ? ['MULTI', 'GET k', `PUBLISH ${channel} ${text}`, 'EXEC'] : `PUBLISH ${channel} ${text}`;
  });
  await pipelined(publisher, ...lines, 'SELECT 0', 'PUBLISH redis/{channels}/a last');
  for (const message of [...messages, ['redis/{channels}/a', 'last']]) {
    t.deepEqual(decodeReply(await byName.nextRaw()), ['message', ...message]);
    t.deepEqual(decodeReply(await byPattern.nextRaw()), ['pmessage', '*', ...message]);
  }
});

test.serial("permissions for a database's prefix cover its keys and locks, and nothing else", async (t) => {
  const users = join(folderFor(t), 'users.json');
  const own = ['redis/{db1}/'];
  writeFileSync(users, usersText([{ name: 'app', read: own, write: [...own, 'news'], lock: own }]));
  const client = await redisClient(t, (await readyNode(t, { secret: 's', users, redisFlush: true })).address);
  await client.call('AUTH', 'app', bytesOfText(PASSWORD));
  const lines = [
    'SET a 1',
    'GET a',
    'EVAL return 1 a',
    'KV.LOCK a',
    'KEYS *',
    'SCAN 0',
    'DBSIZE',
    'FLUSHDB',
    'WATCH a',
  ];
  for (const database of ['0', '10', '1']) {
    await client.call('SELECT', database);
    for (const line of lines)
      t.regex(codeOf((await inTurn(client, line))[0]), database === '1' ? /^[^-]/ : /^-NOPERM/, line);
  }
  const replies = await inTurn(client, 'FLUSHALL', 'PUBLISH a 1', 'SUBSCRIBE a', 'PUBLISH news 1');
  t.deepEqual(replies.map(codeOf), ['-NOPERM', '-NOPERM', '-NOPERM', '0']);
});

test.serial('SELECT in a block applies to the later commands, and lasts only if the block runs', async (t) => {
  const client = await selected(t, 11);
  await pipelined(client, 'SET name eleven', 'SELECT 12', 'SET name twelve');
  const run = async (...lines: string[]) => (await pipelined(client, ...lines, 'GET name')).slice(-2);
  const script = "EVAL return{KEYS[1],redis.call('get',KEYS[1])} 1 name";
  t.deepEqual(await run('MULTI', 'SELECT 11', script, 'SELECT 12', 'EXEC'), [
    ['+OK', ['name', 'eleven'], '+OK'],
    'twelve',
  ]);
  t.deepEqual(await run('MULTI', 'SELECT 11', 'DISCARD'), ['+OK', 'twelve']);
  t.deepEqual(await run('WATCH w', 'SET w 1', 'MULTI', 'SELECT 11', 'EXEC'), [null, 'twelve']);
  t.regex(
    `${await run('MULTI', 'DEL name', 'SELECT 11', 'DEL name', 'EXEC')}`,
    /only one database,-ERR .* the block that selected it failed/,
  );
  t.deepEqual(await run('MULTI', 'SELECT 11', 'MSET a 1 b 2', 'EXEC'), [['+OK', '+OK'], 'eleven']);
  t.deepEqual(await run('MULTI', 'SELECT 12', 'EXEC'), [['+OK'], 'twelve']);
});

test.serial('INFO counts the keys of each database, and estimates a large one', async (t) => {
  const client = await selected(t, 0, (await readyNode(t, { partitions: 1 })).address);
  await pipelined(client, 'SET a 1', 'SELECT 1', 'MSET a 1 b 2', 'SELECT 10', 'MSET a 1 b 2 c 3', 'SELECT 2');
  t.is(
    await client.call('INFO', 'keyspace'),
    '# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\ndb1:keys=2,expires=0,avg_ttl=0\r\ndb10:keys=3,expires=0,avg_ttl=0\r\n',
  );
  for (let at = 0; at < 3000; at += 100) {
    const mset = `MSET ${Array.from({ length: 100 }, (_, offset) => `${at + offset} 1`).join(' ')}`;
    await pipelined(client, 'SELECT 2', mset, 'SELECT 0', mset);
  }
  t.regex(`${await client.call('INFO', 'keyspace')}`, /db0:keys=(29|30)\d\d,.*db2:keys=(29|30)\d\d,/s);
});
