/**
 * `npm run bench -- redis-import`: fills a Redis server with keys of all five types, imports a tenth and then all of them
 * into new clusters, and compares every key through the Redis protocol. It exits with 1 if any key differs.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { isDeepStrictEqual, promisify } from 'node:util';
import { Redis } from 'ioredis';
import { root } from '../cluster/checkout.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { digits, table } from '../figures.ts';
import { integer, runTool, usage } from '../options.ts';
import { processUsage } from '../proc.ts';
import { isRedisInstalled, RedisServer } from '../redis.ts';

const BATCH_KEYS = 500;
const DAY_MS = 86_400_000;
/** A deadline moves by the time that its key is in flight. This limit is half the step between the TTLs of two keys. */
const TTL_SHIFT_MS_MAX = 30_000;
const WRITES = ['set', 'hset', 'rpush', 'sadd', 'zadd'] as const;
const READS = [['GET'], ['HGETALL'], ['LRANGE', 0, -1], ['SMEMBERS'], ['ZRANGE', 0, -1, 'WITHSCORES']] as const;

await runTool(
  {
    name: 'bench -- redis-import',
    about: "Imports keys of all types from Redis, compares them with their source, and reports the importer's memory.",
    options: {
      keys: integer('number of keys', 100_000, 10, 100_000_000),
      nodes: integer('number of nodes', 3, 1, 9),
      port: integer('the first port to try', 26_870, 1, 65_000),
    },
  },
  async ({ keys, nodes, port }) => {
    if (!isRedisInstalled()) throw usage('this suite needs redis-server; install it');
    await using server = await RedisServer.start();
    const rows: string[][] = [];
    let exitCode = 0;
    for (const count of [Math.floor(keys / 10), keys]) {
      await fill(server.client, await server.client.dbsize(), count);
      await using cluster = await startBuiltCluster({ port, nodes, args: ['--log-level', 'warn'] });
      const url = `redis://127.0.0.1:${server.port}/0`;
      const { seconds, peakBytes } = await cluster.whileServing(runImport(url, cluster.endpoints));
      process.stderr.write(`imported ${count} keys, comparing\n`);
      const { different, shiftMs } = await compare([url, `redis://${cluster.endpoints[0]}/1`], count);
      rows.push([
        `${count}`,
        ...[seconds, count / seconds, peakBytes / 2 ** 20].map(digits),
        `${shiftMs}`,
        `${different}`,
      ]);
      if (different > 0) exitCode = 1;
    }
    const columns = ['keys', 'seconds', 'keys/s', 'peak MiB', 'largest TTL shift ms', 'different keys'];
    process.stdout.write(`${table(columns, rows)}\n`);
    return exitCode;
  },
);

/** Every seventh key is binary, and so are its elements. */
function textOf(index: number, label: string): string | Buffer {
  return index % 7 === 0 ? Buffer.from(`${label}:\xff\0\r\n${index}`, 'latin1') : `${label}:${index}`;
}

function* batches(first: number, end: number): Generator<number[]> {
  for (let start = first; start < end; start += BATCH_KEYS)
    yield Array.from({ length: Math.min(BATCH_KEYS, end - start) }, (_, at) => start + at);
}

async function run(pipeline: ReturnType<Redis['pipeline']>): Promise<unknown[]> {
  return ((await pipeline.exec()) ?? []).map(([error, reply]) => {
    if (error !== null) throw error;
    return reply;
  });
}

async function fill(redis: Redis, first: number, end: number): Promise<void> {
  for (const batch of batches(first, end)) {
    const pipeline = redis.pipeline();
    for (const index of batch) {
      const write = WRITES[index % WRITES.length] as string;
      const length = write === 'set' ? 1 : index % 1009 === 0 ? 600 : 1 + (index % 8);
      const items = Array.from({ length }, (_, at) => textOf(index, `element-${length - at}`));
      const hasPairs = write === 'hset' || write === 'zadd';
      pipeline.call(write, textOf(index, 'key'), ...(hasPairs ? items.flatMap((item, at) => [at / 3, item]) : items));
      if (index % 3 === 0) pipeline.pexpire(textOf(index, 'key'), DAY_MS + (index % 1000) * 60_000);
    }
    await run(pipeline);
  }
}

async function runImport(url: string, endpoints: readonly string[]): Promise<{ seconds: number; peakBytes: number }> {
  const args = ['import', url, '--redis-database', '1', '--endpoints', endpoints.join(), '--timeout', '30s'];
  const ended = promisify(execFile)(process.execPath, [join(root, '.dist/cli/keyval.js'), ...args, '--output', 'json']);
  let peakBytes = 0;
  using _sampler = setInterval(() => {
    peakBytes = Math.max(peakBytes, processUsage(ended.child.pid as number).peakBytes);
  }, 10);
  const { seconds } = JSON.parse((await ended).stdout);
  return { seconds, peakBytes };
}

async function compare(urls: readonly string[], count: number): Promise<{ different: number; shiftMs: number }> {
  const clients = urls.map((url) => new Redis(url, { protocol: 2, retryStrategy: () => null }));
  try {
    let different = Math.abs((await (clients[1] as Redis).dbsize()) - count);
    let shiftMs = 0;
    for (const batch of batches(0, count)) {
      const [expected = [], actual = []] = await Promise.all(clients.map((client) => readBatch(client, batch)));
      for (const [at, index] of batch.entries()) {
        const shift = Math.abs(Number(expected[2 * at + 1]) - Number(actual[2 * at + 1]));
        const isEqual = isDeepStrictEqual(normalize(index, expected[2 * at]), normalize(index, actual[2 * at]));
        shiftMs = Math.max(shiftMs, shift);
        if (!isEqual || !(shift <= TTL_SHIFT_MS_MAX)) different += 1;
      }
    }
    return { different, shiftMs };
  } finally {
    for (const client of clients) client.disconnect();
  }
}

/** Returns the value and the deadline of each key. A key of the wrong type causes an error. */
function readBatch(redis: Redis, batch: readonly number[]): Promise<unknown[]> {
  const pipeline = redis.pipeline();
  for (const index of batch) {
    const [name, ...args] = READS[index % READS.length] as (typeof READS)[number];
    pipeline.callBuffer(name, textOf(index, 'key'), ...args).pexpiretime(textOf(index, 'key'));
  }
  return run(pipeline);
}

/** Removes what may differ between servers: the order of sets and hashes, and the notation of scores. */
function normalize(index: number, reply: unknown): unknown {
  if (!Array.isArray(reply)) return reply;
  const write = WRITES[index % WRITES.length];
  const items = reply.map((item: Buffer) => item.toString('latin1'));
  if (write === 'zadd') return items.map((item, at) => (at % 2 === 0 ? item : Number(item)));
  if (write === 'hset') return items.flatMap((item, at) => (at % 2 === 0 ? `${item}=${items[at + 1]}` : [])).sort();
  return write === 'sadd' ? items.sort() : items;
}
