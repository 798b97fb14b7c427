// Partitions whose in-memory replicas are all lost are loaded from the store.
import type { Watermark } from '../../../src/durable/store-port.ts';
import { HELD_BUILD } from '../../../src/testing/cluster/builds.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import {
  BEHIND,
  EVERY_STORE,
  FLOOR_MS,
  LOCAL_BEHIND,
  LOCAL_THROUGH,
  MIN_1,
  type Setup,
  SHARED_THROUGH,
  type StoredCluster,
  scenario,
  THROUGH,
} from '../support/stored-cluster.ts';

const LARGE = 'large'.repeat(60_000);
const SHAPES: Readonly<Record<string, Setup>> = {
  'three nodes': {},
  'a single node': { nodes: 1 },
  'one replica': { replicas: 1 },
  'two nodes and a witness': {
    prepare: ({ seats }) => {
      const witness = seats[0] as Seat;
      witness.isWitness = true;
      witness.store.choice = null;
    },
  },
};

for (const [shape, setup] of Object.entries(SHAPES)) {
  scenario(
    `S14: keys survive when all nodes are killed (${shape})`,
    { ...setup, stores: EVERY_STORE, partitions: 2 },
    async (t, c) => {
      const revision = await c.client.put('a', '1');
      await c.client.put('b', '');
      await c.client.put('deleted', '1');
      await c.client.put('large', LARGE);
      await c.client.delete('deleted');
      if (c.map.store?.mode === 'behind') await c.sleep(1000);
      await c.killAndStart();
      t.true((await c.client.getAndDelete('large')) === LARGE);
      t.deepEqual(await c.content(), { a: '1', b: '' });
      t.like(await c.client.getEntry('a'), { revision });
    },
  );
}

scenario(
  'S14: a restarting cluster waits only a limited time for a missing node before it loads its store',
  { stores: THROUGH },
  async (t, c) => {
    await c.client.put('a', '1');
    c.sim.removeSeat(c.primary);
    c.kill();
    c.boot();
    await c.sleep(70_000);
    t.regex(c.obstacle, /loaded from the store in \d+ s, unless/);
    await c.served();
    t.is(await c.client.get('a'), '1');
  },
);

scenario(
  'S14: with on-loss=stop, a restarted cluster loads its store only after `keyval cluster load`',
  { store: SHARED_THROUGH },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.client.admin().changeSettings({ onLoss: 'stop' });
    c.kill();
    c.boot();
    t.regex(String((await c.untilLogged('partitions are not loaded')).why), /on-loss is stop/);
    await c.client.admin().loadFromStore();
    t.is(await c.client.get('a', { timeoutMs: 60_000 }), '1');
  },
);

scenario(
  'S14: a restarted node serves no reads, not even stale ones, until it has loaded its store',
  { stores: THROUGH, nodes: 1 },
  async (t, c) => {
    await c.client.put('a', '1');
    c.kill();
    const mend = c.suffer('down');
    c.boot();
    await c.sleep(100_000);
    await t.throwsAsync(c.client.get('a', { timeoutMs: 500 }), { code: 'KV_NO_QUORUM' });
    mend();
    c.suffer('slow');
    await c.until(() => c.primary !== undefined);
    t.is(await c.client.get('a', { reads: 'stale' }), '1');
  },
);

scenario(
  "S14: when a node finds its durable store wiped at restart, it waits for an operator's --accept-loss before it serves the partition empty",
  { stores: THROUGH, nodes: 1 },
  async (t, c) => {
    await c.client.put('a', '1');
    c.kill();
    for (const { store } of c.seats) store.database.wipe();
    c.boot();
    t.regex(String((await c.untilLogged('partitions are not loaded')).why), /no member has a copy/);
    await c.client.admin().loadFromStore({ acceptsLoss: true });
    t.deepEqual(await c.content(), {});
    await c.client.put('b', '1');
    await c.killAndStart();
    t.deepEqual(await c.content(), { b: '1' });
  },
);

scenario(
  'S15: a restarting cluster waits for the newest stored copy of a partition and ignores older copies',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await c.client.put('deleted', '1');
    await c.stored();
    const [best, other] = c.backups;
    const mendOthers = c.suffer('full', [c.primary, other]);
    await c.client.delete('deleted');
    await c.client.put('new', '1');
    await c.until(() => c.storedKeys(best).includes('new'));
    c.kill();
    mendOthers();
    await Promise.all([c.sleep(15_000).then(c.suffer('down', [best])), c.start()]);
    t.deepEqual(await c.content(), { new: '1' });
  },
);

scenario(
  'S16: a store that was restored to an earlier state is loaded only with --accept-loss',
  { stores: BEHIND, nodes: 1 },
  async (t, c) => {
    await c.client.put('a', 'yesterday');
    await c.stored();
    const restore = c.primary.store.database.backUp();
    await c.client.put('a', 'today');
    await c.sleep(FLOOR_MS);
    c.kill();
    restore();
    c.boot();
    await c.untilLogged('partitions are not loaded');
    await c.client.admin().loadFromStore();
    await t.throwsAsync(c.client.get('a'), { code: 'KV_NO_QUORUM' });
    t.regex(c.obstacle, /older than what the cluster has stored.*--accept-loss/);
    await c.client.admin().loadFromStore({ acceptsLoss: true });
    t.is(await c.client.get('a'), 'yesterday');
  },
);

scenario(
  'S16: the copies of long-failing stores are loaded only with --accept-loss after the only current store is lost',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const { backups } = c;
    await c.client.put('a', 'outdated');
    await c.stored();
    const mend = c.suffer('full', backups);
    await c.client.put('a', 'current');
    await c.sleep(FLOOR_MS);
    c.kill();
    mend();
    c.boot(backups);
    await c.untilLogged('partitions are not loaded');
    await c.sleep(100_000);
    t.regex(c.obstacle, /older than what the cluster has stored.*--accept-loss/);
    await c.client.admin().loadFromStore({ acceptsLoss: true });
    t.is(await c.client.get('a'), 'outdated');
  },
);

scenario(
  'S16: a partition is loaded without an operator after the only store with an unacknowledged write is lost',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const { backups } = c;
    await c.client.put('a', 'acknowledged');
    await c.stored();
    const mend = c.suffer('full', backups);
    await t.throwsAsync(c.client.put('a', 'unacknowledged', { timeoutMs: 2000 }), { code: 'KV_AMBIGUOUS' });
    await c.sleep(FLOOR_MS);
    c.kill();
    mend();
    c.boot(backups);
    await c.sleep(100_000);
    t.is(await c.client.get('a'), 'acknowledged');
  },
);

scenario(
  'S16: after a switch to write-through, the floor covers an earlier write that only one store has',
  // Only a cluster of version 9 switches before its stores have caught up.
  { store: LOCAL_BEHIND, prepare: (c) => Object.assign(c.seats[0] ?? {}, { build: HELD_BUILD }) },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stored();
    const { primary, backups } = c;
    const mendPrimary = c.suffer('full', [primary]);
    c.suffer('full', backups);
    const revision = await c.client.put('a', '2');
    await c.roll(LOCAL_THROUGH);
    t.is(c.map.store?.mode, 'through');
    mendPrimary();
    await c.sleep(2 * FLOOR_MS);
    const { epoch = 0, operation = 0 } = c.map.store?.partitions[0]?.floor ?? {};
    t.true((BigInt(epoch) << 32n) + BigInt(operation) >= revision);
  },
);

scenario(
  'S16: the newest copy is loaded without an operator if the entire durable set is available but lags behind it',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const { primary, backups } = c;
    const mendPrimary = c.suffer('full', [primary]);
    await c.client.put('a', '1');
    await c.sleep(2 * FLOOR_MS);
    const mendBackups = c.suffer('full', backups);
    await c.client.put('a', '2');
    await c.sleep(2 * FLOOR_MS);
    mendPrimary();
    await c.sleep(4 * FLOOR_MS);
    t.is(c.map.store?.partitions[0]?.durable.length, 2);
    c.kill();
    mendBackups();
    c.boot();
    await c.sleep(100_000);
    t.is(await c.client.get('a'), '2');
  },
);

scenario(
  'S16: a partition is not loaded from an outdated replica while the up-to-date stores are unavailable',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const [late, other] = c.backups;
    const mendLate = c.suffer('full', [late]);
    await c.client.put('a', '1');
    const mend = c.suffer('down', [c.primary, other]);
    c.kill();
    mendLate();
    c.boot();
    t.regex(
      String((await c.untilLogged('partitions are not loaded')).why),
      /none of the members .* is available with its copy/,
    );
    mend();
    t.is(await c.client.get('a'), '1');
  },
);

scenario(
  'S16: a partition is not loaded from a store file that has lost its journal of recent writes',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const [late, truncated] = c.backups;
    await c.client.put('a', '1');
    await c.stored();
    const older = truncated.store.local.copyOf(0);
    const mendLate = c.suffer('full', [late]);
    await c.client.put('a', '2');
    const mend = c.suffer('down', [c.primary]);
    c.kill();
    truncated.store.local.copies.set(0, { ...older, isTruncated: true });
    truncated.store.local.wasHarmed = true;
    mendLate();
    c.boot();
    t.regex(
      String((await c.untilLogged('partitions are not loaded')).why),
      /none of the members .* is available with its copy/,
    );
    mend();
    t.is(await c.client.get('a'), '2');
  },
);

scenario(
  'S17: fencing tokens still increase after the cluster restarts from its store',
  { stores: BEHIND },
  async (t, c) => {
    const { token } = await c.client.lock('a');
    const lost = await c.client.put('a', 'lost');
    await c.killAndStart();
    t.true((await c.client.put('a', '1')) > lost);
    await t.throwsAsync(c.client.put('a', '2', { fence: { key: 'a', token } }), { code: 'KV_FENCED' });
    const next = c.client.lock('a');
    t.true(await c.waits(next));
    t.true((await next).token > token);
  },
);

scenario('S17: a store on a full disk can still be loaded', { stores: BEHIND, nodes: 1 }, async (t, c) => {
  await c.client.put('a', '1');
  await c.stored();
  c.suffer('full');
  await c.killAndStart();
  t.is(await c.client.get('a'), '1');
});

scenario(
  "S17, S19: when a cluster restarts without the writes in one node's unavailable store, those writes do not reappear at the next restart",
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const late = c.primary;
    await c.client.put('old', '1');
    await c.stored();
    await c.client.put('newer', '1');
    await c.sleep(1000);
    const mend = c.suffer('down', [late]);
    c.kill();
    c.boot();
    const speedUp = c.suffer('slow');
    await c.until(() => c.seats.some(({ node }) => node?.context.primaries[0]));
    speedUp();
    t.true(c.seats.some(({ store }) => store.local.copyOf(0).mark?.epoch === c.map.partitions[0]?.firstEpoch));
    mend();
    await c.killAndStart();
    t.deepEqual(await c.content(), { old: '1' });
    await c.stored();
    t.deepEqual(late.store.local.rescued, ['newer']);
  },
);

scenario(
  'S21: a cluster that restarts from its store logs how many writes were lost',
  { stores: BEHIND, nodes: 1 },
  async (t, c) => {
    await c.client.put('kept', '1');
    const keptAtMs = c.primary.machine.unixMs;
    await c.stored();
    const mend = c.suffer('full');
    const lostAtMs = c.primary.machine.unixMs;
    for (const key of ['a', 'b', 'c']) await c.client.put(key, '1');
    await c.sleep(2000);
    mend();
    await c.killAndStart();
    const told = await c.untilLogged('partitions loaded from the store');
    t.like(told, { keys: 1, operationsLostAtLeast: 3 });
    t.true(Number(told.completeUntil) >= keptAtMs && Number(told.completeUntil) <= lostAtMs);
  },
);

scenario(
  'S21: when a backup lags behind the primary, the "complete up to" timestamp in its store is never later than the first write that it lacks',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const late = c.backups.find(({ node }) => !node?.context.control.isCommander) as Seat;
    await c.client.put('a', '1');
    await c.sleep(300);
    // From now on, entries take seconds to reach the backup.
    c.sim.network.link(c.primary.host, late.host).slowness = 10_000;
    const answeredAtMs = new Map<number, number>();
    for (let index = 0; index < 40; index += 1) {
      const revision = await c.client.put('a', '2');
      answeredAtMs.set(Number(BigInt.asUintN(32, revision)), late.machine.unixMs);
      await c.sleep(200);
    }
    const { operation, unixMs } = late.store.local.copyOf(0).mark as Watermark;
    t.true(unixMs <= Number(answeredAtMs.get(operation + 1)));
  },
);

/** Returns the node that holds no replica, and makes snapshots from `sender` reach it at 1 MB/s. */
function slowStandIn(c: StoredCluster, sender: Seat): Seat {
  const standIn = c.seats.find(({ node }) => !node?.context.replicas[0]) as Seat;
  const link = c.sim.network.link(sender.host, standIn.host);
  link.quality = { ...link.quality, bytesPerMs: 1000 };
  return standIn;
}

/** Returns the node's replica immediately after it has installed its first snapshot. */
async function untilInstalled(c: StoredCluster, { node }: Seat) {
  while (node?.context.replicas[0]?.core.isEmpty !== false) await c.sleep(0.1);
  return node.context.replicas[0];
}

for (const largeKeys of [0, 10]) {
  scenario(
    `S21: a snapshot with ${largeKeys} large keys from a primary that has yet to apply an acknowledged write is dated before that write`,
    { store: LOCAL_BEHIND, replicas: 2 },
    async (t, c) => {
      const standIn = slowStandIn(c, c.backups[0]);
      for (let index = 0; index < largeKeys; index += 1) await c.client.put(`k${index}`, LARGE);
      await c.stored();
      // The backup holds the write, but never learns from this primary that it has committed.
      await c.client.put('unapplied', '1');
      const answeredAtMs = standIn.machine.unixMs;
      c.kill([c.primary]);
      const { state, durable } = await untilInstalled(c, standIn);
      t.is(state.keys.size, largeKeys);
      const unixMs = Number(durable?.markTimes().unixMs);
      t.true(unixMs <= answeredAtMs && unixMs > answeredAtMs - 1000);
      t.is(durable?.confirmedUnixMs(), 0);
    },
  );
}

scenario(
  'S21: a slow snapshot is dated before the writes that were acknowledged during its transfer',
  { ...MIN_1, store: LOCAL_BEHIND, replicas: 2 },
  async (t, c) => {
    const standIn = slowStandIn(c, c.primary);
    for (let index = 0; index < 10; index += 1) await c.client.put(`k${index}`, LARGE);
    c.kill([c.backups[0]]);
    await c.until(() => Boolean(standIn.node?.context.replicas[0]));
    await c.sleep(1000);
    await c.client.put('meanwhile', '1');
    const answeredAtMs = standIn.machine.unixMs;
    const { state, durable } = await untilInstalled(c, standIn);
    t.is(state.keys.size, 10);
    const unixMs = Number(durable?.markTimes().unixMs);
    t.true(unixMs <= answeredAtMs && unixMs > answeredAtMs - 2000);
  },
);

scenario(
  'S20: a late snapshot from a primary that does not serve yet causes no lag if everything is stored',
  { store: LOCAL_BEHIND, replicas: 2 },
  async (t, c) => {
    const standIn = slowStandIn(c, c.backups[0]);
    const link = c.sim.network.link(c.backups[0].host, standIn.host);
    await c.client.put('a', '1');
    await c.stored();
    link.hold();
    c.kill([c.primary]);
    await c.sleep(40_000);
    link.release();
    await untilInstalled(c, standIn);
    await c.sleep(3000);
    t.deepEqual(c.logged('store lags'), []);
  },
);

scenario(
  'S21: the watermark time of an isolated backup ignores a slow monotonic clock, but follows a corrected wall clock',
  {
    store: LOCAL_BEHIND,
    prepare: ({ seats }) => {
      for (const { machine } of seats) Object.assign(machine, { rate: 0.92 });
    },
  },
  async (t, c) => {
    const late = c.backups.find(({ node }) => !node?.context.control.isCommander) as Seat;
    const markedAtMs = (): number => Number(late.node?.context.replicas[0]?.durable?.markTimes().unixMs);
    await c.client.put('kept', '1');
    const keptAtMs = late.machine.unixMs;
    await c.sleep(1000);
    c.cutOff(late);
    await c.client.put('missed', '1');
    const missedAtMs = late.machine.unixMs;
    await c.sleep(25_000);
    t.true(markedAtMs() >= keptAtMs);
    t.true(markedAtMs() <= missedAtMs);

    const dayMs = 86_400_000;
    late.machine.jump(dayMs);
    t.true(markedAtMs() >= keptAtMs + dayMs - 5000);
    t.true(markedAtMs() <= missedAtMs + dayMs);
  },
);

scenario(
  'S21: when a node restarts twice while its disk is full, the second restart reports that the writes made in between were lost',
  { store: LOCAL_BEHIND, nodes: 1 },
  async (t, c) => {
    for (let index = 0; index < 10; index += 1) await c.client.incr('kept');
    await c.stored();
    c.suffer('full');
    await c.killAndStart();
    await c.client.put('lost', '1');
    await c.sleep(2000);
    await c.killAndStart();
    await c.sleep(1000);
    t.deepEqual(
      c.logged('partitions loaded').map(({ loss }) => loss === 'some'),
      [false, true],
    );
  },
);

scenario(
  'S17: once old lock leases have been waited out after a full cluster restart, restarting a single node does not block new locks again',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stored();
    await c.killAndStart();
    await c.sleep(20_000);
    const { primary } = c;
    await c.stop([primary]);
    await c.start();
    await c.until(() => c.primary === primary);
    await c.client.put('a', '2');
    t.false(await c.waits(c.client.lock('a')));
  },
);
