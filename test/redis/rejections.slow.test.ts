/** Checks that limits are reported as TOOLARGE, are counted once, and leave the connection usable (X22, X23). */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { BULK_LIMITS } from '../../src/protocol/atomic-codec.ts';
import { pythonWith } from '../../tools/test/requirements.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';
import { metric } from './support/metrics.ts';

const VALUE = 'x'.repeat(1_000_000);
/** With the last of these keys, their values exceed the limit of a transaction. */
const KEYS = Array.from({ length: Math.ceil(BULK_LIMITS.bytes / VALUE.length) }, (_, at) => `k${at}`);

async function start(t: ExecutionContext) {
  const { address } = await readyNode(t);
  const client = await redisClient(t, address);
  await client.call('SELECT', 1);
  return { address, client, count: () => metric(address, 'keyval_redis_rejections_total') };
}

async function outputOf(program: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args)).stdout;
}

test.serial('a limit is reported as TOOLARGE and counted once, alone, in a script and in a block', async (t) => {
  const { client, count } = await start(t);
  await client.call('SADD', 'set', 'a');
  let expected = 0;
  for (const command of [
    ['GET', 'k'.repeat(70_000)],
    ['RPUSH', 'list', VALUE, VALUE],
    ['SRANDMEMBER', 'set', -200_000],
    ['SSCAN', 'set', 0, 'MATCH', '?'.repeat(300)],
    ['SETRANGE', 'text', 100_000_000, 'x'],
    ['PUBLISH', 'channel', VALUE + VALUE],
  ]) {
    const script = ['EVAL', 'redis.pcall(unpack(ARGV))', 0, ...command];
    for (const commands of [[command], [script], [['MULTI'], command, ['EXEC']], [['MULTI'], script, ['EXEC']]]) {
      t.regex(`${(await client.pipeline(...commands)).at(-1)}`, /^-TOOLARGE /, `${command[0]}`);
      t.is(await count(), ++expected);
    }
  }
  for (const source of ['return string.rep("x", 1e8)', ' '.repeat(70_000)])
    t.regex(`${await client.call('EVAL', source, 0)}`, /^-TOOLARGE /);
  client.socket.write('*100001\r\n');
  t.regex(`${await client.next()}`, /^-TOOLARGE .*arguments/);
  t.is(await count(), expected + 3);
});

test.serial('a block that only keyval rejects fails at EXEC without effect, and ends there', async (t) => {
  const { client, count } = await start(t);
  const many = Array.from({ length: BULK_LIMITS.operations }, (_, at) => at).join(' ');
  let expected = 0;
  for (const [code, ...lines] of [
    ['-TOOLARGE', ...KEYS.map((key) => `SETEX ${key} 60 ${VALUE}`)],
    ['-TOOLARGE', `DEL ${many}`],
    ['-TOOLARGE', `SET k1 ${VALUE}${VALUE}`],
    ['-TOOLARGE', `GET ${'k'.repeat(70_000)}`],
    ['-TOOLARGE', `EVAL ${'-'.repeat(70_000)} 0`],
    ['-TOOLARGE', ...Array(50_000).fill('UNWATCH')],
    ['-TOOLARGE', 'DBSIZE', `GET ${'k'.repeat(70_000)}`],
    ['-CROSSSLOT', 'SELECT 2', 'GET k0'],
    ['-CROSSSLOT', 'SELECT 2', 'KV.FENCE lock 1'],
    ['-EXECABORT', 'SELECT 0', 'GET '],
    ['-EXECABORT', 'SELECT 16'],
    ['-EXECABORT', 'FLUSHDB'],
    ['-EXECABORT', 'CLIENT LIST'],
    ['-EXECABORT', 'CONFIG RESETSTAT'],
  ] as [string, ...string[]][]) {
    const queued = ['SET k0 v', ...lines, 'PING'];
    const replies = await pipelined(client, 'MULTI', ...queued, 'EXEC', 'SELECT 1', 'EXISTS k0');
    const codes = replies.map((reply) => `${reply}`.split(' ')[0]);
    const label = lines.at(-1)?.slice(0, 20);
    t.deepEqual([...new Set(codes.slice(1, -3)), ...codes.slice(-3)], ['+QUEUED', code, '+OK', '0'], label);
    t.is(await count(), code === '-EXECABORT' ? expected : ++expected, label);
  }
});

test.serial('the errors that Redis reports while queuing are reported then, even in a rejected block', async (t) => {
  const { client } = await start(t);
  for (const [before, outcome] of [
    ['PING', /^-EXECABORT Transaction discarded because of previous errors\.$/],
    [`GET ${'k'.repeat(70_000)}`, /^-TOOLARGE /],
  ] as const) {
    for (const line of ['BOGUS', 'GET', 'CLIENT bogus']) {
      const replies = await inTurn(client, 'MULTI', before, line, 'SET k0 v', 'EXEC', 'EXISTS k0');
      t.regex(`${replies[2]}`, /^-ERR (unknown|wrong number)/);
      t.regex(`${replies[4]}`, outcome);
      t.deepEqual([replies[1], replies[3], replies[5]], ['+QUEUED', '+QUEUED', 0]);
    }
  }
});

test.serial('a rejected block frees its commands, and stores no further ones', async (t) => {
  const { address, client } = await start(t);
  const observer = await redisClient(t, address);
  const queuedCount = async () => /multi=(\d+)/.exec(`${await observer.call('CLIENT', 'LIST')}`)?.[1];
  await inTurn(client, 'MULTI', 'SET a 1', 'KV.UNLOCK lock handle');
  t.is(await queuedCount(), '2');
  await inTurn(client, 'DBSIZE', 'KV.UNLOCK lock handle', 'SELECT 1');
  // These commands exceed the memory of all connections together.
  for (let count = 0; count < 270; count += 1) await client.call('SET', 'a', VALUE);
  t.is(await queuedCount(), '0');
  t.deepEqual(await inTurn(client, 'DISCARD', 'EXISTS a'), ['+OK', 0]);
});

test.serial('blocks that together exceed the memory for connections are rejected, and none is closed', async (t) => {
  const { address } = await start(t);
  const clients = await Promise.all(Array.from({ length: 5 }, () => redisClient(t, address)));
  for (const client of clients) {
    await inTurn(client, 'SELECT 1', 'MULTI');
    for (let at = 0; at < 60; at += 1) t.is(await client.call('SET', `k${at}`, VALUE), '+QUEUED');
  }
  const errors: string[] = [];
  for (const client of clients) {
    errors.push(`${await client.call('EXEC')}`);
    t.is(await client.call('EXISTS', 'k0'), 0);
  }
  for (const error of errors) t.regex(error, /^-TOOLARGE /);
  t.true(errors.some((error) => error.includes('has no memory for a MULTI block')));
});

for (const library of ['predis', 'phpredis'] as const) {
  const { serial } = needs('php', library, 'laravel-cache', 'laravel-redis');
  serial(`with ${library}, a Laravel worker reads and releases its lock after a rejected putMany`, async (t) => {
    const { address, count } = await start(t);
    for (const [database, entries, bytes, error] of [
      [1, 2, 1_200_000, 'TOOLARGE'],
      [1, 400, 20_000, 'TOOLARGE'],
      [0, 2, 1, 'CROSSSLOT'],
    ]) {
      const args = [library, `redis://${address}/${database}`, `${entries}`, `${bytes}`];
      const found = JSON.parse(await outputOf('php', 'test/redis/support/libraries/laravel-worker.php', ...args));
      t.regex(
        found.error,
        new RegExp(library === 'predis' ? `^${error} ` : `^(${error} |Connection closed|read error)`),
      );
      t.like(found, { greeting: 'hello', entry: null, released: true, isLockFree: true });
    }
    t.is(await count(), 3);
  });
}

test.serial('a block with large arguments runs if its result fits', async (t) => {
  const { client, count } = await start(t);
  for (const key of KEYS) await client.call('SET', key, 'old');
  for (const lines of [
    KEYS.map((key) => `SET ${key} ${VALUE} NX`),
    KEYS.map((key) => `SETEX ${key} 0 ${VALUE}`),
    KEYS.map(() => `SET same ${VALUE}`),
    KEYS.flatMap((key) => [`SET ${key} ${VALUE}`, `DEL ${key}`]),
    [`SET single ${VALUE.repeat(KEYS.length)}`, 'PING'],
  ])
    t.true(Array.isArray((await pipelined(client, 'MULTI', ...lines, 'EXEC')).at(-1)));
  t.is(await count(), 0);
});

test.serial('ioredis and node-redis throw TOOLARGE for a rejected block, and remain usable', async (t) => {
  const url = `redis://${(await start(t)).address}/1`;
  const [io, node] = [new Redis(url), await createClient({ url }).connect()];
  t.teardown(() => {
    io.disconnect();
    node.destroy();
  });
  for (const name of ['set', 'rpush']) {
    const commands = KEYS.map((key) => [name, key, VALUE]);
    const block = node.multi();
    for (const command of commands) block.addCommand(command);
    await t.throwsAsync(block.exec(), { message: /^TOOLARGE / });
    await t.throwsAsync(io.multi(commands).exec(), { message: /^TOOLARGE / });
    t.deepEqual([await io.get('k0'), await node.get('k0')], [null, null]);
  }
});

needs('redis-py')('redis-py raises TOOLARGE for a rejected block, and remains usable', async (t) => {
  const program = `import redis
r = redis.Redis.from_url('redis://${(await start(t)).address}/1')
for name in ['SET', 'RPUSH']:
    block = r.pipeline()
    for n in range(${KEYS.length}): block.execute_command(name, n, 'x' * ${VALUE.length})
    try: block.execute()
    except redis.ResponseError as error: print('TOOLARGE' in str(error), r.exists(0))`;
  t.is(await outputOf(pythonWith('redis') as string, '-c', program), 'True 0\nTrue 0\n');
});

needs('php', 'phpredis')(
  'phpredis neither hangs nor misreads later replies if a pipelined block is rejected',
  async (t) => {
    const { address, count } = await start(t);
    const program = `$r = new Redis(); $r->connect('127.0.0.1', ${address.split(':')[1]}); $r->select(1);
    foreach (['set', 'rpush'] as $name) {
      $r->pipeline();
      $r->multi();
      for ($n = 0; $n < ${KEYS.length}; $n++)
        $r->$name($name == 'set' ? "k$n" : str_repeat('k', 300), str_repeat('x', ${VALUE.length}));
      $r->exec();
      echo json_encode($r->exec()), ' ', $r->echo('usable'), "\\n";
    }`;
    const output = await outputOf('php', '-d', 'default_socket_timeout=-1', '-r', program);
    t.regex(output, /^((\[\[\]\]|false) usable\n){2}$/);
    t.is(await count(), 2);
  },
);

test.serial('the error for a script with a #!lua line says to remove that line', async (t) => {
  const { client } = await start(t);
  const source = '#!lua flags=no-writes\nreturn 1';
  for (const reply of await client.pipeline(['EVAL', source, 0], ['SCRIPT', 'LOAD', source]))
    t.regex(`${reply}`, /^-ERR .*'#!lua' line.*remove the first line.*EVAL_RO/);
});
