/** The order of a connection's commands while some or all partitions do not serve, on a simulated cluster. */
import type { RedisSettings } from '../../../src/redis/gateway.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { runLoops } from '../../../tools/load.ts';
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { inTurn, pipelined } from '../support/clients.ts';
import { codesOf, keyAt, SimGateway } from '../support/simulated.ts';

const SPREAD = { partitions: 4 } as const;

/** Returns a connection, keys that it can write, and a key `data` whose primary it cannot reach until `heal`. */
async function partialOutage(c: StoredCluster, settings: Partial<RedisSettings> = {}) {
  const leading = (): Seat[] => c.seats.filter(({ node }) => node?.context.primaries.some((one) => one?.serving));
  await c.client.admin().changeSettings({ primaries: 'spread' });
  await c.until(() => leading().length > 1);
  await c.sleep(1000);
  const [near, far] = leading() as [Seat, Seat];
  const [data, lock, other] = [keyAt(far, 'data'), keyAt(near, 'lock'), keyAt(near, 'other')];
  const gateway = new SimGateway(c, near, settings);
  const redis = await gateway.connect();
  await inTurn(redis, `SET ${data} old`, `SET ${lock} me`, `SET ${other} old`);
  // The gateway could otherwise reach the primary through another node.
  c.sim.network.refuse(far.host, true);
  const endCut = gateway.cutOff([far]);
  const heal = (): void => {
    c.sim.network.refuse(far.host, false);
    endCut();
  };
  return { redis, data, lock, other, heal };
}

scenario('with slot order, a DEL waits for a stalled SET in another slot, but a SET does not', SPREAD, async (t, c) => {
  const { redis, data, lock, other, heal } = await partialOutage(c, { order: 'slot' });
  const replies = pipelined(redis, `SET ${data} new`, `DEL ${lock}`, `SET ${other} new`);
  await c.sleep(1000);
  t.deepEqual([await c.client.get(lock), await c.client.get(other)], ['me', 'new']);
  heal();
  t.deepEqual(await replies, ['+OK', 1, '+OK']);
});

scenario('no kind of release runs if the write that was pipelined before it fails', SPREAD, async (t, c) => {
  const { redis, data, lock, other } = await partialOutage(c, { crossSlot: 'split', order: 'slot' });
  const write = `SET ${data} new`;
  for (const lines of [
    [write, `DEL ${lock}`],
    [write, `EVAL redis.call('del',KEYS[1]) 1 ${lock}`],
    [write, `SET ${lock} me PXAT 1`],
    [write, `GETEX ${lock} EXAT 1`],
    ['MULTI', write, `DEL {${data}}x`, 'EXEC', 'MULTI', `SET {${lock}}x 1`, `DEL ${lock}`, 'EXEC'],
    ['MULTI', `GET ${lock}`, write, `SET ${other} new`, `DEL ${lock}`, 'EXEC'],
  ]) {
    t.regex(`${(await pipelined(redis, ...lines)).at(-1)}`, /^-(CLUSTERDOWN|AMBIGUOUS) /, `${lines}`);
    t.is(await c.client.get(lock), 'me', `${lines}`);
  }
  t.is(await redis.call('DEL', lock), 1, 'a release that is sent after the error runs');
});

scenario('a removal or push follows an earlier write, and a DEL follows either', SPREAD, async (t, c) => {
  const { redis, data, lock } = await partialOutage(c, { order: 'slot' });
  const releases = ['ZREM # a', 'ZINCRBY # -1 a', 'SPOP #', 'LPUSH # a', 'RPOPLPUSH # #', 'SUNIONSTORE # #'];
  for (const release of releases)
    for (const lines of [
      [`SET ${data} new`, release.replaceAll('#', `{${lock}}x`)],
      [release.replaceAll('#', `{${data}}x`), `DEL ${lock}`],
    ])
      t.is(codesOf(await pipelined(redis, ...lines))[1], '-CLUSTERDOWN', `${lines}`);
  t.is(await c.client.get(lock), 'me');
});

scenario('with strict order, every command waits for a stalled one and fails with it', SPREAD, async (t, c) => {
  const { redis, data, other } = await partialOutage(c, { order: 'strict' });
  const replies = await pipelined(redis, `SET ${data} new`, `SET ${other} new`, `GET ${other}`);
  t.deepEqual(codesOf(replies), ['-AMBIGUOUS', '-CLUSTERDOWN', '-CLUSTERDOWN']);
  t.is(await redis.call('GET', other), 'old');
});

for (const order of ['strict', 'slot'] as const)
  scenario(
    `with ${order} order, a release fails with an earlier write even if it had not been read yet`,
    SPREAD,
    async (t, c) => {
      const { redis, data, lock } = await partialOutage(c, { order });
      const filler = Array.from({ length: 2500 }, () => ['ECHO', 'x'.repeat(100)]);
      const replies = codesOf(await redis.pipeline(['SET', data, 'new'], ...filler, ['DEL', lock]));
      t.deepEqual([replies[0], replies.at(-1)], ['-AMBIGUOUS', '-CLUSTERDOWN']);
      t.is(await c.client.get(lock), 'me');
      await c.sleep(100);
      t.is(await redis.call('DEL', lock), 1);
    },
  );

scenario('a connection that its client keeps full recovers from an outage', SPREAD, async (t, c) => {
  const { redis, data, other, heal } = await partialOutage(c);
  const failing = redis.call('SET', data, 'new').then(heal);
  let hasRecovered = false;
  const filler = Array.from({ length: 1100 }, () => ['PING']);
  await runLoops({ loops: 1, count: 30, until: () => hasRecovered }, async () => {
    const replies = await redis.pipeline(['SET', other, 'new'], ...filler, ['SET', data, 'newer']);
    hasRecovered ||= replies.at(-1) === '+OK';
    await c.sleep(10);
  });
  await failing;
  t.true(hasRecovered);
});

scenario('a connection reports a long outage without closing, and works again after it', {}, async (t, c) => {
  const seat = c.backups[0];
  const redis = await new SimGateway(c, seat).connect();
  const increment = ['EVAL', "return redis.call('incr', KEYS[1])", 1, 'n'];
  t.is(await redis.call(...increment), 1);
  const others = c.seats.filter((other) => other !== seat);
  for (const { process } of others) process?.pause();
  for (const untilMs = c.sim.world.nowMs + 60_000; c.sim.world.nowMs < untilMs; await c.sleep(5000))
    t.deepEqual(codesOf(await redis.pipeline(increment, ['GET', 'n'])), ['-CLUSTERDOWN', '-CLUSTERDOWN']);
  for (const { process } of others) process?.resume();
  await c.served();
  t.deepEqual(await redis.pipeline(increment, ['INCR', 'n']), [2, 3]);
});

scenario(
  'values, TTLs and deletions by Redis clients survive a restart of all nodes',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const before = await new SimGateway(c).connect();
    await inTurn(before, 'SET lock me NX PX 600000', 'SET gone 1', 'SET kept 1 EX 600');
    await pipelined(before, 'MULTI', 'APPEND lock !', 'DEL gone', 'PERSIST kept', 'EXEC');
    await before.call('EVAL', "redis.call('set', KEYS[1], '\\255\\0')", 1, 'binary');
    await c.killAndStart();
    const after = await new SimGateway(c).connect();
    const replies = await inTurn(after, 'MGET lock gone kept binary', 'TTL kept', 'SET lock you NX');
    t.deepEqual(replies, [['me!', null, '1', '\xff\0'], -1, null]);
    const ttl = Number(await after.call('TTL', 'lock'));
    t.true(ttl > 500 && ttl <= 600, `${ttl}`);
  },
);

scenario(
  "while a store stalls one connection's writes, others read stored keys and take locks in the same partition",
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const gateway = new SimGateway(c);
    const [writer, waiter, other] = [await gateway.connect(), await gateway.connect(), await gateway.connect()];
    await writer.call('MSET', 'x', 1, 'y', 2, 'w', 3);
    await other.call('KV.LOCK', 'first');
    const heal = c.suffer('down');
    const written = pipelined(writer, 'SET w 4', 'SET v 5');
    t.true(await c.waits(written));
    const unsettled = waiter.call('MGET', 'w', 'x');
    const replies = pipelined(other, 'MGET x y', 'KV.LOCK job');
    t.false(await c.waits(replies));
    const [values, grant] = await replies;
    t.deepEqual([values, Array.isArray(grant)], [['1', '2'], true]);
    heal();
    t.deepEqual(await Promise.all([written, unsettled]), [
      ['+OK', '+OK'],
      ['4', '1'],
    ]);
  },
);

scenario('pipelined SETs skip their read, unless one of them has a condition', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const redis = await gateway.connect();
  let reads = 0;
  gateway.beforeSending('MGET', () => reads++);
  await pipelined(redis, 'SET a 1', 'SET b 2 ex 60', 'SETEX c 60 3', 'MSET a 4 d 5');
  t.deepEqual([reads, await c.content()], [0, { a: '4', b: '2', c: '3', d: '5' }]);
  t.deepEqual(await pipelined(redis, 'SET a 1', 'SET b 1', 'SET c 1 NX'), ['+OK', '+OK', null]);
  t.is(reads, 1);
});

scenario('consecutive KV.UNLOCKs of different locks share their round trips', ROUND_TRIP_10_MS, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const unlocks: string[] = [];
  for (let key = 0; key < 50; key += 1)
    unlocks.push(`KV.UNLOCK ${key} ${((await redis.call('KV.LOCK', key)) as string[])[1]}`);
  const replies = pipelined(redis, ...unlocks, unlocks[0] as string, 'KV.LOCK 49');
  t.truthy(await Promise.race([replies, c.sleep(400)]), 'they take fewer than 50 simulated round trips');
  t.deepEqual((await replies).slice(0, -1), [...unlocks.map(() => 1), 0]);
  t.true(Array.isArray((await replies).at(-1)));
});
