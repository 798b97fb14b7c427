/** Tests `keyval import redis://…` as a process, from a real Redis server into a real node. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { headerOf, pack } from '../../../src/base/packed.ts';
import { type Client, type RunningNode, startNode } from '../../../src/index.ts';
import { RedisServer } from '../../../tools/redis.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { needs } from '../../helpers/needs.ts';
import { folderFor } from '../../helpers/notes.ts';
import { type Ended, keyval, servingNode, startKeyval } from '../../helpers/processes.ts';

const withRedis = needs('redis').serial;
const HOUR_MS = 3_600_000;
const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');

let node: RunningNode;
let client: Client<Uint8Array>;

test.before(async () => {
  node = await startNode({ port: 0, logLevel: 'silent', partitions: 4 });
  await node.ready();
  client = await node.client({ codec: 'buffer', timeoutMs: 30_000, leaseMs: 60_000 });
});

test.after.always(async () => {
  await client?.close();
  await node?.close();
});

async function startRedis(
  t: ExecutionContext,
  ...args: string[]
): Promise<{ redis: RedisServer['client']; url: string }> {
  const server = await RedisServer.start(args);
  t.teardown(() => server[Symbol.asyncDispose]());
  return { redis: server.client, url: `redis://127.0.0.1:${server.port}` };
}

function run(t: ExecutionContext, ...args: string[]): Promise<Ended> {
  return keyval(t, node.address, ['import', ...args]);
}

withRedis('a read-only user imports all five types with their TTLs, and skipped keys are listed', async (t) => {
  const startMs = performance.now();
  const { redis, url } = await startRedis(t, '--user', 'ro', 'on', '>hunter/é', '~*', '+@read', '+select', '+info');
  await redis.set('other', 1);
  await redis.select(3);
  await redis.set(bytes('\xff\n'), bytes('\0\xfe'), 'PX', HOUR_MS);
  await redis.set('', bytes(headerOf('set')), 'PX', 2 ** 50);
  await redis.hset('hash', 'f', bytes('\xff'));
  await redis.rpush('list', 'b', '', 'b');
  await redis.sadd('set', 9, 10);
  await redis.zadd('zset', '-inf', 'a', 0.1, 'b');
  await redis.pexpire('zset', HOUR_MS);
  await redis.xadd('events\x1b', '*', 'a', 1);
  await redis.set('held', 1);
  const large = randomBytes(5_000_000);
  await redis.set('large', large);
  await client.register('redis/{db1}/held', bytes('mine'));
  const source = `${url.replace('//', '//ro:hunter%2Fé@')}/3`;
  const { code, stdout, stderr } = await run(t, source, '--redis-database', '1', '--output', 'json');
  t.like({ code, ...JSON.parse(stdout) }, { code: 1, rows: 7, failed: 2, complete: true, format: 'redis' });
  t.regex(stderr, /own imports: 0\n.*\nkey 'events\\x1b': KV_BAD_REQUEST: .* stream.*\nkey 'held': KV_FENCED/);
  t.notRegex(stderr, /hunter/);
  const expected = [
    ['\xff\n', bytes('\0\xfe'), HOUR_MS],
    ['', bytes(headerOf('string') + headerOf('set')), 2 ** 47],
    ['hash', pack('hash', [{ member: 'f', value: '\xff' }]), 0],
    ['list', pack('list', [{ member: 'b' }, { member: '' }, { member: 'b' }]), 0],
    ['set', pack('set', [{ member: '10' }, { member: '9' }]), 0],
    [
      'zset',
      pack('zset', [
        { member: 'a', score: -Infinity },
        { member: 'b', score: 0.1 },
      ]),
      HOUR_MS,
    ],
  ] as const;
  for (const [key, value, ttlMs] of expected) {
    const entry = await client.getEntry(bytes(`redis/{db1}/${key}`));
    t.deepEqual([...(entry?.value ?? [])], [...value]);
    const usedMs = ttlMs - (entry?.ttlMs ?? 0);
    t.true(usedMs >= 0 && usedMs <= performance.now() - startMs, key);
  }
  t.true(large.equals((await client.get('redis/{db1}/large')) as Uint8Array));
  const aborted = await run(t, source, '--max-errors', '0', '--dry-run');
  t.regex(aborted.stderr + aborted.stdout, /more than 0 skipped keys.*\nchecked .* not complete/);
});

withRedis('an interrupted import can be repeated, by default into the database with the same number', async (t) => {
  const { redis, url } = await startRedis(t);
  await redis.select(2);
  await redis.mset(Array.from({ length: 5000 }, (_, index) => [`k${index}`, 'v']).flat());
  const slow = startKeyval(t, node.address, ['import', `${url}/2`, '--rate', '10']);
  await slow.until(() => slow.stderr.includes('reading') || undefined);
  slow.child.kill('SIGINT');
  t.is((await slow.ended).code, 130);
  t.regex(slow.stdout, /not complete/);
  t.is((await run(t, `${url}/2`)).code, 0);
  t.is(await client.deletePrefix('redis/{db2}/'), 5000);
});

withRedis('rediss:// verifies the server, and logs in with a certificate and a password file', async (t) => {
  const folder = folderFor(t);
  const file = (name: string): string => join(folder, name);
  await keyval(t, node.address, ['tls', 'init', folder, '--nodes', '127.0.0.1', '--clients', 'me']);
  const [ca, cert, key, port] = [
    file('ca.pem'),
    file('node-127.0.0.1.pem'),
    file('node-127.0.0.1.key'),
    await reservePort(),
  ];
  const { redis } = await startRedis(
    t,
    '--tls-port',
    `${port}`,
    '--tls-ca-cert-file',
    ca,
    '--tls-cert-file',
    cert,
    '--tls-key-file',
    key,
  );
  await redis.set('secure', 1);
  await redis.config('SET', 'requirepass', 'pw');
  writeFileSync(file('password'), 'pw\n');
  const args = [
    `rediss://127.0.0.1:${port}`,
    '--redis-cert',
    file('client-me.pem'),
    '--redis-key',
    file('client-me.key'),
  ];
  t.regex((await run(t, ...args)).stderr, /KV_TLS: .*--redis-ca/);
  const { stdout, stderr } = await run(t, ...args, '--redis-ca', ca, '--redis-password-file', file('password'));
  t.regex(stdout, /^imported 1 row/, stderr);
});

withRedis('an import fails if the target is full', async (t) => {
  const { redis, url } = await startRedis(t);
  for (let index = 0; index < 250; index += 1) await redis.setrange(`k${index}`, 100_000, 'x');
  const small = await servingNode(t, ['--max-memory', '16M', '--partitions', '1']);
  const { code, stderr } = await keyval(t, small.address, ['import', url, '--retry-for', '0']);
  t.regex(stderr, /KV_OUT_OF_MEMORY/);
  t.is(code, 1);
});

// The test connects to the node with a redis: URL.
const inPlainText = process.env.TEST_TRANSPORT === 'tls' ? test.serial.skip : test.serial;

inPlainText('import rejects the target as its source, --resume with a URL, and the directory of an AOF', async (t) => {
  const url = `redis://${node.address}`;
  t.regex((await run(t, url, '--force')).stderr, /KV_USAGE: .* is a keyval node/);
  t.regex((await run(t, url, '--resume')).stderr, /--resume applies only to files/);
  const folder = folderFor(t);
  writeFileSync(join(folder, 'appendonly.aof.manifest'), '');
  t.regex((await run(t, folder)).stderr, /AOF format.*--appendonly yes/);
});

withRedis('HyperLogLogs are copied with one warning, which a dry run prints too', async (t) => {
  const { redis, url } = await startRedis(t);
  await redis.select(5);
  await redis.set('text', 'HYLL is only the start of this text');
  t.notRegex((await run(t, `${url}/5`, '--dry-run')).stderr, /HyperLogLog/);
  await Promise.all(Array.from({ length: 3000 }, (_, index) => redis.pfadd(`visits${index}`, 'a')));
  for (const options of [['--dry-run'], []]) {
    const { code, stderr } = await run(t, `${url}/5`, ...options);
    t.deepEqual([code, stderr.match(/key 'visits\d+' is a HyperLogLog/g)?.length], [0, 1]);
  }
  t.is(await client.deletePrefix('redis/{db5}/'), 3001);
});

withRedis('a dry run prints its verdict in every format, and exits with 0 despite a blocker', async (t) => {
  const { redis, url } = await startRedis(t);
  await redis.sadd('_kombu.binding.\x1b', 1);
  t.regex(
    (await run(t, url, '--dry-run')).stdout,
    /^checked 1 row.*\nverdict: blocked.*\n {2}blocker: .*\\x1b.*Celery/,
  );
  for (const format of ['json', 'ndjson']) {
    const { code, stdout } = await run(t, url, '--dry-run', '--output', format);
    t.like({ code, ...JSON.parse(stdout) }, { code: 0, rows: 1, verdict: 'blocked', findings: [{ name: 'Celery' }] });
  }
});

withRedis('an import warns only if its own target database has keys', async (t) => {
  const { redis, url } = await startRedis(t);
  await redis.set('z', 1);
  await client.delete('secure');
  for (const database of ['7', '0']) {
    t.notRegex((await run(t, url, '--redis-database', database)).stderr, /already has keys|cannot check/);
    t.regex((await run(t, url, '--redis-database', database)).stderr, /database \d already has keys/);
  }
});

test.serial('the advice for an RDB file retains --redis-database, or suggests it', async (t) => {
  const folder = folderFor(t);
  const file = join(folder, 'dump.rdb');
  writeFileSync(file, bytes('REDIS0011\xfa'));
  for (const path of [file, folder])
    t.regex((await run(t, path, '--redis-database', '1')).stderr, /`keyval import redis:\S+ --redis-database 1`/);
  t.regex((await run(t, file)).stderr, /`keyval import redis:\S+`.*--redis-database N/);
});
