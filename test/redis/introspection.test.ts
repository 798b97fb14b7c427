/** The commands with which tools inspect a node's connections and keys. */
import test from 'ava';
import { FileNode, readyNode } from '../helpers/node.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';

const shared = new FileNode();

test.serial('CLIENT LIST shows the state of each connection, and filters by type and ID', async (t) => {
  const { address } = await readyNode(t);
  const [client, other] = [await redisClient(t, address), await redisClient(t, address)];
  await inTurn(
    other,
    'HELLO 3 SETNAME other',
    'CLIENT SETINFO LIB-NAME lib',
    'SELECT 2',
    'PSUBSCRIBE a*',
    'MULTI',
    'GET a',
  );
  t.regex(
    `${await client.call('CLIENT', 'LIST')}`,
    /^id=1 addr=127.0.0.1:\d+ name=other .* flags=Px db=2 sub=0 psub=1 ssub=0 multi=1 .* cmd=get user=default resp=3 lib-name=lib lib-ver=\nid=2 .* flags=N db=0 .*\n$/,
  );
  const lines = [
    'INFO',
    'LIST TYPE pubsub',
    'LIST TYPE normal',
    'LIST TYPE master',
    'LIST ID 1 9',
    'LIST ID x',
    'LIST x',
    'SETINFO lib-ver 1\nid=3',
  ];
  const replies = await inTurn(client, ...lines.map((line) => `CLIENT ${line}`));
  t.deepEqual(
    replies.map((reply) => `${reply}`.replace(/ .*\n?/g, '')),
    ['id=2', 'id=1', 'id=2', '', 'id=1', '-ERR', '-ERR', '-ERR'],
  );
});

test.serial('RANDOMKEY returns every key of its database and no other', async (t) => {
  const client = await redisClient(t, (await shared.node()).address);
  const numbered = (prefix: string, length: number): string[] => Array.from({ length }, (_, at) => prefix + at);
  for (const [database, keys] of [
    [1, ['', '\0', ...numbered('one', 34)]],
    [2, ['two']],
    [0, [...numbered('a', 17), 'redis/{db1}0', ...numbered('z', 17), '\xff'.repeat(65_535)]],
  ] as const) {
    t.deepEqual(await inTurn(client, `SELECT ${database}`, 'RANDOMKEY'), ['+OK', null]);
    await client.pipeline(...keys.map((key) => ['SET', key, 1]));
    const seen = new Set();
    for (let left = 3000; left > 0 && seen.size < keys.length; left -= 1) seen.add(await client.call('RANDOMKEY'));
    t.deepEqual([...seen].sort(), keys.toSorted());
  }
});

test.serial('SCAN TYPE selects the keys of each type, whatever their size', async (t) => {
  const client = await redisClient(t, (await shared.node()).address);
  await client.call('SELECT', 3);
  for (const [name, value] of [
    ['small', 'x'],
    ['large', 'x'.repeat(70_000)],
  ]) {
    const lines = ['SET string:#', 'HSET hash:# f', 'RPUSH list:#', 'SADD set:#', 'ZADD zset:# 1'];
    await pipelined(client, ...lines.map((line) => `${line.replace('#', `${name}`)} ${value}`));
  }
  for (const type of ['string', 'hash', 'list', 'set', 'zset'])
    t.deepEqual(await client.call('SCAN', 0, 'TYPE', type.toUpperCase()), ['0', [`${type}:large`, `${type}:small`]]);
  t.deepEqual(await client.call('SCAN', 0, 'TYPE', 'stream'), ['0', []]);
  t.deepEqual(await client.call('SCAN', 0, 'MATCH', '*set:s*'), ['0', ['set:small', 'zset:small']]);
});
