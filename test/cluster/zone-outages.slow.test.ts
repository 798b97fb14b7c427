/** H2: the loss of one of two zones with data, on simulated clusters. */

import { zonesIn } from '../../src/cluster/zones.ts';
import { defaultSettings } from '../../src/node/settings.ts';
import { scenario } from '../node/support/stored-cluster.ts';

const ZONES = { nodes: 5, witness: 4, zones: ['a', 'a', 'b', 'b', 'c'], clusterMap: defaultSettings };

for (const [replicas, partitions] of [
  [2, 8],
  [3, 64],
  [4, 8],
] as const) {
  scenario(
    `H2: locks survive the loss of a zone, and ${replicas} replicas span both zones after its return`,
    { ...ZONES, replicas, partitions },
    async (t, cluster) => {
      const locks = await Promise.all(Array.from({ length: 128 }, (_, index) => cluster.client.lock(`l${index}`)));
      await cluster.sleep(3200);
      cluster.kill(cluster.seats.slice(0, 2));
      await cluster.sleep(16_000);
      t.is(locks.filter(({ held }) => held).length, locks.length);
      await cluster.start();
      await cluster.sleep(5000);
      for (const { target, isr } of cluster.map.partitions)
        t.deepEqual([zonesIn(cluster.map, target), zonesIn(cluster.map, isr)], [2, 2]);
    },
  );
}
