/** H26: a simulated cluster with many partitions changes them in few steps. The time is virtual. */
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';

const PARTITIONS = 4096;
const VERSIONS_MAX = 100;

function isRestored({ map }: StoredCluster): boolean {
  return map.partitions.every(({ isr, primary, target }) => isr.length === 3 && primary === target[0]);
}

scenario(
  `in a cluster with ${PARTITIONS} partitions, restarting the node that is their primary causes fewer than ${VERSIONS_MAX} updates of the cluster map`,
  { partitions: PARTITIONS, isObserved: false },
  async (t, cluster) => {
    await cluster.client.put('key', 'value');
    const { primary, map, sim } = cluster;
    const slot = map.partitions[0]?.primary as number;
    const startMs = sim.world.nowMs;
    await cluster.stop([primary]);
    t.false(cluster.map.partitions.some(({ isr }) => isr.includes(slot)));
    cluster.boot([primary]);
    for (let second = 0; second < 30 && !isRestored(cluster); second += 1) await cluster.sleep(1000);
    t.true(isRestored(cluster), `not restored after ${sim.world.nowMs - startMs} ms`);
    t.true(cluster.map.version - map.version < VERSIONS_MAX, `${cluster.map.version - map.version} versions`);
    t.is(await cluster.client.get('key'), 'value');
  },
);
