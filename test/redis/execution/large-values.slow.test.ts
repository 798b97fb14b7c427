/** Y6 to Y9: large collections under races, faults and load, on a simulated cluster. */
import { mock } from 'node:test';
import type { ExecutionContext } from 'ava';
import type { Channel } from '../../../src/base/ports.ts';
import { Attempt } from '../../../src/client/transactions/attempt.ts';
import { Connection } from '../../../src/redis/connection.ts';
import { Run } from '../../../src/redis/execution/run.ts';
import type { RespClient } from '../../../tools/resp-client.ts';
import { ROUND_TRIP_10_MS, setAside } from '../../node/support/conditions.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { inTurn, pipelined } from '../support/clients.ts';
import { codesOf, SimGateway } from '../support/simulated.ts';

const INCREMENT = ['HINCRBY', 'hash', 'n', 1];
const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at));
const createHash = (redis: RespClient, bytes = 100_000, key = 'hash') =>
  redis.call('HSET', key, 'padding', 'x'.repeat(bytes), 'n', 0);

/** Returns a function that counts the calls of a method from now on. */
function countCalls(t: ExecutionContext, name: 'commit' | 'readOmittedValues'): () => number {
  const spy = mock.method(Attempt.prototype, name).mock;
  t.teardown(() => spy.restore());
  return () => spy.callCount();
}

scenario('an edit runs again if its key expires, is deleted or is replaced before its patch', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const [redis, other] = [await gateway.connect(), await new SimGateway(c, c.primary).connect()];
  for (const bytes of [10, 100_000]) {
    const races: [() => Promise<unknown>, unknown[]][] = [
      [() => c.client.expire('hash', 10).then(() => c.sleep(50)), [1, 1]],
      [() => c.client.delete('hash'), [1, 1]],
      [() => other.call('HSET', 'hash', 'n', 7), [8, 2]],
      [() => c.client.put('hash', 'x'.repeat(bytes)), ['-WRONGTYPE', '-WRONGTYPE']],
    ];
    for (const [race, expected] of races) {
      await redis.call('DEL', 'hash');
      await createHash(redis, bytes);
      const raced = gateway.duringCommit(race);
      t.deepEqual(codesOf(await inTurn(redis, 'HINCRBY hash n 1', 'HLEN hash')), expected);
      await raced;
    }
  }
});

scenario('pipelined and concurrent edits share commits, and fetch no value', ROUND_TRIP_10_MS, async (t, c) => {
  const gateway = new SimGateway(c);
  const clients = await Promise.all(times(10, () => gateway.connect()));
  await createHash(clients[0] as RespClient);
  const [commits, fetches] = [countCalls(t, 'commit'), countCalls(t, 'readOmittedValues')];
  const sums = await Promise.all(clients.map((redis) => redis.pipeline(...times(50, () => INCREMENT))));
  t.deepEqual(
    sums
      .flat()
      .map(Number)
      .sort((a, b) => a - b),
    times(500, (at) => at + 1),
  );
  t.true(commits() <= 4, `${commits()} commits`);
  t.is(fetches(), 0);
});

scenario('a sick node never replies from its outdated replica or last commit', {}, async (t, c) => {
  const [sick] = c.backups;
  const [reader, writer] = [await new SimGateway(c, sick).connect(), await new SimGateway(c, c.primary).connect()];
  await createHash(reader);
  await setAside(c, sick);
  const fetches = countCalls(t, 'readOmittedValues');
  for (let sum = 1; sum < 10; sum += 2) {
    t.is(await writer.call(...INCREMENT), sum);
    t.deepEqual(await inTurn(reader, 'HGET hash n', 'HINCRBY hash n 1'), [`${sum}`, sum + 1]);
  }
  t.is(fetches(), 5);
});

scenario(
  'three nodes edit and read one hash exactly, although one has no replica',
  { ...ROUND_TRIP_10_MS, replicas: 2 },
  async (t, c) => {
    const clients = await Promise.all(c.seats.map((seat) => new SimGateway(c, seat).connect()));
    await createHash(clients[0] as RespClient);
    const sums: number[] = [];
    const edit = async (redis: RespClient): Promise<number> => {
      let count = 0;
      for (; sums.length < 45; count += 1) {
        sums.push(Number(await redis.call(...INCREMENT)));
        const acknowledged = Math.max(...sums);
        t.true(Number(await redis.call('HGET', 'hash', 'n')) >= acknowledged);
      }
      return count;
    };
    const shares = await Promise.all(clients.map(edit));
    t.deepEqual(
      sums.sort((a, b) => a - b),
      times(sums.length, (at) => at + 1),
    );
    t.true(Math.min(...shares) >= 5, `${shares}`);
  },
);

async function fillMemory(redis: RespClient): Promise<void> {
  for (const bytes of [60_000, 2000, 50])
    for (let index = 0; (await redis.call('SET', `${bytes}:${index}`, 'x'.repeat(bytes))) === '+OK';) index += 1;
}

scenario(
  'a full node releases locks that leave short-lived keys, up to a limit',
  { memoryBytesMax: 2 ** 21 },
  async (t, c) => {
    const redis = await new SimGateway(c).connect();
    await inTurn(redis, 'HSET lock me 2', 'HSET deep me 9999', 'SET plain me');
    await fillMemory(redis);
    const script = `local left = redis.call('hincrby', KEYS[1], 'me', -1)
    if left > 0 then redis.call('pexpire', KEYS[1], 30000)
    else redis.call('del', KEYS[1]) redis.call('publish', 'released', 0) end
    redis.call('set', KEYS[2], ARGV[2], 'px', ARGV[1]) return left`;
    let calls = 0;
    const release = (lock: string, ttlMs = 15_000, value = '1') =>
      redis.call('EVAL', script, 2, lock, `${++calls}`.padEnd(100, '.'), ttlMs, value);
    const rejected = [
      await release('lock', 61_000),
      await release('lock', 1000, 'x'.repeat(100)),
      await release('none'),
    ];
    t.deepEqual(codesOf(rejected), ['-OOM', '-OOM', '-OOM']);
    t.deepEqual([await release('lock'), await release('lock')], [1, 0]);
    const block = await pipelined(redis, 'MULTI', 'LPUSH signal 1', 'PEXPIRE signal 1000', 'DEL plain', 'EXEC');
    t.deepEqual(block.at(-1), [1, 1, 1]);
    let reply = await release('deep');
    while (typeof reply === 'number' && calls < 200) reply = await release('deep');
    t.regex(`${reply}`, /^-OOM/);
    t.true(calls > 20, `${calls} calls`);
  },
);

scenario('HDEL, ZREM and LPOP succeed when memory is full', { memoryBytesMax: 2 ** 21 }, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  for (const bytes of [10, 100_000]) {
    const padding = 'x'.repeat(bytes);
    await inTurn(
      redis,
      `HSET h${bytes} a 1 b ${padding}`,
      `ZADD z${bytes} 1 a 2 ${padding}`,
      `RPUSH l${bytes} a ${padding}`,
    );
  }
  await fillMemory(redis);
  for (const bytes of [10, 100_000]) {
    const growth = `HSET h${bytes} c ${'x'.repeat(60_000)}`;
    const replies = await pipelined(redis, growth, `HDEL h${bytes} a`, `ZREM z${bytes} a`, `LPOP l${bytes}`);
    t.deepEqual(codesOf(replies), ['-OOM', 1, 1, 'a']);
  }
});

scenario('a full hash rejects growth and oversized blocks, but can be read and shrunk', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await createHash(redis, 1_048_000);
  const block = await pipelined(redis, 'MULTI', 'HDEL hash n', ...times(100, () => 'HGETALL hash'), 'EXEC');
  t.regex(`${block.at(-1)}`, /^-TOOLARGE a MULTI block may return at most/);
  const [growth, ...rest] = await pipelined(redis, `HSET hash more ${'x'.repeat(1000)}`, 'HKEYS hash', 'HDEL hash n');
  t.regex(`${growth}`, /^-TOOLARGE .*'hash'.*at most 1048576/);
  t.deepEqual(rest, [['padding', 'n'], 1]);
});

for (const keyCount of [1, 40]) {
  scenario(
    `a client that does not read its HGETALLs of ${keyCount} hashes holds little memory, and delays no other`,
    { partitions: 2 },
    async (t, c) => {
      const gateway = new SimGateway(c);
      const other = await gateway.connect();
      for (let at = 0; at < keyCount; at += 1) await createHash(other, 200_000, `hash${at}`);
      const replies = mock.method(Connection.prototype, 'completeReply').mock;
      t.teardown(() => replies.restore());
      let channel: Channel | undefined;
      const stalled = await gateway.connect((opened) => {
        channel = opened;
      });
      channel?.pause();
      stalled.send(...times(300, (at) => ['HGETALL', `hash${at % keyCount}`]));
      await c.sleep(1000);
      t.true(replies.callCount() <= 120, `${replies.callCount()} replies`);
      t.is(await other.call('HINCRBY', 'hash0', 'n', 1), 1);
      channel?.resume();
      for (let at = 0; at < 300; at += 1) t.is(((await stalled.next()) as string[])[1]?.length, 200_000);
    },
  );
}

scenario('a block fails after 250 ms of CPU time, but not because its node was paused', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const { clock } = nodeOf(c.backups[0]).context.ports;
  const { execute } = Run.prototype;
  let [cpuMs, cpuMsPerCall] = [0, 0];
  t.teardown(() => mock.reset());
  mock.method(process, 'threadCpuUsage', () => ({ user: cpuMs * 1000, system: 0 }));
  mock.method(Run.prototype, 'execute', function (this: Run, units: Parameters<Run['execute']>[0]) {
    let nowMs = clock.monotonicMs();
    const slowClock = mock.method(clock, 'monotonicMs', () => {
      cpuMs += cpuMsPerCall;
      nowMs += 100;
      return nowMs;
    });
    try {
      execute.call(this, units);
    } finally {
      slowClock.mock.restore();
    }
  });
  const runBlock = async () => (await pipelined(redis, 'MULTI', ...times(40, () => 'INCR n'), 'EXEC')).at(-1);
  t.deepEqual(
    await runBlock(),
    times(40, (at) => at + 1),
  );
  cpuMsPerCall = 100;
  t.regex(`${await runBlock()}`, /^-TOOLARGE a MULTI block may run for at most 250 ms/);
  t.is(await c.client.get('n'), '40');
});

scenario('scripts that contend for a large undeclared hash and for memory all succeed', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const clients = await Promise.all(times(24, () => gateway.connect()));
  await createHash(clients[0] as RespClient, 900_000);
  const script = "redis.call('hset', 'hash', ARGV[1], 1) return redis.call('hincrby', 'hash', 'n', 1)";
  const sums = await Promise.all(clients.map((redis, at) => redis.call('EVAL', script, 0, at)));
  t.deepEqual(
    sums.map(Number).sort((a, b) => a - b),
    times(clients.length, (at) => at + 1),
  );
});
