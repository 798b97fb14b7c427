/** Replacing peer connections that the network has dropped silently. All times are simulated. */
import { hostPairsOf } from '../../../src/testing/cluster/lasting-faults.ts';
import { nodeOf } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const quality = { delayMs: 0.2, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 };
const network = { quality, roomBytes: 2 ** 20, giveUpMs: 900_000 };

function connectionIds({ seats }: StoredCluster): (number | undefined)[] {
  return seats.flatMap((seat) => nodeOf(seat).context.peers.flatMap(({ control, bulk }) => [control?.id, bulk?.id]));
}

scenario('nodes replace forgotten control and bulk connections within 4 s', { network }, async (t, c) => {
  const pairs = hostPairsOf(c.sim);
  const lock = await c.client.lock('held');
  const before = connectionIds(c);
  for (const [a, b] of pairs) c.sim.network.forget(a, b);
  await c.client.put('key', 'value', { timeoutMs: 4000 });
  await c.sleep(11_000);
  t.false(lock.signal.aborted);
  t.true(connectionIds(c).every((id, at) => id !== undefined && id !== before[at]));
});

scenario('nodes retain their connections to a peer that was paused', { network }, async (t, c) => {
  const before = connectionIds(c);
  const [seat] = c.backups;
  seat.process?.pause();
  await c.sleep(3000);
  seat.process?.resume(true);
  await c.sleep(2000);
  t.deepEqual(connectionIds(c), before);
});

for (const role of ['bulk', 'control'] as const)
  scenario(
    `a large write succeeds after a firewall has forgotten only the ${role} connection`,
    { network },
    async (t, c) => {
      const peer = c.primary.node?.context.peers.find(({ name }) => name === c.backups[0].address);
      const forgotten = peer?.[role];
      const end = [...c.sim.network.ends].find((one) => one === forgotten?.channel);
      for (const one of [end, end?.other]) Object.assign(one as object, { forgottenAtMs: c.sim.world.nowMs });
      await c.client.put('large', 'x'.repeat(2_000_000), { timeoutMs: 4000 });
      await c.sleep(3000);
      t.true(forgotten?.closed);
      t.is(c.map.partitions[0]?.isr.length, 3);
    },
  );
