/** An idle node skips maintenance, but reacts to writes, failures and timeouts as soon as a busy one. Time is simulated. */
import type { Node } from '../../src/node/node.ts';
import { LOCAL_BEHIND, type StoredCluster, scenario } from './support/stored-cluster.ts';

const setup = { stores: [LOCAL_BEHIND], partitions: 4 };

function nodesOf({ seats }: StoredCluster): Node[] {
  return seats.flatMap(({ node }) => node ?? []);
}

function untilIdle(cluster: StoredCluster): Promise<void> {
  return cluster.until(() => nodesOf(cluster).every(({ context }) => context.idle.isIdle));
}

/** Counts the calls of a method from now on. */
function countCalls<K extends string>(object: Record<K, () => void>, method: K): { calls: number } {
  const counter = { calls: 0 };
  const original = object[method].bind(object);
  object[method] = (): void => {
    counter.calls += 1;
    original();
  };
  return counter;
}

scenario(
  'an idle node runs its background maintenance about once a second instead of ten times',
  setup,
  async (t, cluster) => {
    await cluster.client.put('key', 'value');
    await cluster.sleep(30_000);
    await untilIdle(cluster);
    const counters = nodesOf(cluster).map(({ dataPlane }) => ({
      ticks: countCalls(dataPlane, 'tick'),
      others: [countCalls(dataPlane.catchUp, 'tick'), countCalls(dataPlane.durability, 'reportWatermarks')],
    }));
    await cluster.sleep(5000);
    for (const { ticks, others } of counters) {
      t.true(ticks.calls >= 45, `${ticks.calls} ticks`);
      for (const { calls } of others) t.true(calls >= 4 && calls <= 7, `${calls} calls`);
    }
  },
);

scenario('a write to an idle cluster wakes all nodes from idle mode and is persisted', setup, async (t, cluster) => {
  await untilIdle(cluster);
  await cluster.client.put('key', 'value');
  await cluster.sleep(120);
  t.false(nodesOf(cluster).some(({ context }) => context.idle.isIdle));
  await cluster.stored();
  await cluster.killAndStart();
  t.deepEqual(await cluster.content(), { key: 'value' });
});

scenario('a key expires on time in an idle cluster', { partitions: 4 }, async (t, cluster) => {
  const keyCount = (): number =>
    cluster.primary.node?.context.replicas.reduce((sum, replica) => sum + (replica?.state.keys.size ?? 0), 0) ?? -1;
  for (const ttlMs of [5000, 5300, 5600]) {
    await cluster.client.put('key', 'value', { ttlMs });
    // The simulated clocks drift, so the TTL is measured on the primary's clock.
    const { context } = cluster.primary.node as Node;
    const deadlineMs = context.nowMs + ttlMs;
    await cluster.until(() => context.nowMs >= deadlineMs - 500);
    t.true(context.idle.isIdle);
    t.is(keyCount(), 1);
    await cluster.until(() => context.nowMs >= deadlineMs + 250);
    t.is(keyCount(), 0);
  }
});

scenario(
  'the Raft leader of an idle cluster marks an unresponsive member as down within 750 ms',
  setup,
  async (t, cluster) => {
    for (const offsetMs of [0, 330, 660]) {
      await untilIdle(cluster);
      await cluster.sleep(offsetMs);
      const follower = cluster.seats.find(({ node }) => node?.context.control.isCommander === false);
      const heal = cluster.cutOff(follower ?? t.fail('every node is the commander'));
      await cluster.sleep(750);
      t.is(cluster.map.members.find((member) => member?.address === follower?.address)?.health, 'down');
      heal();
    }
  },
);
