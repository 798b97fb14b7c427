/** Redis clients that ask for too much memory, time or connections. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import test from 'ava';
import { VALUE_BYTES_MAX } from '../../src/protocol/limits.ts';
import { encodeCommand } from '../../tools/resp-client.ts';
import { poll } from '../../tools/until.ts';
import { readyNode, startedNode } from '../helpers/node.ts';
import { inTurn, redisClient } from './support/clients.ts';
import { metric, untilMetric } from './support/metrics.ts';

const MIB = 1024 * 1024;
const COMMANDS = 'keyval_redis_commands_total';

for (const [what, bytes, count, args] of [
  ['small values', 10_000, 10_000, ['GET', 'k']],
  ['large values', MIB, 2000, ['GET', 'k']],
  ['MGET replies', 10_000, 5000, ['MGET', 'k', 'k']],
] as const) {
  test.serial(`a node stops reading from a Redis client that does not read its ${what}, until it does`, async (t) => {
    const { address } = await readyNode(t);
    const client = await redisClient(t, address);
    await client.call('SET', 'k', 'x'.repeat(bytes));
    client.socket.pause().write(encodeCommand(args).repeat(count));
    let [previous, latest] = [0, 0];
    const read = async (): Promise<void> => {
      [previous, latest] = [latest, await metric(address, COMMANDS)];
    };
    await poll(read, () => latest > 1 && latest === previous, { intervalMs: 100 });
    t.true(latest < count, `${latest} commands have started`);
    client.socket.resume();
    await poll(read, () => latest > previous);
    t.true(latest > previous);
    t.is((await client.next())?.toString().slice(0, bytes), 'x'.repeat(bytes));
    client.socket.resetAndDestroy();
    await untilMetric(address, 'keyval_redis_connections', 0);
  });
}

test.serial('an MGET whose reply would take gigabytes closes only its own connection', async (t) => {
  const { address } = await readyNode(t);
  const other = await redisClient(t, address);
  for (const bytes of [60_000, MIB]) {
    await other.call('SET', 'k', 'x'.repeat(bytes));
    const client = await redisClient(t, address);
    await t.throwsAsync(client.call('MGET', ...Array(50_000).fill('k')), { message: 'the connection has closed' });
    await untilMetric(address, 'keyval_redis_connections', 1);
  }
  t.is(await other.call('STRLEN', 'k'), MIB);
});

test.serial('commands with thousands of keys take effect in order, and not at all if a key is invalid', async (t) => {
  const client = await redisClient(t, (await readyNode(t)).address);
  const keys = Array.from({ length: 5000 }, (_, index) => `k${index}`);
  const [, rejected, values, deleted, value] = await client.pipeline(
    ['SET', 'k4999', 'v'],
    ['DEL', ...keys, ''],
    ['MGET', ...keys],
    ['DEL', ...keys],
    ['GET', 'k4999'],
  );
  t.regex(`${rejected}`, /^-ERR a key or channel must have/);
  t.deepEqual([values, deleted, value], [[...Array(4999).fill(null), 'v'], 1, null]);
});

test.serial('a MULTI block that has too many commands or keys, or that runs for too long, has no effect', async (t) => {
  const client = await redisClient(t, (await readyNode(t)).address);
  for (const [commands, error] of [
    [Array(50_000).fill(['PING']), /^-TOOLARGE .*50000 commands/],
    [Array(2).fill(['MGET', ...Array(50_000).fill('k')]), /^-TOOLARGE .*100000 keys/],
    [Array(9999).fill(['INCRBYFLOAT', 'k', '1e4900']), /^-TOOLARGE a MULTI block may run for at most 250 ms/],
  ] as const) {
    let reply: string;
    // A starved node reaches the block's deadline before its limit.
    do reply = `${(await client.pipeline(['MULTI'], ['SET', 'k', 1], ...commands, ['EXEC'])).at(-1)}`;
    while (reply.includes('too little CPU time'));
    t.regex(reply, error);
    t.is(await client.call('GET', 'k'), null);
  }
});

test.serial('another client is served in the middle of a packet of expensive commands', async (t) => {
  const { address } = await readyNode(t);
  const [flooder, other] = [await redisClient(t, address), await redisClient(t, address)];
  await Promise.all([flooder.call('PING'), other.call('GET', 'k')]);
  const flood = flooder.pipeline(...Array(1200).fill(['COMMAND']), ['SET', 'k', 1]);
  await once(flooder.socket, 'data');
  t.is(await other.call('GET', 'k'), null);
  t.is((await flood).at(-1), '+OK');
});

test.serial('the largest value can be written and read, and a node with less memory replies OOM', async (t) => {
  const value = 'x'.repeat(VALUE_BYTES_MAX);
  const client = await redisClient(t, (await readyNode(t, { maxMemoryBytes: 128 * MIB })).address);
  t.is(await client.call('SET', 'k', value), '+OK');
  t.true((await client.call('GET', 'k')) === value);
  const small = await redisClient(t, (await readyNode(t, { maxMemoryBytes: 32 * MIB })).address);
  t.regex(`${await small.call('SET', 'k', value)}`, /^-OOM/);
  t.is(await small.call('SET', 'k', 'small'), '+OK');
});

test.serial('a node that has not joined a cluster serves PING, and replies CLUSTERDOWN to data commands', async (t) => {
  const silent = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  t.teardown(() => void silent.close());
  await once(silent, 'listening');
  const { address } = await startedNode(t, {
    new: false,
    join: [`127.0.0.1:${(silent.address() as AddressInfo).port}`],
  });
  const lines = [
    'GET a',
    'SET a 1',
    'MGET a b',
    'APPEND a 1',
    'WATCH a',
    'KV.LOCK a',
    'SCAN 0',
    'EVAL return 1 a',
    'PUBLISH a 1',
  ];
  const replies = lines.map(async (line) => inTurn(await redisClient(t, address), line, 'PING'));
  for (const [at, line] of lines.entries()) t.regex(`${await replies[at]}`, /^-CLUSTERDOWN .*,\+PONG$/, line);
});

test.serial('a node with few file descriptors limits Redis clients, with and without a login', async (t) => {
  const program = `const { startNode } = await import('../../src/index.ts');
    console.log((await startNode({ port: 0, data: 'none', logLevel: 'silent', secret: 'swordfish' })).address);`;
  const args = ['-c', 'ulimit -n 400; exec "$@"', 'sh', process.execPath, '--input-type=module', '-e', program];
  const child = spawn('sh', args, { cwd: import.meta.dirname });
  t.teardown(() => void child.kill('SIGKILL'));
  const address = `${await once(child.stdout, 'data')}`.trim();
  const clients = [];
  for (let reply: unknown = '+OK'; reply === '+OK';) {
    const client = await redisClient(t, address);
    clients.push(client);
    reply = await client.call('AUTH', 'swordfish');
    t.regex(`${reply}`, /^(\+OK|-ERR max number of clients reached)$/);
  }
  t.true(clients.length <= 101);
  // Without the limit on unauthenticated connections, the node would run out of descriptors and drop new ones.
  for (let count = 0; count < 400; count += 1) await (await redisClient(t, address)).call('PING');
  t.is(await clients[0]?.call('PING'), '+PONG');
});

test.serial(
  'Redis clients whose unread replies would exceed the memory limit are slowed down, not disconnected',
  async (t) => {
    const { address } = await readyNode(t, { maxMemoryBytes: 64 * MIB });
    const other = await redisClient(t, address);
    await other.call('SET', 'k', 'x'.repeat(60_000));
    const clients = await Promise.all(Array.from({ length: 20 }, () => redisClient(t, address)));
    for (const { socket } of clients) socket.pause().write(encodeCommand(['MGET', 'k']).repeat(1000));
    let [previous, latest] = [0, 0];
    const read = async (): Promise<void> => {
      [previous, latest] = [latest, await metric(address, COMMANDS)];
    };
    await poll(read, () => latest > 20 && latest === previous, { intervalMs: 100 });
    t.is(await other.call('STRLEN', 'k'), 60_000);
    t.is(await metric(address, 'keyval_redis_connections'), 21);
    for (const { socket } of clients) socket.resetAndDestroy();
  },
);

test.serial('large values retain their bytes and their order in conditional writes and nested replies', async (t) => {
  const client = await redisClient(t, (await readyNode(t)).address);
  const [large, medium] = ['abcdefg'.repeat(300_000), 'xyz'.repeat(10_000)];
  t.is(await client.call('SETNX', 'large', large), 1);
  t.is(await client.call('SETNX', 'large', `other${large}`), 0);
  await client.call('SET', 'medium', medium);
  t.deepEqual(await client.call('MGET', 'medium', 'none', 'large'), [medium, null, large]);
  t.deepEqual((await inTurn(client, 'MULTI', 'MGET medium', 'STRLEN medium', 'EXEC')).at(-1), [[medium], 30_000]);
});
