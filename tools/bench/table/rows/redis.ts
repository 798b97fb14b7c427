/** The rows for Redis commands. Each runs the same client code on keyval and on Redis. */
import { hash } from 'node:crypto';
import type { Redis } from 'ioredis';
import { runLoops } from '../../../load.ts';
import {
  addressOf,
  type Command,
  connectRedis,
  exec,
  fill,
  freshName,
  KEYS,
  keyAt,
  type Mode,
  openRedis,
  repeat,
  SIZES,
  type Size,
  scatter,
  TTL_MS,
  textOf,
  times,
  VALUE,
  viaRedis,
} from '../loads.ts';
import { type Job, onRedis, type Row, redisRow, row } from '../row.ts';
import { type Keyval, runProgram } from '../systems.ts';

const MODES: readonly Mode[] = ['pipe', 'pool', 'one'];
const BENCHMARK_REQUESTS = 4800;
export const LISTED_KEYS = 10_000;

const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";
const LIMIT = `local count = redis.call('incr', KEYS[1])
  if count == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end
  return {count, redis.call('pttl', KEYS[1])}`;
const [RELEASE_SHA, LIMIT_SHA] = [hash('sha1', RELEASE), hash('sha1', LIMIT)];

const fillStrings = (redis: Redis): Promise<void> => fill((key) => redis.set(key, VALUE));

export const GET: Command = { prepare: fillStrings, call: (redis, index) => redis.get(keyAt(index)) };
export const SET: Command = { call: (redis, index) => redis.set(keyAt(index), VALUE) };
export const SET_EX: Command = { call: (redis, index) => redis.set(keyAt(index), VALUE, 'EX', TTL_MS / 1000) };
export const INCR: Command = { call: (redis, index) => redis.incr(`n:${index % KEYS}`) };

const LUA_LIMITER: Command = {
  prepare: (redis) => redis.script('LOAD', LIMIT),
  call: (redis, index) => redis.evalsha(LIMIT_SHA, 1, `limit:${index % KEYS}`, 60_000),
};

const LUA_LOCK: Command = {
  prepare: (redis) => redis.script('LOAD', RELEASE),
  async call(redis, _, loop) {
    await redis.set(`lock:${loop}`, 'owner', 'PX', 10_000, 'NX');
    await redis.evalsha(RELEASE_SHA, 1, `lock:${loop}`, 'owner');
  },
};

export function mget(count: number): Command {
  return { prepare: fillStrings, call: (redis, index) => redis.mget(times(count, (offset) => keyAt(index + offset))) };
}

/** Returns a job that reads or writes values of one size. */
export function transfer(command: 'GET' | 'SET', { bytes, callers, keys }: Size): Job {
  return (system) => {
    const value = Buffer.from(textOf(bytes));
    const get: Command = {
      prepare: (redis) => fill((key) => redis.set(key, value), keys),
      call: (redis, index) => redis.getBuffer(keyAt(index, keys)),
    };
    const set: Command = { call: (redis, index) => redis.set(keyAt(index, keys), value) };
    return viaRedis('pipe', { ...(command === 'GET' ? get : set), callers })(system);
  };
}

/** Returns the commands for many small collections, or for one large collection. */
function collectionCommands(elements: number, collections: number): Record<string, Command> {
  const keyOf = (type: string, index: number): string => `${type}${elements}:${index % collections}`;
  const member = (index: number): string => `member:${scatter(index, elements)}`;
  /** Returns a function that creates the collections of one type, unless an earlier row has done so. */
  const creator = (type: string, command: string, argsOf: (index: number) => (string | number)[]) => {
    return async (redis: Redis): Promise<void> => {
      if (await redis.exists(keyOf(type, collections - 1))) return;
      const args = times(elements, argsOf).flat();
      await runLoops({ loops: 64, count: collections }, (index) => redis.call(command, keyOf(type, index), ...args));
    };
  };
  const hashes = creator('hash', 'HSET', (index) => [member(index), `value of ${index}`]);
  const sets = creator('set', 'SADD', (index) => [member(index)]);
  const sortedSets = creator('zset', 'ZADD', (index) => [index, member(index)]);
  const lists = creator('list', 'RPUSH', (index) => [`item number ${index}`]);
  const commands: Record<string, Command> = {
    HSET: { prepare: hashes, call: (redis, index) => redis.hset(keyOf('hash', index), member(index), freshName()) },
    HGET: { prepare: hashes, call: (redis, index) => redis.hget(keyOf('hash', index), member(index)) },
    HGETALL: {
      prepare: hashes,
      call: (redis, index) => redis.hgetall(keyOf('hash', index)),
      ...(collections === 1 && { callers: 3 }),
    },
    SISMEMBER: { prepare: sets, call: (redis, index) => redis.sismember(keyOf('set', index), member(index)) },
    ZADD: {
      prepare: sortedSets,
      call: (redis, index) => redis.zadd(keyOf('zset', index), Math.floor(100_000 * Math.random()), member(index)),
    },
    ZRANGE: { prepare: sortedSets, call: (redis, index) => redis.zrange(keyOf('zset', index), 0, '9') },
    'LPUSH and RPOP': {
      prepare: lists,
      async call(redis, index) {
        await redis.lpush(keyOf('list', index), `item number ${index}`);
        await redis.rpop(keyOf('list', index));
      },
    },
  };
  return Object.fromEntries(Object.entries(commands).map(([name, command]) => [`${name} ${elements}`, command]));
}

const COMMANDS: Readonly<Record<string, Command>> = {
  GET,
  SET,
  'SET EX': SET_EX,
  'GET and SET 80:20': { prepare: fillStrings, call: (redis, index) => (index % 5 ? GET : SET).call(redis, index, 0) },
  INCR,
  'INCR one key': { call: (redis) => redis.incr('hot') },
  EXPIRE: { prepare: fillStrings, call: (redis, index) => redis.expire(keyAt(index), TTL_MS / 1000) },
  'MGET 10': mget(10),
  'Lua lock': LUA_LOCK,
  'Lua limiter': LUA_LIMITER,
  'Lua limiter one key': { ...LUA_LIMITER, call: (redis) => LUA_LIMITER.call(redis, 0, 0) },
  'MULTI INCR EXPIRE': {
    call: (redis, index) =>
      exec(
        redis
          .multi()
          .incr(`m:${index % KEYS}`)
          .expire(`m:${index % KEYS}`, TTL_MS / 1000),
      ),
  },
  PUBLISH: { call: (redis) => redis.publish('no-subscribers', VALUE) },
  ...collectionCommands(10, KEYS),
  ...collectionCommands(10_000, 1),
};

/** The commands that also run in database 0, whose keys are spread over all partitions, and through a single node. */
const COMMON = [
  'GET',
  'SET',
  'GET and SET 80:20',
  'MGET 10',
  'Lua limiter',
  'MULTI INCR EXPIRE',
  'HSET 10',
  'ZADD 10000',
];

/** Runs a job with all its connections to the primary of database 1, or to one of its backups. */
function throughNode(role: 'primary' | 'backup', job: Job): Job<Keyval> {
  return async (keyval) => {
    const { primary } = await keyval.kv.locate('redis/{db1}/');
    const endpoints = keyval.endpoints.filter((endpoint) => (endpoint === primary) === (role === 'primary'));
    return await job({ ...keyval, endpoints: endpoints.slice(0, 1) });
  };
}

function rowsOfCommand(name: string, command: Command): Row[] {
  const rows = MODES.map((mode) => redisRow(`redis ${name}, ${mode}`, viaRedis(mode, command)));
  if (!COMMON.includes(name)) return rows;
  const pool = viaRedis('pool', command);
  for (const role of ['primary', 'backup'] as const)
    rows.push(row(`redis ${name}, ${role}`, throughNode(role, pool), onRedis(pool)));
  for (const mode of ['pipe', 'pool'] as const)
    rows.push(redisRow(`redis database 0 ${name}, ${mode}`, viaRedis(mode, command, 0)));
  return rows;
}

/** Returns a job that lists a database of its own in pages, and counts the keys. */
export function scan(pageSize: number, readsValues: boolean): Job {
  return async (system) => {
    const redis = await openRedis(system, 0, { db: 2, enableAutoPipelining: true });
    await fill((key) => redis.set(key, VALUE), LISTED_KEYS);
    const list = async (): Promise<void> => {
      for await (const keys of redis.scanStream({ count: pageSize }))
        if (readsValues && keys.length > 0) await redis.mget(keys);
    };
    return repeat(1, list, LISTED_KEYS);
  };
}

export const reconnect: Job = ({ endpoints }) =>
  repeat(4, async (index) => {
    const redis = await connectRedis(endpoints, index);
    await redis.get('missing');
    await redis.quit();
  });

function redisBenchmark(test: string, depth: number): Job {
  return ({ endpoints }) => {
    const options = `--dbnum 1 -t ${test} -n ${BENCHMARK_REQUESTS} -P ${depth} -r 10000 -d 100 -q`;
    const runAt = (index: number): Promise<void> => {
      const { host, port } = addressOf(endpoints, index);
      return runProgram('redis-benchmark', `-h ${host} -p ${port} ${options}`.split(' '));
    };
    // Every slice visits all nodes, because a backup costs more than the primary.
    return repeat(1, () => runLoops({ loops: 1, count: 3 }, runAt), 3 * BENCHMARK_REQUESTS);
  };
}

const KV_LOCK: Command = {
  async call(redis, _, loop) {
    const [, handle] = (await redis.call('KV.LOCK', `kv-lock:${loop}`, 'WAIT', 5000)) as [string, string];
    await redis.call('KV.UNLOCK', `kv-lock:${loop}`, handle);
  },
};

const KV_LIMIT: Command = {
  call: (redis, index) => redis.call('KV.LIMIT', 'api', index % KEYS, 'LIMIT', 1_000_000, 'WINDOW', 60_000),
};

export const redisRows: readonly Row[] = [
  ...Object.entries(COMMANDS).flatMap(([name, command]) => rowsOfCommand(name, command)),
  ...SIZES.slice(1).flatMap((size) =>
    (['GET', 'SET'] as const).map((command) => redisRow(`redis ${command} ${size.label}`, transfer(command, size))),
  ),
  row('redis KV.LOCK, pool', viaRedis('pool', KV_LOCK), onRedis(viaRedis('pool', LUA_LOCK))),
  row('redis KV.LIMIT, pool', viaRedis('pool', KV_LIMIT), onRedis(viaRedis('pool', LUA_LIMITER))),
  redisRow('redis SCAN, per key', scan(100, false)),
  redisRow('redis connect, GET and close', reconnect),
  ...['get', 'set', 'incr'].flatMap((test) =>
    [1, 16].map((depth) => redisRow(`redis-benchmark ${test} -P ${depth}`, redisBenchmark(test, depth))),
  ),
];
