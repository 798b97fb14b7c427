// S20: the reported lag is the age of the oldest unstored change, whichever node is the primary.
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { BEHIND, SHARED_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';

/** Stores one write, and then leaves the cluster idle for a minute. */
async function storeAndIdle(c: StoredCluster): Promise<void> {
  await c.client.put('early', '1');
  await c.stored();
  await c.sleep(60_000);
}

async function moveTo(c: StoredCluster, seat: Seat): Promise<void> {
  const slot = seat.node?.context.members.self as number;
  c.primary.node?.dataPlane.handOvers.begin(0, slot);
  await c.until(() => c.primary === seat);
  await c.sleep(1000);
}

for (const failure of ['down', 'stalled'] as const) {
  scenario(
    `S20: when the primary changes while the durable store is ${failure}, the new primary still reports how long persistence has been lagging`,
    { stores: BEHIND },
    async (t, c) => {
      await storeAndIdle(c);
      const mend = c.suffer(failure);
      const failedAtMs = c.sim.world.nowMs;
      await c.client.put('late', '1');
      await c.untilLogged('store lags');
      await moveTo(c, c.backups[0]);
      t.true(Math.abs(c.facts().lagMs - (c.sim.world.nowMs - failedAtMs)) < 2000);
      await c.sleep(20_000);
      t.deepEqual(c.logged('store lags no more'), []);
      const warnings = c.logged('store lags').length;
      mend();
      await c.until(() => c.logged('store lags no more').length === warnings);
    },
  );
}

scenario(
  'S20: during an outage of the durable store, a new primary does not warn that persistence is lagging if every change is already persisted',
  { store: SHARED_BEHIND },
  async (t, c) => {
    await storeAndIdle(c);
    c.suffer('down');
    const first = c.primary;
    c.kill([first]);
    await c.sleep(10_000);
    c.boot([first]);
    await c.until(() => c.primary === first);
    await c.sleep(10_000);
    t.deepEqual(c.logged('store lags'), []);
  },
);

scenario(
  'S37: a node that restarts during an outage of the durable store reports that persistence has been lagging since before its restart',
  { stores: BEHIND },
  async (t, c) => {
    const first = c.primary;
    c.suffer('down');
    const failedAtMs = c.sim.world.nowMs;
    await c.client.put('a', '1');
    c.kill([first]);
    await c.sleep(20_000);
    c.boot([first]);
    await c.until(() => c.primary === first);
    await c.sleep(1000);
    t.true(Math.abs(c.facts().lagMs - (c.sim.world.nowMs - failedAtMs)) < 2000);
  },
);
