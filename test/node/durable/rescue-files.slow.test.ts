// The next start applies the newest rescue file, and never one that is stale or damaged.
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { partitionsIn } from '../../helpers/backups.ts';
import { nodeOf } from '../support/coordination.ts';
import { BEHIND, FLOOR_MS, SHARED_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const LOADED = 'partitions loaded from the store';

function filesOf({ store }: Seat): Map<string, Uint8Array> {
  return store.rescueFolder.files;
}

function onlyFileOf(seat: Seat): [string, Uint8Array] {
  const [file, ...others] = filesOf(seat);
  if (file === undefined || others.length > 0) throw new Error(`expected one file, found ${filesOf(seat).size}`);
  return file;
}

async function rowsOfBackup(bytes: Uint8Array): Promise<string[][]> {
  const rows = (await partitionsIn(bytes)).flatMap((partition) => partition.rows);
  return rows.map(({ key, value }) => [key, value].map((one) => Buffer.from(one).toString()));
}

/** Stores `a` as 'old', writes 'new' during an outage, and stops all nodes. The store then works again. */
async function stopDuringOutage(c: StoredCluster): Promise<void> {
  await c.client.put('a', 'old');
  await c.stored();
  const mend = c.suffer('down');
  await c.client.put('a', 'new');
  await c.stop();
  mend();
}

scenario(
  'S32: when nodes shut down during a store outage, they dump their unpersisted changes to files and restore them at the next start',
  { stores: BEHIND, partitions: 2 },
  async (t, c) => {
    const large = 'large'.repeat(60_000);
    for (const key of ['overwritten', 'deleted', 'recreated', 'expiring']) await c.client.put(key, 'old');
    await c.client.put('untouched', large);
    await c.client.put('persistent', 'old', { ttlMs: 3_600_000 });
    await c.stored();
    const mend = c.suffer('down');
    const revision = await c.client.put('overwritten', 'new');
    await c.client.delete('deleted');
    await c.client.delete('recreated');
    await c.client.put('recreated', 'new');
    await c.client.expire('expiring', 600_000);
    await c.client.put('persistent', 'new');
    await c.stop();
    for (const seat of c.seats) t.true(onlyFileOf(seat)[1].length < large.length, 'the file has only the changes');
    mend();
    await c.start();
    const expected = { overwritten: 'new', recreated: 'new', expiring: 'old', persistent: 'new', untouched: large };
    t.deepEqual(await c.content(), expected);
    t.like(await c.client.getEntry('overwritten'), { revision });
    const ttlMs = (await c.client.getEntry('expiring'))?.ttlMs ?? 0;
    t.true(ttlMs > 500_000 && ttlMs < 600_000);
    t.falsy((await c.client.getEntry('persistent'))?.ttlMs);
    await c.until(() => c.seats.every((seat) => filesOf(seat).size === 0));
    t.deepEqual(c.logged('rescue file was not applied'), []);
    await c.killAndStart();
    t.deepEqual(await c.content(), expected);
  },
);

scenario(
  'S32: when a cluster restores unpersisted writes from the dump files of its last shutdown, they survive a crash before they are persisted',
  { stores: BEHIND },
  async (t, c) => {
    await stopDuringOutage(c);
    const mend = c.suffer('full');
    await c.start();
    await c.sleep(2 * FLOOR_MS);
    c.kill();
    mend();
    await c.start();
    t.is(await c.client.get('a'), 'new');
  },
);

scenario(
  'S32: no write is lost when the cluster is stopped twice during one store outage',
  { stores: BEHIND },
  async (t, c) => {
    await c.client.put('deleted', '1');
    await stopDuringOutage(c);
    const mend = c.suffer('full');
    await c.start();
    await c.client.delete('deleted');
    await c.client.put('b', '1');
    await c.stop();
    mend();
    await c.start();
    t.deepEqual(await c.content(), { a: 'new', b: '1' });
  },
);

scenario(
  'S32: when nodes dumped unpersisted writes to files at shutdown, the restart waits for the node with the newest file, even if its store opens late',
  { stores: BEHIND },
  async (t, c) => {
    const [first, second] = c.backups;
    const last = c.primary;
    const mend = c.suffer('down');
    await c.client.put('a', 'older');
    await c.client.put('deleted', '1');
    await c.stop([first]);
    await c.client.put('a', 'newer');
    await c.client.delete('deleted');
    await c.stop([second, last]);
    filesOf(second).clear();
    mend();
    await Promise.all([c.sleep(45_000).then(c.suffer('down', [last])), c.start()]);
    t.deepEqual(await c.content(), { a: 'newer' });
  },
);

scenario(
  'S32: an outdated file of unpersisted writes, left by an earlier shutdown, never reverts a key to an older value at restart',
  { stores: BEHIND },
  async (t, c) => {
    const [seat] = c.backups;
    const mend = c.suffer('down');
    await c.client.put('a', 'old');
    await c.client.put('deleted', '1');
    await c.stop([seat]);
    const stale = onlyFileOf(seat);
    mend();
    await c.client.put('a', 'new');
    await c.client.delete('deleted');
    await c.stored();
    for (let restarts = 0; restarts < 2; restarts += 1) {
      c.kill();
      for (const one of c.seats) filesOf(one).set(...stale);
      await c.start();
      t.deepEqual(await c.content(), { a: 'new' });
      await c.until(() => c.seats.every((one) => filesOf(one).size === 0));
    }
  },
);

scenario(
  'S32: when a node rejoins a restarted cluster too late, the unpersisted writes that it dumped at shutdown are saved as a backup file, not applied',
  { store: SHARED_BEHIND },
  async (t, c) => {
    const [late] = c.backups;
    await c.client.put('stored', '1');
    await c.stored();
    const mend = c.suffer('down');
    await c.client.put('a', 'rescued');
    await c.stop([late]);
    c.kill();
    mend();
    c.boot(c.seats.filter((seat) => seat !== late));
    await c.client.put('b', 'later', { timeoutMs: 60_000 });
    await c.start();
    t.like(await c.untilLogged('rescue file was not applied'), { rows: 1 });
    await c.untilLogged('rescue file removed');
    t.deepEqual(await c.content(), { stored: '1', b: 'later' });
    const [name, bytes] = onlyFileOf(late);
    t.regex(name, /\.backup$/);
    t.deepEqual(await rowsOfBackup(bytes), [['a', 'rescued']]);
  },
);

const DAMAGES: Readonly<Record<string, (bytes: Uint8Array) => Uint8Array>> = {
  truncated: (bytes) => bytes.slice(0, -8),
  empty: () => new Uint8Array(0),
  'damaged in a row': (bytes) => bytes.with(-9, (bytes.at(-9) as number) ^ 1),
  'damaged in its header': (bytes) => bytes.with(30, (bytes.at(30) as number) ^ 1),
};

for (const [what, damage] of Object.entries(DAMAGES)) {
  const spoil = (seat: Seat): void => {
    const [name, bytes] = onlyFileOf(seat);
    filesOf(seat).set(name, damage(bytes));
  };

  scenario(
    `S32: taking over an old cluster's store requires --accept-loss if the file of unpersisted writes that it left at shutdown is ${what}`,
    { store: SHARED_BEHIND, nodes: 1 },
    async (t, c) => {
      const { clusterId } = c.map.settings;
      await stopDuringOutage(c);
      const [name, bytes] = onlyFileOf(c.seats[0] as Seat);
      const heir = c.another();
      const seat = heir.seats[0] as Seat;
      seat.store.adopts = clusterId;
      filesOf(seat).set(name, damage(bytes));
      heir.boot();
      await heir.sleep(60_000);
      t.regex(heir.obstacle, /\.rescue is (truncated|damaged).*--accept-loss/);
      await heir.client.admin().loadFromStore({ acceptsLoss: true });
      t.is(await heir.client.get('a', { timeoutMs: 60_000 }), 'old');
    },
  );

  scenario(
    `S32: a restart requires --accept-loss if the only file to which unpersisted writes were dumped at shutdown is ${what}`,
    { store: SHARED_BEHIND, nodes: 1 },
    async (t, c) => {
      await stopDuringOutage(c);
      spoil(c.seats[0] as Seat);
      c.boot();
      t.regex(
        String((await c.untilLogged('partitions are not loaded')).why),
        /\.rescue is (truncated|damaged).*--accept-loss/,
      );
      await c.client.admin().loadFromStore({ acceptsLoss: true });
      t.is(await c.client.get('a', { timeoutMs: 60_000 }), 'old');
      t.like(await c.untilLogged(LOADED), { loss: 'some', rescueFiles: [] });
    },
  );

  scenario(
    `S32: when all nodes dumped unpersisted writes to files at shutdown, one intact file restores them even if each of the other files is ${what}`,
    { store: SHARED_BEHIND },
    async (t, c) => {
      await stopDuringOutage(c);
      for (const seat of c.seats.slice(1)) spoil(seat);
      await c.start();
      t.is(await c.client.get('a'), 'new');
      t.is(c.logged('rescue file cannot be read').length, 2);
    },
  );
}

scenario(
  'S32: unpersisted writes that were dumped to a file at shutdown are not applied if the database has since been rolled back to an older backup',
  { store: SHARED_BEHIND, nodes: 1 },
  async (t, c) => {
    const restore = c.sim.database.backUp();
    await c.client.put('b', '1');
    await stopDuringOutage(c);
    restore();
    c.boot();
    t.regex(String((await c.untilLogged('partitions are not loaded')).why), /changes to a newer copy|older than what/);
    t.deepEqual(c.logged(LOADED), []);
  },
);

scenario(
  'S31: a node at its memory limit loses no data when it restarts during a store outage',
  { stores: BEHIND, nodes: 1, memoryBytesMax: 8 * 2 ** 20 },
  async (t, c) => {
    const keyOf = (index: number): string => `${index}`.padEnd(4000, '.');
    await c.client.put(keyOf(0), '1');
    await c.stored();
    const mend = c.suffer('down');
    // The names of the deleted keys overflow the change notes, so the node no longer knows the difference to its store.
    for (let index = 0; index < 100; index += 1)
      await Promise.all([c.client.put(keyOf(index), '1'), c.client.delete(keyOf(index))]);
    await c.sleep(5000);
    let count = 0;
    await t.throwsAsync(
      async () => {
        for (; ; count += 1) await c.client.put(`k${count}`, 'v'.repeat(20_000), { timeoutMs: 500 });
      },
      { code: 'KV_OUT_OF_MEMORY' },
    );
    await c.stop();
    t.regex(new TextDecoder().decode(onlyFileOf(c.seats[0] as Seat)[1].subarray(0, 500)), /"since":null/);
    mend();
    await c.start();
    t.deepEqual(Object.keys(await c.content()).sort(), Array.from({ length: count }, (_, index) => `k${index}`).sort());
  },
);

scenario(
  'S32: a restart requires --accept-loss if the store is corrupt, even if the file of unpersisted writes from the last shutdown is intact',
  { store: SHARED_BEHIND },
  async (t, c) => {
    await c.client.put('b', 'stored');
    await stopDuringOutage(c);
    const [holder, ...others] = c.seats.filter((seat) => filesOf(seat).size > 0) as [Seat, ...Seat[]];
    for (const seat of others) filesOf(seat).clear();
    c.sim.database.flip('b');
    c.boot();
    await c.sleep(60_000);
    const obstacle = holder.node?.dataPlane.durability.loadBlockerOf(0);
    t.true(obstacle?.needsOperator);
    t.regex(
      obstacle?.why ?? '',
      /rescue file, but the stored copy that the file is based on is damaged.*--accept-loss/,
    );
  },
);

scenario(
  'S32: a load waits for a listed rescue file while its node restarts',
  { store: SHARED_BEHIND },
  async (t, c) => {
    await stopDuringOutage(c);
    const [name, bytes] = onlyFileOf(c.seats.find((seat) => filesOf(seat).size > 0) as Seat);
    const holder = c.seats.at(-1) as Seat;
    for (const seat of c.seats) filesOf(seat).clear();
    filesOf(holder).set(name, bytes);
    const mend = holder.store.injectFailure('down');
    c.boot();
    await c.sleep(5000);
    t.false(holder.node?.context.control.isCommander);
    c.sim.stopNode(holder);
    await c.sleep(45_000);
    t.regex(c.seats[0]?.node?.dataPlane.durability.loadBlockerOf(0)?.why ?? '', /rescue file, but it has stopped/);
    mend();
    await c.start();
    t.is(await c.client.get('a'), 'new');
  },
);

for (const hasFailover of [false, true])
  scenario(
    `S31: a backup's rescue file includes a row that the store has rejected${hasFailover ? ', even after a failover' : ''}`,
    { store: SHARED_BEHIND },
    async (t, c) => {
      c.sim.database.refuses = (key) => key === 'rejected';
      await c.client.put('rejected', '1');
      await c.untilLogged('store refuses a row');
      await c.until(() => c.backups.every(({ node }) => node?.context.replicas[0]?.durable?.isUnsettled === false));
      const mend = c.suffer('down');
      await c.client.put('a', 'new');
      const { backups } = c;
      c.kill([c.primary]);
      if (hasFailover) await c.sleep(5000);
      await c.stop(backups);
      mend();
      await c.start();
      t.deepEqual(await c.content(), { a: 'new', rejected: '1' });
    },
  );

scenario(
  "S31: a backup's rescue file includes a rejected row even if the primary has not reported it since the snapshot",
  { store: SHARED_BEHIND },
  async (t, c) => {
    c.sim.database.refuses = (key) => key === 'rejected';
    await c.client.put('rejected', '1');
    await c.untilLogged('store refuses a row');
    const { primary, backups } = c;
    const [restarted, other] = backups;
    c.kill([restarted]);
    await c.sleep(2000);
    const mend = c.suffer('down');
    c.boot([restarted]);
    // The node misses the primary's reports, as if the primary had crashed before the next one.
    nodeOf(restarted).dataPlane.durability.frame = () => true;
    await c.until(() => c.map.partitions[0]?.isr.length === 3);
    await c.client.put('a', 'new');
    c.kill([primary, other]);
    await c.stop([restarted]);
    mend();
    await c.start();
    t.deepEqual(await c.content(), { a: 'new', rejected: '1' });
  },
);

scenario(
  'S31: a rescue file contains only the changes again once a rejected row is stored',
  { store: SHARED_BEHIND },
  async (t, c) => {
    const large = 'large'.repeat(60_000);
    c.sim.database.refuses = () => true;
    await c.client.put('rejected', '1');
    await c.untilLogged('store refuses a row');
    await c.sleep(FLOOR_MS);
    c.sim.database.refuses = () => false;
    await c.client.put('rejected', large);
    await c.sleep(FLOOR_MS);
    await stopDuringOutage(c);
    for (const seat of c.seats) t.true(onlyFileOf(seat)[1].length < large.length);
  },
);
