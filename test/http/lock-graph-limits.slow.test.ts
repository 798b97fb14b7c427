/** The limits on what the wait-for graph of the HTTP API reads and returns. */

import test from 'ava';
import { graphDocument } from '../../src/http/lock-graph.ts';
import { until } from '../../tools/until.ts';
import { readyNode } from '../helpers/node.ts';

test('the wait-for graph of locks is marked as incomplete when it reaches its size limit', async (t) => {
  t.timeout(120_000);
  const node = await readyNode(t);
  const [holder, waiter] = await Promise.all([node.client({ leaseMs: 60_000 }), node.client({ leaseMs: 60_000 })]);
  t.teardown(() => waiter.close().then(() => holder.close()));
  const admin = holder.admin();
  const queue = async (keys: readonly string[]): Promise<void> => {
    await Promise.all([...new Set(keys)].map((key) => holder.lock(key)));
    for (const key of keys) waiter.lock(key, { waitMs: 600_000 }).catch(() => undefined);
  };
  await queue(Array.from({ length: 300 }, () => 'few/long'));
  await queue(['few/short', ...Array.from({ length: 2000 }, (_, index) => `many/${index}`)]);
  await until(async () => (await admin.waitedLocks()).locks.reduce((sum, lock) => sum + lock.waiterCount, 0) === 2301);

  const few = graphDocument(await admin.someWaitedLocks('few/', 1000), 0, 10);
  t.like(few, { isComplete: true, waitCount: 600, waits: { length: 10 } });
  t.true(few.waits.some((wait) => 'key' in wait && wait.key === 'few/short'));
  t.like(graphDocument(await admin.someWaitedLocks('few/', 200), 0, 10), { isComplete: false, waitCount: 200 });
  const many = await admin.someWaitedLocks('many/', 100);
  t.like(many, { truncated: true, silentPartitions: 0 });
  t.true(many.locks.length < 2000);
});
