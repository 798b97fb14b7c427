/**
 * Runs unmodified Redis libraries at the sizes of an ordinary site, and beyond the limits, on three node processes with
 * SQLite stores. The libraries may swallow errors, so the tests check the keys and `keyval status`.
 */
import { execFile, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { loopbackAddresses } from '../../tools/cluster/addresses.ts';
import { buildEntry, programEntry } from '../../tools/cluster/checkout.ts';
import { ProcessCluster } from '../../tools/cluster/cluster.ts';
import type { RespClient } from '../../tools/resp-client.ts';
import { needs } from '../helpers/needs.ts';
import { inTurn, redisClient } from './support/clients.ts';
import { keysOf, openDjango, openKeyv, openLaravel, openLimits, openRails } from './support/libraries/caches.ts';
import { metric } from './support/metrics.ts';

const ENTRIES = 10_000;
const ENTRY = 'e'.repeat(10_000);
const PAGES = 150;
const PAGE = 'p'.repeat(20_000);
const TTL_SECONDS = 600;
const CONNECTION_PREFIX = 'laravel_database_';
const TOO_LARGE = { message: /TOOLARGE/ };
/** phpredis 5 reports a rejected EXEC as a failure of the connection, after its timeout. */
const REJECTED_IN_PHP = { message: /TOOLARGE|Connection closed|read error/ };

const LARAVEL = ['php', 'phpredis', 'laravel-cache', 'laravel-redis'] as const;
const BULK_WRITES = [
  { call: "Keyv's setMany", open: openKeyv, path: '/2', error: TOO_LARGE, requires: [] },
  { call: "Laravel's putMany", open: openLaravel, path: '', error: REJECTED_IN_PHP, requires: LARAVEL },
  { call: "Django's set_many", open: openDjango, path: '/2', error: TOO_LARGE, requires: ['django-redis'] },
] as const;
type Writer = ReturnType<(typeof BULK_WRITES)[number]['open']>;

const withLaravel = needs(...LARAVEL);
const withLimits = needs('python-limits', 'redis-py');
const withAllWriters = needs(...LARAVEL, 'django-redis');

let cluster: ProcessCluster;
const gateway = (): string => cluster.node(0).address;

test.before(async () => {
  cluster = await ProcessCluster.start({
    addresses: loopbackAddresses(3, 27_490),
    entry: await buildEntry(),
    hasState: true,
    ownArgs: (directory) => ['--store', `sqlite:${join(directory, 'keys.db')}`],
  });
});
test.after.always(async () => {
  await cluster?.kill();
  await cluster?.[Symbol.asyncDispose]();
});

/** Empties database 2, which is Laravel's cache in the manual, and returns a client of it. */
async function emptyDatabase(t: ExecutionContext): Promise<RespClient> {
  const redis = await redisClient(t, gateway());
  t.deepEqual(await inTurn(redis, 'SELECT 2', 'FLUSHDB'), ['+OK', '+OK']);
  return redis;
}

function start<T extends { close(): Promise<unknown> }>(t: ExecutionContext, open: (url: string) => T, path = ''): T {
  const library = open(`redis://${gateway()}${path}`);
  t.teardown(async () => void (await library.close()));
  return library;
}

/** Writes keys in pipelines, which is much faster than the libraries are. */
async function fill(t: ExecutionContext, redis: RespClient, keys: string[], value: string): Promise<void> {
  for (let at = 0; at < keys.length; at += 200) {
    const replies = await redis.pipeline(...keys.slice(at, at + 200).map((key) => ['SETEX', key, TTL_SECONDS, value]));
    t.deepEqual(new Set(replies), new Set(['+OK']));
  }
}

const namesOf = async (redis: RespClient, pattern: string) => (await redis.call('KEYS', pattern)) as string[];
const countOf = (values: unknown[], value: unknown): number => values.filter((each) => each === value).length;

/** Checks that `keyval status` reports exactly one more rejection after `work`. */
async function checkReported(t: ExecutionContext, work: () => Promise<unknown>): Promise<void> {
  const before = await metric(gateway(), 'keyval_redis_rejections_total');
  await work();
  const args = [programEntry('keyval'), 'status', '--endpoints', gateway()];
  const { stdout } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  t.regex(stdout.replace(/\s+/g, ' '), new RegExp(`has rejected ${before + 1} Redis command`));
}

for (const { call, open, path, error, requires } of BULK_WRITES) {
  needs(...requires).serial(`${call} stores 150 pages of 20 KB, and 400 are rejected without effect`, async (t) => {
    await emptyDatabase(t);
    const cache = start<Writer>(t, open, path);
    const [pages, tooMany] = [keysOf('page:', PAGES), keysOf('page:', 400)];
    await cache.write(pages, 'old');
    await cache.write(pages, PAGE);
    t.is(countOf(await cache.read(pages), PAGE), PAGES);
    await checkReported(t, () => t.throwsAsync(cache.write(tooMany, PAGE.toUpperCase()), error));
    const values = await cache.read(tooMany);
    t.deepEqual([countOf(values, PAGE), countOf(values, undefined)], [PAGES, tooMany.length - PAGES]);
  });
}

withAllWriters.serial('the bulk writes of 150 pages of 20 KB survive a restart from the stores', async (t) => {
  await emptyDatabase(t);
  for (const { call, open, path } of BULK_WRITES) {
    const cache = start<Writer>(t, open, path);
    await cache.write(keysOf(call, PAGES), PAGE);
    await cache.close();
  }
  await cluster.stop(60_000);
  await cluster.start();
  for (const { call, open, path } of BULK_WRITES)
    t.is(countOf(await start<Writer>(t, open, path).read(keysOf(call, PAGES)), PAGE), PAGES, call);
});

for (const [call, open, prefix, { serial }] of [
  ['delete_pattern', openDjango, ':1:', needs('django-redis')],
  ['delete_matched', openRails, '', needs('ruby-redis', 'rails-cache')],
] as const) {
  serial(`a cache's ${call} deletes 10,000 keys and no others`, async (t) => {
    const [redis, cache] = [await emptyDatabase(t), start(t, open, '/2')];
    await fill(t, redis, keysOf(`${prefix}page:`, ENTRIES), 'old');
    await cache.write(['page:0', 'other'], 'old');
    t.is(await redis.call('DBSIZE'), ENTRIES + 1);
    await cache.calls[call]?.[1]([], 'page:');
    t.is(await redis.call('DBSIZE'), 1);
    t.deepEqual(await cache.read(['page:0', 'other']), [undefined, 'old']);
  });
}

withLimits.serial("reset() of Python's limits deletes 10,000 keys, and raises without effect for 11,000", async (t) => {
  const [redis, limits] = [await emptyDatabase(t), start(t, openLimits, '/2')];
  const excess = keysOf('LIMITER/excess', 1000);
  await fill(t, redis, ['other', ...keysOf('LIMITER/user', ENTRIES - 1), ...excess], '1');
  t.true(await limits.call('hit', 'ada'));
  await checkReported(t, () => t.throwsAsync(limits.call('reset'), TOO_LARGE));
  t.false(await limits.call('hit', 'ada'));
  t.is(await redis.call('DEL', ...excess), excess.length);
  t.is(await limits.call('reset'), ENTRIES);
  t.deepEqual(await namesOf(redis, '*'), ['other']);
  t.true(await limits.call('hit', 'ada'));
});

withLaravel.serial("Laravel's connection throws for the first job that a list cannot hold", async (t) => {
  const [redis, laravel] = [await emptyDatabase(t), start(t, openLaravel)];
  // Like Laravel's queue, the script appends to a list of jobs and to one that wakes the workers.
  const script = "redis.call('rpush', KEYS[2], 1) return redis.call('rpush', KEYS[1], ARGV[1])";
  const push = () => laravel.call('eval', script, 2, 'jobs', 'notify', 'j'.repeat(100_000));
  for (let count = 1; count <= 10; count++) t.is(await push(), count);
  await checkReported(t, () => t.throwsAsync(push(), TOO_LARGE));
  for (const list of ['jobs', 'notify']) t.is(await redis.call('LLEN', CONNECTION_PREFIX + list), 10);
});

/** Lets Laravel store the first entry of a tag, and returns the tag's index and the prefix of its members. */
async function startTag(t: ExecutionContext) {
  const [redis, laravel] = [await emptyDatabase(t), start(t, openLaravel)];
  const tagged = (method: string, ...args: unknown[]) => laravel.call('tagged', 'pages', method, ...args);
  t.true(await tagged('put', 'page:0', ENTRY, TTL_SECONDS));
  const [index] = (await namesOf(redis, '*_ref')) as [string];
  const [member] = (await redis.call('SMEMBERS', index)) as [string];
  return { redis, laravel, tagged, index, prefix: member.slice(0, -1) };
}

withLaravel.serial(
  'Laravel throws for an entry of a full tag, and stores nothing that a flush would miss',
  async (t) => {
    const { redis, tagged, index, prefix } = await startTag(t);
    const members = keysOf(prefix, 32_768);
    let count = 1;
    for (let step = 8192; step >= 1; step /= 2)
      if ((await redis.call('SADD', index, ...members.slice(count, count + step))) === step) count += step;
    t.true(count >= 15_000, `the tag holds ${count} entries`);
    await checkReported(t, () => t.throwsAsync(tagged('put', `page:${count}`, ENTRY, TTL_SECONDS), TOO_LARGE));
    t.deepEqual([await tagged('get', `page:${count}`), await redis.call('SCARD', index)], [null, count]);
    t.true(await tagged('flush'));
    t.is(await redis.call('DBSIZE'), 0);
  },
);

withLaravel.serial('Laravel flushes a tag of 10,000 entries of 10 KB, and no other tag', async (t) => {
  const { redis, laravel, tagged, index, prefix } = await startTag(t);
  await laravel.call('tagged', 'users', 'put', 'ada', 'other', TTL_SECONDS);
  const keys = keysOf(CONNECTION_PREFIX + prefix, ENTRIES);
  await fill(t, redis, keys, (await redis.call('GET', keys[0] as string)) as string);
  t.is(await redis.call('SADD', index, ...keysOf(prefix, ENTRIES)), ENTRIES - 1);
  t.is(await tagged('get', `page:${ENTRIES - 1}`), ENTRY);
  t.true(await tagged('flush'));
  // The flush also renames the tag, so Laravel itself would not see entries that remain.
  t.is(await redis.call('EXISTS', index, ...keys), 0);
  t.is(await laravel.call('tagged', 'users', 'get', 'ada'), 'other');
});

needs('php', 'phpredis', 'symfony-cache').serial(
  'Symfony invalidates a tag of 10,000 entries, and none of 12,000',
  async (t) => {
    const countHits = async (entries: number): Promise<unknown> => {
      await emptyDatabase(t);
      const args = ['test/redis/support/libraries/symfony-tags.php', `redis://${gateway()}/2`, `${entries}`];
      return JSON.parse((await promisify(execFile)('php', args)).stdout);
    };
    t.deepEqual(await countHits(ENTRIES), [ENTRIES, 0]);
    await checkReported(t, async () => t.deepEqual(await countHits(12_000), [12_000, 12_000]));
  },
);

test.serial('the commands of Laravel 12 flush a tag of 10,000 entries of 10 KB', async (t) => {
  const redis = await emptyDatabase(t);
  const [prefix, namespace] = [`${CONNECTION_PREFIX}laravel_cache_`, `${'f'.repeat(40)}:page:`];
  const index = `${prefix}tag:pages:entries`;
  await fill(t, redis, ['other', ...keysOf(prefix + namespace, ENTRIES)], ENTRY);
  t.is(await redis.call('ZADD', index, ...keysOf(namespace, ENTRIES).flatMap((member) => [2e9, member])), ENTRIES);
  // Laravel scans the index, and sends a script for every 1,000 entries. The index is not among the declared keys.
  const script = `for n = 1, #KEYS do
    redis.call('del', KEYS[n])
    redis.call('zrem', ARGV[2], (KEYS[n]:gsub(ARGV[1], '')))
  end`;
  const pending: string[] = [];
  let cursor = '0';
  do {
    const [next, found] = (await redis.call('ZSCAN', index, cursor, 'MATCH', '*', 'COUNT', 1000)) as [string, string[]];
    cursor = next;
    pending.push(...found.filter((_, at) => at % 2 === 0).map((member) => prefix + member));
    while (pending.length >= 1000)
      t.is(await redis.call('EVAL', script, 1000, ...pending.splice(0, 1000), prefix, index), null);
  } while (cursor !== '0');
  t.deepEqual(await inTurn(redis, 'DBSIZE', 'EXISTS other'), [1, 1]);
});

test.serial('no node has logged a bug or exceeded its memory limit', (t) => {
  t.deepEqual(cluster.complaints, []);
});
