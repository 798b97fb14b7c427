// R23: log time must not run ahead of elapsed time when a partition moves between nodes whose clocks run at different rates.
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { type Setup, SHARED_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const FAST_RATE = 1.16;
/** A fast clock gains 24 s in this time. */
const IDLE_MS = 150_000;
const TTL_MS = 30_000;

const EXACT_CLOCKS: Setup = {
  prepare: ({ seats }) => {
    for (const { machine } of seats) Object.assign(machine, { rate: 1 });
  },
};

/** Restarts `seat` with a fast clock and makes it the primary. */
async function makeFastPrimary(c: StoredCluster, seat: Seat): Promise<void> {
  await c.stop([seat]);
  Object.assign(seat.machine, { rate: FAST_RATE });
  await c.start([seat]);
  await handOver(c, seat);
}

async function handOver(c: StoredCluster, to: Seat): Promise<void> {
  await c.until(() => c.map.partitions[0]?.isr.length === c.seats.filter(({ node }) => node !== null).length);
  await c.client.admin().transfer(0, to.address);
  await c.until(() => to.node?.context.primaries[0]?.serving === true);
}

/** Writes a key, runs `meanwhile`, and returns the simulated time from the write until the key is gone. */
async function measureLifetime(c: StoredCluster, meanwhile: () => Promise<void>): Promise<number> {
  const writtenMs = c.sim.world.nowMs;
  await c.client.put('code', '1', { ttlMs: TTL_MS });
  await meanwhile();
  while ((await c.client.get('code')) !== null) await c.sleep(100);
  return c.sim.world.nowMs - writtenMs;
}

scenario(
  'R23: a discarded log entry from a primary with a fast clock does not shorten later TTLs',
  EXACT_CLOCKS,
  async (t, c) => {
    const { members, partitions } = c.map;
    const inElectionOrder = partitions[0]?.target.map((slot) =>
      c.seats.find(({ address }) => address === members[slot]?.address),
    );
    const [successor, other, fast] = inElectionOrder as [Seat, Seat, Seat];
    await makeFastPrimary(c, fast);
    await c.client.put('attached', '1');
    await c.sleep(IDLE_MS);

    // The last entry of the fast primary reaches only the backup that is not elected.
    c.sim.network.cut(fast.host, successor.host);
    c.client.put('truncated', '1').catch(() => undefined);
    await c.sleep(100);
    c.sim.crashNode(fast, true);
    await c.until(() => successor.node?.context.primaries[0]?.serving === true);
    t.is(other.node?.context.backups[0]?.backup.truncated, 1);

    const lifetimeMs = await measureLifetime(c, () => handOver(c, other));
    t.true(lifetimeMs >= TTL_MS && lifetimeMs < TTL_MS + 1000, `the key lived for ${lifetimeMs} ms`);
  },
);

for (const [when, waitMs] of [
  ['before', 1000],
  ['after', 11_000],
] as const) {
  scenario(
    `R23, S18: the fast clock of a previous primary does not shorten TTLs when the cluster restarts ${when} the new primary's first store checkpoint`,
    { ...EXACT_CLOCKS, store: SHARED_BEHIND },
    async (t, c) => {
      await c.client.admin().changeSettings({ ttlDowntime: 'pause' });
      const [fast] = c.backups;
      await makeFastPrimary(c, fast);
      await c.client.put('keeps the floor moving', '1', { ttlMs: 10 * IDLE_MS });
      await c.sleep(IDLE_MS);
      c.kill([fast]);
      await c.until(() => c.seats.some(({ node }) => node?.context.primaries[0]?.serving));
      await c.client.put('code', '1', { ttlMs: TTL_MS });
      await c.sleep(waitMs);
      t.is(c.map.store?.partitions[0]?.floor.epoch === c.map.partitions[0]?.epoch, when === 'after');
      await c.killAndStart();
      const leftMs = Number((await c.client.getEntry('code'))?.ttlMs);
      t.true(leftMs > TTL_MS - waitMs - 3000, `${leftMs} ms are left`);
    },
  );
}
