/**
 * Sends the kinds of commands that Redisson, Spring Session and ASP.NET's cache need. The libraries themselves do not
 * run here, and the scripts are not theirs.
 */
import test, { type ExecutionContext } from 'ava';
import type { RespClient } from '../../tools/resp-client.ts';
import { FileNode } from '../helpers/node.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';

const shared = new FileNode();
const TTL_MS = 600_000;
/** Starts like a serialized Java object, which is not UTF-8. */
const BINARY = '\xac\xed\0\x05\xff';

const ACQUIRE = `
  local lock, owner = KEYS[1], ARGV[1]
  if redis.call('exists', lock) > redis.call('hexists', lock, owner) then return redis.call('pttl', lock) end
  redis.call('hincrby', lock, owner, 1)
  redis.call('pexpire', lock, ${TTL_MS})`;
const RELEASE = `
  local lock, channel, receipt = unpack(KEYS)
  if redis.call('hexists', lock, ARGV[1]) == 0 then return end
  local holds = redis.call('hincrby', lock, ARGV[1], -1)
  redis.call('set', receipt, holds, 'px', ${TTL_MS})
  if holds == 0 then redis.call('del', lock) redis.call(ARGV[2], channel, 'free') end
  return holds`;
const TAKE_PERMITS = `
  local settings, free, grants = unpack(KEYS)
  local wanted, now, id = tonumber(ARGV[1]), ARGV[2], ARGV[3]
  local oldest = now - redis.call('hget', settings, 'interval')
  redis.call('set', free, redis.call('hget', settings, 'rate'), 'nx')
  for _, grant in ipairs(redis.call('zrangebyscore', grants, 0, oldest)) do
    redis.call('incrby', free, (select(2, struct.unpack('Bc0I', grant))))
  end
  redis.call('zremrangebyscore', grants, 0, oldest)
  if wanted > tonumber(redis.call('get', free)) then return redis.call('zrange', grants, 0, 0, 'withscores')[2] - oldest end
  redis.call('zadd', grants, now, struct.pack('Bc0I', #id, id, wanted))
  redis.call('decrby', free, wanted)`;

async function connect(t: ExecutionContext): Promise<RespClient> {
  const client = await redisClient(t, (await shared.node()).address);
  await client.call('SELECT', 1);
  return client;
}

test.serial("a reentrant lock of Redisson's kind excludes other owners, and its last release wakes them", async (t) => {
  const [client, waiter] = [await connect(t), await connect(t)];
  const acquire = (owner: string): Promise<unknown> => client.call('EVAL', ACQUIRE, 1, 'job', owner);
  const release = (owner: string): Promise<unknown> =>
    client.call('EVAL', RELEASE, 3, 'job', 'channel:{job}', 'receipt:{job}', owner, 'PUBLISH');
  t.deepEqual([await acquire('a'), await acquire('a')], [null, null]);
  t.true(Number(await acquire('b')) > 0);
  await waiter.call('SUBSCRIBE', 'channel:{job}');
  t.deepEqual([await release('b'), await release('a'), await release('a')], [null, 1, 0]);
  t.deepEqual(await waiter.next(), ['message', 'channel:{job}', 'free']);
  t.is(await acquire('b'), null);
  t.deepEqual(await pipelined(client, 'WAIT 0 1000', 'HGETALL job'), [0, ['b', '1']]);
});

test.serial("a rate limiter of Redisson's kind grants its rate, and frees permits after the interval", async (t) => {
  const client = await connect(t);
  t.deepEqual(await inTurn(client, 'HSETNX api rate 5', 'HSETNX api interval 1000', 'HSETNX api rate 9'), [1, 1, 0]);
  const take = (permits: number, atMs: number): Promise<unknown> =>
    client.call('EVAL', TAKE_PERMITS, 3, 'api', '{api}:free', '{api}:grants', permits, 1.7e12 + atMs, BINARY + atMs);
  t.deepEqual([await take(3, 0), await take(2, 400), await take(1, 900)], [null, null, 100]);
  t.deepEqual([await take(4, 1000), await take(3, 1001), await take(1, 1002)], [400, null, 398]);
});

test.serial("a session of Spring's kind retains its attributes and expiry when its ID changes", async (t) => {
  const client = await connect(t);
  await client.call('HELLO', 3);
  const replies = await inTurn(
    client,
    `HMSET old created 1 user ${BINARY}`,
    `PEXPIREAT old ${Date.now() + TTL_MS}`,
    'RENAME old new',
    'HMSET new created 2',
    'HGETALL old',
    'HGETALL new',
  );
  t.deepEqual(replies, ['+OK', 1, '+OK', '+OK', [], ['created', '2', 'user', BINARY]]);
  t.true(Number(await client.call('PTTL', 'new')) > 0);
  t.deepEqual(await inTurn(client, 'DEL new', 'RENAME new old'), [1, '-ERR no such key']);
});

test.serial("the indexes of Spring Session's kind work, and so does enabling keyspace events", async (t) => {
  const client = await connect(t);
  t.is(await client.call('CONFIG', 'SET', 'notify-keyspace-events', 'Egx'), '+OK');
  t.deepEqual([await client.call('APPEND', 'marker', ''), await client.call('EXPIRE', 'marker', 600)], [0, 1]);
  const replies = await inTurn(
    client,
    `SADD index ${BINARY}`,
    'SMEMBERS index',
    `SREM index ${BINARY}`,
    'EXISTS index',
  );
  t.deepEqual(replies, [1, [BINARY], 1, 0]);
});

test.serial("a handshake of StackExchange.Redis's kind finds a standalone primary with 16 databases", async (t) => {
  const client = await redisClient(t, (await shared.node()).address);
  const handshake = {
    'CLIENT SETNAME web(SE.Redis-v2.8)': /^\+OK$/,
    'CLIENT SETINFO lib-name SE.Redis': /^\+OK$/,
    'CLIENT ID': /^\d+$/,
    'CONFIG GET replica-read-only': /^(?!-)/,
    'CONFIG GET databases': /^databases,16$/,
    'SENTINEL MASTERS': /^-ERR unknown command/,
    'INFO replication': /role:master\r\n/,
    'INFO server': /redis_version:7\..*redis_mode:standalone\r\n/s,
    'CLUSTER NODES': /^-ERR .*cluster support disabled/,
    'GET __Booksleeve_TieBreak': /^null$/,
    [`ECHO ${BINARY}`]: new RegExp(`^${BINARY}$`),
    'SUBSCRIBE __Booksleeve_MasterChanged': /^subscribe,\w+,1$/,
    PING: /^pong,$/,
  };
  const replies = await pipelined(client, ...Object.keys(handshake));
  for (const [command, expected] of Object.entries(handshake)) t.regex(`${replies.shift()}`, expected, command);
});

test.serial("a cache entry of ASP.NET's kind is written by a script or a pipeline, read and refreshed", async (t) => {
  const client = await connect(t);
  const data = BINARY.repeat(40_000);
  const fields = ['absexp', '-1', 'sldexp', '6000000000', 'data', data];
  const script = "return redis.call('HSET', KEYS[1], unpack(ARGV)) + redis.call('EXPIRE', KEYS[1], 600)";
  const written = await client.pipeline(
    ['EVAL', script, 1, 'a', ...fields],
    ['HMSET', 'b', ...fields],
    ['EXPIRE', 'b', 600],
  );
  t.deepEqual(written, [4, '+OK', 1]);
  for (const key of ['a', 'b']) {
    const replies = await inTurn(
      client,
      `EXPIRE ${key} 900`,
      `HMGET ${key} absexp sldexp data`,
      `UNLINK ${key}`,
      `HMGET ${key} data`,
    );
    t.deepEqual(replies, [1, ['-1', '6000000000', data], 1, [null]]);
  }
});
