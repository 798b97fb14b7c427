/** The order of a client's requests while the primary paces key writes (H7, R29). */
import type { WritePace } from '../../../src/node/replication/write-pace.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

/** Paces all key writes until `isExceeded` of the result is cleared. */
function startPacing({ seats }: StoredCluster): { isExceeded: boolean } {
  const pace = { isExceeded: true };
  for (const { node } of seats)
    for (const primary of node?.context.primaries ?? []) primary?.paces.push(pace as WritePace);
  return pace;
}

for (const [partitions, key] of [
  [1, 'key'],
  [2, '{a}key'],
] as const)
  scenario(
    `R29: a release follows its client's paced put of ${key} (partitions: ${partitions})`,
    { partitions },
    async (t, c) => {
      const { client: other } = c.sim.addClient({ timeoutMs: 20_000 });
      const lock = await c.client.lock('{a}lock');
      const seen = other.lock('{a}lock', () => other.get(key));
      const pace = startPacing(c);
      const calls = [c.client.put(key, 'first'), c.client.put(key, 'second'), lock.release()];
      t.true(await c.waits(seen));
      t.false(await c.waits(other.lock('{a}other').then((held) => held.release())));
      pace.isExceeded = false;
      t.is(await seen, 'second');
      await Promise.all(calls);
    },
  );

scenario(
  'H7: a release waits for no paced put that has another tag, is later or has failed',
  { partitions: 2 },
  async (t, c) => {
    const locks = await Promise.all([...'abcdef'].map((tag) => c.client.lock(`{${tag}}lock`)));
    const pace = startPacing(c);
    await t.throwsAsync(c.client.put('{a}key', 'failed', { timeoutMs: 100 }));
    const earlier = c.client.put('{g}key', 'earlier');
    const releases = Promise.all(locks.map((lock) => lock.release()));
    const later = c.client.put('{b}key', 'later');
    t.false(await c.waits(releases));
    pace.isExceeded = false;
    await Promise.all([earlier, later]);
  },
);

scenario("R29: a message follows its client's paced put", {}, async (t, c) => {
  await c.client.put('key', 'old');
  const pace = startPacing(c);
  const put = c.client.put('key', 'new');
  await c.sleep(500);
  pace.isExceeded = false;
  await c.client.publish('channel', 'changed');
  t.is(await Promise.race([put.then(() => 'stored'), c.sleep(0)]), 'stored');
});
