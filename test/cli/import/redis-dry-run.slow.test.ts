/** Tests the verdict of a dry run, and that reading does not make real Redis servers evict keys. */
import { randomBytes } from 'node:crypto';
import type { ExecutionContext } from 'ava';
import { Packed } from '../../../src/base/packed.ts';
import { Assessment } from '../../../src/cli/import/redis/assessment.ts';
import { readRedisOptions } from '../../../src/cli/import/redis/options.ts';
import { RedisSource } from '../../../src/cli/import/redis/source.ts';
import { Values } from '../../../src/cli/shared/values.ts';
import { RedisServer } from '../../../tools/redis.ts';
import { needs } from '../../helpers/needs.ts';

const withRedis = needs('redis').serial;

async function serverAfter(t: ExecutionContext, commands: string[], ...args: string[]): Promise<RedisServer> {
  const server = await RedisServer.start(args);
  t.teardown(() => server[Symbol.asyncDispose]());
  await send(server, ...commands);
  return server;
}

async function send({ client }: RedisServer, ...commands: string[]): Promise<void> {
  for (const [name = '', ...args] of commands.map((text) => text.split(' '))) await client.call(name, args);
}

/** Redis returns the fields of a large hash in no particular order. */
function sortHashFields(line: string): string {
  const { key64, value64 } = JSON.parse(line);
  if (atob(key64) !== 'hash') return line;
  const bytes = Buffer.from(value64, 'base64');
  const { offsets } = new Packed('hash', bytes);
  return offsets
    .map((start, index) => bytes.toString('hex', start, offsets[index + 1]))
    .sort()
    .join();
}

/** Returns the sorted lines of an import, and the number of skipped keys. */
async function read({ port }: RedisServer, login = '', assessment?: Assessment, flags = {}): Promise<[string, number]> {
  const options = await readRedisOptions(`redis://${login}127.0.0.1:${port}`, new Values({ _: [], ...flags }));
  const skipped: string[] = [];
  let text = '';
  for await (const block of new RedisSource(options).read({
    counters: { rows: 0, failed: 0, done: 0, total: 0, unit: 'rows' },
    signal: new AbortController().signal,
    keysMax: Infinity,
    assessment,
    warn: () => undefined,
    onSkipped: (location) => skipped.push(location),
  }))
    text += block;
  return [text.split('\n').slice(0, -1).map(sortHashFields).sort().join('\n'), skipped.length];
}

async function assess(server: RedisServer, login = '', flags: object = { 'redis-database': '1' }): Promise<string[]> {
  const assessment = new Assessment();
  const { verdict, findings } = assessment.conclude((await read(server, login, assessment, flags))[1], true);
  return [verdict, ...findings.map(({ level, topic, name }) => `${level} ${name ?? topic}`).sort()];
}

withRedis('the verdict names unsupported commands, but not those of operators or of an earlier dry run', async (t) => {
  const server = await serverAfter(t, [
    'LASTSAVE',
    'MEMORY STATS',
    'CLIENT KILL ID 999',
    'REPLCONF capa eof',
    'ACL LIST',
  ]);
  t.deepEqual(await assess(server), ['unknown', 'unchecked commands']);
  await send(server, 'SET a 1', 'SCRIPT FLUSH', 'PUBSUB NUMSUB', 'CLIENT SETNAME app');
  t.deepEqual(await assess(server), ['ready']);
  await send(server, 'EVAL return 0');
  t.deepEqual(await assess(server), ['review', 'warning EVAL']);
  await send(server, 'CONFIG RESETSTAT', 'XADD s * a 1', 'CLIENT TRACKING off');
  t.deepEqual(await assess(server), ['blocked', 'blocker CLIENT TRACKING', 'blocker XADD', 'blocker keys']);
});

withRedis('the verdict warns of eviction, missing events and the ten largest collections', async (t) => {
  const server = await serverAfter(t, [`SET text ${'x'.repeat(900_000)}`, `RPUSH small ${'x'.repeat(500_000)}`]);
  await send(server, 'CONFIG SET maxmemory-policy allkeys-lfu notify-keyspace-events Exe');
  t.deepEqual(await assess(server), ['ready']);
  await send(server, 'CONFIG SET maxmemory 1gb notify-keyspace-events Egxh');
  for (let index = 0; index < 13; index += 1) await server.client.rpush(`list${index}`, 'x'.repeat(530_000));
  const collections = Array(11).fill('warning collections');
  t.deepEqual(await assess(server), ['review', 'warning allkeys-lfu', ...collections, 'warning gh']);
});

withRedis('the verdict warns of large strings if the application uses APPEND or SETRANGE', async (t) => {
  const server = await serverAfter(t, ['SETRANGE small 500000 x']);
  t.deepEqual(await assess(server), ['ready']);
  await send(server, 'SETRANGE near 900000 x', 'SETRANGE beyond 1100000 x');
  t.deepEqual(await assess(server), ['review', 'warning keys', 'warning keys']);
  await send(server, 'CONFIG RESETSTAT', 'DEL beyond');
  t.deepEqual(await assess(server), ['ready']);
  await send(server, 'APPEND near x');
  t.deepEqual(await assess(server), ['review', 'warning keys']);
});

withRedis('the verdict warns of a large string if the application uses a command that limits its values', async (t) => {
  const server = await serverAfter(t, [`SET large ${'x'.repeat(1_500_000)}`]);
  for (const commands of [['RENAME a b'], ['COPY a b'], ['MSET a 1'], ['MULTI', 'GET a', 'EXEC']]) {
    await send(server, 'CONFIG RESETSTAT', 'SET a 1');
    t.deepEqual(await assess(server), ['ready']);
    await send(server, ...commands);
    t.deepEqual(await assess(server), ['review', 'warning keys'], commands[0]);
  }
});

withRedis("the verdict judges commands for the target's database and options", async (t) => {
  const server = await serverAfter(t, ['MSET a 1 b 2', 'MGET a b', 'DEL a b', 'MULTI', 'SADD s 1', 'EXEC']);
  const split = { 'redis-cross-slot': 'split' };
  t.deepEqual(await assess(server, '', {}), ['review', 'warning MSET', 'warning MULTI']);
  t.deepEqual(await assess(server, '', split), ['ready']);
  await send(server, 'WATCH s', 'UNWATCH', 'SUNION s t', 'RENAME s t', 'PUBLISH news 1');
  t.deepEqual(await assess(server, '', split), ['review', 'warning MULTI', 'warning RENAME', 'warning SUNION']);
  t.deepEqual(await assess(server), ['ready']);
  await t.throwsAsync(assess(server, '', { 'redis-cross-slot': 'yes' }), { code: 'KV_USAGE' });

  await send(server, 'CONFIG RESETSTAT', 'FLUSHDB');
  t.deepEqual([await assess(server), await assess(server, '', {})], [['ready'], ['blocked', 'blocker FLUSHDB']]);
  await send(server, 'FLUSHALL');
  t.deepEqual(await assess(server), ['blocked', 'blocker FLUSHALL']);
  t.deepEqual(await assess(server, '', { 'redis-flush': true }), ['ready']);
});

withRedis('the verdict is unknown if the server denies or has renamed INFO or CONFIG', async (t) => {
  const server = await serverAfter(t, ['SET a 1', 'ACL SETUSER u on >p ~* +@read'], '--rename-command', 'CONFIG', 'x');
  t.deepEqual(await assess(server), ['unknown', 'unchecked events']);
  t.deepEqual(await assess(server, 'u:p@'), [
    'unknown',
    'unchecked commands',
    'unchecked events',
    'unchecked eviction',
  ]);
  t.is(new Assessment().conclude(0, false).verdict, 'unknown');
});

withRedis('job queues are recognized by their keys, and similar keys are not', async (t) => {
  const server = await serverAfter(t, [
    'RPUSH queue:a 1',
    'SET queues 1',
    'SET pitbull:7:id 1',
    'SET queues:a:delayed 1',
  ]);
  t.deepEqual(await assess(server), ['ready']);
  for (const [library, ...commands] of [
    ['BullMQ or Bull', 'INCR bull:mail:id'],
    ['BullMQ or Bull', 'SET {own}:mail:stalled-check 1'],
    ['Sidekiq or Resque', 'SADD queues default', 'INCR stat:processed'],
    ['Sidekiq or Resque', 'SADD resque:queues a', 'RPUSH resque:queue:a 1'],
    ['Laravel', 'RPUSH shop_database_queues:default:notify 1'],
    ['Celery', 'SADD _kombu.binding.celery 1'],
    ['RQ', 'SADD rq:queues a', 'RPUSH rq:queue:a 1'],
  ]) {
    await send(server, 'FLUSHDB', ...commands);
    t.deepEqual(await assess(server), ['blocked', `blocker ${library}`]);
  }
});

withRedis(
  'a nearly full server that is in use evicts nothing, and yields the same rows as with free memory',
  async (t) => {
    const users = ['ACL SETUSER blind on >p ~* +@read', 'ACL SETUSER least on >p ~* +@read -memory'];
    // Redis would allocate a histogram at the first use of each command.
    const server = await serverAfter(t, users, '--latency-tracking', 'no', '--slowlog-log-slower-than', '-1');
    const { client } = server;
    const items = Array.from({ length: 1000 }, (_, index) => `${index}`.padEnd(700, '.'));
    const pairs = items.flatMap((item, index) => [`${index / 7}`, item]);
    await client.mset(pairs.toReversed());
    await client.mset(pairs);
    await client.set('large', randomBytes(6_000_000));
    await client.call('RPUSH', ['list', ...items]);
    await client.call('RPUSH', ['oversized', ...items, ...items]);
    await client.call('SADD', ['set', ...items]);
    await client.call('HSET', ['hash', ...pairs]);
    await client.call('ZADD', ['zset', ...pairs]);
    await send(server, 'CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru');
    const [expected] = await read(server);
    t.notRegex(await client.info('commandstats'), /getrange|cmdstat_scan:calls=([3-9]|\d\d)/);
    for (const login of ['', 'blind:p@', 'least:p@']) {
      await send(server, 'CLIENT KILL TYPE normal');
      await client.config('SET', 'maxmemory', (await server.infoField('memory', 'used_memory')) + 200_000);
      let isReading = true;
      const reading = read(server, login).finally(() => {
        isReading = false;
      });
      // Redis evicts only when it receives a command.
      while (isReading) await client.ping();
      const [lines, skipped] = await reading;
      t.deepEqual([await server.infoField('stats', 'evicted_keys'), skipped, lines === expected], [0, 1, true], login);
    }
  },
);
