// Damaged copies and files, and clusters that have lost their majority.
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { LOCAL_THROUGH, SHARED_THROUGH, type StoredCluster, scenario, THROUGH } from '../support/stored-cluster.ts';

scenario(
  'S24: a restart loads a partition from another replica if one stored copy is corrupt, and repairs that copy',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    await c.client.put('a', '1');
    c.primary.store.local.flip('a');
    for (let round = 0; round < 2; round += 1) {
      await c.killAndStart();
      t.deepEqual(await c.content(), { a: '1' });
      await c.sleep(3000);
    }
    t.is(c.logged('copy is damaged').length, 1);
  },
);

scenario(
  'S24: --accept-loss loads the intact rows when the only stored copy of a partition is damaged',
  { stores: THROUGH, replicas: 1 },
  async (t, c) => {
    for (const key of ['flipped', 'sound']) await c.client.put(key, '1');
    c.primary.store.database.flip('flipped');
    c.kill();
    c.boot();
    t.regex(String((await c.untilLogged('partitions are not loaded')).why), /every copy is damaged/);
    await c.client.admin().loadFromStore({ acceptsLoss: true });
    t.deepEqual(await c.content(), { sound: '1' });
    t.like(await c.untilLogged('partitions loaded from the store'), { loss: 'some', rowsLost: 1, completeUntil: null });
    await c.killAndStart();
    t.deepEqual(await c.content(), { sound: '1' });
  },
);

scenario(
  'S33: a damaged copy that lacks no key is reported as a loss of unknown age, without a negative count',
  { stores: THROUGH, nodes: 1 },
  async (t, c) => {
    const { database } = c.primary.store;
    await c.client.put('deleted', '1');
    const { rows } = database.copyOf(0);
    await c.client.delete('deleted');
    c.kill();
    database.copies.set(0, { ...database.copyOf(0), rows });
    database.wasHarmed = true;
    c.boot();
    t.regex(String((await c.untilLogged('partitions are not loaded')).why), /which may lack writes of any age$/);
    await c.client.admin().loadFromStore({ acceptsLoss: true });
    t.like(await c.untilLogged('partitions loaded from the store'), {
      loss: 'some',
      rowsLost: 0,
      operationsLostAtLeast: null,
      completeUntil: null,
    });
  },
);

scenario(
  'S34: a node names a missing journal once before the loss is accepted, and then reports the loss as unknown',
  { store: LOCAL_THROUGH, nodes: 1 },
  async (t, c) => {
    const { local } = c.primary.store;
    await c.client.put('a', '1');
    c.kill();
    local.copies.set(0, { ...local.copyOf(0), isTruncated: true, journalDamage: 'keys.db.journal is missing' });
    local.wasHarmed = true;
    c.boot();
    t.regex(String((await c.untilLogged('partitions are not loaded')).why), /\.journal file is missing or damaged on /);
    await c.sleep(25_000);
    const lines = c.logged('journal is missing or damaged');
    t.is(lines.length, 1);
    t.regex(String(lines[0]?.why), /^keys\.db\.journal is missing; /);
    await c.client.admin().loadFromStore({ acceptsLoss: true });
    t.like(await c.untilLogged('partitions loaded from the store'), { loss: 'unknown' });
  },
);

scenario(
  'S3: after an operator has loaded a corrupt database with --accept-loss, a new write stays in the database across a failover',
  { store: SHARED_THROUGH },
  async (t, c) => {
    await c.client.put('a', '1');
    c.sim.database.flip('a');
    c.kill();
    c.boot();
    await c.until(() => c.logged('copy is damaged').length === 3);
    await c.sleep(2000);
    await c.client.admin().loadFromStore({ acceptsLoss: true });
    await c.served();
    await c.stored();
    // The next primary does not know that the write is committed, and is slow to commit its barrier.
    const [one, other] = c.backups;
    await c.client.put('b', '1');
    c.kill([c.primary]);
    c.sim.network.link(one.host, other.host).slowness = 500;
    await c.served();
    t.deepEqual(c.storedKeys(), ['b']);
  },
);

scenario(
  'S24: a node rebuilds a damaged store file from the data in its memory',
  { store: LOCAL_THROUGH, nodes: 1 },
  async (t, c) => {
    await c.client.put('a', '1');
    c.primary.store.local.makeUnreadable();
    await c.client.put('b', '1');
    t.is(c.logged('a new file is filled from memory').length, 1);
    t.deepEqual(c.storedKeys(), ['a', 'b']);
  },
);

scenario(
  'S24: a damaged store file is not replaced while a partition still waits to load from it',
  { store: LOCAL_THROUGH, nodes: 1 },
  async (t, c) => {
    const seat = c.primary;
    await c.client.put('a', '1');
    c.kill();
    seat.store.local.makeUnreadable();
    c.boot();
    await c.untilLogged('partitions are not loaded');
    await c.sleep(10_000);
    t.deepEqual(c.storedKeys(seat), ['a']);
    await c.client.admin().loadFromStore({ acceptsLoss: true });
    await c.served();
    await c.until(() => c.facts().failure === null);
    await c.client.put('b', '1');
    t.deepEqual(c.storedKeys(seat), ['b']);
  },
);

/** Wipes the state directories of the other nodes, forces a recovery, and starts them as new members. */
async function recoverFrom(c: StoredCluster, survivor: Seat): Promise<void> {
  const lost = c.seats.filter((seat) => seat !== survivor);
  c.kill(lost);
  for (const { disk } of lost) disk.wipe();
  await c.sleep(40_000);
  await c.client.admin().recover(survivor.address, false);
  await c.start();
}

scenario(
  'S9: after an operator forces a cluster to recover from a single node, the cluster loads its durable store and persists new writes to it',
  { stores: THROUGH },
  async (t, c) => {
    const [survivor] = c.backups;
    await c.client.put('a', '1');
    c.kill();
    c.boot([survivor]);
    await recoverFrom(c, survivor);
    await c.client.put('b', '1');
    await c.killAndStart();
    t.deepEqual(await c.content(), { a: '1', b: '1' });
  },
);

scenario(
  'S19: when an operator forces recovery from a node that missed a write, the stored row of that write is set aside instead of being deleted',
  { stores: THROUGH, isObserved: false },
  async (t, c) => {
    const { primary } = c;
    const [survivor, other] = c.backups;
    await c.client.put('known', '1');
    const heal = c.cutOff(survivor);
    await c.sleep(5000);
    await c.client.put('missed', '1');
    c.kill([primary, other]);
    heal();
    await recoverFrom(c, survivor);
    await c.stored();
    t.deepEqual(await c.content(), { known: '1' });
    t.true(primary.store.database.rescued.includes('missed'));
    t.false(survivor.store.database.rescued.includes('known'));
  },
);

scenario(
  'R9: when a cluster has restarted from its store and is then forced to recover from one node, it grants no lock until old leases have expired',
  { stores: THROUGH },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.killAndStart();
    await recoverFrom(c, c.primary);
    await c.client.put('a', '2');
    const lock = c.client.lock('a');
    t.true(await c.waits(lock));
    await lock;
  },
);

scenario(
  'S24: --accept-loss ends the wait for a store file that became unreadable after its watermarks were read',
  { store: LOCAL_THROUGH, nodes: 1 },
  async (t, c) => {
    const seat = c.primary;
    await c.client.put('a', '1');
    seat.store.local.flip('a');
    c.kill();
    c.boot();
    await c.untilLogged('partitions are not loaded');
    seat.store.local.makeUnreadable();
    await c.sleep(15_000);
    await c.client.admin().loadFromStore({ acceptsLoss: true });
    await c.served();
    t.deepEqual(await c.content(), {});
  },
);
