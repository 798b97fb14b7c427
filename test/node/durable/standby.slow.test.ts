// Members that run without the cluster's store.
import type { StoreChoice } from '../../../src/cluster/map-store.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import {
  BEHIND,
  FLOOR_MS,
  LOCAL_BEHIND,
  SHARED_BEHIND,
  type StoredCluster,
  scenario,
} from '../support/stored-cluster.ts';

/** Adds a machine whose node is started with `choice`, and waits until it is a member. */
async function join(c: StoredCluster, choice: StoreChoice | null): Promise<Seat> {
  const seat = c.sim.addSeat('');
  c.kill([seat]);
  seat.store.choice = choice;
  await c.start([seat]);
  await c.sleep(10_000);
  return seat;
}

function memberOf(c: StoredCluster, { address }: Seat): { role: string; assigned: number } {
  const member = c.map.members.find((one) => one?.address === address);
  const assigned = c.map.partitions.filter(({ target }) => target.includes(member?.slot ?? -1)).length;
  return { role: member?.role ?? 'none', assigned };
}

const SINGLE = { nodes: 1, replicas: 1, partitions: 4 };

scenario(
  "S27: a node that joins without the cluster's --store option gets no partitions until it has that option",
  { ...SINGLE, stores: BEHIND },
  async (t, c) => {
    const choice = c.primary.store.choice;
    const seat = await join(c, null);
    t.deepEqual(memberOf(c, seat), { role: 'standby', assigned: 0 });
    t.regex(String(c.facts(seat).failure), /this node has --store none, .* is assigned no partitions/);
    t.regex(String((await c.untilLogged('store is not in use')).why), /is assigned no partitions/);
    await c.roll(null, [seat]);
    t.deepEqual(memberOf(c, seat), { role: 'standby', assigned: 0 });
    await c.roll(choice, [seat]);
    t.deepEqual(memberOf(c, seat), { role: 'data', assigned: 2 });
  },
);

scenario(
  "S27: a node whose --store differs from the cluster's gets no replicas, even when another node fails",
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const seat = await join(c, SHARED_BEHIND);
    c.kill([c.backups[0]]);
    await c.sleep(100_000);
    t.deepEqual(memberOf(c, seat), { role: 'standby', assigned: 0 });
    t.truthy(await c.client.put('a', '1'));
  },
);

for (const choice of [null, SHARED_BEHIND]) {
  scenario(
    `S27: a node that joins with a different --store setting (${choice?.kind ?? 'no'} store) gets partitions once the other nodes restart with that setting`,
    { store: LOCAL_BEHIND, partitions: 4 },
    async (t, c) => {
      const initial = c.seats;
      await c.client.put('a', '1');
      const seat = await join(c, choice);
      await c.roll(choice, initial);
      t.is(c.map.store?.kind, choice?.kind);
      t.deepEqual(memberOf(c, seat), { role: 'data', assigned: 3 });
      t.is(await c.client.get('a'), '1');
    },
  );
}

scenario(
  "S27: restarting each node in turn without --store turns persistence off, even if each node's state directory is also wiped",
  { store: SHARED_BEHIND },
  async (t, c) => {
    await c.client.put('a', '1');
    for (const seat of c.seats) {
      await c.stop([seat]);
      seat.disk.wipe();
      seat.store.choice = null;
      await c.start([seat]);
      await c.sleep(15_000);
    }
    t.is(c.map.store, undefined);
    t.is(await c.client.get('a'), '1');
  },
);

scenario(
  'S27: a node that restarts without --store retains its partitions but is assigned no new ones',
  { store: LOCAL_BEHIND, nodes: 5, replicas: 2, partitions: 16 },
  async (t, c) => {
    const [seat, other] = c.seats as [Seat, Seat];
    const assigned = (): number[] => {
      const slot = c.map.members.findIndex((one) => one?.address === seat.address);
      return c.map.partitions.flatMap(({ target }, partition) => (target.includes(slot) ? [partition] : []));
    };
    const before = assigned();
    await c.roll(null, [seat]);
    t.deepEqual(assigned(), before);
    c.kill([other]);
    await c.sleep(100_000);
    t.is(memberOf(c, other).assigned, 0);
    t.deepEqual(assigned(), before);
    await join(c, LOCAL_BEHIND);
    await join(c, LOCAL_BEHIND);
    t.deepEqual(
      assigned().filter((partition) => !before.includes(partition)),
      [],
    );
  },
);

scenario(
  'S28: when nodes have acknowledged writes while running without --store, a later restart does not load the now outdated store',
  { stores: BEHIND },
  async (t, c) => {
    const [holder, ...others] = c.seats as [Seat, Seat, Seat];
    const choice = holder.store.choice;
    await c.client.put('a', 'old');
    await c.sleep(FLOOR_MS);
    // A node that knows its previous file would continue to write to it.
    for (const { store } of others) store.recorded = null;
    await c.roll(null, others);
    await c.stop([holder]);
    await c.client.put('a', 'new');
    await c.sleep(1500);
    await c.stop(others);
    for (const { store } of others) store.choice = choice;
    c.boot();
    t.regex(String((await c.untilLogged('partitions are not loaded')).why), /older than .* --accept-loss/);
    await t.throwsAsync(c.client.get('a'), { code: 'KV_NO_QUORUM' });
  },
);

for (const [asked, expected] of [
  ['stop', 'stop'],
  ['empty', 'auto'],
] as const) {
  scenario(
    `S25: enabling persistence in a cluster whose data loss policy is on-loss=${asked} results in the policy on-loss=${expected}`,
    {},
    async (t, c) => {
      c.primary.node?.propose({ kind: 'settings', min: null, onLoss: asked, primaries: null });
      await c.until(() => c.map.settings.onLoss === asked);
      await c.roll(LOCAL_BEHIND);
      t.like(c.map, { store: LOCAL_BEHIND, settings: { onLoss: expected } });
    },
  );
}
