/** Redis subscribers during a failover, at their limits, and when their permissions change. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { reservePort } from '../../tools/reserve-port.ts';
import type { Value } from '../../tools/resp-client.ts';
import { until } from '../../tools/until.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';
import { inTurn, redisClient } from './support/clients.ts';

const names = (count: number, nameOf: (at: number) => string) => Array.from({ length: count }, (_, at) => nameOf(at));

test.serial('subscribers get each message from another node once and in order while a primary is killed', async (t) => {
  const cluster = await servingCluster(t, await reservePort(), { args: ['--partitions', '8'] });
  const [first, second] = cluster.endpoints as [string, string];
  const channels = names(32, (at) => `news${at}`);
  const [publisher, subscriber] = [await redisClient(t, first), await redisClient(t, second)];
  subscriber.send(['SUBSCRIBE', ...channels], ['PSUBSCRIBE', 'news*']);
  await Promise.all([...channels, 'news*'].map(() => subscriber.next()));
  const texts = names(60, String);
  for (const text of texts) {
    const replies = publisher.pipeline(...channels.map((channel) => ['PUBLISH', channel, text]));
    if (text === '20') await cluster.node(2).kill();
    t.deepEqual(new Set(await replies), new Set([0]));
  }
  const count = 2 * channels.length * texts.length;
  const messages = (await Promise.all(Array.from({ length: count }, () => subscriber.next()))) as Value[][];
  for (const stream of Map.groupBy(messages, (message) => `${message.slice(0, -1)}`).values())
    t.deepEqual(
      stream.map((message) => message.at(-1)),
      texts,
    );
});

test.serial('one SUBSCRIBE confirms 3,000 channels in order, and each then receives its message', async (t) => {
  const { address } = await readyNode(t);
  const subscriber = await redisClient(t, address);
  const channels = names(3000, (at) => `c${at}`);
  const nextOfEach = () => Promise.all(channels.map(() => subscriber.next()));
  subscriber.send(['SUBSCRIBE', ...channels]);
  t.deepEqual(
    await nextOfEach(),
    channels.map((channel, at) => ['subscribe', channel, at + 1]),
  );
  const publisher = await redisClient(t, address);
  await publisher.pipeline(...channels.map((channel) => ['PUBLISH', channel, 'x']));
  t.deepEqual((await nextOfEach()).map((message) => (message as Value[])[1]).sort(), channels.toSorted());
});

test.serial('a subscriber that does not read is disconnected, and the others on its channel continue', async (t) => {
  const { address } = await readyNode(t);
  const connected = () => redisClient(t, address);
  const [publisher, stalled, reader] = [await connected(), await connected(), await connected()];
  for (const subscriber of [stalled, reader]) await subscriber.call('SUBSCRIBE', 'flood');
  stalled.socket.pause();
  const text = 'x'.repeat(65_536);
  let sent = 0;
  for (; sent < 2000 && (await publisher.call('PUBLISH', 'flood', text)) === 2; sent += 1) await reader.next();
  t.true(sent >= 500 && sent < 2000, `${sent} messages`);
  t.deepEqual(await reader.next(), ['message', 'flood', text]);
  stalled.socket.resume();
  await stalled.closed;
});

test.serial('a subscriber that would miss a message is disconnected, and can subscribe again', async (t) => {
  const { address } = await readyNode(t, { partitions: 1 });
  const connected = () => redisClient(t, address);
  const [publisher, outer, inner, again] = [await connected(), await connected(), await connected(), await connected()];
  // A node copies a large message to only the 64 shortest of nested prefixes (C8).
  await outer.pipeline(...names(64, (at) => `${'n'.repeat(at + 1)}*`).map((pattern) => ['PSUBSCRIBE', pattern]));
  const channel = 'n'.repeat(65);
  await inner.call('PSUBSCRIBE', `${channel}*`);
  await publisher.call('PUBLISH', channel, 'x'.repeat(20_000));
  await inner.closed;
  t.deepEqual(inner.unread, []);
  await again.call('PSUBSCRIBE', `${channel}*`);
  await publisher.call('PUBLISH', channel, 'small');
  t.deepEqual(await again.next(), ['pmessage', `${channel}*`, channel, 'small']);
});

test.serial('subscribing needs the read permission, and a subscriber that loses it is disconnected', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const grant = (read: string[]) =>
    writeFileSync(
      users,
      usersText([
        { name: 'anna', read, write: ['a/'] },
        { name: 'ben', read: ['c/'] },
      ]),
    );
  grant(['a/', 'b/']);
  const { address } = await readyNode(t, { secret: 'swordfish', users });
  const password = Buffer.from(PASSWORD).toString('latin1');
  const anna = async (...lines: string[]) => {
    const client = await redisClient(t, address);
    await inTurn(client, `AUTH anna ${password}`, ...lines);
    return client;
  };
  const client = await anna();
  for (const reply of await inTurn(client, 'SUBSCRIBE a/1 c/1', 'PSUBSCRIBE a*', 'PSUBSCRIBE *', 'PUBLISH b/1 x'))
    t.regex(`${reply}`, /^-NOPERM /);
  const [retained, revoked] = [await anna('SUBSCRIBE a/1'), await anna('PSUBSCRIBE b/*')];
  const switched = await anna('HELLO 3', 'SUBSCRIBE a/1', `AUTH ben ${password}`);
  await client.call('PUBLISH', 'a/1', 'before');
  await switched.closed;
  t.deepEqual(switched.unread, []);
  grant(['a/']);
  await until(() => revoked.socket.closed);
  t.is(await client.call('PUBLISH', 'a/1', 'after'), 1);
  for (const text of ['before', 'after']) t.deepEqual(await retained.next(), ['message', 'a/1', text]);
});
