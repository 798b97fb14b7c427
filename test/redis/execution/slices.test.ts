/** X24: scripts whose single commands take longer than a slice, as on a slow machine. */
import { mock } from 'node:test';
import type { ExecutionContext } from 'ava';
import { Run } from '../../../src/redis/execution/run.ts';
import { Slices } from '../../../src/redis/execution/slices.ts';
import { Attempt } from '../../../src/redis/lua/attempt.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { loadEngine } from '../lua/support/scripts.ts';
import { SimGateway } from '../support/simulated.ts';

const KEYS = Array.from({ length: 1500 }, (_, at) => `key:${at}`);
const PAIRS = KEYS.flatMap((key) => [key, key.toUpperCase()]);

/** The time that the scripts have used. */
let usedMs = 0;
const engine = await loadEngine(() => usedMs);

/** Connects to a gateway whose scripts need the given times for each used key, each argument and each listing. */
async function openSlow(t: ExecutionContext, c: StoredCluster, { keyMs = 0, argumentMs = 0, listingMs = 0 }) {
  const gateway = new SimGateway(c);
  gateway.gateway.scripts.engine = engine;
  const redis = await gateway.connect();
  await redis.call('SELECT', 1);
  const { clock } = nodeOf(c.backups[0]).context.ports;
  const monotonicMs = clock.monotonicMs.bind(clock);
  const [{ use, execute }, { countExport }, { afterCommand }] = [Run.prototype, Attempt.prototype, Slices.prototype];
  t.teardown(() => {
    mock.reset();
    Object.assign(Run.prototype, { use, execute });
    Object.assign(Attempt.prototype, { countExport });
    Object.assign(Slices.prototype, { afterCommand });
  });
  mock.method(process, 'threadCpuUsage', () => ({ user: usedMs * 1000, system: 0 }));
  Run.prototype.use = function (...args) {
    usedMs += keyMs;
    use.apply(this, args);
  };
  Attempt.prototype.countExport = function (bytes) {
    usedMs += argumentMs;
    countExport.call(this, bytes);
  };
  Slices.prototype.afterCommand = function (reply) {
    if (Array.isArray(reply) && reply.length > 0) usedMs += listingMs;
    return afterCommand.call(this, reply);
  };
  const sliceTimes: number[] = [];
  // The node's simulated clock stands still during a slice, so the script's time is added to it meanwhile.
  Run.prototype.execute = function (units) {
    const startMs = usedMs;
    clock.monotonicMs = () => monotonicMs() + usedMs - startMs;
    try {
      execute.call(this, units);
    } finally {
      clock.monotonicMs = monotonicMs;
      sliceTimes.push(usedMs - startMs);
    }
  };
  return { redis, sliceTimes };
}

scenario('a slow command with many keys continues in further slices, and uses each key once', {}, async (t, c) => {
  const { redis, sliceTimes } = await openSlow(t, c, { keyMs: 0.1 });
  const call = (name: string, args: string[]) =>
    redis.call('EVAL', 'return redis.call(unpack(ARGV))', 0, name, ...args);
  t.is(await call('mset', PAIRS), '+OK');
  t.deepEqual(await call('mget', KEYS), await redis.call('MGET', ...KEYS));
  t.is(await call('exists', KEYS), KEYS.length);
  t.is(await call('del', [...KEYS, 'key:0', 'absent']), KEYS.length);
  t.is(await redis.call('DBSIZE'), 0);
  t.true(Math.max(...sliceTimes) < 100, `${sliceTimes}`);
});

scenario('a restart or a limit undoes all slices of a command', {}, async (t, c) => {
  const { redis } = await openSlow(t, c, { keyMs: 0.2 });
  const keys = KEYS.slice(0, 600);
  await redis.call('MSET', ...PAIRS);
  const deleteAnd = (rest: string) =>
    redis.call('EVAL', `local count = redis.call('del', unpack(KEYS)) ${rest} return count`, keys.length, ...keys);
  t.regex(`${await deleteAnd("while true do redis.call('del', unpack(KEYS)) end")}`, /time limit/);
  t.is(await redis.call('DBSIZE'), KEYS.length);
  t.is(await deleteAnd('table.sort({})'), keys.length, 'it restarts under a watchdog');
  t.is(await redis.call('DBSIZE'), KEYS.length - keys.length);
});

scenario('a command with an invalid last key deletes none of the others', {}, async (t, c) => {
  const { redis } = await openSlow(t, c, { keyMs: 0.1 });
  await redis.call('MSET', ...PAIRS);
  t.regex(
    `${await redis.call('EVAL', "return redis.pcall('del', unpack(ARGV))", 0, ...KEYS, 'k'.repeat(70_000))}`,
    /^-/,
  );
  t.is(await redis.call('DBSIZE'), KEYS.length);
});

scenario('a slice that reaches the time limit after using new keys is continued', {}, async (t, c) => {
  const { redis } = await openSlow(t, c, { keyMs: 0.1, argumentMs: 0.025 });
  const script = "return redis.call('msetnx', unpack(ARGV)) + redis.call('exists', unpack(KEYS))";
  t.is(await redis.call('EVAL', script, KEYS.length, ...KEYS, ...PAIRS), 1 + KEYS.length);
});

scenario('a slow listing renews the time limit, but not in an endless loop', {}, async (t, c) => {
  const { redis } = await openSlow(t, c, { listingMs: 60, argumentMs: 0.05 });
  await redis.call('MSET', ...PAIRS);
  t.regex(`${await redis.call('EVAL', "while true do redis.call('keys', '*') end", 0)}`, /time limit/);
  // Like a long listing, `sort` restarts the script under a watchdog, so the keys are listed twice.
  const script = "local keys = redis.call('keys', '*') table.sort(keys) return redis.call('del', unpack(keys))";
  t.is(await redis.call('EVAL', script, 0), KEYS.length);
});

scenario('the scripts of a MULTI block cannot renew its time limit by listing the same keys', {}, async (t, c) => {
  const { redis } = await openSlow(t, c, { listingMs: 30 });
  await redis.call('MSET', ...PAIRS);
  const script = "redis.call('keys', '*') return redis.call('incr', KEYS[1])";
  await redis.call('MULTI');
  for (let count = 0; count < 20; count += 1) await redis.call('EVAL', script, 1, 'runs');
  t.regex(`${await redis.call('EXEC')}`, /^-TOOLARGE a MULTI block may run for at most 250 ms/);
});
