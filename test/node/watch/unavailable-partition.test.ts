/** A watch whose node can serve only some of its partitions, on a simulated cluster (C13). */
import { hashSlot, partitionOfSlot } from '../../../src/base/hash-slot.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { nodeOf, synced } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const PARTITIONS = 4;
const SETUP = { nodes: 1, partitions: PARTITIONS };

function keyIn(partition: number): string {
  const keys = Array.from({ length: 100 }, (_, index) => Buffer.from(`app/${index}`));
  return String(keys.find((key) => partitionOfSlot(hashSlot(key, 0, key.length), PARTITIONS) === partition));
}

/** Makes the first partition appear to have lost contact with its replicas, until the returned function is called. */
function loseContact(c: StoredCluster): () => void {
  const { lease } = nodeOf(c.primary).context.primaries[0] as PartitionPrimary;
  lease.contactUntilAsOf = () => 0;
  return () => Reflect.deleteProperty(lease, 'contactUntilAsOf');
}

scenario(
  'C13: a watch reports `stale` when one partition is unavailable, even while another delivers changes',
  SETUP,
  async (t, c) => {
    const watch = await synced(c, { prefix: 'app/' });
    loseContact(c);
    for (let round = 0; round < 25; round += 1) {
      await c.client.put(keyIn(1), String(round));
      await c.sleep(200);
    }
    t.true(watch.take().includes('stale'));
  },
);

scenario('C13: an unavailable partition does not delay watch events from other partitions', SETUP, async (t, c) => {
  const watch = await synced(c, { prefix: 'app/' });
  const renew = loseContact(c);
  await watch.through('stale');
  for (let round = 0; round < 30; round += 1) {
    await c.client.put(keyIn(1), String(round));
    await c.sleep(100);
    t.deepEqual(watch.take(), [`write ${keyIn(1)}=${round}`]);
  }
  renew();
  t.deepEqual(await watch.through('synced'), ['synced']);
  await c.client.put(keyIn(0), 'back');
  t.deepEqual(await watch.through(`write ${keyIn(0)}=back`), [`write ${keyIn(0)}=back`]);
  await c.sleep(100);
  t.is(nodeOf(c.primary).dataPlane.polls.size, 1);
});
