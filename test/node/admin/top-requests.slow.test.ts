import { type ClusterTop, sampleCluster } from '../../../src/client/admin/top.ts';
import type { TopOrder } from '../../../src/protocol/top-facts.ts';
import * as bodies from '../../helpers/bodies.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { ScriptedConnection } from '../../helpers/scripted-node.ts';
import { keyAt, SimGateway } from '../../redis/support/simulated.ts';
import { ROUND_TRIP_10_MS } from '../support/conditions.ts';
import { nodeOf } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const top = (c: StoredCluster, durationMs = 2000, by: TopOrder = 'all'): Promise<ClusterTop> =>
  sampleCluster(c.client.dispatcher, { durationMs, by, limit: 100, replyMs: 1000 });
const keysOf = ({ keys }: ClusterTop): Record<string, number[]> =>
  Object.fromEntries(
    keys.map((row) => [atob(row.key64) + (row.truncated ? '…' : ''), [row.reads, row.writes, row.locks]]),
  );
const clientsOf = ({ clients }: ClusterTop): unknown[] =>
  (clients ?? [])
    .filter(({ reads, writes, locks }) => reads + writes + locks > 0)
    .map(({ name, reads, writes, locks }) => [name, reads, writes, locks]);
const isSampling = (c: StoredCluster): boolean =>
  c.seats.some((seat) => nodeOf(seat).requestStats.sampler.current !== null);

for (const directRouting of [true, false]) {
  scenario(
    `a native client of three nodes is one row, with directRouting ${directRouting}`,
    { partitions: 8 },
    async (t, c) => {
      await c.client.admin().changeSettings({ primaries: 'spread' });
      await c.until(() => new Set(c.map.partitions.map(({ primary }) => primary)).size === 3);
      await c.sleep(10_000);
      const kv = c.sim.addClient({ name: 'web', directRouting }).client;
      const keys = c.seats.map((seat) => keyAt(seat, 'k'));
      for (const key of keys) await kv.put(key, '');
      const sample = top(c);
      await c.sleep(100);
      for (const key of keys) await kv.put(key, '');
      await kv.atomic([{ check: '{t}a', exists: false }, { incr: '{t}b' }]);
      await kv.get('x'.repeat(65_535));
      await (await kv.lock('job')).release();
      const found = await sample;
      t.deepEqual(clientsOf(found), [['web', 1, 4, 1]]);
      t.deepEqual(keysOf(found), {
        ...Object.fromEntries(keys.map((key) => [key, [0, 1, 0]])),
        '{t}a': [1, 0, 0],
        '{t}b': [0, 1, 0],
        [`${'x'.repeat(512)}…`]: [1, 0, 0],
        job: [0, 0, 1],
      });
    },
  );
}

scenario(
  'sorting by writes includes the requests on nodes that have served only reads',
  { partitions: 8 },
  async (t, c) => {
    await c.client.admin().changeSettings({ primaries: 'spread' });
    await c.until(() => new Set(c.map.partitions.map(({ primary }) => primary)).size === 3);
    await c.sleep(10_000);
    const keys = c.seats.map((seat) => keyAt(seat, 'k'));
    for (const key of keys) await c.client.get(key);
    const sample = top(c, 2000, 'writes');
    await c.sleep(100);
    for (const key of keys) await c.client.get(key);
    await c.client.put(keys[0] as string, '');
    const found = await sample;
    t.like([found.users, found.clients], [[{ reads: 3, writes: 1 }], [{ reads: 3, writes: 1 }]]);
    t.deepEqual(keysOf(found), { [keys[0] as string]: [1, 1, 0] });
  },
);

scenario('a relayed client is shown with its own host', ROUND_TRIP_10_MS, async (t, c) => {
  const { client, process } = c.sim.addClient({ name: 'web', directRouting: false }, undefined, [c.backups[0].address]);
  await client.put('a', '');
  t.truthy(client.dispatcher.router.linkOf(0)?.relayedBy);
  await c.client.get('a');
  const sample = top(c, 2000, 'writes');
  await c.sleep(500);
  await client.put('a', '');
  t.deepEqual(
    (await sample).clients?.map(({ name, host, writes }) => [name, host, writes]),
    [['web', process.host, 1]],
  );
});

scenario(
  'a request that a backup or a witness forwards counts once',
  { ...ROUND_TRIP_10_MS, witness: 2 },
  async (t, c) => {
    await c.client.put('a', 'stored');
    const sample = top(c, 5000);
    for (const seat of c.seats.filter((other) => other !== c.primary)) {
      const connection = new ScriptedConnection(nodeOf(seat), () => undefined);
      connection.send(bodies.frame('HELO', 0, bodies.hello({ owner: bodies.OWNER })));
      await c.sleep(500);
      connection.received();
      connection.send(bodies.frame('GETK', 1, bodies.getk('a')));
      await c.sleep(500);
      t.true(Buffer.from(decodeOne(connection.received()).body).includes('stored'));
    }
    const found = await sample;
    t.deepEqual([found.missing, keysOf(found), found.users.map(({ reads }) => reads)], [[], { a: [2, 0, 0] }, [2]]);
  },
);

scenario('Redis commands and scripts count once, and not for the internal client', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await redis.call('CLIENT', 'SETNAME', 'cache');
  await c.client.put('u', '1');
  const sample = top(c, 10_000);
  await c.sleep(100);
  await redis.call('MSET', 'a', 1, 'b', 2);
  await redis.call('GET', 'a');
  t.is(await redis.call('EVAL', "redis.call('incr', KEYS[1]) return redis.call('incr', 'u')", 1, 's'), 2);
  await redis.pipeline(['MULTI'], ['INCR', 'b'], ['EXEC'], ['KV.LOCK', 'job']);
  const found = await sample;
  t.deepEqual(clientsOf(found), [['cache', 1, 3, 1]]);
  t.deepEqual(keysOf(found), { a: [1, 1, 0], b: [0, 2, 0], s: [0, 1, 0], u: [0, 1, 0], job: [0, 0, 1] });
});

scenario('overlapping viewers get their own windows, which are limited and end by themselves', {}, async (t, c) => {
  await c.client.put('a', '');
  t.false(isSampling(c));
  const long = top(c, 30_000);
  await c.sleep(100);
  await c.client.get('a');
  const [short, writes] = [top(c), top(c, 2000, 'writes')];
  await c.sleep(100);
  await c.client.get('a');
  t.deepEqual([keysOf(await short), keysOf(await writes)], [{ a: [1, 0, 0] }, {}]);
  await c.client.get('a');
  t.deepEqual((await long).missing, []);
  t.deepEqual(keysOf(await long), { a: [3, 0, 0] });
  t.false(isSampling(c));

  const many = await Promise.all(Array.from({ length: 17 }, () => top(c)));
  t.deepEqual(
    many.flatMap(({ missing }) => missing.map(({ code }) => code)),
    new Array(3).fill('KV_OVERLOADED'),
  );
  t.is((await top(c, 30_001)).missing[0]?.code, 'KV_BAD_REQUEST');
  void top(c, 30_000);
  await c.until(() => isSampling(c));
  await c.client.destroy();
  await c.sleep(1000);
  t.false(isSampling(c));
});

scenario(
  'an aborted sample ends on all nodes, and another on the same connections continues',
  ROUND_TRIP_10_MS,
  async (t, c) => {
    await c.client.put('a', '');
    const viewers = (): number[] => c.seats.map((seat) => nodeOf(seat).requestStats.sampler.viewers.length);
    const aborter = new AbortController();
    const options = { durationMs: 30_000, by: 'all', limit: 1, replyMs: 1000, signal: aborter.signal } as const;
    const aborted = sampleCluster(c.client.dispatcher, options).catch((error: unknown) => error);
    const other = top(c, 5000);
    await c.until(() => viewers().every((count) => count === 2));
    aborter.abort();
    t.is(await aborted, aborter.signal.reason);
    await c.sleep(1000);
    t.deepEqual(viewers(), [1, 1, 1]);
    await c.client.get('a');
    t.deepEqual(keysOf(await other), { a: [1, 0, 0] });
  },
);

scenario('a sample names the nodes that are unreachable', {}, async (t, c) => {
  const [dead] = c.backups;
  await c.client.put('a', '');
  await c.sleep(5000);
  c.kill([dead]);
  await c.sleep(100);
  const codes = Object.fromEntries((await top(c)).missing.map(({ node, code }) => [node, code]));
  t.deepEqual(codes, { [dead.address]: 'KV_UNREACHABLE' });
});
