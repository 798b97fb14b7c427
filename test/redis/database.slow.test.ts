import test, { type ExecutionContext } from 'ava';
import type { RespClient } from '../../tools/resp-client.ts';
import { FileNode, readyNode } from '../helpers/node.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';
import { fill, scanAll } from './support/scans.ts';

const shared = new FileNode();
const connected = async (t: ExecutionContext): Promise<RespClient> => redisClient(t, (await shared.node()).address);

test('SCAN and KEYS return each matching key once, whatever the COUNT', async (t) => {
  const client = await connected(t);
  const keys = await fill(client, 'all:\xff', 30);
  for (const count of [7, 29, 30, 1e12]) t.deepEqual(await scanAll([client], 'MATCH', 'all:*', 'COUNT', count), keys);
  t.deepEqual(await client.call('KEYS', 'all:*'), keys);
  const sevens = keys.filter((key) => key.endsWith('7'));
  t.deepEqual(await scanAll([client], 'match', 'all:*7', 'type', 'STRING', 'count', 8), sevens);
  t.deepEqual(await client.call('KEYS', 'a[k-m]l:*7'), sevens);
  t.deepEqual(await scanAll([client], 'MATCH', 'all:*', 'TYPE', 'hash'), []);
});

test('SCAN with a literal prefix visits no other keys, and a cursor can be used twice', async (t) => {
  const client = await connected(t);
  await fill(client, 'before:', 30);
  const keys = await fill(client, 'prefix:', 15);
  const [cursor, first] = (await client.call('SCAN', 0, 'MATCH', 'prefix:*')) as [string, string[]];
  t.deepEqual(first, keys.slice(0, 10));
  t.true(Number.isSafeInteger(Number(cursor)));
  const rest = ['0', keys.slice(10)];
  t.deepEqual(await inTurn(client, ...Array(2).fill(`SCAN ${cursor} MATCH prefix:*`)), [rest, rest]);
  t.deepEqual(await client.call('SCAN', cursor, 'MATCH', 'before:*'), ['0', []]);
});

test('SCAN ends although a writer appends keys faster than it reads them', async (t) => {
  const client = await connected(t);
  const keys = await fill(client, 'log:', 4);
  const seen: string[] = [];
  for (let cursor = '0'; seen.length === 0 || cursor !== '0';) {
    const [next, page] = (await client.call('SCAN', cursor, 'MATCH', 'log:*', 'COUNT', 1)) as [string, string[]];
    await fill(client, `log:z${seen.push(...page)}`, 2);
    cursor = next;
  }
  t.deepEqual(seen, keys);
});

test('a page of the longest keys is limited by its size', async (t) => {
  const client = await connected(t);
  const keys = await fill(client, 'wide:'.padEnd(65_530, 'a'), 20);
  const [, page] = (await client.call('SCAN', 0, 'MATCH', 'wide:*', 'COUNT', 1000)) as [string, string[]];
  t.is(page.length, 17);
  t.deepEqual(await scanAll([client], 'MATCH', 'wide:*', 'COUNT', 1000), keys);
  t.deepEqual(await client.call('KEYS', `${keys[0]}too long*`), []);
});

test('more concurrent scans than the node admits wait instead of failing', async (t) => {
  const clients = await Promise.all(Array.from({ length: 50 }, () => connected(t)));
  const keys = await fill(clients[0] as RespClient, 'many:', 3);
  for (const reply of await Promise.all(clients.map((client) => client.call('KEYS', 'many:*'))))
    t.deepEqual(reply, keys);
});

test('invalid arguments and unknown cursors are errors', async (t) => {
  const client = await connected(t);
  for (const line of ['SCAN 0 COUNT 0', 'SCAN 0 MATCH', 'SCAN 0 LIMIT 1', 'FLUSHDB NOW', 'FLUSHALL SYNC SYNC'])
    t.deepEqual(await inTurn(client, line), ['-ERR syntax error'], line);
  t.is(await client.call('SCAN', 'x'), '-ERR invalid cursor');
  t.is(await client.call('SCAN', 0, 'COUNT', 'x'), '-ERR value is not an integer or out of range');
  t.regex(`${await client.call('SCAN', 12_345)}`, /^-ERR invalid cursor 12345: .* scan again from 0$/);
  t.regex(`${await client.call('FLUSHALL')}`, /^-ERR FLUSHALL is disabled.*--redis-flush/);
});

test('the commands that walk the database fail in MULTI, in scripts and in another database', async (t) => {
  const client = await connected(t);
  for (const line of ['SCAN 0', 'KEYS *', 'DBSIZE', 'FLUSHDB', 'FLUSHALL']) {
    const replies = await pipelined(client, 'MULTI', line, 'EXEC', 'SELECT 16', line, 'SELECT 0');
    t.regex(`${replies[2]}`, /^-EXECABORT .*Command not allowed inside a transaction; send \w+ outside MULTI$/);
    t.regex(`${replies[4]}`, /database does not exist/);
    const script = 'return redis.call(unpack(ARGV))';
    t.regex(`${await client.call('EVAL', script, 0, ...line.split(' '))}`, /not allowed from script/);
  }
});

test('FLUSHDB deletes earlier pipelined writes, but not later ones, ephemeral keys or the state of recipes', async (t) => {
  const node = await readyNode(t, { redisFlush: true });
  const [client, native] = [await redisClient(t, node.address), await node.client()];
  t.teardown(() => native.close());
  await native.register('service', 'here');
  await native.put('job/once/1/.keep', '');
  await fill(client, 'cache:', 300);
  t.deepEqual(await pipelined(client, 'SET a 1', 'DBSIZE', 'SET b 1', 'FLUSHDB ASYNC', 'SET c 1', 'KEYS *'), [
    '+OK',
    303,
    '+OK',
    '+OK',
    '+OK',
    ['c', 'job/once/1/.keep', 'service'],
  ]);
});
