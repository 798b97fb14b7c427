/** A node logs each membership change once, although it applies its Raft log again after a restart. */
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { LOCAL_BEHIND, scenario } from '../support/stored-cluster.ts';

scenario(
  'a restarted node does not log earlier restarts of other members a second time',
  { store: LOCAL_BEHIND },
  async (t, cluster) => {
    const [first, second] = cluster.seats as [Seat, Seat];
    const restart = async (seat: Seat): Promise<void> => {
      cluster.kill([seat]);
      await cluster.start([seat]);
      await cluster.stored();
    };
    const restartsLogged = ({ address }: Seat): number =>
      cluster.logged('member restarted').filter((fields) => fields.address === address).length;

    await restart(first);
    t.is(restartsLogged(first), 3);
    await restart(second);
    t.is(restartsLogged(first), 3);
    t.is(restartsLogged(second), 3);
  },
);

scenario(
  'a restarted node does not log the loads of earlier restarts a second time',
  { store: LOCAL_BEHIND, nodes: 1 },
  async (t, cluster) => {
    for (const restarts of [1, 2, 3]) {
      cluster.kill();
      cluster.boot();
      await cluster.served();
      await cluster.stored();
      t.is(cluster.logged('partitions are in no memory any more').length, restarts);
    }
  },
);
