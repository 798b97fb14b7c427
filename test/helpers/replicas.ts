/** Waits for the replicas of a real cluster, which already serves before all of them are in sync. */
import type { ClusterAdmin } from '../../src/client/admin/cluster-admin.ts';
import { until } from '../../tools/until.ts';

export async function untilThreeInSync(admin: Pick<ClusterAdmin, 'partitions'>): Promise<void> {
  await until(async () => (await admin.partitions()).every(({ inSync }) => inSync.length === 3), {
    goal: 'every partition has three in-sync replicas',
  });
}
