/** Hashes, and what all types share: the mark, the size limit, permissions and storage. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { COLLECTION_BYTES_MAX, headerOf } from '../../src/base/packed.ts';
import { upNodes } from '../../src/client/admin/health.ts';
import { METRIC_KINDS } from '../../src/protocol/operation-row.ts';
import { bytesOfText, formatDouble } from '../../src/redis/reply.ts';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { nodeOf } from '../node/support/coordination.ts';
import { LOCAL_THROUGH, scenario } from '../node/support/stored-cluster.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';
import { codesOf, SimGateway } from './support/simulated.ts';

const MARKED = `${headerOf('hash')}\x01a\x01b`;
const LARGE = 'x'.repeat(100_000);

scenario(
  'a hash retains its order and TTL through edits, COPY, RENAME and a restart',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const client = await new SimGateway(c).connect();
    t.deepEqual(
      await inTurn(
        client,
        'HSET h b 1 a 2 b 3',
        'EXPIRE h 9000',
        'HINCRBY h b 4',
        'HINCRBYFLOAT h c 0.1',
        'HSETNX h a 9',
      ),
      [2, 1, 7, '0.1', 0],
    );
    t.deepEqual(
      await inTurn(client, 'SET i 1', 'COPY h i', 'COPY h i REPLACE', 'RENAME i j', 'COPY j j DB 2', 'MEMORY USAGE j'),
      ['+OK', 0, 1, '+OK', 1, 29],
    );
    t.deepEqual(await inTurn(client, 'HDEL h a b c d', 'TYPE h', 'MEMORY USAGE h'), [3, '+none', null]);
    await c.killAndStart();
    t.deepEqual(await inTurn(await new SimGateway(c).connect(), 'SELECT 2', 'HGETALL j', 'PERSIST j'), [
      '+OK',
      ['b', '7', 'a', '2', 'c', '0.1'],
      1,
    ]);
  },
);

scenario('Y3: string commands reject a collection of any size, on every path', {}, async (t, c) => {
  const lines = [
    'GET h',
    'STRLEN h',
    'GETRANGE h 0 1',
    'INCR h',
    'INCRBYFLOAT h 1',
    'APPEND h x',
    'SETRANGE h 0 x',
    'SET h x GET',
    'GETDEL h',
    'GETEX h',
  ];
  for (const seat of [c.primary, c.backups[0]]) {
    const client = await new SimGateway(c, seat).connect();
    for (const value of ['v', LARGE])
      for (const send of [inTurn, pipelined]) {
        await inTurn(client, 'DEL h', `HSET h f ${value}`);
        t.deepEqual(
          codesOf(await send(client, ...lines)),
          lines.map(() => '-WRONGTYPE'),
        );
        t.deepEqual(await send(client, 'MGET h', 'MGET h h', 'TYPE h', 'HSTRLEN h f'), [
          [null],
          [null, null],
          '+hash',
          value.length,
        ]);
        t.deepEqual(codesOf(await send(client, `SET h ${value}`, 'HLEN h')), ['+OK', '-WRONGTYPE']);
      }
  }
});

scenario('Y3: a string that starts with the mark stays a string, also if APPEND assembles it', {}, async (t, c) => {
  const client = await new SimGateway(c, c.primary).connect();
  for (const value of [MARKED, MARKED.slice(0, 12), MARKED + LARGE])
    for (const writes of [
      [`SET s ${value}`],
      [`SETNX s ${value}`],
      [`MSET r ${value} q 1`, 'RENAME r s'],
      [`APPEND s ${value.slice(0, 6)}`, `APPEND s ${value.slice(6)}`],
      [`SETRANGE s 1 ${value.slice(1)}`, `SETRANGE s 0 ${value[0]}`],
    ])
      for (const send of [inTurn, pipelined]) {
        const replies = await send(client, ...writes, 'GET s', 'STRLEN s', 'TYPE s', 'GETRANGE s 11 13', 'GETDEL s');
        t.deepEqual(replies.slice(writes.length), [value, value.length, '+string', value.slice(11, 14), value]);
      }
});

test.serial('Y4: a native copy is a collection, and a forged one gives errors and stays unchanged', async (t) => {
  const node = await readyNode(t);
  const client = await redisClient(t, node.address);
  await using kv = await connect(node.address, { codec: 'buffer' });
  for (const forged of [`${MARKED}\x05`, `${MARKED}\x01a\0`, MARKED.slice(0, 13), MARKED + LARGE.repeat(11)]) {
    const body = Buffer.from(forged, 'latin1');
    await kv.put('h', body);
    for (const reply of await inTurn(client, 'HGET h a', 'HSET h a c', 'HDEL h a'))
      t.regex(`${reply}`, /^-ERR the value of .h. is marked as a Redis collection, but /);
    t.true(body.equals((await kv.get('h')) as Uint8Array));
  }
  await inTurn(client, 'DEL h', 'HSET h a \xfe');
  await kv.put('copy', (await kv.get('h')) as Uint8Array);
  t.is(await client.call('HGET', 'copy', 'a'), '\xfe');
});

scenario('Y9: a node warns from half of the limit, and a unit that exceeds it has no effect', {}, async (t, c) => {
  const client = await new SimGateway(c, c.primary).connect();
  const fill = (bytes: number) => client.call('HSET', 'h', 'a', 'x'.repeat(bytes - 19));
  const warnings = () => c.logged('Redis collection uses more than half of its size limit');
  t.deepEqual([await fill(COLLECTION_BYTES_MAX / 2), warnings().length], [1, 0]);
  t.deepEqual([await fill(COLLECTION_BYTES_MAX - 1), await fill(COLLECTION_BYTES_MAX), warnings().length], [0, 0, 1]);
  t.is(upNodes(await c.client.status()).filter((node) => node.hasLargeCollection).length, 1);
  const script = "redis.call('set', KEYS[2], 1) redis.pcall('hset', KEYS[1], 'b', '')";
  for (const reply of [
    await fill(COLLECTION_BYTES_MAX + 1),
    (await inTurn(client, 'MULTI', 'SET s 1', 'HSET h b c', 'EXEC')).at(-1),
    await client.call('EVAL', script, 2, 'h', 's'),
  ])
    t.regex(`${reply}`, /the hash .h. would have \d+ bytes, but a collection may have at most 1048576/);
  for (const reply of await inTurn(
    client,
    'HRANDFIELD h -9999999999',
    'HRANDFIELD h -9 WITHVALUES',
    `HMGET h${' a'.repeat(9)}`,
  ))
    t.regex(`${reply}`, /^-TOOLARGE a reply that repeats elements/);
  t.deepEqual(await inTurn(client, 'EXISTS s', 'HLEN h', 'HDEL h a'), [0, 1, 1]);
});

scenario('X19: a predicted patch needs no read, retains the TTL and notices other writers', {}, async (t, c) => {
  const [client, other] = [await new SimGateway(c).connect(), await new SimGateway(c, c.primary).connect()];
  const reads = () => nodeOf(c.primary).requestStats.requests[METRIC_KINDS.indexOf('read')];
  await inTurn(client, ...new Array(5).fill('HINCRBY h n 1'), 'EXPIRE h 9000');
  const before = reads();
  t.deepEqual([await client.call('HINCRBY', 'h', 'n', 1), reads()], [6, before]);
  await other.call('HSET', 'h', 'n', 1);
  t.deepEqual(await inTurn(client, 'HINCRBY h n 1', 'PERSIST h'), [2, 1]);
});

scenario('Y10: a scan across nodes returns each field once while fields are removed', {}, async (t, c) => {
  const clients = [await new SimGateway(c).connect(), await new SimGateway(c, c.primary).connect()] as const;
  const fields = Array.from({ length: 3500 }, (_, at) => `f${at}`);
  await clients[0].call('HSET', 'h', ...fields.flatMap((field) => [field, '']));
  t.is(new Set((await clients[0].call('HRANDFIELD', 'h', 3000)) as string[]).size, 3000);
  const pages: string[][] = [];
  for (let cursor = '0'; pages.length === 0 || cursor !== '0';) {
    const [next, items] = (await clients[pages.length % 2 === 0 ? 0 : 1].call('HSCAN', 'h', cursor)) as [
      string,
      string[],
    ];
    pages.push(items.filter(Boolean));
    await clients[0].call('HDEL', 'h', ...items.slice(0, 500));
    cursor = next;
  }
  t.deepEqual([pages.length, pages.flat().sort()], [4, fields.sort()]);
});

test.serial('a user with only the permission to write can edit a hash, but cannot read or copy it', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'anna', read: ['{a}own'], write: ['{a}'] }]));
  const client = await redisClient(t, (await readyNode(t, { secret: 'swordfish', users })).address);
  await client.call('AUTH', 'anna', bytesOfText(PASSWORD));
  t.deepEqual(await inTurn(client, 'HSET {a} f 1', 'HSET {a} g 2', 'HDEL {a} g'), [1, 1, 1]);
  const lines = [
    'HGET {a} f',
    'HGETALL {a}',
    'HSCAN {a} 0',
    'HRANDFIELD {a}',
    'HINCRBY {a} f 0',
    'HINCRBYFLOAT {a} f 0',
    'MEMORY USAGE {a}',
    'COPY {a} {a}own',
    'COPY {a}own {a} DB 1',
  ];
  t.deepEqual(
    codesOf(await inTurn(client, ...lines)),
    lines.map(() => '-NOPERM'),
  );
});

test('doubles have the notation of Redis 7.2', (t) => {
  const texts =
    '4000000000000000000 5e+18 12345678901234568000000 1.2345678901234568e+24 0.000001 1e-7 1.5e-6 0.0012345 1.2345e-4 1.23451234567e+4 -0.1';
  for (const text of texts.split(' ')) t.is(formatDouble(Number(text)), text);
});
