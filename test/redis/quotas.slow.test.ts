/** Redis commands at a quota (X4, Y7), on a simulated cluster. */
import type { PolicyChange } from '../../src/base/policies.ts';
import type { RespClient } from '../../tools/resp-client.ts';
import { cacheScenario, MIB } from '../node/eviction/support.ts';
import { DISTANT, fillQuota, highestUse, quotaFacts } from '../node/policies/support.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';
import { inTurn, pipelined } from './support/clients.ts';
import { codesOf, SimGateway } from './support/simulated.ts';

const DB1 = 'redis/{db1}/';
const LONG = 'x'.repeat(300);
const OOM = /^-OOM command not allowed; .*quota exceeded: .* the 1 MiB of the prefix 'redis\/\{db1\}\/'/;

/** Runs the commands in database 1, and then fills its quota. */
async function openFull(c: StoredCluster, policy: PolicyChange, ...lines: string[]): Promise<RespClient> {
  await c.client.admin().setPolicy(DB1, { quotaBytes: MIB, ...policy });
  const redis = await new SimGateway(c).connect();
  await inTurn(redis, 'SELECT 1', ...lines);
  await fill(c);
  return redis;
}

async function fill(c: StoredCluster): Promise<void> {
  await fillQuota(c, `${DB1}filler/${c.sim.world.nowMs}/`);
  // A key that ends with /.keep has no records, so it fits into the last bytes.
  const put = (count: number): Promise<unknown> => c.client.put(`${DB1}${count}/.keep`, '').catch(() => null);
  for (let count = 0; (await put(count)) !== null; count += 1);
}

const GROWING = [
  ...['SET new L', 'SET string L', 'SET new L NX', 'SET string L XX GET', 'SET string L KEEPTTL', 'SETNX new L'],
  ...[
    'SETEX new 9 L',
    'PSETEX new 9000 L',
    'GETSET string L',
    'MSET string L new L',
    'MSETNX new L',
    'APPEND string L',
  ],
  ...['SETRANGE string 300 x', 'INCR L', 'DECR L', 'INCRBY L 2', 'DECRBY L 2', 'INCRBYFLOAT L 1.5', 'COPY string L'],
  ...['RENAME string L', 'RENAMENX string L', 'HSET hash L 1', 'HMSET hash L 1', 'HSETNX hash L 1', 'HINCRBY hash L 1'],
  ...['HINCRBYFLOAT hash L 1', 'LPUSH list L', 'RPUSH list L', 'LPUSHX list L', 'RPUSHX list L', 'LSET list 0 L'],
  ...['LINSERT list BEFORE a L', 'LMOVE list L LEFT LEFT', 'RPOPLPUSH list L', 'SADD set L', 'SMOVE set L a'],
  ...['SUNIONSTORE L set', 'SINTERSTORE L set', 'SDIFFSTORE L set', 'ZADD zset 1 L', 'ZINCRBY zset 1 L'],
  ...['ZUNIONSTORE L 1 zset', 'ZINTERSTORE L 1 zset', 'ZDIFFSTORE L 1 zset', 'ZRANGESTORE L zset 0 -1'],
  "EVAL return(redis.pcall('set',KEYS[1],1)) 1 L",
  'KV.LIMIT api L LIMIT 10 WINDOW 60000',
].map((line) => line.replaceAll(/\bL\b/g, LONG));

for (const [condition, policy] of [
  ['without a history', {}],
  ['with a history', { history: 2 }],
] as const) {
  scenario(`${condition}, each command that would exceed a quota replies OOM and has no effect`, {}, async (t, c) => {
    const keys = ['SET string v', 'HSET hash a 1', 'RPUSH list a b', 'SADD set a b', 'ZADD zset 1 a'];
    const redis = await openFull(c, policy, ...keys);
    const before = await c.content();
    for (const line of GROWING) t.regex(`${await inTurn(redis, line)}`, OOM, line);
    for (const [at, reply] of (await pipelined(redis, ...GROWING)).entries()) t.regex(`${reply}`, OOM, GROWING[at]);
    t.regex(`${(await pipelined(redis, 'MULTI', 'INCR counter', `SET new ${LONG}`, 'EXEC')).at(-1)}`, OOM);
    for (const bytes of [100_000, 900_000, 3 * MIB])
      t.regex(`${await redis.call('SET', 'new', 'x'.repeat(bytes))}`, OOM);
    t.deepEqual(await c.content(), before);
  });

  scenario(
    `${condition}, a full quota allows deletes, counters, TTLs and updates of the same size`,
    {},
    async (t, c) => {
      const expiring = ['SET cached old EX 900', 'HSET hash a 1 b 2', 'EXPIRE hash 900'];
      const redis = await openFull(c, policy, 'MSET a 1 b 1 c 1 d 1 counter 9 permanent old', ...expiring);
      // A history needs memory for the previous value of a key without a TTL.
      t.deepEqual(codesOf(await inTurn(redis, 'SET permanent new')), ['history' in policy ? '-OOM' : '+OK']);
      const lines = ['SET cached new EX 900', 'INCR counter', 'EXPIRE a 900', 'HSET hash a 2', 'HDEL hash b', 'DEL b'];
      t.deepEqual(await inTurn(redis, ...lines), ['+OK', 10, 1, 0, 1, 1]);
      await fill(c);
      const batch = ['INCRBY counter 990', 'SET cached one EX 900', 'EXPIRE c 900', 'GETDEL d', 'UNLINK a c'];
      t.deepEqual(await pipelined(redis, ...batch), [1000, '+OK', 1, '1', 2]);
      t.is(await redis.call('FLUSHDB'), '+OK');
    },
  );

  scenario(`${condition}, the Redis libraries can release their locks at a full quota`, {}, async (t, c) => {
    const locks = ['HSET reentrant me 2', 'PEXPIRE reentrant 900000', 'SET plain me NX EX 900', 'SET endless me NX'];
    const redis = await openFull(c, policy, ...locks, 'SET signalled me EX 900');
    const redisson = `local left = redis.call('hincrby', KEYS[1], 'me', -1)
    if left > 0 then redis.call('pexpire', KEYS[1], 30000)
    else redis.call('del', KEYS[1]) redis.call('publish', 'released', 0) end
    redis.call('set', KEYS[2], 1, 'px', 15000) return left`;
    for (const left of [1, 0]) t.is(await redis.call('EVAL', redisson, 2, 'reentrant', `${left}${LONG}`), left);
    const compareAndDelete = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end";
    for (const lock of ['plain', 'endless']) t.is(await redis.call('EVAL', compareAndDelete, 1, lock, 'me'), 1);
    const block = await pipelined(redis, 'MULTI', `LPUSH ${LONG} 1`, `PEXPIRE ${LONG} 1000`, 'DEL signalled', 'EXEC');
    t.deepEqual(block.at(-1), [1, 1, 1]);
    const [, handle] = (await redis.call('KV.LOCK', 'native')) as string[];
    t.is(await redis.call('KV.UNLOCK', 'native', handle as string), 1);
  });
}

for (const partitions of [1, 4]) {
  scenario(
    `with ${partitions} partitions, rejections neither fail, reorder nor stall the other commands of pipelines`,
    { partitions },
    async (t, c) => {
      await c.client.admin().setPolicy('{t}/full/', { quotaBytes: MIB });
      await c.client.put('{t}/full/same', '000');
      await fillQuota(c, '{t}/full/');
      const gateway = new SimGateway(c);
      const clients = await Promise.all([gateway.connect(), gateway.connect(), gateway.connect()]);
      const rounds = Array.from({ length: 100 }, (_, round) => 100 + round);
      const startMs = c.sim.world.nowMs;
      const run = async (redis: RespClient, id: number): Promise<void> => {
        const lines = rounds.flatMap((round) => [
          `SET {t}/other/${id} ${round}`,
          `SET {t}/full/same ${LONG}`,
          `SET {t}/full/same ${round}`,
          `HSET {t}/full/${LONG} a 1`,
          `RPUSH {t}/other/list${id} x`,
          `GET {t}/other/${id}`,
          'STRLEN {t}/full/same',
        ]);
        const expected = rounds.flatMap((round) => ['+OK', '-OOM', '+OK', '-OOM', round - 99, `${round}`, 3]);
        // A batch that overwrites a long value before its commit needs no memory for that value.
        const isTransient = (at: number): boolean => at % 7 === 1;
        const replies = codesOf(await pipelined(redis, ...lines));
        t.deepEqual(
          replies.map((reply, at) => (isTransient(at) && reply === '+OK' ? '-OOM' : reply)),
          expected,
        );
      };
      await Promise.all(clients.map(run));
      t.log(`2,100 commands took ${Math.round(c.sim.world.nowMs - startMs)} ms`);
      t.true(c.sim.world.nowMs - startMs < 3000);
      t.is(await c.client.get('{t}/full/same'), '199');
    },
  );
}

for (const [database, prefix] of [
  [1, DB1],
  [0, 'cache/'],
] as const) {
  cacheScenario(
    `a flood of SET EX in database ${database} evicts its own keys, and gets no error`,
    { memoryBytesMax: 16 * MIB, isObserved: false },
    async (t, c) => {
      await c.client.admin().setPolicy(prefix, { quotaBytes: MIB });
      await c.client.put('other', 'v', { ttlMs: 600_000 });
      const gateway = new SimGateway(c);
      const replies = new Set<unknown>();
      const flood = async (bytes: number, id: number): Promise<void> => {
        const [redis, value] = [await gateway.connect(), 'v'.repeat(bytes)];
        await redis.call('SELECT', database);
        for (let round = 0; round < 4; round += 1) {
          const keys = Array.from({ length: Math.min(1000, MIB / bytes) }, (_, at) => `cache/${id}/${round}/${at}`);
          for (const reply of await redis.pipeline(...keys.map((key) => ['SET', key, value, 'EX', 3600])))
            replies.add(reply);
        }
      };
      const startMs = c.sim.world.nowMs;
      await Promise.all([100, 1000, 8000, 8000, 100_000].map(flood));
      t.log(`the flood took ${Math.round(c.sim.world.nowMs - startMs)} ms`);
      t.deepEqual([...replies], ['+OK']);
      // A small excess that only large keys hold is evicted at random, with a chance of about a tenth in each tick.
      await c.sleep(10_000);
      t.true(highestUse(c, prefix) <= 0.9);
      t.true(quotaFacts(c, prefix).some(({ evictedKeys }) => evictedKeys > 0));
      t.is(await c.client.get('other'), 'v');
    },
  );
}

scenario(
  'a flush that exhausts the reserve of a quota with records names the purge, and works after it',
  {},
  async (t, c) => {
    const redis = await openFull(c, { history: 2 }, ...Array.from({ length: 2000 }, (_, at) => `SET ${at} v`));
    t.regex(`${await redis.call('FLUSHDB')}`, /^-AMBIGUOUS some keys may remain.*quota exceeded.*--purge/);
    await c.client.deletePrefix(`.keyval-history/${DB1}`);
    t.is(await redis.call('FLUSHDB'), '+OK');
  },
);

cacheScenario(
  "with one partition, a flood at one database's quota does not delay the messages of another",
  { ...DISTANT, partitions: 1, memoryBytesMax: 0 },
  async (t, c) => {
    await c.client.admin().setPolicy(DB1, { quotaBytes: MIB });
    const gateway = new SimGateway(c);
    let count = 0;
    const flood = Array.from({ length: 80 }, async () => {
      const redis = await gateway.connect();
      await inTurn(redis, 'SELECT 1');
      while (count < 1000) await inTurn(redis, `SET k${count++} ${'v'.repeat(8000)} EX 1000`);
    });
    const other = await gateway.connect();
    await inTurn(other, 'SELECT 2', 'PUBLISH channel first');
    await c.until(() => count > 300);
    t.false(await c.waits(inTurn(other, 'PUBLISH channel second')));
    await Promise.all(flood);
  },
);
