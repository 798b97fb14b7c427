import { setTimeout as delay } from 'node:timers/promises';
import test from 'ava';
import { encodeCommand, type RespClient } from '../../tools/resp-client.ts';
import { RawHttp } from '../helpers/http.ts';
import { FileNode, readyNode } from '../helpers/node.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';
import { metric, untilMetric } from './support/metrics.ts';

const shared = new FileNode();
const connected = async (t: Parameters<typeof redisClient>[0]) => redisClient(t, (await shared.node()).address);
const encoded = (...lines: string[]): string => lines.map((line) => encodeCommand(line.split(' '))).join('');

test('a protocol error closes the connection after the earlier replies, and later commands do not run', async (t) => {
  const client = await connected(t);
  client.socket.write(`${encoded('SET error 1')}*1\r\n*1\r\n${encoded('SET error 2')}`);
  await client.closed;
  t.deepEqual(client.unread, ['+OK\r\n', "-ERR Protocol error: expected '$', got '*'\r\n"]);
  t.is(await (await connected(t)).call('GET', 'error'), '1');
});

test('a half-closed connection gets the replies to its complete commands, and a truncated one does not run', async (t) => {
  const client = await connected(t);
  client.socket.end(encoded(...Array(1500).fill('INCR half'), 'KV.LOCK half', 'SET half 0').slice(0, -1));
  await client.closed;
  t.deepEqual([client.unread.length, client.unread[1499]], [1501, ':1500\r\n']);
  t.regex(client.unread[1500] as string, /^\*4\r\n/);
  t.is(await (await connected(t)).call('GET', 'half'), '1500');
});

test('neither the request line nor the body of an HTTP request runs as a command, whatever its method and URL are', async (t) => {
  const { address } = await shared.node();
  const client = await connected(t);
  const body = `SET smuggled 1\r\n${encoded('SET smuggled 1')}`;
  const paths = [0, 2000, 60_000, 200_000].map((length) => `/${'x'.repeat(length)}`);
  const methods = ['GET', 'POST', 'post', 'SET', 'set', "'set'", '*', '*0', '*1'];
  const heads = methods.flatMap((method) =>
    paths.map((path) => `${method} ${path} HTTP/1.1\r\nContent-Length: ${body.length}`),
  );
  const upgrade = 'GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket';
  for (const head of [...heads, upgrade, 'PRI * HTTP/2.0\r\n\r\nSM', 'PROXY UNKNOWN\r\nSET / HTTP/1.1']) {
    const raw = new RawHttp(address, `${head}\r\n\r\n${body}`);
    raw.socket.end();
    t.notRegex(await raw.closed, /\+OK/);
  }
  t.is(await client.call('EXISTS', 'smuggled', ...paths.slice(0, 3)), 0);
});

test('the first line tells an inline command from an HTTP request, also if it arrives in parts', async (t) => {
  const long = 'x'.repeat(2000);
  for (const [parts, reply] of [
    [['PING\r\nQUIT\r\n'], /^\+PONG\r\n\+OK\r\n$/],
    [['\r\n', 'pi', `ng\n${encoded('QUIT')}`], /^\+PONG\r\n\+OK\r\n$/],
    [['GET absent', '\r', '\nQUIT\n'], /^\$-1\r\n/],
    [['get /livez\r\nGET /livez\r\nQUIT\n'], /^(\$-1\r\n){2}/],
    [['P', 'I', 'NG\nQUIT\n'], /^\+PONG\r\n/],
    [['GET ', 'http', '\nQUIT\n'], /^\$-1\r\n/],
    [['GET /readyz\r\n', '\r\n'], /^HTTP\/1.1 200 /],
    [['TRACE /livez HTTP/1.0\r\n\r\n'], /^HTTP\/1.1 405 /],
    [[`ECHO /${long}`, '\nQUIT\n'], /^\$2001\r\n/],
    [['G', 'ET /livez', ' HTTP/1.0\r\n\r\n'], /^HTTP\/1.1 200 /],
    [[`GET /kv/${long}`, ' HTTP/1.0\r\nHost: localhost\r\n\r\n'], /^HTTP\/1.1 404 /],
    [['GET /kv/a b HTTP/1.1\r\n\r\n'], /^HTTP\/1.1 400 /],
  ] as const) {
    const raw = new RawHttp((await shared.node()).address, '');
    t.teardown(() => raw.socket.destroy());
    for (const part of parts) {
      raw.socket.setNoDelay().write(part);
      await delay(5);
    }
    t.regex(await raw.closed, reply);
  }
});

test('data commands fail while an invalid database is selected, and FLUSHDB needs --redis-flush', async (t) => {
  const replies = await inTurn(
    await connected(t),
    'SELECT 16',
    'SET db 1',
    'KV.LOCK db',
    'SELECT 0',
    'GET db',
    'FLUSHDB',
  );
  t.regex(
    replies.map(String).join('|'),
    /^-ERR DB index[^|]*(\|-ERR the selected database does not exist[^|]*){2}\|\+OK\|null\|-.*--redis-flush/,
  );
});

test('COMMAND INFO with very many names and very long patterns are rejected', async (t) => {
  const client = await connected(t);
  t.is(
    await client.call('COMMAND', 'INFO', ...Array(1025).fill('get')),
    '-TOOLARGE COMMAND INFO may have at most 1024 names',
  );
  t.regex(
    `${await client.call('CONFIG', 'GET', 'a'.repeat(1025))}`,
    /^-TOOLARGE the patterns of CONFIG GET may have at most/,
  );
  t.regex(`${await client.call('KEYS', 'a'.repeat(200_000))}`, /^-TOOLARGE a pattern may have at most/);
});

test('the metrics count Redis commands, errors and connections, and connections leave however they close', async (t) => {
  const { address } = await readyNode(t);
  const open = (): Promise<RespClient> => redisClient(t, address);
  const holder = await open();
  const [grant] = await pipelined(holder, 'KV.LOCK k LEASE 60000', 'MSETNX a 1 b 2', 'NONSENSE');
  t.true(Array.isArray(grant), `${grant}`);
  const inBlock = await open();
  await pipelined(inBlock, 'WATCH a', 'MULTI');
  const subscriber = await open();
  await subscriber.call('SUBSCRIBE', 'news');
  const waiter = await open();
  waiter.send(['KV.LOCK', 'k', 'WAIT', 3_600_000]);
  const truncated = await open();
  truncated.socket.write('*1\r\n$4\r\nPI');
  await untilMetric(address, 'keyval_lock_waiters', 1);
  await untilMetric(address, 'keyval_redis_connections', 5);
  t.is(await metric(address, 'keyval_redis_commands_total'), 7);
  for (const code of ['CROSSSLOT', 'other'])
    t.is(await metric(address, `keyval_redis_errors_total{code="${code}"}`), 1);
  holder.send(['QUIT']);
  for (const { socket } of [waiter, inBlock]) socket.resetAndDestroy();
  for (const { socket } of [subscriber, truncated]) socket.end();
  await untilMetric(address, 'keyval_redis_connections', 0);
  await untilMetric(address, 'keyval_lock_waiters', 0);
});

test('a stopping node replies to the commands that have started, and closes the connection without a reset', async (t) => {
  const node = await readyNode(t);
  const client = await redisClient(t, node.address);
  const errors: Error[] = [];
  client.socket.on('error', (error) => errors.push(error));
  await client.call('KV.LOCK', 'k', 'LEASE', 60_000);
  // The waiting lock request holds back the other replies until the node stops.
  client.socket.write(encoded('KV.LOCK k WAIT 60000', ...Array(100).fill('INCR n')));
  await untilMetric(node.address, 'keyval_redis_commands_total', 102);
  const closing = node.close();
  client.send(['INCR', 'n']);
  await Promise.all([closing, client.closed]);
  t.regex(client.unread[0] as string, /^-CLUSTERDOWN this node is stopping.*; reconnect/);
  t.deepEqual(
    client.unread.slice(1),
    Array.from({ length: 100 }, (_, at) => `:${at + 1}\r\n`),
  );
  t.deepEqual(errors, []);
});
