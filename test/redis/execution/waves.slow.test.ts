/** X27, R32, R33: the order of one connection's commands in database 0, on a simulated cluster. */
import { mock } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import { partitionOf } from '../../../src/gateway/local-reads.ts';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { Connection } from '../../../src/redis/connection.ts';
import { Run } from '../../../src/redis/execution/run.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { pick } from '../../../src/testing/cluster/swarm.ts';
import { DEFAULT_STORE } from '../../../src/testing/store/machine-store.ts';
import { startLoops } from '../../../tools/load.ts';
import type { Argument, RespClient } from '../../../tools/resp-client.ts';
import { handOver, nodeOf } from '../../node/support/coordination.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { inTurn, pipelined } from '../support/clients.ts';
import { codesOf, SimGateway } from '../support/simulated.ts';

const SETUP = { partitions: 8, store: DEFAULT_STORE };
const INCREMENT = "return redis.call('incr', KEYS[1])";

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

/** Returns a key in the given partition. */
function keyIn(c: StoredCluster, partition: number, name = 'k'): string {
  const keys = range(500).map((at) => `${name}${at}`);
  return keys.find((key) => partitionOf(nodeOf(c.primary), Buffer.from(key)) === partition) as string;
}

/** Connects to a gateway whose session is attached to every partition. */
async function warmed(c: StoredCluster, gateway = new SimGateway(c)): Promise<RespClient> {
  const redis = await gateway.connect();
  for (const partition of range(8)) await redis.call('DEL', keyIn(c, partition));
  return redis;
}

async function durationOf(c: StoredCluster, work: () => Promise<unknown>): Promise<number> {
  const startMs = c.sim.world.nowMs;
  await work();
  return c.sim.world.nowMs - startMs;
}

/** Keeps a partition from committing until the result is called. */
function stall(c: StoredCluster, partition: number): () => void {
  const primary = nodeOf(c.primary).context.primaries[partition] as PartitionPrimary;
  primary.primary.advance = () => false;
  return () => {
    Reflect.deleteProperty(primary.primary, 'advance');
    primary.changed();
  };
}

const PIPELINES: Readonly<Record<string, (key: string) => Argument[][]>> = {
  SET: (key) => [['SET', key, 'v']],
  'SET with a TTL, GET and DEL': (key) => [
    ['SET', key, 'v', 'EX', 100, 'NX'],
    ['GET', key],
    ['DEL', key],
  ],
  'GET and EXPIRE': (key) => [
    ['GET', key],
    ['EXPIRE', key, 100],
  ],
  'SET and PUBLISH': (key) => [
    ['SET', key, 'v'],
    ['PUBLISH', 'news', key],
  ],
  'INCR and EXPIRE': (key) => [
    ['INCR', key],
    ['EXPIRE', key, 100],
  ],
  'HSET and EXPIRE': (key) => [
    ['HSET', key, 'f', 'v'],
    ['EXPIRE', key, 100],
  ],
  scripts: (key) => [['EVAL', INCREMENT, 1, key]],
  blocks: (key) => [['MULTI'], ['INCR', key], ['EXPIRE', key, 100], ['EXEC']],
  GET: (key) => [['GET', key]],
  HGET: (key) => [['HGET', key, 'f']],
  PUBLISH: (key) => [['PUBLISH', key, 'text']],
  'KV.LIMIT': (key) => [['KV.LIMIT', 'api', key, 'LIMIT', 5, 'WINDOW', 60_000]],
};

scenario('pipelines on 100 keys share their round trips and syncs, and cause no advice', SETUP, async (t, c) => {
  const redis = await warmed(c);
  await redis.call('EVAL', INCREMENT, 1, 'load');
  for (const [name, commandsOn] of Object.entries(PIPELINES)) {
    const commands = (round: number) => range(100).flatMap((at) => commandsOn(`${name} ${round} ${at}`));
    const awaitedMs = await durationOf(c, async () => {
      for (const command of commands(1)) await redis.call(...command);
    });
    const pipelinedMs = await durationOf(c, () => redis.pipeline(...commands(2)));
    t.true(pipelinedMs < awaitedMs / 10, `${name}: ${pipelinedMs} of ${awaitedMs} ms in virtual time`);
  }
  t.is(nodeOf(c.backups[0]).requestStats.redis.delayedCommands, 0);
});

function randomCommand(random: Prng): Argument[][] {
  const [key, value] = [`k${random.below(12)}`, random.below(1000)];
  const large = pick(random, [17_000, 70_000]);
  return pick<Argument[][]>(random, [
    [['GET', key]],
    [['GET', key]],
    [['EXISTS', key]],
    [['SET', key, value]],
    [['SET', key, value, pick(random, ['NX', 'XX', 'GET', 'KEEPTTL'])]],
    [['SET', key, random.below(8) === 0 ? 'x'.repeat(large) : 'text', 'EX', 10_000]],
    [['SETEX', key, 'never', value]],
    [['INCR', key]],
    [['DEL', key, `k${random.below(12)}`]],
    [['MGET', key, `k${random.below(12)}`]],
    [['EXPIRE', key, pick(random, [10_000, 0])]],
    [['PERSIST', key]],
    [['HSET', key, value % 3, random.below(10) === 0 ? 'x'.repeat(large) : value]],
    [['HGETALL', key]],
    [['TYPE', key]],
    [['APPEND', key, 1]],
    [['EVAL', "return redis.pcall('incr', KEYS[1])", 1, key]],
    [['MULTI'], ['INCR', key], ['GET', key], ['EXEC']],
  ]);
}

/** Kills the node that leads the first partition, and lets it return. */
async function failOver(c: StoredCluster): Promise<void> {
  const seat = c.primary;
  c.kill([seat]);
  await c.sleep(2500);
  await c.start([seat]);
}

/** A gateway needs its node only for the cluster map, so the faults spare a witness that serves it. */
const WITNESSED = { ...SETUP, nodes: 4, witness: 3 };

for (const seed of [1, 2, 3])
  scenario(
    `random pipelines get the replies of awaited commands through failovers (seed ${seed})`,
    { ...WITNESSED, seed },
    async (t, c) => {
      const gateway = new SimGateway(c, c.seats[3]);
      const [redis, reference] = [await gateway.connect(), await gateway.connect()];
      await reference.call('SELECT', 1);
      const random = new Prng(seed);
      for (const round of range(12)) {
        const commands = range(60).flatMap(() => randomCommand(random));
        const fault = round % 3 === 2 ? c.sleep(10 * random.float()).then(() => failOver(c)) : null;
        const actual = await redis.pipeline(...commands);
        await fault;
        const expected = [];
        for (const command of commands) expected.push(await reference.call(...command));
        t.deepEqual(actual, expected);
      }
    },
  );

for (const order of ['strict', 'slot'] as const)
  scenario(
    `with ${order} order, an observer sees ${order === 'slot' ? '' : 'no '}inversions through hand-overs and 20 failovers`,
    WITNESSED,
    async (t, c) => {
      const gateway = new SimGateway(c, c.seats[3], { order });
      const writer = await gateway.connect();
      const observer = c.sim.addClient().client;
      const keys = [3, 0, 5, 1].map((partition) => keyIn(c, partition));
      const errors: unknown[] = [];
      let [round, readings, inversions] = [0, 0, 0];
      let isBusy = true;
      const loops = startLoops(2, async (_, loop) => {
        if (!isBusy) return c.sleep(20);
        if (loop === 0) {
          round += 1;
          const replies = await writer.pipeline(
            ...keys.map((key, at) => (at === 2 ? ['SET', key, round, 'GET'] : ['SET', key, round])),
          );
          return void errors.push(...replies.filter((reply) => `${reply}`.startsWith('-')));
        }
        const values: number[] = [];
        for (const key of keys.toReversed()) values.push(Number(await observer.get(key)));
        readings += 1;
        if (values.some((value, at) => value < (values[at - 1] ?? 0))) inversions += 1;
      });
      for (const _ of range(20)) {
        isBusy = true;
        await handOver(c, c.backups[0]);
        await c.sleep(30);
        const seat = c.primary;
        c.kill([seat]);
        const before = round;
        await c.until(() => round > before + 10);
        isBusy = false;
        await c.start([seat]);
        await c.until(() => c.map.partitions.every(({ isr }) => isr.length === 3));
      }
      await loops.stop();
      t.deepEqual(errors, []);
      t.true(readings > 200, `${readings}`);
      t.is(inversions > 0, order === 'slot', `${inversions} of ${readings}`);
    },
  );

scenario(
  'a partition that stalls with a wave holds back its own reads, but no other lock or write',
  SETUP,
  async (t, c) => {
    const redis = await warmed(c);
    const [data, flag] = [keyIn(c, 1), keyIn(c, 2)];
    await c.client.put(data, 'old');
    await c.client.put(flag, 'old');
    const resume = stall(c, 1);
    const written = pipelined(redis, `SET ${data} new`, `SET ${flag} new`);
    await c.sleep(50);
    const others = async (): Promise<void> => {
      for (const partition of [0, 2, 3, 4, 5, 6, 7])
        await c.client.lock(keyIn(c, partition, 'lock'), (lock) => lock.put('v'));
    };
    t.true((await durationOf(c, others)) < 1000);
    t.is(await c.client.get(flag), 'new');
    const local = await new SimGateway(c, c.primary).connect();
    const reads = [
      c.client.get(data),
      local.call('GET', data),
      c.client.transaction((tx) => tx.get(data)),
      Array.fromAsync(c.client.range({ prefix: data })).then(([entry]) => entry?.value),
    ];
    t.true(await c.waits(Promise.race(reads)));
    resume();
    t.deepEqual(await Promise.all(reads), ['new', 'new', 'new', 'new']);
    t.deepEqual(await written, ['+OK', '+OK']);
  },
);

scenario('a GET that is repeated does not see the effect of a later write of its connection', SETUP, async (t, c) => {
  const gateway = new SimGateway(c);
  const redis = await warmed(c, gateway);
  const [first, read, signal] = [0, 1, 2].map((partition) => keyIn(c, partition)) as [string, string, string];
  await c.client.put(read, 'before');
  const heal = gateway.cutOff(c.seats, 'replies');
  const replies = pipelined(redis, `SET ${first} 1`, `GET ${read}`, `SET ${signal} 1`);
  while ((await c.client.get(signal)) === null) await c.sleep(1);
  await c.client.put(read, 'after');
  c.kill([c.primary]);
  heal();
  t.deepEqual(await replies, ['+OK', 'before', '+OK']);
});

scenario(
  'a script whose key changes after it has run ahead runs again before the later commands',
  SETUP,
  async (t, c) => {
    const gateway = new SimGateway(c);
    const redis = await warmed(c, gateway);
    const [first, counter, flag] = [0, 1, 2].map((partition) => keyIn(c, partition)) as [string, string, string];
    await redis.call('EVAL', INCREMENT, 1, counter);
    const changed = gateway.duringCommit(() => c.client.put(counter, '10'));
    const replies = redis.pipeline(['SET', first, 1], ['EVAL', INCREMENT, 1, counter], ['SET', flag, 1]);
    await changed;
    const stateOf = (key: string, partition: number): boolean =>
      (nodeOf(c.primary).context.primaries[partition] as PartitionPrimary).state.keys.find(
        Buffer.from(key),
        0,
        key.length,
      ) >= 0;
    while (!stateOf(flag, 2)) await c.sleep(0.05);
    t.is(await c.client.get(counter), '11');
    t.deepEqual(await replies, ['+OK', 11, '+OK']);
  },
);

scenario(
  'the reads before a write are served while the store is stalled, and a read after it waits',
  SETUP,
  async (t, c) => {
    const redis = await warmed(c);
    await inTurn(redis, 'SET a 1', 'HSET h f 2');
    const mend = c.suffer('stalled');
    redis.send(['GET', 'a'], ['HGET', 'h', 'f'], ['SET', 'b', 1], ['SET', 'c', 1], ['GET', 'b']);
    t.deepEqual([await redis.next(), await redis.next()], ['1', '2']);
    const rest = [redis.next(), redis.next(), redis.next()];
    t.true(await c.waits(Promise.race(rest)));
    mend();
    t.deepEqual(await Promise.all(rest), ['+OK', '+OK', '1']);
  },
);

scenario(
  'after an outage has failed a step, the steps that were not sent fail without an effect',
  SETUP,
  async (t, c) => {
    const redis = await warmed(c);
    const keys = range(4).map((partition) => keyIn(c, partition));
    const primary = nodeOf(c.primary).context.primaries[1] as PartitionPrimary;
    primary.write = (_kind, to, messageId) => primary.rejectAsUnavailable(to, messageId);
    const replies = await redis.pipeline(...keys.map((key) => ['SET', key, 1]));
    t.deepEqual(codesOf(replies), ['+OK', '-CLUSTERDOWN', '-CLUSTERDOWN', '-CLUSTERDOWN']);
    t.deepEqual(Object.keys(await c.content()), [keys[0]]);
  },
);

scenario(
  'on a full node, the writes of a wave fail one by one, and its deletions succeed',
  { partitions: 8, memoryBytesMax: 2 ** 22 },
  async (t, c) => {
    const redis = await warmed(c);
    const value = 'x'.repeat(30_000);
    for (let index = 0; (await redis.call('SET', `fill${index}`, value)) === '+OK';) index += 1;
    const replies = await redis.pipeline(
      ...range(20).map((at) => ['SET', `new${at}`, value + value]),
      ['GET', 'new0'],
      ['DEL', 'fill0'],
      ['DEL', 'fill1'],
    );
    t.deepEqual(codesOf(replies), [...range(20).map(() => '-OOM'), null, 1, 1]);
  },
);

scenario('the status suggests another order once spread primaries have delayed many commands', SETUP, async (t, c) => {
  await c.client.admin().changeSettings({ primaries: 'spread' });
  await c.until(() => c.seats.every((seat) => nodeOf(seat).context.primaries.filter(Boolean).length >= 2));
  const seat = c.seats[0] as Seat;
  const redis = await new SimGateway(c, seat).connect();
  const write = () => redis.pipeline(...range(1000).map((at) => ['SET', `k${at}`, 1]));
  await redis.call('SELECT', 1);
  await write();
  t.is(nodeStatus(nodeOf(seat)).isSlowedByRedisOrder, undefined);
  await redis.call('SELECT', 0);
  t.deepEqual(new Set(await write()), new Set(['+OK']));
  t.true(nodeStatus(nodeOf(seat)).isSlowedByRedisOrder);
});

scenario(
  'an open connection orders only each slot until the cluster version is 10',
  { partitions: 8, isUpgraded: true },
  async (t, c) => {
    const seat = c.backups[0];
    await c.roll(null, [seat]);
    const redis = await warmed(c, new SimGateway(c, seat));
    const overtakes = async (value: string): Promise<boolean> => {
      const resume = stall(c, 1);
      const flag = keyIn(c, 2);
      const written = redis.pipeline(['SET', keyIn(c, 1), 'x'.repeat(70_000)], ['SET', flag, value]);
      await c.sleep(200);
      const isSet = (await c.client.get(flag)) === value;
      resume();
      await written;
      return isSet;
    };
    t.is(c.map.settings.clusterVersion, 9);
    t.true(await overtakes('first'));
    for (const other of c.seats) if (other !== seat) await c.roll(null, [other]);
    await c.until(() => nodeOf(seat).clusterMap?.settings.clusterVersion === 10);
    await c.sleep(20_000);
    t.false(await overtakes('second'));
  },
);

scenario('a subscriber that receives a message finds the key that was pipelined before it', SETUP, async (t, c) => {
  const gateway = new SimGateway(c);
  const [redis, subscriber] = [await warmed(c, gateway), await gateway.connect()];
  const [data, channel] = [keyIn(c, 1), keyIn(c, 2)];
  await subscriber.call('SUBSCRIBE', channel);
  const resume = stall(c, 1);
  const replies = pipelined(redis, `SET ${data} new`, `PUBLISH ${channel} ready`);
  const read = subscriber.next().then(() => c.client.get(data));
  t.true(await c.waits(read));
  resume();
  t.deepEqual([await read, await replies], ['new', ['+OK', 1]]);
});

scenario('scripts with large replies do not all run ahead of their turn', SETUP, async (t, c) => {
  const gateway = new SimGateway(c);
  const redis = await warmed(c, gateway);
  const script = "return string.rep('x', 400000)";
  await redis.call('EVAL_RO', script, 1, 'k');
  const connection = [...gateway.gateway.connections][0] as Connection;
  const runs = mock.method(Run.prototype, 'execute');
  t.teardown(() => runs.mock.restore());
  const runsAtReply: number[] = [];
  const complete = connection.completeReply.bind(connection);
  connection.completeReply = (...args) => {
    runsAtReply.push(runs.mock.callCount());
    complete(...args);
  };
  const replies = await redis.pipeline(...range(30).map((at) => ['EVAL_RO', script, 1, `k${at}`]));
  t.deepEqual(new Set(replies.map((reply) => `${reply}`.length)), new Set([400_000]));
  t.true(Math.max(...runsAtReply.map((count, at) => count - at)) <= 3, `${runsAtReply}`);
});

scenario(
  'if a failover loses only an earlier step of a wave, every step still takes effect once',
  SETUP,
  async (t, c) => {
    const redis = await warmed(c);
    const [lost, retained] = [keyIn(c, 1), keyIn(c, 2)];
    for (const seat of c.backups) Object.assign(nodeOf(seat).context.backups[1] ?? {}, { record: () => false });
    const replies = pipelined(redis, `INCR ${lost}`, `HINCRBY ${retained} f 1`, `INCR ${lost}`);
    while ((await c.client.text.get(retained)) === null) await c.sleep(1);
    c.kill([c.primary]);
    t.deepEqual(await replies, [1, 1, 2]);
    t.deepEqual(await inTurn(redis, `GET ${lost}`, `HGET ${retained} f`), ['2', '1']);
  },
);
