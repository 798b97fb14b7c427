/** Which node an operator's questions go to, in the simulator. */
import test from 'ava';
import { defaultSettings } from '../../../src/node/settings.ts';
import { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { clusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { World } from '../../../src/testing/world/world.ts';

test('members and partitions are told while the first node is frozen', async (t) => {
  const world = new World(1, {});
  const fixed = { nodes: 3, partitions: 4, replicas: 3, clusterMap: defaultSettings };
  const cluster = new SimCluster(
    world,
    { ...clusterSettings(world.random('cluster')), ...fixed },
    { started: () => undefined, ended: () => undefined, nodeError: (_, event) => t.fail(event) },
  );
  cluster.startAll();
  await world.run(30_000, () => cluster.serving);
  const admin = cluster.addClient({}).client.admin({ timeoutMs: 2000 });
  await world.run(1000, () => false);
  cluster.seats[0]?.process?.pause();
  const [{ members }, partitions] = await Promise.all([
    admin.members(),
    admin.partitions(),
    world.run(3000, () => false),
  ]);
  t.deepEqual([members.length, partitions.length], [3, 4]);
});
