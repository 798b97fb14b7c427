/** X3 in the simulator: expiry fails no bulk delete or read, and never lets a unit write on an outdated read. */
import { mock } from 'node:test';
import { Attempt } from '../../../src/client/transactions/attempt.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import type { Argument, RespClient, Value } from '../../../tools/resp-client.ts';
import { type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { codesOf, SimGateway } from '../support/simulated.ts';

const COUNT = 10_000;
const PREFIX = 'redis/{db1}/';
const QUALITY = { delayMs: 10 / 3, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 };
const ROUND_TRIP_10_MS: Setup = { network: { quality: QUALITY, roomBytes: 2 ** 20, giveUpMs: 2000 } };
const FLUSH = `for _, key in ipairs(redis.call('smembers', KEYS[1])) do redis.call('unlink', key) end return redis.call('del', KEYS[1])`;
const READ = `local n = 0 for _, key in ipairs(redis.call('smembers', KEYS[1])) do if redis.call('get', key) then n = n + 1 end end return n`;
const KEYS = Array.from({ length: COUNT }, (_, index) => `entry:${index}`.padEnd(70, '-'));

async function open(c: StoredCluster): Promise<{ gateway: SimGateway; redis: RespClient }> {
  const gateway = new SimGateway(c);
  const redis = await gateway.connect();
  await redis.call('SELECT', 1);
  return { gateway, redis };
}

/** Writes the keys and their tag. One key then expires every 2 ms, in the order of `KEYS`. */
async function fill(redis: RespClient, value = 'old'): Promise<void> {
  await redis.call('SADD', 'tag', ...KEYS);
  await redis.pipeline(...KEYS.map((key, index) => ['SET', key, value, 'PX', 1 + 2 * index]));
}

async function block(redis: RespClient, commands: readonly Argument[][]): Promise<Value> {
  return (await redis.pipeline(['MULTI'], ...commands, ['EXEC'])).at(-1) as Value;
}

const sum = (replies: Value): number => (replies as number[]).reduce((total, count) => total + count, 0);

const deletions: Record<string, (redis: RespClient) => Promise<Value>> = {
  DEL: (redis) => redis.call('DEL', ...KEYS),
  'a block of UNLINKs': async (redis) =>
    sum(
      await block(
        redis,
        KEYS.map((key) => ['UNLINK', key]),
      ),
    ),
  'a block that also writes': async (redis) =>
    (
      (await block(redis, [
        ['EXISTS', ...KEYS],
        ['DEL', ...KEYS],
        ['SET', 'cleared', 1],
      ])) as Value[]
    )[1] as Value,
  'a script with undeclared keys': (redis) => redis.call('EVAL', FLUSH, 1, 'tag'),
};

for (const [name, remove] of Object.entries(deletions))
  scenario(`${name} deletes ${COUNT} keys while they expire`, ROUND_TRIP_10_MS, async (t, c) => {
    const { redis } = await open(c);
    await fill(redis);
    const count = await remove(redis);
    t.true(typeof count === 'number' && count > 0 && count < COUNT, `${count}`);
    t.deepEqual(await redis.call('KEYS', 'entry:*'), []);
  });

scenario('a block reads the pages of its expiring keys at one instant', ROUND_TRIP_10_MS, async (t, c) => {
  const { redis } = await open(c);
  const keys = KEYS.slice(0, 7000);
  const value = 'v'.repeat(1000);
  await redis.pipeline(...keys.map((key) => ['SET', key, value]));
  // Keys that expire together are in different pages, because one commit gives all of them their TTLs.
  const ttlOf = (index: number): number => 10 * (1 + (index % 500));
  await block(
    redis,
    keys.map((key, index) => ['PEXPIRE', key, ttlOf(index)]),
  );
  const replies = (await block(
    redis,
    keys.map((key) => ['GET', key]),
  )) as Value[];
  const ttlsOf = (found: Value): number[] => keys.flatMap((_, index) => (replies[index] === found ? ttlOf(index) : []));
  t.is(ttlsOf(null).length + ttlsOf(value).length, keys.length);
  t.true(ttlsOf(null).length > 0 && ttlsOf(value).length > 0);
  t.true(Math.max(...ttlsOf(null)) <= Math.min(...ttlsOf(value)));
});

for (const [name, commandsOf] of Object.entries<(key: string) => Argument[][]>({
  'reads and then deletes': (key) => [
    ['GET', key],
    ['DEL', key],
  ],
  takes: (key) => [['GETDEL', key]],
  'only reads': (key) => [['GET', key]],
}))
  scenario(
    `a block that writes and ${name} expiring keys returns their values at its commit`,
    ROUND_TRIP_10_MS,
    async (t, c) => {
      const { redis } = await open(c);
      await fill(redis);
      const state = (): PartitionState => c.primary.node?.context.replicas[0]?.state as PartitionState;
      const slotOf = (key: string): number =>
        state().keys.find(Buffer.from(PREFIX + key), 0, PREFIX.length + key.length);
      let alive: boolean[] = [];
      // The marker is the commit's first write, so the listener sees the keys as the commit has found them.
      state().keyListeners.add((_, bytes, start, end) => {
        if (Buffer.from(bytes.subarray(start, end)).toString() === `${PREFIX}marker`)
          alive = KEYS.map((key) => slotOf(key) >= 0);
      });
      const [, ...replies] = (await block(redis, [['SET', 'marker', 1], ...KEYS.flatMap(commandsOf)])) as Value[];
      t.true(alive.includes(true) && alive.includes(false));
      t.deepEqual(
        replies,
        alive.flatMap((isAlive) => [isAlive ? 'old' : null, Number(isAlive)].slice(0, commandsOf('').length)),
      );
    },
  );

scenario(`a script reads ${COUNT} undeclared keys while they expire`, ROUND_TRIP_10_MS, async (t, c) => {
  const { redis } = await open(c);
  await fill(redis);
  const count = await redis.call('EVAL', READ, 1, 'tag');
  t.true(typeof count === 'number' && count > 0 && count < COUNT, `${count}`);
});

const IF_OWNER = `if redis.call('get', KEYS[1]) ~= 'me' then return 0 end `;
const script = (source: string): Argument[] => ['EVAL', source, 2, 'k', 'other'];
/** A command that creates `k`, a unit whose commit arrives after `k` has expired, its reply, and the keys afterwards. */
const races: [name: string, create: Argument[], unit: Argument[], reply: Value, keys: Record<string, number>][] = [
  ['a renewal script', ['SET', 'k', 'me'], script(`${IF_OWNER} return redis.call('pexpire', KEYS[1], 9000)`), 0, {}],
  ['a release script', ['SET', 'k', 'me'], script(`${IF_OWNER} return redis.call('del', KEYS[1])`), 0, {}],
  ['a guarded write', ['SET', 'k', 'me'], script(`${IF_OWNER} return redis.call('set', KEYS[2], 1)`), 0, {}],
  [
    'a script that writes a key that it has found',
    ['SET', 'k', 'me'],
    script(`if redis.call('exists', KEYS[1]) == 0 then return 0 end return redis.call('set', KEYS[1], 1, 'keepttl')`),
    0,
    {},
  ],
  ['INCR', ['SET', 'k', 41], script(`return redis.call('incr', KEYS[1])`), 1, { k: -1 }],
  [
    'HSET',
    ['HSET', 'k', 'a', 1],
    script(`redis.call('hset', KEYS[1], 'b', 2) return redis.call('hlen', KEYS[1])`),
    1,
    { k: -1 },
  ],
  ['RENAME', ['SET', 'k', 'me'], ['RENAME', 'k', 'other'], '-ERR', {}],
  ['the count of a delete', ['SET', 'k', 'me'], ['DEL', 'k', 'other'], 0, {}],
  [
    'a script that redeems a token',
    ['SET', 'k', 'me'],
    script(`if redis.call('del', KEYS[1]) == 0 then return 0 end return redis.call('set', KEYS[2], 1)`),
    0,
    {},
  ],
  [
    'a write that EXISTS guards',
    ['SET', 'k', 'me'],
    script(`if redis.call('exists', KEYS[1]) == 0 then return 0 end return redis.call('set', KEYS[2], 1)`),
    0,
    {},
  ],
];

for (const [name, create, unit, reply, keys] of races)
  scenario(`${name} is correct if its key expires during the commit`, {}, async (t, c) => {
    const { gateway, redis } = await open(c);
    await redis.pipeline(create, ['PEXPIRE', 'k', 200]);
    const expired = gateway.duringCommit(() => c.sleep(400));
    t.deepEqual(codesOf([await redis.call(...unit)]), [reply]);
    await expired;
    t.deepEqual(await ttlsOfKeys(redis), keys);
  });

async function ttlsOfKeys(redis: RespClient): Promise<Record<string, number>> {
  const keys = (await redis.call('KEYS', '*')) as string[];
  return Object.fromEntries(await Promise.all(keys.map(async (key) => [key, await redis.call('PTTL', key)])));
}

/** Creates `first`, which expires during the next commit. The attempt after that commit tolerates expiry. */
async function meetExpiry(
  c: StoredCluster,
  gateway: SimGateway,
  redis: RespClient,
  duringSecondCommit: () => Promise<unknown>,
): Promise<void> {
  await redis.call('SET', 'first', 1, 'PX', 200);
  void gateway.duringCommit(() => c.sleep(400)).then(() => gateway.duringCommit(duringSecondCommit));
}

for (const [name, create, unit, reply, keys] of races)
  scenario(`${name} is correct if its key expires during the second commit of its block`, {}, async (t, c) => {
    const { gateway, redis } = await open(c);
    await redis.pipeline(create, ['PEXPIRE', 'k', 2000]);
    await meetExpiry(c, gateway, redis, () => c.sleep(2000));
    t.deepEqual(codesOf((await block(redis, [['GET', 'first'], unit])) as Value[]), [null, reply]);
    t.deepEqual(await ttlsOfKeys(redis), keys);
  });

scenario('RENAMENX renames its key if the target expires during the second commit of its block', {}, async (t, c) => {
  const { gateway, redis } = await open(c);
  await redis.pipeline(['SET', 'k', 1], ['SET', 'other', 1, 'PX', 2000]);
  await meetExpiry(c, gateway, redis, () => c.sleep(2000));
  t.deepEqual(
    await block(redis, [
      ['GET', 'first'],
      ['RENAMENX', 'k', 'other'],
      ['SET', 'marker', 1],
    ]),
    [null, 1, '+OK'],
  );
  t.deepEqual(await ttlsOfKeys(redis), { other: -1, marker: -1 });
});

scenario('a delete does not count a key that another client has deleted just before its deadline', {}, async (t, c) => {
  const { gateway, redis } = await open(c);
  await redis.call('SET', 'k', 1, 'PX', 2000);
  await meetExpiry(c, gateway, redis, () => c.client.delete(`${PREFIX}k`).then(() => c.sleep(2000)));
  t.is(await redis.call('DEL', 'first', 'k'), 0);
});

for (const [name, command, ttlMs] of [
  ['a bulk delete', 'DEL', 3000],
  ['a block that reads lasting keys', 'MGET', 60_000],
] as const)
  scenario(`${name} does not conflict with a renewal after one of its keys has expired`, {}, async (t, c) => {
    const { gateway, redis } = await open(c);
    const keys = KEYS.slice(0, 100);
    await redis.pipeline(...keys.map((key) => ['SET', key, 1, 'PX', ttlMs]));
    await meetExpiry(c, gateway, redis, () => c.client.expire(`${PREFIX}${keys[0]}`, 90_000));
    const commits = mock.method(Attempt.prototype, 'commit');
    t.teardown(() => commits.mock.restore());
    t.like(
      await block(redis, [
        ['SET', 'marker', 1],
        [command, 'first', ...keys],
      ]),
      ['+OK'],
    );
    t.is(commits.mock.callCount(), 2);
  });

scenario('a script that deletes many keys does not run if the key that it checks has expired', {}, async (t, c) => {
  const { gateway, redis } = await open(c);
  const keys = KEYS.slice(0, 100);
  await redis.pipeline(['SET', 'k', 1, 'PX', 2000], ...keys.map((key) => ['SET', key, 1, 'EX', 60]));
  await meetExpiry(c, gateway, redis, () => c.sleep(2000));
  const source = `if redis.call('exists', KEYS[1]) == 0 then return 0 end return redis.call('del', unpack(KEYS, 2))`;
  t.is(await redis.call('EVAL', source, 102, 'k', 'first', ...keys), 0);
});

scenario('a block whose write depends on a key conflicts with its expiry in every attempt', {}, async (t, c) => {
  const { gateway, redis } = await open(c);
  await redis.pipeline(['SET', 'first', 1, 'PX', 200], ['SET', 'second', 41, 'PX', 2000]);
  void gateway.duringCommit(() => c.sleep(400)).then(() => gateway.duringCommit(() => c.sleep(2000)));
  t.deepEqual(
    await block(redis, [
      ['GET', 'first'],
      ['GET', 'second'],
      ['INCR', 'second'],
    ]),
    [null, null, 1],
  );
});

scenario('the expiry of a watched key aborts a block that only deletes it', {}, async (t, c) => {
  const { gateway, redis } = await open(c);
  await redis.pipeline(['SET', 'k', 1, 'PX', 200], ['SET', 'other', 1], ['WATCH', 'k']);
  void gateway.duringCommit(() => c.sleep(400));
  t.is(await block(redis, [['DEL', 'k', 'other']]), null);
  t.is(await redis.call('GET', 'other'), '1');
});

scenario("another client's delete or write of a key with a TTL still conflicts", {}, async (t, c) => {
  const { gateway, redis } = await open(c);
  await redis.call('SET', 'k', 1, 'PX', 5000);
  await meetExpiry(c, gateway, redis, () => c.client.delete(`${PREFIX}k`));
  t.is(await redis.call('DEL', 'first', 'k'), 0);
  await redis.call('SET', 'k', 1, 'PX', 200);
  void gateway.duringCommit(() => c.sleep(400).then(() => c.client.put(`${PREFIX}k`, 'new')));
  const commits = mock.method(Attempt.prototype, 'commit');
  t.teardown(() => commits.mock.restore());
  t.is(await redis.call('DEL', 'k', 'other'), 1);
  t.is(commits.mock.callCount(), 2);
});

scenario('a bulk delete of expiring keys survives a failover during its commit', ROUND_TRIP_10_MS, async (t, c) => {
  const { gateway, redis } = await open(c);
  await fill(redis);
  void gateway.duringCommit(async () => c.kill([c.primary]));
  t.is(typeof (await redis.call('DEL', ...KEYS)), 'number');
  t.deepEqual(await redis.call('KEYS', 'entry:*'), []);
});
