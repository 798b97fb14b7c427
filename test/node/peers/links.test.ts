/** Replacing peer connections that the network has dropped silently. All times are simulated. */
import { freeze, hostPairsOf } from '../../../src/testing/cluster/lasting-faults.ts';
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

/** Makes the network forget one connection between the primary and the first backup, and returns it. */
function forgetOne({ primary, backups, sim }: StoredCluster, role: 'bulk' | 'control') {
  const forgotten = primary.node?.context.peers.find(({ name }) => name === backups[0].address)?.[role];
  const end = [...sim.network.ends].find((one) => one === forgotten?.channel);
  for (const one of [end, end?.other]) Object.assign(one as object, { forgottenAtMs: sim.world.nowMs });
  return forgotten;
}

for (const role of ['bulk', 'control'] as const)
  scenario(
    `a large write succeeds after a firewall has forgotten only the ${role} connection`,
    { network },
    async (t, c) => {
      const forgotten = forgetOne(c, role);
      await c.client.put('large', 'x'.repeat(2_000_000), { timeoutMs: 4000 });
      await c.sleep(3000);
      t.true(forgotten?.closed);
      t.is(c.map.partitions[0]?.isr.length, 3);
    },
  );

scenario(
  'a forgotten bulk connection to a peer that keeps stalling is replaced after 30 s',
  { network },
  async (t, c) => {
    freeze(c.sim.world, c.backups[0], 300, 1000);
    await c.sleep(3000);
    const forgotten = forgetOne(c, 'bulk');
    await c.sleep(25_000);
    t.false(forgotten?.closed);
    await c.sleep(7000);
    t.true(forgotten?.closed);
  },
);
