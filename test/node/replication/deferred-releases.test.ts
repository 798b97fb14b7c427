/** A release that no client waits for shares its batch with the next write (L6). All times are simulated. */
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { DEFERRAL_MS_MAX } from '../../../src/node/replication/replicator.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

/** Returns a lock after enough rapid rounds that the client marks its release as deferrable. */
async function lockRepeatedly({ client }: StoredCluster, rounds = 12) {
  for (let round = 0; round < rounds; round += 1) await (await client.lock('key')).release();
  return client.lock('key');
}

const partitionOf = (c: StoredCluster) => c.primary.node?.context.primaries[0] as PartitionPrimary;

/** Resolves shortly after the primary has appended its next entry, before any backup can acknowledge it. */
async function appended(c: StoredCluster, position = partitionOf(c).log.next): Promise<void> {
  while (partitionOf(c).log.next <= position) await c.sleep(0.01);
  await c.sleep(0.35);
}

const cases = [
  { name: 'the release of a client that locks rapidly', isDeferred: true },
  { name: 'an occasional release', rounds: 2 },
  { name: 'a confirmed release', options: { confirm: true } },
  { name: 'a release that stores a value with a TTL of 1 ms', options: { value: 'v', ttlMs: 1 } },
  { name: 'a release with a queued waiter', waiterAheadMs: 20 },
  { name: 'a release with a waiter that is not committed yet', waiterAheadMs: 0.2 },
];

for (const { name, isDeferred = false, rounds, options = {}, waiterAheadMs } of cases)
  scenario(
    `${name} is replicated ${isDeferred ? 'after a delay' : 'immediately'}`,
    { timersLateMs: 0 },
    async (t, c) => {
      const other = c.sim.addClient().client;
      await other.put('attached', '');
      const lock = await lockRepeatedly(c, rounds);
      await c.sleep(2 * DEFERRAL_MS_MAX);
      const position = partitionOf(c).log.next + (waiterAheadMs === undefined ? 0 : 1);
      if (waiterAheadMs !== undefined) {
        void other.lock('key');
        await c.sleep(waiterAheadMs);
      }
      void lock.release(options);
      await appended(c, position);
      const partition = partitionOf(c);
      const { log, primary } = partition;
      t.true(partition.applied < log.next);
      t.is(log.next - (primary.followers[0]?.sent ?? 0), isDeferred ? 1 : 0);
      await c.sleep(DEFERRAL_MS_MAX + 3);
      t.is(partition.applied, log.next);
    },
  );

scenario('another client can take a lock while its release is deferred', { timersLateMs: 0 }, async (t, c) => {
  const other = c.sim.addClient().client;
  await other.put('attached', '');
  await (await lockRepeatedly(c)).release();
  await appended(c);
  t.not(await other.tryLock('key'), null);
});
