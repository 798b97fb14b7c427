/** X29: runs of plain GETs, MGETs and SETs, on a simulated cluster. */
import { mock } from 'node:test';
import type { Channel } from '../../../src/base/ports.ts';
import { METRIC_KINDS } from '../../../src/protocol/operation-row.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { DEFAULT_STORE } from '../../../src/testing/store/machine-store.ts';
import { encodeCommand } from '../../../tools/resp-client.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { inTurn, pipelined } from '../support/clients.ts';
import { codesOf, SimGateway } from '../support/simulated.ts';

const PREFIX = 'redis/{db1}/';

async function connected(c: StoredCluster, seat = c.backups[0]) {
  const gateway = new SimGateway(c, seat);
  const redis = await gateway.connect();
  await inTurn(redis, 'SELECT 1', 'SET a old', 'HSET hash f v');
  await c.sleep(500);
  return { gateway, redis };
}

function countOf(c: StoredCluster, kind: 'read' | 'write'): number {
  return nodeOf(c.primary).requestStats.requests[METRIC_KINDS.indexOf(kind)] as number;
}

scenario('200 pipelined GETs take one request, and so do as many SETs with TTLs', {}, async (t, c) => {
  const { redis } = await connected(c);
  const keys = Array.from({ length: 200 }, (_, at) => `k${at}`);
  const [reads, writes] = [countOf(c, 'read'), countOf(c, 'write')];
  await pipelined(redis, ...keys.map((key, at) => (at % 2 ? `SET ${key} ${key} EX 50` : `SETEX ${key} 70 ${key}`)));
  t.deepEqual(await pipelined(redis, ...keys.map((key) => `GET ${key}`)), keys);
  t.deepEqual([countOf(c, 'read') - reads, countOf(c, 'write') - writes], [1, 1]);
  t.deepEqual(await pipelined(redis, 'TTL k0', 'TTL k1'), [70, 50]);
});

scenario('an error or a large value concerns only its own command, on every node', {}, async (t, c) => {
  const large = 'x'.repeat(70_000);
  await c.client.put(`${PREFIX}large`, large);
  await c.client.put(`${PREFIX}empty`, '');
  await c.client.register(`${PREFIX}held`, 'mine');
  for (const seat of c.seats) {
    const { redis } = await connected(c, seat);
    const reads = await pipelined(redis, 'GET a', 'GET hash', 'GET', 'GET empty', 'GET large', 'GET none', 'GET a');
    t.deepEqual(codesOf(reads), ['old', '-WRONGTYPE', '-ERR', '', large, null, 'old']);
    const other = (await connected(c, seat)).redis;
    const writes = await pipelined(other, 'SET a 1', 'SET b 1 EX 0', 'SET held 1', 'GET held', 'SET b 2', 'GET a');
    t.deepEqual(codesOf(writes), ['+OK', '-ERR', '-FENCED', 'mine', '+OK', '1']);
  }
});

scenario('the commands that arrive during a rejected burst run after its calls', {}, async (t, c) => {
  await c.client.register(`${PREFIX}held`, 'mine');
  const { gateway, redis } = await connected(c);
  const sent = gateway.duringCommit(async () => {
    redis.send(['GET', 'n'], ['INCR', 'n'], ['SELECT', '2'], ['GET', 'n']);
    await c.sleep(50);
  });
  redis.send(['SET', 'held', '1'], ['SET', 'n', '41']);
  await sent;
  const replies = [];
  for (let left = 6; left > 0; left -= 1) replies.push(await redis.next());
  t.deepEqual(codesOf(replies), ['-FENCED', '+OK', '41', 42, '+OK', null]);
});

scenario('after an outage fails a burst, the commands that have waited for it do not run', {}, async (t, c) => {
  const { gateway, redis } = await connected(c);
  const heal = gateway.cutOff();
  redis.send(['GET', 'a'], ['GET', 'b'], ['SET', 'a', 'new'], ['SET', 'b', 'new']);
  await c.sleep(100);
  redis.send(['SET', 'c', 'new'], ['DEL', 'a']);
  const first = await redis.next();
  heal();
  const replies = [first];
  for (let left = 5; left > 0; left -= 1) replies.push(await redis.next());
  t.deepEqual(codesOf(replies), Array(6).fill('-CLUSTERDOWN'));
  await c.sleep(5000);
  t.deepEqual(await pipelined(redis, 'GET a', 'GET b', 'GET c'), ['old', null, null]);
});

scenario('a burst behind a waiting KV.LOCK runs before the lock is granted', {}, async (t, c) => {
  const { redis } = await connected(c);
  const lock = await c.client.lock(`${PREFIX}job`);
  redis.send(['KV.LOCK', 'job', 'WAIT', '60000'], ['SET', 'a', 'new'], ['SET', 'b', 'new']);
  await c.sleep(500);
  t.is(await c.client.get(`${PREFIX}b`), 'new');
  await lock.release();
  t.true(Array.isArray(await redis.next()));
});

scenario('a long pipeline that arrives in arbitrary chunks takes effect in order', {}, async (t, c) => {
  for (const [database, seat] of [c.primary, c.backups[0], c.backups[1]].entries()) {
    let channel: Channel | undefined;
    const redis = await new SimGateway(c, seat).connect((opened) => (channel = opened));
    await redis.call('SELECT', database);
    const { random } = c.sim.addBystander(`commands ${database}`);
    const model = new Map<string, string>();
    const steps = Array.from({ length: 4000 }, (_, at): [string[], string | null] => {
      const key = `{tag}${random.u32() % 300}`;
      if (random.u32() % 8 < at / 500) return [['GET', key], model.get(key) ?? null];
      model.set(key, `${at}`.padEnd(random.u32() % 400));
      return [['SET', key, model.get(key) as string], '+OK'];
    });
    const bytes = Buffer.from(steps.map(([command]) => encodeCommand(command)).join(''));
    for (let at = 0; at < bytes.length;) {
      const end = at + 1 + (random.u32() % 9000);
      channel?.write(bytes.subarray(at, end));
      at = end;
      await c.sleep(0.1);
    }
    const replies = [];
    while (replies.length < steps.length) replies.push(await redis.next());
    t.deepEqual(
      replies,
      steps.map(([, reply]) => reply),
    );
  }
});

scenario('the replies that a burst has built count as memory until its commit', {}, async (t, c) => {
  await c.client.put(`${PREFIX}large`, 'x'.repeat(60_000));
  const { gateway, redis } = await connected(c);
  const countedBytes = (): number => gateway.gateway.connections.values().next().value?.countedBytes ?? 0;
  const heal = gateway.cutOff();
  const replies = pipelined(redis, 'SET a new', 'GET large', 'GET large');
  await c.sleep(50);
  t.true(countedBytes() > 120_000, `${countedBytes()}`);
  heal();
  t.is((await replies).length, 3);
  await c.sleep(50);
  t.is(countedBytes(), 0);
});

scenario('an MGET treats a collection as absent, and returns a large value, on every node', {}, async (t, c) => {
  const large = 'x'.repeat(70_000);
  await c.client.put(`${PREFIX}large`, large);
  for (const seat of c.seats) {
    const { redis } = await connected(c, seat);
    t.deepEqual(await pipelined(redis, 'MGET a none a', 'GET a', 'MGET a', 'MGET a hash', 'MGET a large', 'GET a'), [
      ['old', null, 'old'],
      'old',
      ['old'],
      ['old', null],
      ['old', large],
      'old',
    ]);
    t.deepEqual(await pipelined(redis, 'SET b 1', 'MGET a b', 'DEL b'), ['+OK', ['old', '1'], 1]);
  }
});

const PARTITIONED = { partitions: 8, store: DEFAULT_STORE };
const KEYS = Array.from({ length: 40 }, (_, at) => `k${at}`);

scenario('GETs and MGETs of keys in all partitions of one primary take one request', PARTITIONED, async (t, c) => {
  await Promise.all(KEYS.map((key) => c.client.put(key, key)));
  const redis = await new SimGateway(c).connect();
  await redis.call('GET', 'k0');
  const reads = countOf(c, 'read');
  const replies = await pipelined(redis, ...KEYS.map((key) => `GET ${key}`), `MGET none ${KEYS.join(' ')}`);
  t.deepEqual(replies, [...KEYS, [null, ...KEYS]]);
  t.is(countOf(c, 'read') - reads, 1);
});

scenario('the reads of several partitions count towards the hot keys', PARTITIONED, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const read = mock.method(nodeOf(c.primary).dataPlane.hotKeys.counts, 'read');
  await redis.call('MGET', ...KEYS);
  t.is(read.mock.callCount(), KEYS.length);
});

scenario('MGETs that keep meeting a collection soon stop reading their keys twice', {}, async (t, c) => {
  const { redis } = await connected(c, c.primary);
  const reads = countOf(c, 'read');
  for (let left = 100; left > 0; left -= 1) await redis.call('MGET', 'a', 'b', 'c', 'hash');
  t.true(countOf(c, 'read') - reads < 120, `${countOf(c, 'read') - reads}`);
});

scenario('MGETs whose values exceed one reply return all of them', PARTITIONED, async (t, c) => {
  const values = KEYS.map((key) => key.padEnd(30_000));
  await Promise.all(KEYS.map((key, at) => c.client.put(key, values[at] as string)));
  for (const seat of c.seats) {
    const redis = await new SimGateway(c, seat).connect();
    const replies = await pipelined(redis, 'MGET k0 k1', `MGET ${KEYS.join(' ')}`, 'GET k2');
    t.deepEqual(replies, [values.slice(0, 2), values, values[2]]);
  }
});

scenario('reads in several partitions return no write before it is stored', PARTITIONED, async (t, c) => {
  await Promise.all(KEYS.map((key) => c.client.put(key, 'old')));
  const redis = await new SimGateway(c).connect();
  const recover = c.suffer('stalled');
  const written = c.client.put('k20', 'new');
  await c.sleep(50);
  redis.send(...KEYS.map((key) => ['GET', key]));
  for (let at = 0; at < 20; at += 1) t.is(await redis.next(), 'old');
  const delayed = redis.next();
  t.true(await Promise.race([delayed.then(() => false), c.sleep(200).then(() => true)]));
  recover();
  await written;
  t.is(await delayed, 'new');
});

const LAYOUTS: Record<string, Setup> = {
  'three nodes': {},
  'five nodes': { nodes: 5 },
  'a witness': { nodes: 4, witness: 3 },
};
for (const [name, layout] of Object.entries(LAYOUTS))
  scenario(
    `with ${name}, reads of several partitions keep their order through a failover`,
    { ...PARTITIONED, ...layout },
    async (t, c) => {
      const { primary } = c;
      const keys = KEYS.slice(0, 6);
      let [acknowledged, isWriting] = [0, true];
      const writeAll = async (): Promise<void> => {
        for (const key of keys) await c.client.put(key, `${acknowledged + 1}`, { timeoutMs: 30_000 });
        acknowledged += 1;
      };
      await writeAll();
      const read = async (seat: Seat): Promise<void> => {
        const redis = await new SimGateway(c, seat).connect();
        const reversed = keys.toReversed();
        for (let isMget = true; isWriting; isMget = !isMget) {
          const before = acknowledged;
          const commands = isMget ? [`MGET ${reversed.join(' ')}`] : reversed.map((key) => `GET ${key}`);
          const rounds = (await pipelined(redis, ...commands)).flat().map(Number);
          const isOrdered = rounds.every((round, at) => round >= (rounds[at - 1] ?? before));
          t.true(isOrdered, `${rounds} after ${before}`);
          await c.sleep(3);
        }
      };
      const reading = Promise.all(c.seats.filter((seat) => seat !== primary).map(read));
      while (acknowledged < 20) {
        if (acknowledged === 10) c.kill([primary]);
        await writeAll();
      }
      isWriting = false;
      await reading;
    },
  );
