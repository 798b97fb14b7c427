/** Bulk deletes and reads on real sockets, in a cache whose keys expire and that other clients keep writing to. */
import test from 'ava';
import type { Argument, Value } from '../../../tools/resp-client.ts';
import { LocalCluster } from '../../helpers/local-cluster.ts';
import { redisClient } from '../support/clients.ts';

const COUNT = 10_000;
const FLUSH = `for _, key in ipairs(redis.call('smembers', KEYS[1])) do redis.call('unlink', key) end return redis.call('del', KEYS[1])`;

test('a connection reads and deletes 10,000 expiring keys in every way, and works after an error', async (t) => {
  t.timeout(240_000);
  const cluster = await LocalCluster.start();
  t.teardown(() => cluster.close());
  const [first, second] = cluster.addresses as [string, string];
  const [redis, other] = await Promise.all([redisClient(t, first), redisClient(t, second)]);
  await Promise.all([redis.call('SELECT', 1), other.call('SELECT', 1)]);
  let isWriting = true;
  const writing = (async () => {
    for (let index = 0; isWriting; index += 1)
      t.is(await other.call('SET', `other:${index % 500}`, 1, 'PX', 300), '+OK');
  })();
  const block = async (commands: Argument[][]): Promise<Value> =>
    (await redis.pipeline(['MULTI'], ...commands, ['EXEC'])).at(-1) as Value;
  const removals = [
    (keys: string[]) => redis.call('DEL', ...keys),
    (keys: string[]) => block(keys.map((key) => ['UNLINK', key])),
    () => redis.call('EVAL', FLUSH, 1, 'tag'),
  ];
  for (const [round, remove] of removals.entries()) {
    const keys = Array.from({ length: COUNT }, (_, index) => `entry:${round}:${index}`.padEnd(70, '-'));
    await redis.pipeline(['DEL', 'tag'], ['SADD', 'tag', ...keys]);
    await redis.pipeline(...keys.map((key, index) => ['SET', key, 'v'.repeat(400), 'PX', 1 + 6 * index]));
    t.is(((await block(keys.map((key) => ['GET', key]))) as Value[]).length, COUNT);
    t.regex(`${await block([['DEL', ...keys, ...keys.map((key) => `${key}2`)]])}`, /^-TOOLARGE /);
    t.notRegex(`${await remove(keys)}`, /^-/);
    t.deepEqual(await redis.call('KEYS', 'entry:*'), []);
  }
  isWriting = false;
  await writing;
});
