/** Redis commands, blocks and scripts near the limits of a transaction, on a simulated cluster. */
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { SimGateway } from '../support/simulated.ts';

const MIB = 1024 * 1024;
const keysOf = (count: number): string[] => Array.from({ length: count }, (_, at) => `k${at}`);

scenario('MSET accepts 10,240 keys and fails without effect beyond, while DEL runs in parts', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const setAll = (count: number) => redis.call('MSET', ...keysOf(count).flatMap((key) => [key, count]));
  t.is(await setAll(10240), '+OK');
  t.regex(`${await setAll(10241)}`, /^-TOOLARGE .*10241 keys.* 10240 /);
  t.deepEqual(await redis.call('MGET', 'k0', 'k10239', 'k10240'), ['10240', '10240', null]);
  t.is(await redis.call('DEL', ...keysOf(12000)), 10240);
});

scenario('a commit above the native limits delays the next such commit, but no smaller one', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const ended: string[] = [];
  const write = async (name: string, count: number): Promise<void> => {
    const redis = await gateway.connect();
    t.is(await redis.call('MSET', ...keysOf(count).flatMap((key) => [name + key, 'x'.repeat(MIB / 2)])), '+OK');
    ended.push(name);
  };
  await write('first', 12);
  const second = write('second', 4);
  for (const name of ['a', 'b']) await write(name, 3);
  await second;
  t.deepEqual(ended, ['first', 'a', 'b', 'second']);
});

scenario('RENAME and scripts handle a value of 1 MiB, and APPEND names that limit', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const replies = await redis.pipeline(
    ['SET', 'a', 'x'.repeat(MIB), 'EX', 600],
    ['RENAME', 'a', 'b'],
    ['EVAL', "redis.call('incr', KEYS[2]) return #redis.pcall('get', KEYS[1])", 2, 'b', 'runs'],
    ['MGET', 'a', 'runs'],
  );
  t.deepEqual(replies, ['+OK', '+OK', MIB, [null, '1']]);
  t.true(Number(await redis.call('TTL', 'b')) > 500);
  t.regex(`${await redis.call('APPEND', 'b', 'x')}`, /^-TOOLARGE .*at most 1048576/);
});

scenario(
  'keys that hold more than 8 MiB fail a script that reads them, but neither MGET nor a block that ignores their values',
  {},
  async (t, c) => {
    const redis = await new SimGateway(c).connect();
    const [keys, value] = [keysOf(150), 'x'.repeat(60_000)];
    for (const key of keys) await c.client.put(key, value);
    t.regex(
      `${await redis.call('EVAL', "redis.call('mget', unpack(KEYS))", keys.length, ...keys)}`,
      /^-TOOLARGE .*at most 8388608 bytes/,
    );
    t.is(((await redis.call('MGET', ...keys)) as string[]).filter((one) => one === value).length, 150);
    const block = [
      ['EXISTS', ...keys],
      ['STRLEN', 'k0'],
      ['GET', 'k1'],
      ['SET', 'k2', 1, 'XX'],
      ['DEL', ...keys],
    ];
    const replies = await redis.pipeline(['WATCH', ...keys], ['MULTI'], ...block, ['EXEC']);
    t.deepEqual(replies.at(-1), [150, value.length, value, '+OK', 150]);
  },
);

scenario('an MGET of many keys and a large value shows one state during transfers', ROUND_TRIP_10_MS, async (t, c) => {
  const [reader, writer] = [await new SimGateway(c).connect(), await new SimGateway(c, c.primary).connect()];
  await writer.call('MSET', 'from', 0, 'to', 0, 'report', 'x'.repeat(70_000));
  const states: string[][] = [];
  const transfer = async (): Promise<void> => {
    while (states.length < 5) await writer.pipeline(['MULTI'], ['DECR', 'from'], ['INCR', 'to'], ['EXEC']);
  };
  const transfers = transfer();
  while (states.length < 5)
    states.push((await reader.call('MGET', 'from', 'report', ...keysOf(300), 'to')) as string[]);
  await transfers;
  for (const state of states) t.deepEqual([Number(state[0]) + Number(state.at(-1)), state[1]?.length], [0, 70_000]);
  t.not(states[0]?.[0], states[4]?.[0]);
});

scenario(
  'the status counts commands that span tags or are too large, and the log names both',
  { partitions: 4 },
  async (t, c) => {
    const redis = await new SimGateway(c).connect();
    await redis.pipeline(['MSET', 'a', 1, 'b', 2], ['GET'], ['PUBLISH', 'a', 'x'.repeat(MIB + 1)]);
    const { nodes } = await c.client.status();
    t.deepEqual(
      nodes.flatMap((node) => (node.state === 'up' && node.redisRejections) || []),
      [2],
    );
    t.is(c.logged('Redis command rejected').length, 2);
  },
);

scenario('the log says that the keys of a COPY span databases', { partitions: 4 }, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await redis.call('COPY', 'h', 'h2', 'DB', 3);
  t.like(c.logged('Redis command rejected'), [{ reason: 'its keys span databases' }]);
});

scenario('size errors identify the command and its database, even in a pipeline', { partitions: 4 }, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await redis.pipeline(['SELECT', 1], ['PUBLISH', 'a', 'x'.repeat(MIB + 1)], ['SELECT', 2]);
  t.regex(JSON.stringify(c.logged('Redis command rejected')), /"command":"publish","database":1/);
  t.regex(`${await redis.call('GET', 'k'.repeat(65_535))}`, /got 65547, including 12 for the prefix 'redis/);
});

const SLOW_LINKS = {
  network: { quality: { delayMs: 60, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 }, roomBytes: MIB, giveUpMs: 2000 },
};

for (const [count, size, result] of [
  [1700, 1000, 'shows one state'],
  [17, 100_000, 'shows one state'],
  [800, 10_000, 'finishes'],
] as const) {
  scenario(
    `an MGET of ${count} values of ${size} bytes ${result} on slow links under writes`,
    SLOW_LINKS,
    async (t, c) => {
      const redis = await new SimGateway(c).connect();
      const [keys, value] = [keysOf(count), 'x'.repeat(size)];
      await Promise.all(keys.map((key) => c.client.put(key, value)));
      let isDone = false;
      const reading = redis.call('MGET', 'first', ...keys, 'last').finally(() => {
        isDone = true;
      });
      const writes: Promise<unknown>[] = [];
      for (; !isDone; await c.sleep(40))
        writes.push(c.client.atomic(['first', 'last'].map((put) => ({ put, value: `${writes.length}` }))));
      await Promise.all(writes);
      const values = [await reading].flat();
      t.is(values.filter((one) => one === value).length, count);
      t.not(values[0], null);
      if (result === 'shows one state') t.is(values[0], values.at(-1));
    },
  );
}

scenario('the slices of a script and the wait for its commit delay only relative expiry times', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const redis = await gateway.connect();
  const atMs = 1000 * Math.ceil(gateway.gateway.keys.unixMs / 1000 + 60);
  const script = `
    for _, key in ipairs({'a', 'b', 'c', 'relative', 'passed'}) do redis.call('set', key, 1) end
    redis.call('expireat', 'a', ARGV[1] / 1000)
    redis.call('pexpireat', 'b', ARGV[1])
    redis.call('getex', 'c', 'pxat', ARGV[1])
    redis.call('set', 'd', 1, 'exat', ARGV[1] / 1000)
    redis.call('incr', 'd')
    redis.call('copy', 'd', 'e')
    redis.call('rename', 'stored', 'f')
    redis.call('rpush', 'list', 2)
    redis.call('pexpireat', 'list', ARGV[1])
    redis.call('pexpireat', 'passed', ARGV[1] - redis.call('pttl', 'b') + 5)
    redis.call('pexpireat', 'relative', ARGV[1])
    redis.call('pexpire', 'relative', 5000)
    for _, key in ipairs(KEYS) do redis.call('set', key, 1) end`;
  await redis.pipeline(['SET', 'stored', 1, 'PXAT', atMs], ['RPUSH', 'list', 1]);
  await redis.call('MSET', ...keysOf(12).flatMap((key) => [`large${key}`, 'x'.repeat(MIB / 2)]));
  const storedAtMs = Number(await redis.call('PEXPIRETIME', 'stored'));
  t.is(await redis.call('EVAL', script, 9000, ...keysOf(9000), atMs), null);
  t.true(Number(await redis.call('PTTL', 'relative')) > 4950);
  for (const key of [...'abcdef', 'list']) {
    const lateMs = Number(await redis.call('PEXPIRETIME', key)) - (key === 'f' ? storedAtMs : atMs);
    t.true(lateMs >= -1 && lateMs < 30, `${key} expires ${lateMs} ms late`);
  }
  t.is(await redis.call('EXISTS', 'passed'), 0);
});

scenario('the log names each cause of a rejection once a minute, and at most 16 causes', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const [key, value] = ['k'.repeat(70_000), 'x'.repeat(MIB + 1)];
  const logged = () => c.logged('Redis command rejected');
  const causes = Object.entries({
    'it exceeds a size limit': ['DEL', ...keysOf(10241)],
    'its key exceeds a limit': ['GET', key],
    'its value exceeds a limit': ['SETRANGE', 'secret', 100 * MIB, 'x'],
    'its message exceeds a limit': ['EVAL', 'redis.call(unpack(ARGV))', 0, 'PUBLISH', 'secret', value],
    'its collection exceeds a limit': ['RPUSH', 'secret', value],
  });
  for (const [, command] of [...causes, ...causes]) await redis.pipeline(['MULTI'], ['SET', 'a', 1], command, ['EXEC']);
  t.is(logged().length, causes.length);
  t.like(
    logged(),
    causes.map(([reason]) => ({ command: 'exec', reason })),
  );
  t.notRegex(JSON.stringify(logged()), /secret/);
  for (let database = 0; database < 16; database += 1) await redis.pipeline(['SELECT', database], ['GET', key]);
  t.is(logged().length, 16);
  await c.sleep(70_000);
  await redis.call('GET', key);
  t.like(logged()[16], { command: 'get', database: 15, total: 27 });
});
