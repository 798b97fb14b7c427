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
