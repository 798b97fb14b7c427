import test, { type ExecutionContext } from 'ava';
import type { RespClient, Value } from '../../tools/resp-client.ts';
import { until } from '../../tools/until.ts';
import { FileNode } from '../helpers/node.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';

const shared = new FileNode();
const connected = async (t: ExecutionContext) => redisClient(t, (await shared.node()).address);
const take = (client: RespClient, count: number) => Promise.all(Array.from({ length: count }, () => client.next()));

async function subscribed(t: ExecutionContext, command: string, name: string): Promise<RespClient> {
  const client = await connected(t);
  t.deepEqual(await client.call(command, name), [command, name, 1]);
  return client;
}

async function textsUntilEnd(subscriber: RespClient): Promise<Value[]> {
  const texts: Value[] = [];
  while (texts.at(-1) !== 'end') texts.push(((await subscriber.next()) as Value[]).at(-1) as Value);
  return texts.slice(0, -1);
}

test('each channel and pattern is confirmed with the number of subscriptions that the connection then has', async (t) => {
  const client = await connected(t);
  const lines = ['SUBSCRIBE a b a', 'PSUBSCRIBE a*', 'PING', 'UNSUBSCRIBE c', 'UNSUBSCRIBE', 'UNSUBSCRIBE'];
  client.send(...[...lines, 'PUNSUBSCRIBE', 'PING'].map((line) => line.split(' ')));
  t.deepEqual(await take(client, 11), [
    ['subscribe', 'a', 1],
    ['subscribe', 'b', 2],
    ['subscribe', 'a', 2],
    ['psubscribe', 'a*', 3],
    ['pong', ''],
    ['unsubscribe', 'c', 3],
    ['unsubscribe', 'a', 2],
    ['unsubscribe', 'b', 1],
    ['unsubscribe', null, 1],
    ['punsubscribe', 'a*', 0],
    '+PONG',
  ]);
});

test('a subscriber may send data commands in RESP3 but not in RESP2, and gets messages in its own protocol', async (t) => {
  const [two, three] = [await subscribed(t, 'subscribe', 'r\xff'), await connected(t)];
  await inTurn(three, 'HELLO 3', 'SUBSCRIBE r\xff');
  t.regex(`${await two.call('GET', 'k')}`, /^-ERR Can't execute 'get'/);
  t.is(await three.call('GET', 'k'), null);
  t.is(await (await connected(t)).call('PUBLISH', 'r\xff', '\0\xfe'), 2);
  const rest = '3\r\n$7\r\nmessage\r\n$2\r\nr\xff\r\n$2\r\n\0\xfe\r\n';
  t.deepEqual([await two.nextRaw(), await three.nextRaw()], [`*${rest}`, `>${rest}`]);
});

test('patterns with the same prefix receive only their own matches, and outlive each other', async (t) => {
  const [one, other] = [await subscribed(t, 'psubscribe', 'p.?'), await subscribed(t, 'psubscribe', 'p.*x')];
  const publisher = await connected(t);
  t.deepEqual(await inTurn(publisher, 'PUBLISH p.no 1', 'PUBLISH p.a 2'), [0, 1]);
  t.deepEqual(await one.next(), ['pmessage', 'p.?', 'p.a', '2']);
  t.is(await one.call('RESET'), '+RESET');
  t.is(await publisher.call('PUBLISH', 'p.x', '3'), 1);
  t.deepEqual(await other.next(), ['pmessage', 'p.*x', 'p.x', '3']);
  t.is(await one.call('PING'), '+PONG');
});

test('Redis clients and native clients receive the messages of each other', async (t) => {
  const kv = await shared.client();
  await using native = await kv.subscribe({ channel: 'né' });
  const subscriber = await subscribed(t, 'subscribe', 'n\xc3\xa9');
  await (await connected(t)).call('PUBLISH', 'n\xc3\xa9', 'redis');
  t.like((await native[Symbol.asyncIterator]().next()).value, { channel: 'né', value: 'redis' });
  await kv.publish('né', 'end');
  t.deepEqual(await textsUntilEnd(subscriber), ['redis']);
});

test('pipelined messages arrive in order, and one above 1 MiB is rejected without affecting the others', async (t) => {
  const subscriber = await subscribed(t, 'subscribe', 'order');
  const texts = [...Array.from({ length: 300 }, (_, at) => `${at}`), 'x'.repeat(65_536), 'x'.repeat(2 ** 20)];
  const all = [...texts, 'x'.repeat(2 ** 20 + 1), 'end'];
  const replies = await (await connected(t)).pipeline(...all.map((text) => ['PUBLISH', 'order', text]));
  t.regex(`${replies.at(-2)}`, /^-TOOLARGE .*1048577/);
  t.deepEqual(await textsUntilEnd(subscriber), texts);
});

for (const [where, channel, key] of [
  ['the slot of its keys', '{s}news', '{s}k'],
  ['another slot', 'elsewhere', '{e}k'],
] as const) {
  test(`a script or block that publishes to ${where} does so in order and after its writes`, async (t) => {
    const subscriber = await subscribed(t, 'subscribe', `${channel}1`);
    const [writer, reader] = [await connected(t), await connected(t)];
    const script = "for i = 1, 2 do redis.call('publish', ARGV[1], i) end redis.call('set', KEYS[1], 'script')";
    writer.send(['EVAL', script, 1, `${key}1`, `${channel}1`]);
    t.deepEqual(await subscriber.next(), ['message', `${channel}1`, '1']);
    t.is(await reader.call('GET', `${key}1`), 'script');
    void pipelined(writer, 'MULTI', `PUBLISH ${channel}1 3`, `PUBLISH ${channel}1 end`, `SET ${key}1 block`, 'EXEC');
    t.deepEqual(await textsUntilEnd(subscriber), ['2', '3']);
    t.is(await reader.call('GET', `${key}1`), 'block');
  });

  test(`nothing is published to ${where} after a script's limit, a failed WATCH or a failed fence`, async (t) => {
    const subscriber = await subscribed(t, 'subscribe', channel);
    const client = await connected(t);
    const script = "redis.call('publish', ARGV[1], 'limit') while true do end";
    t.regex(`${await client.call('EVAL', script, 1, key, channel)}`, /^-/);
    t.is((await inTurn(client, `WATCH ${key}`, `SET ${key} 1`, 'MULTI', `PUBLISH ${channel} watch`, 'EXEC'))[4], null);
    const [token, handle] = (await client.call('KV.LOCK', key)) as string[];
    await client.call('KV.UNLOCK', key, handle as string);
    const fenced = await inTurn(client, 'MULTI', `KV.FENCE ${key} ${token}`, `PUBLISH ${channel} fence`, 'EXEC');
    t.regex(`${fenced[3]}`, /^-FENCED /);
    await client.call('PUBLISH', channel, 'end');
    t.deepEqual(await textsUntilEnd(subscriber), []);
  });
}

test('a SUBSCRIBE with an invalid name or above a limit subscribes to nothing', async (t) => {
  const client = await connected(t);
  const names = (count: number) => Array.from({ length: count }, (_, at) => `limit${at}`);
  t.regex(`${await client.call('SUBSCRIBE', 'limit0', '')}`, /^-ERR .* got 0/);
  t.regex(`${await client.call('SUBSCRIBE', 'limit0', 'x'.repeat(1025))}`, /^-TOOLARGE .* at most 1024 bytes/);
  t.regex(`${await client.call('SUBSCRIBE', ...names(10_001))}`, /^-TOOLARGE .* at most 10000 channels/);
  t.regex(`${await client.call('PSUBSCRIBE', ...names(1025))}`, /^-TOOLARGE too many patterns/);
  t.is(await client.call('PUBLISH', 'limit0', 'x'), 0);
  t.deepEqual(await client.call('PSUBSCRIBE', 'limit*'), ['psubscribe', 'limit*', 1]);
});

test('a channel can be subscribed to again directly after its last subscriber has left', async (t) => {
  const client = await subscribed(t, 'subscribe', 'again');
  await pipelined(client, 'UNSUBSCRIBE again', 'SUBSCRIBE again');
  t.is(await (await connected(t)).call('PUBLISH', 'again', 'x'), 1);
  t.deepEqual(await client.next(), ['message', 'again', 'x']);
});

test('PUBLISH stops counting a subscriber that has disconnected', async (t) => {
  (await subscribed(t, 'subscribe', 'gone')).socket.destroy();
  const publisher = await connected(t);
  await t.notThrowsAsync(until(async () => (await publisher.call('PUBLISH', 'gone', 'x')) === 0));
});
