/** Y11: scripts that use keys outside their KEYS, on a simulated cluster. */
import { mock } from 'node:test';
import { LargeValues } from '../../../src/redis/execution/large-values.ts';
import { outOfTime, STARVED } from '../../../src/redis/lua/limits.ts';
import { runLoops } from '../../../tools/load.ts';
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { engine } from '../lua/support/scripts.ts';
import { SimGateway } from '../support/simulated.ts';

const INCREMENT = "return redis.call('incr', ARGV[1])";

scenario('a discarded run has no effect if an undeclared key changes before the next run', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const [redis, subscriber] = [await gateway.connect(), await new SimGateway(c, c.primary).connect()];
  await subscriber.call('SUBSCRIBE', 'events');
  await redis.call('MSET', 'pointer', 'old-target', 'old-target', 10, 'new-target', 20);
  const script = `local name = redis.call('get', 'pointer')
    redis.call('incr', KEYS[1]) redis.call('publish', 'events', tostring(name))
    return redis.call('incr', name)`;
  gateway.beforeSending('old-target', () => {
    void c.client.put('pointer', 'new-target').finally(gateway.cutOff());
    return 0;
  });
  t.is(await redis.call('EVAL', script, 1, 'runs'), 21);
  t.deepEqual(await redis.call('MGET', 'runs', 'old-target'), ['1', '10']);
  await redis.call('PUBLISH', 'events', 'last');
  for (const text of ['new-target', 'last']) t.deepEqual(await subscriber.next(), ['message', 'events', text]);

  const changed = gateway.duringCommit(() => c.client.put('pointer', 'old-target'));
  t.is(await redis.call('EVAL', script, 1, 'runs'), 11);
  await changed;
});

scenario('scripts see undeclared keys in blocks, in batches and after successful predictions', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await redis.call('MSET', 'a', 10, 'b', 20, 'large', 'x'.repeat(100_000));
  const increment = (key: string) => ['EVAL', INCREMENT, 0, key];
  const block = await redis.pipeline(['MULTI'], ['EXISTS', 'a'], increment('a'), increment('b'), ['EXEC']);
  t.deepEqual(block.at(-1), [1, 11, 21]);
  const length = ['EVAL', "return #redis.call('get', 'large')", 0];
  t.deepEqual(await redis.pipeline(increment('a'), ['DEL', 'a'], increment('a'), length), [12, 1, 1, 100_000]);
  const copy = "redis.call('set', KEYS[1], ARGV[1] and redis.call('incr', ARGV[1]) or 0)";
  for (let count = 0; count < 5; count += 1) await redis.call('EVAL', copy, 1, 'copy');
  await redis.call('EVAL', copy, 1, 'copy', 'b');
  t.deepEqual(await redis.call('MGET', 'copy', 'b'), ['22', '22']);
});

scenario('one run finds all undeclared keys of a script that needs their values', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await redis.call('MSET', ...Array.from({ length: 100 }, (_, at) => [`u${at}`, at + 1]).flat());
  for (const [step, result] of [
    ["s + redis.call('get', 'u' .. i)", 5050],
    ["cjson.decode(redis.call('get', 'u' .. s))", 100],
  ])
    t.is(await redis.call('EVAL', `local s = 0 for i = 0, 99 do s = ${step} end return s`, 0), result as number);
});

scenario('a starved script takes effect once, or fails without effect at its deadline', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const { clock } = nodeOf(c.backups[0]).context.ports;
  const [run, monotonicMs] = [engine.run.bind(engine), clock.monotonicMs.bind(clock)];
  let [starvedRuns, lostMs] = [0, 0];
  t.teardown(() => mock.reset());
  mock.method(clock, 'monotonicMs', () => monotonicMs() + lostMs);
  mock.method(engine, 'compile').mock.mockImplementationOnce(() => {
    throw STARVED;
  });
  mock.method(engine, 'run', (script: Parameters<typeof run>[0]) => {
    const reply = run(script);
    if (starvedRuns-- <= 0) return reply;
    lostMs += 125;
    throw STARVED;
  });
  const sha = `${await redis.call('SCRIPT', 'LOAD', INCREMENT)}`;
  starvedRuns = 3;
  t.is(await redis.call('EVALSHA', sha, 1, 'n', 'n'), 1);
  starvedRuns = Number.POSITIVE_INFINITY;
  t.regex(`${await redis.call('EVALSHA', sha, 1, 'n', 'n')}`, /^-CLUSTERDOWN .*too little CPU time/);
  t.is(await c.client.get('n'), '1');
});

scenario(
  'without a replica, a script follows a chain of 15 undeclared keys, and fails alone and without effect at 16',
  {},
  async (t, c) => {
    const redis = await new SimGateway(c).connect();
    nodeOf(c.backups[0]).dataPlane.staleReads.readable = () => null;
    await redis.call('MSET', ...Array.from({ length: 16 }, (_, at) => [at, at + 1]).flat());
    const script = `redis.call('incr', KEYS[1]) local key = '0'
    for i = 1, ARGV[1] + 0 do key = redis.call('get', key) end return key`;
    const [long, ...rest] = await redis.pipeline(
      ['EVAL', script, 1, 'n', 16],
      ['EVAL', script, 1, 'n', 15],
      ['GET', 'n'],
    );
    t.regex(`${long}`, /^-TOOLARGE .*after 16 runs.*pass more keys in KEYS/);
    t.deepEqual(rest, ['15', '1']);
  },
);

scenario('the runs of a call share TIME and the seed, which differs between calls', ROUND_TRIP_10_MS, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const script = "local n = math.random(1e9) redis.call('incr', n .. redis.call('time')[2]) return n";
  const numbers = await redis.pipeline(['EVAL', script, 0], ['EVAL', script, 0]);
  t.true(numbers.every(Number.isInteger), `${numbers}`);
  t.not(numbers[0], numbers[1]);
  t.is(await redis.call('DBSIZE'), 2);
});

scenario('a script succeeds although it loops or times out while a key looks absent', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  nodeOf(c.backups[0]).dataPlane.staleReads.readable = () => null;
  await redis.call('MSET', 'k3', 'next', 'next', 'last');
  t.is(await redis.call('EVAL', "local i = 0 repeat i = i + 1 until redis.call('get', 'k' .. i) return i", 0), 3);
  t.teardown(() => mock.reset());
  const spy = mock.method(engine, 'run');
  spy.mock.mockImplementationOnce(({ call }) => {
    call(['get', 'k3']);
    throw outOfTime();
  });
  t.is(await redis.call('EVAL', "return redis.call('get', redis.call('get', 'k3'))", 0), 'last');
  const limits = spy.mock.calls.map(({ arguments: [run] }) => run.limit);
  t.deepEqual(
    limits.map((limit) => limits.indexOf(limit)),
    [0, 1, 1],
  );
});

scenario('an undeclared key in another slot fails the script without effect', { partitions: 4 }, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const script = "redis.call('incr', KEYS[1]) return redis.pcall('incr', ARGV[1])";
  t.regex(`${await redis.call('EVAL', script, 1, '{a}n', 'b')}`, /^-CROSSSLOT .*undeclared key 'b'.*database 1/);
  t.regex(`${await redis.call('EVAL', INCREMENT, 0, 'b')}`, /^-CROSSSLOT /);
  t.deepEqual(await redis.pipeline(['EVAL', script, 1, '{a}n', '{a}m'], ['GET', '{a}n']), [1, '1']);
  t.deepEqual(await redis.pipeline(['SELECT', 1], ['EVAL', INCREMENT, 0, 'b'], ['GET', 'b']), ['+OK', 1, '1']);
});

scenario('connections at all nodes increment one undeclared key exactly', ROUND_TRIP_10_MS, async (t, c) => {
  const gateways = c.seats.map((seat) => new SimGateway(c, seat));
  const clients = await Promise.all([...gateways, ...gateways, ...gateways].map((one) => one.connect()));
  const sums: number[] = [];
  await runLoops({ loops: clients.length, until: () => sums.length >= 40 }, async (_, loop) => {
    sums.push(Number(await clients[loop]?.call('EVAL', INCREMENT, 0, 'n')));
  });
  t.deepEqual(
    sums.toSorted((a, b) => a - b),
    sums.map((_, at) => at + 1),
  );
});

scenario('the error for an unknown command in a script names it and its missing feature', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const errorOf = async (name: string) => `${await redis.call('EVAL', 'return redis.pcall(ARGV[1], 1)', 0, name)}`;
  t.is(await errorOf('nothing'), "-ERR Unknown Redis command called from script: 'nothing'");
  t.regex(await errorOf('pfadd'), /from script: 'pfadd': keyval has no bitmaps or HyperLogLogs/);
});

scenario('EXEC fails if scripts have created and deleted a watched key that they did not declare', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const execAfter = async (...commands: string[]) => {
    const scripts = commands.map((command) => ['EVAL', `return redis.call('${command}', 'k')`, 0]);
    return (await redis.pipeline(['WATCH', 'k'], ...scripts, ['MULTI'], ['SET', 'k', 1], ['EXEC'])).at(-1);
  };
  t.is(await execAfter('incr', 'del'), null);
  t.deepEqual(await execAfter('get'), ['+OK'], 'the key is absent');
  t.deepEqual(await execAfter('get'), ['+OK'], 'the key exists, but is unread in the first run');
});

scenario('a replica that never catches up can fail a script, but cannot change its result', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await redis.call('MSET', ...Array.from({ length: 40 }, (_, at) => [at, at + 1]).flat());
  // Every guess from the replica is outdated, however long the gateway waits.
  const find = mock.method(LargeValues.prototype, 'find', () => Buffer.from('outdated'));
  t.teardown(() => mock.reset());
  const script = `local key = '0' for i = 1, ARGV[1] + 0 do key = redis.call('get', key) end
    redis.call('rpush', KEYS[1], key) return key`;
  t.is(await redis.call('EVAL', script, 1, 'results', 15), '15');
  t.regex(`${await redis.call('EVAL', script, 1, 'results', 40)}`, /^-TOOLARGE .*after 16 runs, so it had no effect/);
  t.true(find.mock.callCount() >= 30);
  find.mock.restore();
  t.is(await redis.call('EVAL', script, 1, 'results', 40), '40');
  t.deepEqual(await redis.call('LRANGE', 'results', 0, -1), ['15', '40']);
});
