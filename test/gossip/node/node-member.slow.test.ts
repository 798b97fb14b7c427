/** A node's gossip member follows the cluster map, and never influences it. */
import test from 'ava';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { cores, layerOf } from '../../../tools/architecture/layers.ts';
import { gossiping } from './support/gossiping-cluster.ts';

test('V1: the architecture rules forbid the server node and its core modules to import gossip code', (t) => {
  for (const folder of ['node', ...cores]) {
    const layer = layerOf(`${folder}/any.ts`);
    t.notRegex([layer?.may, layer?.mayTypes].join(), /gossip|vine/);
  }
});

gossiping(
  'V1: a primary that gossip considers dead retains its partition and its locks',
  {},
  async (t, cluster, gossip) => {
    const lock = await cluster.client.lock('k');
    const { map, primary, backups } = cluster;
    gossip.muted.add(primary.host);
    await cluster.until(() => gossip.at(backups[0]).member.facts()?.members === 2);
    await cluster.sleep(15_000);
    t.deepEqual(cluster.map, map);
    t.true(lock.held);
  },
);

gossiping(
  'a node receives the gossiped keys when it joins the cluster, and leaves the gossip group when removed',
  {},
  async (t, cluster, gossip) => {
    const [first] = cluster.seats as [Seat];
    gossip.set(first, 'k', 1);
    const added = cluster.sim.addSeat('');
    await cluster.until(() => gossip.get(added, 'k') === 1 && gossip.at(first).member.joined.size === 3);
    cluster.sim.removeSeat(added);
    await cluster.sleep(5000);
    await cluster.client.admin().removeMember(added.address);
    await cluster.until(() => gossip.at(first).member.joined.size === 2);
    t.false(gossip.at(first).member.joined.has(added.address));
  },
);

gossiping(
  'V10: a node that is force-recovered as a new cluster retains its gossiped keys but ignores its old peers',
  { isObserved: false },
  async (t, cluster, gossip) => {
    const { primary, backups } = cluster;
    gossip.set(primary, 'before', 1);
    const heal = cluster.cutOff(primary);
    await cluster.until(() => primary.node?.recover(false) === null);
    await cluster.sleep(1000);
    heal();
    gossip.set(backups[0], 'after', 2);
    await cluster.sleep(40_000);
    t.deepEqual(gossip.at(primary).map.keys(), ['before']);
  },
);
