/**
 * `npm run bench -- eviction`: compares the hit rates of `eviction=lru` and `eviction=ttl` on three nodes with that of
 * Redis's `volatile-lru`, on the same Zipf workload and with the same number of cached keys.
 *
 * One client reads keys with a Zipf exponent of 0.99, and writes 1,000 bytes with a TTL of one hour after each miss.
 * The values total ten times the memory limit. Redis receives the same sequence, with its `maxmemory` adjusted until it
 * holds as many keys. The hit rate covers 200,000 reads after a warm-up with as many. The benchmark fails if
 * `eviction=lru` has less than 0.95 of Redis's hit rate.
 */

import { Prng } from '../../src/base/prng.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, machineText, table } from '../figures.ts';
import { runLoops } from '../load.ts';
import { pickerOf } from '../loadgen/zipf.ts';
import { decimal, integer, oneOf, runTool, usage } from '../options.ts';
import { isRedisInstalled, RedisServer } from '../redis.ts';
import { until } from '../until.ts';

const RATIO_MIN = 0.95;
/** The total size of the workload's values, as a multiple of the memory limit. */
const DATA_PER_MEMORY = 10;
/** The comparison is valid only if keyval and Redis cache the same number of keys, to within this fraction. */
const KEYS_TOLERANCE = 0.02;
const VALUE_BYTES = 1000;
const VALUE: string = 'v'.repeat(VALUE_BYTES);
const TTL_MS = 3_600_000;
const LOOPS = 32;
/**
 * The warm-up and the measurement are each divided into this many parts. After each part, the benchmark counts the keys
 * in the cache.
 */
const SLICES = 20;
const MIB: number = 1024 * 1024;

interface Cache {
  get(key: string): Promise<string | null>;
  set(key: string): Promise<unknown>;
  countKeys(): Promise<number>;
  /** Adjusts the cache's memory limit. It is called repeatedly during the warm-up. */
  calibrate?(): Promise<void>;
}

interface Workload {
  readonly keys: number;
  readonly exponent: number;
  readonly reads: number;
  readonly seed: number;
}

interface Result {
  readonly hitRate: number;
  /** The mean number of cached keys during the measurement. */
  readonly keys: number;
}

await runTool(
  {
    name: 'bench -- eviction',
    about: "Compares the hit rates of eviction=lru and eviction=ttl with that of Redis's volatile-lru.",
    options: {
      memory: integer('the memory limit of each node in MiB', 16, 8, 4096),
      exponent: decimal('the exponent of the Zipf distribution', 0.99),
      reads: integer('the number of measured reads, which follow a warm-up with as many', 200_000, 10_000, 100_000_000),
      primaries: oneOf('the cluster setting primaries', ['spread', 'together'] as const, 'spread'),
      seed: integer('the seed of the sequence of keys', 1),
      port: integer('the first port to try', 25_900, 1, 65_000),
    },
    notes: `Each miss writes a value of ${VALUE_BYTES} bytes with a TTL. The values total ${DATA_PER_MEMORY} times the memory limit.
The exit code is 1 if eviction=lru has less than ${RATIO_MIN} of Redis's hit rate, or if they hold different numbers of keys.`,
  },
  async ({ memory, exponent, reads, primaries, seed, port }) => {
    if (!isRedisInstalled()) throw usage('this benchmark needs the program redis-server; install it first');
    const workload = { keys: Math.ceil((DATA_PER_MEMORY * memory * MIB) / VALUE_BYTES), exponent, reads, seed };
    const lru = await measureKeyval('lru', memory, primaries, port, workload);
    const ttl = await measureKeyval('ttl', memory, primaries, port, workload);
    const redis = await measureRedis(lru.keys, workload);
    const rows = Object.entries({ 'eviction=lru': lru, 'eviction=ttl': ttl, 'Redis volatile-lru': redis }).map(
      ([name, { keys, hitRate }]) => [name, keys.toFixed(0), hitRate.toFixed(4), (hitRate / redis.hitRate).toFixed(3)],
    );
    const text = table(['cache', 'keys held', 'hit rate', '÷ Redis'], rows);
    process.stdout.write(`${text}\n${workload.keys} keys in the workload\n${machineText(currentMachine())}\n`);
    const isComparable = Math.abs(redis.keys / lru.keys - 1) < KEYS_TOLERANCE;
    if (!isComparable) process.stderr.write('Redis and keyval held different numbers of keys; raise --reads\n');
    return isComparable && lru.hitRate >= RATIO_MIN * redis.hitRate ? 0 : 1;
  },
);

/** Runs the workload on `cache`. Every cache receives the same sequence of keys. */
async function measure(cache: Cache, { keys, exponent, reads, seed }: Workload): Promise<Result> {
  const picker = pickerOf(keys, exponent);
  const random = new Prng(seed);
  const readsPerSlice = Math.ceil(reads / SLICES);
  const runSlice = async (): Promise<number> => {
    let hits = 0;
    await runLoops({ loops: LOOPS, count: readsPerSlice }, async () => {
      const key = `key/${`${picker.pick(random)}`.padStart(9, '0')}`;
      if ((await cache.get(key)) === null) await cache.set(key);
      else hits += 1;
    });
    return hits;
  };
  for (let slice = 0; slice < SLICES; slice += 1) {
    await runSlice();
    await cache.calibrate?.();
  }
  let [hits, held] = [0, 0];
  for (let slice = 0; slice < SLICES; slice += 1) {
    hits += await runSlice();
    held += await cache.countKeys();
  }
  return { hitRate: hits / (SLICES * readsPerSlice), keys: held / SLICES };
}

async function measureKeyval(
  eviction: 'lru' | 'ttl',
  memoryMib: number,
  primaries: 'spread' | 'together',
  port: number,
  workload: Workload,
): Promise<Result> {
  await using cluster = await startBuiltCluster({ port, args: ['--max-memory', `${memoryMib}M`] });
  await using kv = await cluster.connect({ timeoutMs: 60_000 });
  await kv.admin().changeSettings({ eviction, primaries });
  const primaryCount = primaries === 'spread' ? cluster.endpoints.length : 1;
  const countPrimaries = async (): Promise<number> =>
    new Set((await kv.admin().partitions()).map(({ primary }) => primary)).size;
  await until(async () => (await countPrimaries()) === primaryCount, { timeoutMs: 120_000, intervalMs: 100 });
  const cache: Cache = {
    get: (key) => kv.get(key),
    set: (key) => kv.put(key, VALUE, { ttlMs: TTL_MS }),
    countKeys: async () => (await Array.fromAsync(kv.scan({ values: false }))).length,
  };
  return await cluster.whileServing(measure(cache, workload));
}

/** Measures a Redis server whose `maxmemory` is adjusted during the warm-up, so that it holds `wantedKeys` keys. */
async function measureRedis(wantedKeys: number, workload: Workload): Promise<Result> {
  await using server = await RedisServer.start(['--maxmemory-policy', 'volatile-lru']);
  const { client } = server;
  const emptyBytes = await server.infoField('memory', 'used_memory');
  let limitBytes = 0;
  const cache: Cache = {
    get: (key) => client.get(key),
    set: (key) => client.set(key, VALUE, 'PX', TTL_MS),
    countKeys: () => client.dbsize(),
    calibrate: async () => {
      const keys = await client.dbsize();
      if (limitBytes === 0 && keys < wantedKeys) return;
      const usedBytes = limitBytes === 0 ? await server.infoField('memory', 'used_memory') : limitBytes;
      limitBytes = Math.round(emptyBytes + ((usedBytes - emptyBytes) * wantedKeys) / keys);
      await client.config('SET', 'maxmemory', `${limitBytes}`);
    },
  };
  return await measure(cache, workload);
}
