/** X25: pipelines of GETs and SETs that run on the gateway's replica, on a simulated cluster. */
import { METRIC_KINDS } from '../../../src/protocol/operation-row.ts';
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { LOCAL_THROUGH, type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { inTurn, pipelined } from '../support/clients.ts';
import { codesOf, SimGateway } from '../support/simulated.ts';

const PREFIX = 'redis/{db1}/';
const SEEDS = 2;

async function connected(c: StoredCluster, seat = c.backups[0]) {
  const gateway = new SimGateway(c, seat);
  const redis = await gateway.connect();
  await inTurn(redis, 'SELECT 1', 'SET a old');
  await c.sleep(500);
  return { gateway, redis };
}

function countOf(c: StoredCluster, kind: 'read' | 'write'): number {
  return nodeOf(c.primary).requestStats.requests[METRIC_KINDS.indexOf(kind)] as number;
}

scenario('the GETs after a pipelined SET need no read from the primary', {}, async (t, c) => {
  for (const seat of c.seats) {
    const { redis } = await connected(c, seat);
    const reads = countOf(c, 'read');
    const replies = await pipelined(redis, 'SET b 1', 'GET a', 'GET none', 'SET a new', 'GET a', 'STRLEN b');
    t.deepEqual([replies, countOf(c, 'read')], [['+OK', 'old', null, '+OK', 'new', 1], reads]);
  }
});

scenario('a GET after a SET sees a change, creation or expiry that precedes the commit', {}, async (t, c) => {
  for (const [seat, key, change, expected] of [
    [c.primary, 'a', () => c.client.put(`${PREFIX}a`, 'new'), 'new'],
    [c.backups[0], 'none', () => c.client.put(`${PREFIX}none`, 'new'), 'new'],
    [c.backups[1], 'a', () => c.client.expire(`${PREFIX}a`, 1).then(() => c.sleep(2)), null],
  ] as const) {
    const { gateway, redis } = await connected(c, seat);
    const changed = gateway.duringCommit(change);
    t.deepEqual(await pipelined(redis, 'SET b 1', `GET ${key}`), ['+OK', expected]);
    await changed;
  }
});

scenario('a pipeline reads from the primary if it needs a TTL or has no valid SET', {}, async (t, c) => {
  const { redis } = await connected(c);
  await redis.call('EXPIRE', 'a', 100);
  t.deepEqual(await pipelined(redis, 'SET b 1', 'TTL a'), ['+OK', 100]);
  await c.client.put(`${PREFIX}a`, 'new');
  t.deepEqual(codesOf(await pipelined(redis, 'SET b 1 EX 0', 'GET a')), ['-ERR', 'new']);
});

scenario('a connection that keeps reading its latest writes on a backup wastes few commits', {}, async (t, c) => {
  const { redis } = await connected(c);
  await redis.call('SET', 'a', 0);
  const writes = countOf(c, 'write');
  for (let at = 0; at < 100; at += 1)
    t.deepEqual(await pipelined(redis, 'SET b 1', 'GET a', `SET a ${at + 1}`), ['+OK', `${at}`, '+OK']);
  const wasted = countOf(c, 'write') - writes - 100;
  t.true(wasted >= 0 && wasted <= 10, `${wasted}`);
});

scenario('only the GETs before a SET reply while the store stalls', { store: LOCAL_THROUGH }, async (t, c) => {
  const { redis } = await connected(c);
  const heal = c.suffer('down');
  const written = c.client.put(`${PREFIX}unsettled`, 'new');
  t.true(await c.waits(written));
  redis.send(['GET', 'a'], ['SET', 'b', '1'], ['GET', 'unsettled']);
  await c.sleep(500);
  t.is(redis.unread.length, 1);
  heal();
  t.deepEqual([await redis.next(), await redis.next(), await redis.next()], ['old', '+OK', 'new']);
  await written;
});

const CONDITIONS: Record<string, Setup> = {
  'a fast network': {},
  'a round trip of 10 ms': ROUND_TRIP_10_MS,
};

for (const [condition, setup] of Object.entries(CONDITIONS))
  for (let seed = 1; seed <= SEEDS; seed += 1)
    scenario(
      `pipelines with large values and rejected writes stay in order through a failover, with ${condition} and seed ${seed}`,
      { ...setup, seed },
      async (t, c) => {
        const { gateway, redis } = await connected(c);
        const { random } = c.sim.addBystander('commands');
        const below = (limit: number): number => random.u32() % limit;
        // Only its holder may write an ephemeral key.
        await c.client.register(`${PREFIX}held`, 'mine');
        const model = new Map<string, string>();
        for (let round = 0, count = 0; round < 20; round += 1) {
          if (round === 6)
            gateway.beforeSending('ATOM', () => {
              void c.sleep((below(50) / 10) * c.sim.settings.network.quality.delayMs).then(() => c.kill([c.primary]));
              return 0;
            });
          const written = new Set<string>();
          const steps = Array.from({ length: 12 }, (): [string[], string | null] => {
            const key = `k${below(40)}`;
            if (below(60) === 0) return [['SET', 'held', 'other'], '-FENCED'];
            if (below(5) < 3) return [['GET', key], model.get(key) ?? null];
            const value = `${count++}`.padEnd([70_000, 1_100_000][below(60)] ?? 0);
            model.set(key, value);
            written.delete(key);
            written.add(key);
            return [['SET', key, value], '+OK'];
          });
          const replies = codesOf(await redis.pipeline(...steps.map(([command]) => command)));
          t.deepEqual(
            replies,
            steps.map(([, reply]) => reply),
          );
          let previous = 0n;
          for (const key of written) {
            const { value, revision = 0n } = (await c.client.getEntry(PREFIX + key)) ?? {};
            t.true(value === model.get(key) && revision >= previous, `${key} in round ${round}`);
            previous = revision;
          }
          const other = `k${below(40)}`;
          model.set(other, `native ${round}`);
          await c.client.put(PREFIX + other, `native ${round}`);
        }
        t.is(c.seats.filter(({ node }) => node === null).length, 1);
      },
    );
