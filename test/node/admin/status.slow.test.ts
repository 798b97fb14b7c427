/** What the nodes' status reports while a node joins, and while primary roles move as planned or after a failure. */
import { countPartitions, type UpNode, upNodes } from '../../../src/client/admin/health.ts';
import { clusterWarnings } from '../../../src/http/status/cluster-warnings.ts';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import { ROUND_TRIP_10_MS } from '../support/conditions.ts';
import { nodeOf } from '../support/coordination.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const PARTITIONS = 8;

function reportsOf(c: StoredCluster): UpNode[] {
  return c.seats.flatMap(({ node, address }) => (node ? ({ ...nodeStatus(node), endpoint: address } as UpNode) : []));
}

scenario(
  'while a node joins and takes over partitions, the status has all keys, no failure, and the note about rebalancing',
  { ...ROUND_TRIP_10_MS, partitions: PARTITIONS, store: LOCAL_THROUGH },
  async (t, c) => {
    for (let index = 0; index < 40; index += 1) await c.client.put(`key/${index}`, '');
    const seat = c.sim.addSeat('');
    await c.client.admin().changeSettings({ primaries: 'spread' });
    const [codes, totals] = [new Set<string>(), new Set<string>()];
    let [isDone, handOvers] = [false, 0];
    const query = async (): Promise<void> => {
      for (; !isDone; await c.sleep(1)) {
        const found = await c.client.status();
        const keys = upNodes(found).reduce((sum, node) => sum + node.keys, 0);
        totals.add(`${countPartitions(found).serving} partitions, ${keys} keys`);
      }
    };
    const querying = query();
    for (let hasBegun = false; !isDone; await c.sleep(8)) {
      const nodes = reportsOf(c);
      for (const { code, severity } of clusterWarnings({ summary: null, nodes, unixMs: 0 }))
        if (severity !== 'info') codes.add(code);
      if (c.seats.some(({ node }) => node?.dataPlane.handOvers.size)) handOvers += 1;
      const isRebalancing = nodes.some(({ placement }) => placement);
      hasBegun ||= isRebalancing && seat.node?.context.backups.some(Boolean) === true;
      isDone = hasBegun && !isRebalancing;
    }
    t.true(c.map.partitions.every(({ primary, target }) => primary === target[0]));
    await querying;
    t.true(handOvers > 0);
    t.deepEqual([...codes], []);
    t.deepEqual([...totals], [`${PARTITIONS} partitions, 40 keys`]);
  },
);

scenario('a partition does not count as accepting writes during a failover', { store: LOCAL_THROUGH }, async (t, c) => {
  const { backups } = c;
  c.kill([c.primary]);
  for (; !backups.some((seat) => nodeOf(seat).context.primaries[0]?.writable); await c.sleep(0.2))
    if (reportsOf(c).some(({ partitions }) => partitions.serving > 0)) return t.fail('it was counted');
  t.true(reportsOf(c).some(({ partitions }) => partitions.serving === 1));
});

scenario('a hand-over that is stuck counts as rejecting writes', {}, async (t, c) => {
  const node = nodeOf(c.primary);
  const { control, members } = node.context;
  control.propose = () => undefined;
  t.is(node.dataPlane.handOvers.begin(0, c.map.partitions[0]?.isr.find((slot) => slot !== members.self) ?? -1), null);
  t.like(nodeStatus(node), { partitions: { serving: 1 }, obstacle: null });
  await c.sleep(4000);
  const obstacle = 'partition 0: the primary role is being handed over to another node';
  t.like(nodeStatus(node), { partitions: { serving: 0 }, obstacle });
});
