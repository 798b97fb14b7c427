/** Y14 and Y15: scripts that list or delete many keys, on a simulated cluster. */
import { mock } from 'node:test';
import type { ExecutionContext } from 'ava';
import { Run } from '../../../src/redis/execution/run.ts';
import { Snapshot } from '../../../src/redis/execution/snapshot.ts';
import { Attempt } from '../../../src/redis/lua/attempt.ts';
import type { RespClient } from '../../../tools/resp-client.ts';
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { loadEngine } from '../lua/support/scripts.ts';
import { SimGateway } from '../support/simulated.ts';

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, at) => `p:group:${at}:`.padEnd(100, 'k'));
const sumOver = (list: string, term = "redis.call('del', key)"): string =>
  `local sum = 0 for _, key in ipairs(${list}) do sum = sum + ${term} end return sum`;
const SCAN_AND_DELETE = `local cursor, sum = 0, 0
  repeat
    local page = redis.call('scan', cursor, 'match', ARGV[1])
    cursor = tonumber(page[1])
    if #page[2] > 0 then sum = sum + redis.call('del', unpack(page[2])) end
  until cursor == 0
  return sum`;

/** The elapsed time and the CPU time of `starvedEngine`. */
const time = { nowMs: 0, cpuMs: 0 };
const starvedEngine = await loadEngine(() => time.nowMs);

async function open(c: StoredCluster, hasReplica = true): Promise<RespClient> {
  const redis = await new SimGateway(c).connect();
  if (!hasReplica) nodeOf(c.backups[0]).dataPlane.staleReads.readable = () => null;
  await redis.call('SELECT', 1);
  return redis;
}

async function fill(redis: RespClient, keys: readonly string[], bytes: number): Promise<void> {
  const [value, step] = ['x'.repeat(bytes), Math.floor(1_000_000 / (bytes + 300))];
  for (let at = 0; at < keys.length; at += step)
    await redis.call('MSET', ...keys.slice(at, at + step).flatMap((key) => [key, value]));
}

/** Returns a function that runs a script, and counts its read requests and the bytes of values that they return. */
function measuring(t: ExecutionContext, redis: RespClient) {
  const spy = mock.method(Snapshot.prototype, 'onRead').mock;
  t.teardown(() => spy.restore());
  return async (script: string, keys: readonly string[], args: readonly string[] = []) => {
    spy.resetCalls();
    const reply = await redis.call('EVAL', script, keys.length, ...keys, ...args);
    return { reply, reads: spy.callCount(), bytes: spy.calls.at(-1)?.arguments[0] };
  };
}

scenario('without a replica, a script deletes 10,000 keys wherever it finds them', ROUND_TRIP_10_MS, async (t, c) => {
  const [redis, keys] = [await open(c, false), keysOf(10_000)];
  const run = measuring(t, redis);
  await redis.call('SADD', 'index', ...keys);
  for (const [script, declared, args, reads] of [
    [sumOver('KEYS'), keys, [], 1],
    [sumOver('ARGV'), [], keys, 2],
    [`local all = redis.call('smembers', KEYS[1]) redis.call('del', KEYS[1]) ${sumOver('all')}`, ['index'], [], 3],
    [SCAN_AND_DELETE, [], ['*:group:*'], 2],
  ] as const) {
    await fill(redis, keys, 20);
    t.like(await run(script, declared, args), { reply: 10_000, reads });
  }
  t.is(await redis.call('DBSIZE'), 0);
});

scenario('a script loads no value that it only tests, prolongs or deletes', {}, async (t, c) => {
  const [redis, keys] = [await open(c), keysOf(150)];
  const run = measuring(t, redis);
  await fill(redis, keys, 60_000);
  const headersOnly = { reply: 150, bytes: 150 * 14 };
  t.like(await run(sumOver('KEYS', "redis.call('exists', key)"), keys), headersOnly);
  t.like(await run(sumOver('ARGV', "redis.call('expire', key, 600)"), [], keys), headersOnly);
  t.like(await run(sumOver('KEYS', "redis.call('del', key) + redis.call('zrem', 'tag', key)"), keys), headersOnly);
});

scenario('without a replica, only the values that a script reads count against its limit', {}, async (t, c) => {
  const redis = await open(c, false);
  const run = measuring(t, redis);
  for (const bytes of [60_000, 600_000]) {
    const keys = keysOf(12_000_000 / bytes);
    await fill(redis, keys, bytes);
    t.regex(`${(await run("redis.call('mget', unpack(KEYS))", keys)).reply}`, /at most 8388608 bytes/);
    const script =
      "return {#redis.call('get', KEYS[1]), #redis.call('get', KEYS[#KEYS]), redis.call('del', unpack(KEYS))}";
    t.deepEqual((await run(script, keys)).reply, [bytes, bytes, keys.length]);
  }
});

scenario('a script gets the values of its declared or tested keys with one read', {}, async (t, c) => {
  const [redis, keys] = [await open(c, false), keysOf(500)];
  const run = measuring(t, redis);
  await fill(redis, keys, 1000);
  const expected = { reply: 500_000, reads: 1 };
  for (const name of ["'get'", "'g' .. 'et'"])
    t.like(await run(sumOver('KEYS', `#redis.call(${name}, key)`), keys), expected);
  const tested = "(redis.call('exists', key) == 1 and #redis.call('get', key) or 0)";
  t.like(await run(sumOver('ARGV', tested), [], keys), expected);
  t.like(await run("return #redis['ca' .. 'll']('get', KEYS[1])", keys), { reply: 1000 }, 'the estimate is wrong');
});

scenario('a listing shows the writes of its script and block, and only its own database', {}, async (t, c) => {
  const redis = await open(c);
  await redis.pipeline(['SELECT', 2], ['SET', 'other', 1], ['SELECT', 1], ['MSET', 'a', 1, 'b', 1]);
  const script = `local function list() local all = redis.call('keys', '*') table.sort(all) return table.concat(all) end
    local before = list() redis.call('del', 'a') redis.call('set', 'b', 2) redis.call('sadd', 'd', 1)
    return {before, list(), redis.call('scan', 0, 'type', 'set')}`;
  const replies = await redis.pipeline(['MULTI'], ['SET', 'c', 1], ['EVAL', script, 0], ['EXEC']);
  t.deepEqual(replies.at(-1), ['+OK', ['abc', 'bcd', ['0', ['d']]]]);
});

scenario('a cursor continues in a later script, and a cursor from outside is rejected', {}, async (t, c) => {
  const [redis, keys] = [await open(c), keysOf(600)];
  await fill(redis, keys, 1);
  const step = (cursor: string) => redis.call('EVAL', "return redis.call('scan', ARGV[1])", 0, cursor);
  const pages: [string, string[]][] = [];
  while (pages.at(-1)?.[0] !== '0') pages.push((await step(pages.at(-1)?.[0] ?? '0')) as [string, string[]]);
  t.is(pages.length, 3);
  t.deepEqual(pages.flatMap(([, names]) => names).sort(), keys.toSorted());
  t.regex(`${await step(((await redis.call('SCAN', 0)) as [string])[0])}`, /invalid cursor/);
});

scenario('a listing beyond its limits fails the script without effect, even in pcall', {}, async (t, c) => {
  const redis = await open(c);
  await fill(
    redis,
    keysOf(50).map((key) => key.padEnd(20_000)),
    1,
  );
  const script = "redis.call('incr', 'runs') for n = 1, ARGV[2] + 0 do redis.pcall('keys', ARGV[1]:rep(n)) end";
  t.regex(`${await redis.call('EVAL', script, 0, '*', 5)}`, /names of 4194304 bytes/);
  t.regex(`${await redis.call('EVAL', script, 0, 'x', 65)}`, /at most 64 patterns/);
  t.deepEqual(await redis.pipeline(['EVAL', script, 0, 'x', 64], ['GET', 'runs']), [null, '1']);
});

scenario('a script that runs in slices repeats no command, and a limit undoes all slices', {}, async (t, c) => {
  const redis = await open(c);
  const suspend = mock.method(Run.prototype, 'suspend').mock;
  t.teardown(() => suspend.restore());
  const loop = "local sum = 0 for n = 1, 5000 do sum = sum + redis.call('incr', 'k' .. n) redis.call('incr', 'n') end";
  const [increment, script] = [
    ['INCR', 'n'],
    ['EVAL', `${loop} return sum`, 0],
  ];
  t.deepEqual((await redis.pipeline(['MULTI'], increment, script, increment, ['EXEC'])).at(-1), [1, 5000, 5002]);
  t.true(suspend.callCount() > 0);
  t.is(await redis.call('EVAL', `${loop} table.sort({}) return sum`, 0), 10_000, 'it restarts under a watchdog');
  t.regex(`${await redis.call('EVAL', `${loop} local function f() f() end f()`, 0)}`, /had no effect/);
  t.deepEqual(await redis.call('MGET', 'n', 'k1', 'k5000'), ['10002', '2', '2']);
});

scenario('a script writes 4 MiB, and one that writes 8 MiB has no effect', ROUND_TRIP_10_MS, async (t, c) => {
  const [redis, keys] = [await open(c, false), keysOf(256)];
  const script = "for _, key in ipairs(KEYS) do redis.call('set', key, ARGV[1]) end return #KEYS";
  const write = (bytes: number) => redis.call('EVAL', script, keys.length, ...keys, 'x'.repeat(bytes));
  t.is(await write(16_384), 256);
  t.regex(`${await write(32_768)}`, /^-.* bytes/);
  t.is(await redis.call('STRLEN', keys[0] as string), 16_384);
});

scenario(
  'a listing shows the earlier writes of its pipeline, but not the later ones',
  ROUND_TRIP_10_MS,
  async (t, c) => {
    const redis = await open(c, false);
    const count = ['EVAL', "return #redis.call('keys', '*')", 0];
    const replies = await redis.pipeline(count, ['SET', 'a', 1], count, ['SET', 'b', 1], count, ['DEL', 'a'], count);
    t.deepEqual(replies, [0, '+OK', 1, '+OK', 2, 1, 1]);
  },
);

scenario('after a conflict, a listing shows the keys that the other writer has left', {}, async (t, c) => {
  const [gateway, keys] = [new SimGateway(c), keysOf(3)];
  const [redis, other] = [await gateway.connect(), await new SimGateway(c, c.primary).connect()];
  for (const client of [redis, other]) await client.call('SELECT', 1);
  await fill(redis, keys, 1);
  const replaced = gateway.duringCommit(() => other.pipeline(['SET', 'new', 1], ['DEL', ...keys]));
  const reply = await redis.call('EVAL', "local key = redis.call('keys', '*')[1] redis.call('del', key) return key", 0);
  t.deepEqual([await replaced, reply], [['+OK', 3], 'new']);
});

scenario(
  'starved replays do not count against the time limit, but an endless loop after them does',
  {},
  async (t, c) => {
    const [gateway, keys] = [new SimGateway(c), keysOf(5000)];
    gateway.gateway.scripts.engine = starvedEngine;
    const redis = await gateway.connect();
    const { replay } = Attempt.prototype;
    let isSlow = (isReplayed: boolean): boolean => isReplayed && time.cpuMs < 300;
    t.teardown(() => mock.reset());
    mock.method(process, 'threadCpuUsage', () => ({ user: time.cpuMs * 1000, system: 0 }));
    t.teardown(() => Object.assign(Attempt.prototype, { replay }));
    Attempt.prototype.replay = function (this: Attempt) {
      const reply = replay.call(this);
      if (isSlow(reply !== undefined)) Object.assign(time, { nowMs: time.nowMs + 2, cpuMs: time.cpuMs + 0.5 });
      return reply;
    };
    const loop = "for _, key in ipairs(KEYS) do redis.call('incr', key) end";
    t.is(await redis.call('EVAL', `${loop} return 1`, keys.length, ...keys), 1);
    t.is(time.cpuMs, 300);
    let commands = 0;
    isSlow = (isReplayed) => !isReplayed && ++commands > keys.length;
    const endless = `${loop} while true do redis.call('get', KEYS[1]) end`;
    t.regex(`${await redis.call('EVAL', endless, keys.length, ...keys)}`, /time limit/);
    t.is(await redis.call('GET', keys[0] as string), '1');
  },
);
