/** Administration requests to frozen nodes, in the simulator. */
import test, { type ExecutionContext } from 'ava';
import type { ClusterAdmin } from '../../../src/client/admin/cluster-admin.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { clusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { World } from '../../../src/testing/world/world.ts';

async function startCluster(t: ExecutionContext) {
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
  return { world, cluster, admin };
}

test('the admin API lists members and partitions even if the first node of the cluster is unresponsive', async (t) => {
  const { world, cluster, admin } = await startCluster(t);
  cluster.seats[0]?.process?.pause();
  const [{ members }, partitions] = await Promise.all([
    admin.members(),
    admin.partitions(),
    world.run(3000, () => false),
  ]);
  t.deepEqual([members.length, partitions.length], [3, 4]);
});

test('the admin API changes a setting even if the first node of the cluster is unresponsive', async (t) => {
  const { world, cluster, admin } = await startCluster(t);
  cluster.seats[0]?.process?.pause();
  await world.run(5000, () => false);
  await Promise.all([t.notThrowsAsync(admin.changeSettings({ replaceAfterMs: 60_000 })), world.run(3000, () => false)]);
});

const requests = {
  loadFromStore: ['KV_AMBIGUOUS', (admin: ClusterAdmin) => admin.loadFromStore()],
  raiseEpochs: ['KV_AMBIGUOUS', (admin: ClusterAdmin) => admin.raiseEpochs(5)],
  changeSettings: ['KV_AMBIGUOUS', (admin: ClusterAdmin) => admin.changeSettings({ replaceAfterMs: 60_000 })],
  members: ['KV_DEADLINE', (admin: ClusterAdmin) => admin.members()],
} as const;

for (const [name, [code, request]] of Object.entries(requests)) {
  test(`the admin call ${name} fails with ${code} if it was sent but no reply arrives`, async (t) => {
    const { world, cluster } = await startCluster(t);
    const admin = cluster.addClient({}).client.admin({ timeoutMs: 300 });
    await world.run(1000, () => false);
    for (const seat of cluster.seats) seat.process?.pause();
    await Promise.all([t.throwsAsync(request(admin.at('n1:7001')), { code }), world.run(3000, () => false)]);
  });
}
