/** The warnings about stores and `min`, on simulated clusters. */
import { clusterWarnings } from '../../../src/http/status/cluster-warnings.ts';
import { clusterSummary } from '../../../src/node/admin/cluster-facts.ts';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import type { Node } from '../../../src/node/node.ts';
import { HELD_BUILD } from '../../../src/testing/cluster/builds.ts';
import { DEFAULT_STORE } from '../../../src/testing/store/machine-store.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

function warningsOf({ seats, map }: StoredCluster): Record<string, string> {
  const nodes = seats.map(({ node, address }) => ({ ...nodeStatus(node as Node), endpoint: address }) as never);
  const first = seats[0]?.node as Node;
  const summary = clusterSummary(map, first.controlStatus());
  const warnings = clusterWarnings({ summary, nodes, unixMs: 0 });
  return Object.fromEntries(warnings.map(({ code, message, action }) => [code, `${message} ${action}`]));
}

scenario('three nodes with default options have no warning until min is 1', { store: DEFAULT_STORE }, async (t, c) => {
  t.deepEqual(warningsOf(c), {});
  await c.client.admin().changeSettings({ min: 1 });
  t.deepEqual(Object.keys(warningsOf(c)), ['min-low']);
});

scenario('a cluster with a store warns for as long as on-loss is empty', { store: DEFAULT_STORE }, async (t, c) => {
  await c.client.admin().changeSettings({ onLoss: 'empty' });
  await c.sleep(100);
  t.regex(warningsOf(c)['store-not-loaded'] ?? '', /deletes the keys .*on-loss=load/);
  await c.client.admin().changeSettings({ onLoss: 'load' });
  await c.sleep(100);
  t.deepEqual(warningsOf(c), {});
});

scenario('a cache in which only one node has a store gets no advice to load it', {}, async (t, c) => {
  await c.client.admin().changeSettings({ onLoss: 'empty' });
  await c.roll(LOCAL_THROUGH, c.seats.slice(0, 1));
  t.false('store-not-loaded' in warningsOf(c));
});

for (const [setup, kind, advice] of [
  [{ store: DEFAULT_STORE }, 'with', 'keyval cluster load'],
  [{}, 'without', 'on-loss=empty'],
] as const) {
  scenario(`lost partitions ${kind} a store get only the advice ${advice}`, setup, async (t, c) => {
    await c.client.admin().changeSettings({ onLoss: 'stop' });
    c.kill();
    c.boot();
    await c.until(() => c.seats.every(({ node }) => node?.clusterMap?.partitions[0]?.lost));
    t.deepEqual(warningsOf(c)['partitions-lost']?.match(/keyval cluster load|on-loss=empty/g), [advice]);
  });
}

scenario(
  'a new cluster of two data nodes says that it needs both',
  { store: DEFAULT_STORE, nodes: 2 },
  async (t, c) => {
    t.regex(
      warningsOf(c)['both-nodes-needed'] ?? '',
      /stopping one of them stops reads, writes and locks\. Add a third data node\.$/,
    );
    await c.client.admin().changeSettings({ min: 1 });
    t.deepEqual(Object.keys(warningsOf(c)), ['both-nodes-needed'], 'one node is no majority');
  },
);

for (const [store, code] of [
  [DEFAULT_STORE, 'no-store'],
  [{ ...LOCAL_THROUGH, hasDefaultMode: true }, 'not-durable-yet'],
] as const) {
  scenario(
    `the warning ${code} names the hold that delays the default`,
    { store, prepare: (c) => Object.assign(c.seats[0] ?? {}, { build: HELD_BUILD }) },
    async (t, c) => void t.regex(warningsOf(c)[code] ?? '', /remove any --hold-version\.$/),
  );
}
