/** Tests how an import reads real Redis servers, without a cluster. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { COLLECTION_BYTES_MAX, HEADER_BYTES, packedTypeOf } from '../../../src/base/packed.ts';
import { readRedisOptions } from '../../../src/cli/import/redis/options.ts';
import { RedisSource } from '../../../src/cli/import/redis/source.ts';
import { Values } from '../../../src/cli/shared/values.ts';
import { RedisServer } from '../../../tools/redis.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { needs } from '../../helpers/needs.ts';

const withRedis = needs('redis').serial;
const MIB = 2 ** 20;

async function startRedis(t: ExecutionContext, ...args: string[]): Promise<RedisServer> {
  const server = await RedisServer.start(args);
  t.teardown(() => server[Symbol.asyncDispose]());
  return server;
}

/** Returns the key, type and size of each row, the skipped keys and the warnings. */
async function read(port: number, options = {}, login = ''): Promise<Record<'rows' | 'skipped' | 'notes', string[]>> {
  const [rows, skipped, notes]: [string[], string[], string[]] = [[], [], []];
  const values = new Values({ _: [], ...options });
  const blocks = new RedisSource(await readRedisOptions(`redis://${login}127.0.0.1:${port}`, values)).read({
    counters: { rows: 0, failed: 0, done: 0, total: 0, unit: 'rows' },
    signal: new AbortController().signal,
    keysMax: Infinity,
    warn: (text) => notes.push(text),
    onSkipped: (location, code) => skipped.push(`${location.slice(4, 24)} ${code}`),
  });
  for await (const block of blocks) {
    for (const line of block.toString().split('\n').slice(0, -1)) {
      const { key64, value64 } = JSON.parse(line);
      const value = atob(value64);
      rows.push(`${atob(key64)} ${packedTypeOf(value) ?? 'string'} ${value.length}`);
    }
  }
  return { rows: rows.sort(), skipped: skipped.sort(), notes };
}

async function serve(t: ExecutionContext, onSocket: (socket: Socket) => void): Promise<number> {
  const server = createServer((socket) => {
    t.teardown(() => void socket.destroy());
    onSocket(socket.on('error', () => undefined));
  });
  t.teardown(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}

/** Starts a proxy that awaits `onRequest` before it forwards a request. A returned string is sent as the reply instead. */
function intercept(
  t: ExecutionContext,
  port: number,
  onRequest: (text: string) => Promise<string | null>,
): Promise<number> {
  return serve(t, (socket) => {
    const upstream = connect(port, '127.0.0.1').on('error', () => socket.destroy());
    upstream.pipe(socket).on('close', () => upstream.destroy());
    socket.on('data', async (chunk) => {
      const reply = await onRequest(chunk.toString());
      if (reply === null) upstream.write(chunk);
      else socket.write(reply);
    });
  });
}

withRedis('oversized values are skipped without being requested, and values at the limit are read', async (t) => {
  const server = await startRedis(t);
  const { client, port } = server;
  const items = Array.from({ length: 30_000 }, (_, index) => `${index}`.padStart(300, '.'));
  const pairs = items.flatMap((item) => ['1', item]);
  await client.rpush('list', items as never);
  await client.sadd('set', items);
  await client.call('ZADD', ['zset', ...pairs]);
  await client.call('HSET', ['hash', ...pairs.toReversed()]);
  await client.setrange('string', 64 * MIB, 'x');
  await client.call('ZADD', ['many', ...pairs.map((item) => item.slice(-5))]);
  await client.rpush('exact', 'x'.repeat(COLLECTION_BYTES_MAX - HEADER_BYTES - 3));
  await client.rpush('above', 'x'.repeat(COLLECTION_BYTES_MAX - HEADER_BYTES - 2));
  for (const rule of ['+memory', '-memory']) {
    await client.call('ACL', 'SETUSER', 'default', rule);
    await client.config('RESETSTAT');
    const { rows, skipped } = await read(port);
    t.deepEqual(rows, [`exact list ${MIB}`, 'many zset 420014']);
    t.deepEqual(
      skipped,
      ['above', 'hash', 'list', 'set', 'string', 'zset'].map((key) => `'${key}' KV_TOO_LARGE`),
    );
    t.true((await server.infoField('stats', 'total_net_output_bytes')) < 16 * MIB);
  }
});

withRedis('keys that change their type, grow or vanish after their inspection are read as they are then', async (t) => {
  const { client, port } = await startRedis(t);
  await client.mset({ retyped: 1, deleted: 1, grown: 1, same: '' });
  await Promise.all([client.sadd('emptied', 1), client.rpush('outgrown', 1)]);
  let hasChanged = false;
  const proxy = await intercept(t, port, async (text) => {
    if (hasChanged || !text.includes('PTTL')) return null;
    hasChanged = true;
    await client.del('retyped', 'deleted', 'emptied');
    await client.sadd('retyped', 'a');
    await client.set('grown', Buffer.alloc(9 * MIB));
    await client.rpush('outgrown', Buffer.alloc(9 * MIB));
    return null;
  });
  const { rows, skipped, notes } = await read(proxy);
  t.deepEqual(rows, [`grown string ${9 * MIB}`, 'retyped set 16', 'same string 0']);
  t.deepEqual(skipped, ["'outgrown' KV_TOO_LARGE"]);
  t.regex(notes.join(), /2 keys that expired or vanished/);
});

withRedis('a value that changes between its pages is read again, and skipped if it keeps changing', async (t) => {
  const { client, port } = await startRedis(t, '--user', 'blind', 'on', '>pw', '~*', '+@read');
  await client.mset({ once: 'a'.repeat(40_000), always: 'a'.repeat(40_000), gone: 'a'.repeat(40_000) });
  let changes = 0;
  const proxy = await intercept(t, port, async (text) => {
    const key = /GETRANGE\s+\S+\s+(\w+)\s+\$5/.exec(text)?.[1];
    if (key === 'once') await client.set(key, 'short');
    if (key === 'always') await client.setrange(key, 0, `${++changes}`);
    if (key === 'gone') await client.del(key);
    return null;
  });
  const { rows, skipped } = await read(proxy, {}, 'blind:pw@');
  t.deepEqual([rows, skipped], [['once string 5'], ["'always' KV_CONFLICT"]]);
});

withRedis('a key that SCAN repeats is read once, and one that keeps changing its type is skipped', async (t) => {
  const { client, port } = await startRedis(t);
  await client.mset({ a: 1, b: 2 });
  const pages = ['7', '0'].map((cursor) => `*2\r\n$1\r\n${cursor}\r\n*3\r\n$1\r\na\r\n$1\r\na\r\n$1\r\nb\r\n`);
  const proxy = await intercept(t, port, async (text) => {
    if (text.includes('PTTL'))
      await client
        .multi()
        .del('b')
        .call(text.includes('SMEMBERS') ? 'SET' : 'SADD', 'b', 1)
        .exec();
    return text.includes('SCAN') ? (pages.shift() as string) : null;
  });
  t.like(await read(proxy), { rows: ['a string 1', undefined], skipped: ["'b' KV_CONFLICT", undefined] });
});

withRedis('long keys are read in smaller pages, and invalid or forbidden keys are skipped', async (t) => {
  const { client, port } = await startRedis(t, '--user', 'some', 'on', '>pw', '~k*', '+@read');
  const keys = Array.from({ length: 80 }, (_, index) => `k${index}`.padEnd(65_535, '.'));
  for (const key of [...keys, '', 'redis/{db2}/a', 'k'.repeat(5 * MIB), 'private']) await client.set(key, 1);
  const { rows, skipped } = await read(port, {}, 'some:pw@');
  t.is(rows.length, keys.length);
  t.deepEqual(skipped, [
    "'' KV_BAD_KEY",
    `'${'k'.repeat(19)} KV_BAD_KEY`,
    "'private' KV_FORBIDDEN",
    "'redis/{db2}/a' KV_BAD_KEY",
  ]);
});

withRedis('--force accepts a Cluster node or a replica that is not in sync, but no later problem', async (t) => {
  const { client, port } = await startRedis(t, '--user', 'reader', 'on', '>pw', '~*', '+@read');
  await client.set('a', 1);
  const silent = await serve(t, () => undefined);
  const proxy = await intercept(t, port, async (text) => {
    if (text.includes('PTTL')) await client.replicaof('127.0.0.1', silent);
    return null;
  });
  await t.throwsAsync(read(proxy, { force: true }), { message: /changed during the import.*not in sync/ });
  await t.throwsAsync(read(port), { message: /not in sync.*--force/ });
  await t.throwsAsync(read(port, {}, 'reader:pw@'), { message: /does not reveal.*\+info/ });
  t.deepEqual((await read(port, { force: true })).rows, ['a string 1']);
  await client.replicaof('NO', 'ONE');
  const node = await startRedis(t, '--cluster-enabled', 'yes', '--cluster-port', `${await reservePort()}`);
  await t.throwsAsync(read(node.port), { code: 'KV_USAGE', message: /Cluster node.*each primary/ });
  t.regex((await read(node.port, { force: true })).notes.join(), /only the keys of its own slots/);
});

withRedis('a server that disconnects or starts loading during an import fails it', async (t) => {
  const { client, port } = await startRedis(t);
  await client.set('a', 1);
  const loading = await intercept(t, port, async (text) => (text.includes('PTTL') ? '-LOADING\r\n'.repeat(2) : null));
  await t.throwsAsync(read(loading), { code: 'KV_UNREACHABLE', message: /rejected GET: LOADING/ });
  const dying = await intercept(t, port, async (text) => {
    if (text.includes('PTTL')) await client.call('CLIENT', 'KILL', 'TYPE', 'normal');
    return null;
  });
  await t.throwsAsync(read(dying), { code: 'KV_UNREACHABLE' });
});

test.serial('a Sentinel, a silent server and a server of another protocol are reported as such', async (t) => {
  const replying = (text: string): Promise<number> => serve(t, (socket) => socket.on('data', () => socket.write(text)));
  await t.throwsAsync(read(await replying('+redis_mode:sentinel\r\n'), { force: true }), { message: /is a Sentinel/ });
  await t.throwsAsync(read(await replying('$9\r\nhalf'), { timeout: '50' }), { code: 'KV_DEADLINE' });
  for (const text of ['HTTP/1.1 400 Bad Request\r\n', '+'.repeat(200_000), '*1\r\n'.repeat(100)])
    await t.throwsAsync(read(await replying(text)), { code: 'KV_BAD_FRAME' });
});

withRedis('no error about the login or the URL contains the password', async (t) => {
  const { port } = await startRedis(t, '--rename-command', 'AUTH', '');
  const message = (text: string): boolean => !text.includes('hunter');
  await t.throwsAsync(read(port, {}, 'me:hunter@'), { code: 'KV_UNAUTHORIZED', message });
  await t.throwsAsync(read(port, {}, 'me:hunter%20@'), {
    message: /the given password starts or ends with white space/,
  });
  for (const login of ['me:hunter/2', 'me:1#hunter', 'me:1/hunter', ':hunter?'])
    await t.throwsAsync(readRedisOptions(`redis://${login}@localhost`, new Values({ _: [] })), {
      code: 'KV_USAGE',
      message,
    });
});
