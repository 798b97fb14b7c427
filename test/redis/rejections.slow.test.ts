/** Checks that limits are reported as TOOLARGE, as early as possible, and are counted once (X22, X23). */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { BULK_LIMITS } from '../../src/protocol/atomic-codec.ts';
import { pythonWith } from '../../tools/test/requirements.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { pipelined, redisClient } from './support/clients.ts';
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

test.serial('a block is rejected from the command that exceeds a limit or leaves its slot', async (t) => {
  const { client, count } = await start(t);
  const many = Array.from({ length: BULK_LIMITS.operations }, (_, at) => at).join(' ');
  for (const [code, ...lines] of [
    ['-TOOLARGE', ...KEYS.map((key) => `SETEX ${key} 60 ${VALUE}`)],
    ['-TOOLARGE', `DEL ${many}`, 'SET k0 v'],
    ['-TOOLARGE', `SET k0 ${VALUE}${VALUE}`, 'GET k0'],
    ['-CROSSSLOT', 'SET k0 v', 'SELECT 2', 'GET k0'],
  ]) {
    const replies = await pipelined(client, 'MULTI', ...lines, 'GET k0', 'EXEC', 'SELECT 1', 'EXISTS k0');
    const codes = replies.slice(-6).map((reply) => `${reply}`.split(' ')[0]);
    t.deepEqual(codes, ['+QUEUED', code, code, code, '+OK', '0']);
  }
  t.is(await count(), 4);
});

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
  'phpredis neither hangs nor misreads later replies if a block is rejected early or pipelined',
  async (t) => {
    const { address, count } = await start(t);
    const program = `$r = new Redis(); $r->connect('127.0.0.1', ${address.split(':')[1]}); $r->select(1);
    foreach ([['set', 0], ['set', 1], ['rpush', 1]] as [$name, $isPipelined]) {
      try {
        if ($isPipelined) $r->pipeline();
        $r->multi();
        for ($n = 0; $n < ${KEYS.length}; $n++)
          $r->$name($name == 'set' ? "k$n" : str_repeat('k', 300), str_repeat('x', ${VALUE.length}));
        if ($isPipelined) $r->exec();
        echo json_encode($r->exec());
      } catch (RedisException $error) {
        echo 'threw ', $error->getMessage();
        if (!$isPipelined) $r->discard();
      }
      echo ' ', $r->echo('usable'), "\\n";
    }`;
    const output = await outputOf('php', '-d', 'default_socket_timeout=-1', '-r', program);
    t.regex(output, /^(threw TOOLARGE .* usable\n){2}(\[\[\]\]|false) usable\n$/);
    t.is(await count(), 3);
  },
);

test.serial('the error for a script with a #!lua line says to remove that line', async (t) => {
  const { client } = await start(t);
  const source = '#!lua flags=no-writes\nreturn 1';
  for (const reply of await client.pipeline(['EVAL', source, 0], ['SCRIPT', 'LOAD', source]))
    t.regex(`${reply}`, /^-ERR .*'#!lua' line.*remove the first line.*EVAL_RO/);
});
