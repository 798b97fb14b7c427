/** Keyspace events for the removals that no Redis command causes, on a real node. */
import test from 'ava';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { redisClient } from '../support/clients.ts';

test('the end of an ephemeral key is reported as del', async (t) => {
  const { address } = await readyNode(t);
  const events = await redisClient(t, address);
  await events.call('SUBSCRIBE', '__keyspace@0__:host');
  const kv = await connect(address);
  await kv.register('host', 'up');
  await kv.close();
  t.deepEqual(await events.next(), ['message', '__keyspace@0__:host', 'del']);
});

test('a key that a full node removes is reported as evicted', async (t) => {
  const { address } = await readyNode(t, { maxMemoryBytes: 32 * 2 ** 20, eviction: 'lru' });
  const [events, redis] = [await redisClient(t, address), await redisClient(t, address)];
  await events.call('SUBSCRIBE', '__keyevent@1__:evicted');
  await redis.call('SELECT', 1);
  for (let at = 0; at < 1000 && events.unread.length === 0; at += 1)
    await redis.call('SET', `page:${at}`, 'v'.repeat(200_000), 'EX', 3600);
  const [, , key = ''] = (await events.next()) as string[];
  t.regex(key, /^page:\d+$/);
  t.is(await redis.call('EXISTS', key), 0);
});
