/**
 * `npm run bench -- redis-import`: fills a Redis server with keys of all five types, imports a tenth and then all of
 * them into new clusters, and compares every key through the Redis protocol. It exits with 1 if any key differs.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { isDeepStrictEqual, promisify } from 'node:util';
import { root } from '../cluster/checkout.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { digits, table } from '../figures.ts';
import { integer, runTool, usage } from '../options.ts';
import { processUsage } from '../proc.ts';
import { isRedisInstalled, RedisServer } from '../redis.ts';
import { RespClient, type Value } from '../resp-client.ts';

const BATCH_KEYS = 500;
const DAY_MS = 86_400_000;
/**
 * The rounding error of a deadline. Four clock readings are rounded to milliseconds: one by Redis, two by the partition
 * and one by the gateway.
 */
const ROUNDING_MS = 4;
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
    using source = await RespClient.connect(`127.0.0.1:${server.port}`);
    const rows: string[][] = [];
    let exitCode = 0;
    for (const count of [Math.floor(keys / 10), keys]) {
      await fill(source, await server.client.dbsize(), count);
      await using cluster = await startBuiltCluster({ port, nodes, args: ['--log-level', 'warn'] });
      const url = `redis://127.0.0.1:${server.port}/0`;
      const { seconds, peakBytes } = await cluster.whileServing(runImport(url, cluster.endpoints));
      process.stderr.write(`imported ${count} keys, comparing\n`);
      using target = await RespClient.connect(cluster.endpoints[0] as string);
      const { different, shiftMs } = await compare(source, target, count, seconds * 1000);
      const figures = [seconds, count / seconds, peakBytes / 2 ** 20].map(digits);
      rows.push([count, ...figures, shiftMs, different].map(String));
      if (different > 0) exitCode = 1;
    }
    const columns = ['keys', 'seconds', 'keys/s', 'peak MiB', 'largest TTL shift ms', 'different keys'];
    process.stdout.write(`${table(columns, rows)}\n`);
    return exitCode;
  },
);

/** Returns the text of a key or an element. Every seventh key is binary, and so are its elements. */
function textOf(index: number, label: string): string {
  return index % 7 === 0 ? `${label}:\xff\0\r\n${index}` : `${label}:${index}`;
}

function* batches(first: number, end: number): Generator<number[]> {
  for (let start = first; start < end; start += BATCH_KEYS)
    yield Array.from({ length: Math.min(BATCH_KEYS, end - start) }, (_, at) => start + at);
}

async function fill(redis: RespClient, first: number, end: number): Promise<void> {
  for (const batch of batches(first, end)) {
    const commands: (string | number)[][] = [];
    for (const index of batch) {
      const write = WRITES[index % WRITES.length] as string;
      const length = write === 'set' ? 1 : index % 1009 === 0 ? 600 : 1 + (index % 8);
      const items = Array.from({ length }, (_, at) => textOf(index, `element-${length - at}`));
      const hasPairs = write === 'hset' || write === 'zadd';
      commands.push([write, textOf(index, 'key'), ...(hasPairs ? items.flatMap((item, at) => [at / 3, item]) : items)]);
      if (index % 3 === 0) commands.push(['PEXPIRE', textOf(index, 'key'), DAY_MS + (index % 1000) * 60_000]);
    }
    await redis.pipeline(...commands);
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

/**
 * Compares all keys of the two servers. Rows have relative TTLs, so a deadline may be later than its source by at most
 * the duration of the import, and never earlier. The gateway computes a deadline from two clocks, so the duration of
 * its reply is the measuring error.
 */
async function compare(
  source: RespClient,
  target: RespClient,
  count: number,
  importMs: number,
): Promise<{ different: number; shiftMs: number }> {
  const [, size] = await target.pipeline(['SELECT', 1], ['DBSIZE']);
  if (typeof size !== 'number') throw new Error(`DBSIZE failed: ${size}`);
  let different = Math.abs(size - count);
  let shiftMs = 0;
  for (const batch of batches(0, count)) {
    const commands = batch.flatMap((index) => {
      const [name, ...args] = READS[index % READS.length] as (typeof READS)[number];
      return [
        [name, textOf(index, 'key'), ...args],
        ['PEXPIRETIME', textOf(index, 'key')],
      ];
    });
    const expected = await source.pipeline(...commands);
    const startMs = performance.now();
    const actual = await target.pipeline(...commands);
    const errorMs = performance.now() - startMs + ROUNDING_MS;
    for (const [at, index] of batch.entries()) {
      const shift = Number(actual[2 * at + 1]) - Number(expected[2 * at + 1]);
      const isEqual = isDeepStrictEqual(normalize(index, expected[2 * at]), normalize(index, actual[2 * at]));
      shiftMs = Math.max(shiftMs, Math.abs(shift));
      if (!(isEqual && shift >= -errorMs && shift <= importMs + errorMs)) different += 1;
    }
  }
  return { different, shiftMs };
}

/** Removes what may differ between servers: the order of sets and hashes, and the notation of scores. */
function normalize(index: number, items: Value | undefined): unknown {
  if (!Array.isArray(items)) return items;
  const write = WRITES[index % WRITES.length];
  if (write === 'zadd') return items.map((item, at) => (at % 2 === 0 ? item : Number(item)));
  if (write === 'hset') return items.flatMap((item, at) => (at % 2 === 0 ? `${item}=${items[at + 1]}` : [])).sort();
  return write === 'sadd' ? items.sort() : items;
}
