/** X29: runs of plain GETs and SETs, on a simulated cluster. */
import type { Channel } from '../../../src/base/ports.ts';
import { METRIC_KINDS } from '../../../src/protocol/operation-row.ts';
import { encodeCommand } from '../../../tools/resp-client.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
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
