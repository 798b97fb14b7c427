/** Tests which requests a cluster with one partition counts as spanning hash tags. */
import { SimGateway } from '../../redis/support/simulated.ts';
import { nodeOf } from '../support/coordination.ts';
import { scenario } from '../support/stored-cluster.ts';

scenario('transactions and fences are counted only if they span hash tags', {}, async (t, c) => {
  const { crossTag } = nodeOf(c.primary).context.transactions;
  const kv = c.client;
  for (const [other, count] of [
    ['{a}2', 0],
    ['b', 2],
  ] as const) {
    await kv.atomic([{ incr: 'a' }, { incr: other }]);
    await kv.atomic([{ get: 'a' }, { get: other }]);
    await kv.lock('a', (fence) => kv.put(other, 'x'.repeat(100_000), { fence }));
    await kv.lock(['a', other], (fence) => kv.incr('a', 1, { fence }));
    await Promise.all([kv.getMany(['x', 'y']), kv.deleteMany(['x', 'y'])]);
    t.deepEqual(crossTag, { transaction: count, fence: count, redis: 0, split: 0 });
  }
});

scenario('Redis blocks and scripts that span hash tags are counted, but batched commands are not', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const total = (kind: 'transaction' | 'redis' | 'split'): number =>
    c.seats.reduce((sum, seat) => sum + nodeOf(seat).context.transactions.crossTag[kind], 0);
  for (const [other, count] of [
    ['{a}2', 0],
    ['b', 4],
  ] as const) {
    await redis.pipeline(...[...'uvwxyz'].map((key) => ['APPEND', key, '1']), ['MGET', 'x', 'y'], ['DEL', 'x', 'y']);
    await redis.pipeline(['MULTI'], ['INCR', 'a'], ['INCR', other], ['EXEC']);
    await redis.call('EVAL', 'return 1', 2, 'a', other);
    await redis.call('MSET', 'a', 1, other, 1);
    await redis.call('RENAME', 'a', other);
    t.deepEqual([total('redis'), total('transaction')], [count, 0]);
  }
  t.is(total('split'), 4, 'each MGET and DEL would lose its atomicity');
});
