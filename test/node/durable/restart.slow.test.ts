// A restarted node reads its local store once, and receives and stores only the keys that differ (S35, S36).
import type { Watermark } from '../../../src/durable/store-port.ts';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import { WritePace } from '../../../src/node/replication/write-pace.ts';
import { BasePatch } from '../../../src/state/snapshot/base-copy.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { checksumOf, type SimRow } from '../../../src/testing/store/sim-rows.ts';
import { LOCAL_BEHIND, LOCAL_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const LOCAL = [LOCAL_BEHIND, LOCAL_THROUGH];
const KEYS = 200;
const VALUE_BYTES = 1000;
const ALL_BYTES = KEYS * VALUE_BYTES;

async function fill(c: StoredCluster): Promise<void> {
  const put = (_: unknown, index: number): Promise<unknown> => c.client.put(`k${index}`, 'v'.repeat(VALUE_BYTES));
  await Promise.all(Array.from({ length: KEYS }, put));
  await c.stored();
}

/** Makes every kind of change, including a new TTL, which leaves the key's revision as it is. */
async function change(c: StoredCluster): Promise<void> {
  await c.client.put('k1', 'changed');
  await c.client.put('new', 'n'.repeat(70_000));
  await c.client.delete('k2');
  await c.client.expire('k3', 3_600_000);
}

/** Runs `restart`, waits until all stores are up to date, and returns the work that this took. */
async function workOf(c: StoredCluster, restart: () => Promise<void>): Promise<{ sent: number; compared: number }> {
  const compared = (): number => c.counters.happened.copiesCompared ?? 0;
  const comparedBefore = compared();
  const sentBefore = new Map(c.seats.map(({ node }) => [node, node?.dataPlane.catchUp.sentBytes ?? 0]));
  await restart();
  await c.stored();
  let sent = 0;
  for (const { node } of c.seats) sent += (node?.dataPlane.catchUp.sentBytes ?? 0) - (sentBefore.get(node) ?? 0);
  return { sent, compared: compared() - comparedBefore };
}

/** Replaces a stored row with one that has a correct checksum. */
function edit({ store: { database } }: Seat, key: string, fields: Partial<SimRow>): void {
  const copy = database.copyOf(0);
  const row = { ...(copy.rows.get(key) as SimRow), ...fields };
  database.copies.set(0, { ...copy, rows: new Map(copy.rows).set(key, { ...row, checksum: checksumOf(row) }) });
}

scenario(
  'S36: a restart transfers no keys between nodes whose stored copies are identical',
  { stores: LOCAL, partitions: 2 },
  async (t, c) => {
    await fill(c);
    await c.stop();
    const reads = c.seats.map(({ store }) => store.reads);
    const { sent, compared } = await workOf(c, () => c.start());
    t.true(sent < 1000, `${sent} bytes`);
    t.is(compared, 0);
    t.deepEqual(
      c.seats.map(({ store }) => store.reads - (reads.shift() as number)),
      [2, 2, 2],
    );
    t.is(Object.keys(await c.content()).length, KEYS);
  },
);

scenario(
  'S36: after all nodes are killed, a node with an older stored copy receives only the changes that it lacks',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c);
    const { backups } = c;
    const heal = c.suffer('down', backups);
    await change(c);
    await c.sleep(1000);
    const content = await c.content();
    c.kill();
    heal();
    const { sent, compared } = await workOf(c, () => c.start());
    t.true(sent > 2 * 70_000 && sent < 2 * (70_000 + ALL_BYTES / 4), `${sent} bytes`);
    t.is(compared, 0);
    t.deepEqual(await c.content(), content);
    t.false(backups.some((seat) => c.storedKeys(seat).includes('k2')));
  },
);

scenario(
  'S36: a backup that restarts soon after a full cluster restart receives the write that it missed',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c);
    await c.killAndStart();
    await c.stored();
    const [seat] = c.backups;
    await c.stop([seat]);
    await c.client.put('k1', 'changed');
    await c.sleep(1000);
    const { compared } = await workOf(c, () => c.start([seat]));
    t.is(compared, 0);
    const valueLength = (seat.store.database.copyOf(0).rows.get('k1')?.bytes.length ?? 0) - 'k1'.length;
    t.is(valueLength, 'changed'.length);
  },
);

scenario('S36: a node that restarts alone receives only the writes that it missed', { stores: LOCAL }, async (t, c) => {
  await fill(c);
  const [seat] = c.backups;
  await c.stop([seat]);
  await change(c);
  const lock = await c.client.lock('held');
  const { sent, compared } = await workOf(c, () => c.start([seat]));
  t.true(sent < 70_000 + ALL_BYTES / 4, `${sent} bytes`);
  t.is(compared, 0);
  t.is(seat.node?.context.replicas[0]?.state.locks.size, 1);
  await lock.release();
});

scenario(
  'S36: a restarted backup catches up without a full scan of its store, even while clients keep writing',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c);
    const [seat] = c.backups;
    await c.stop([seat]);
    await change(c);
    const heal = c.suffer('full', [seat]);
    const { compared } = await workOf(c, async () => {
      await c.start([seat]);
      await c.client.delete('new');
      await c.client.put('k2', 'back');
      await c.client.put('k1', 'changed again');
      await c.client.put('k4', 'changed');
      await c.sleep(500);
      heal();
    });
    t.is(compared, 0);
  },
);

scenario(
  "S36: rows that were edited in a stopped backup's store file are corrected when the backup restarts",
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c);
    const [first, second] = c.backups;
    await c.stop([first, second]);
    c.kill();
    const storedRows = (): unknown[] => [
      first.store.database.copyOf(0).rows.get('k1')?.bytes,
      second.store.database.copyOf(0).rows.get('k2')?.deadlineMs,
    ];
    const original = storedRows();
    edit(first, 'k1', { bytes: new TextEncoder().encode(`k1${'w'.repeat(VALUE_BYTES)}`) });
    edit(second, 'k2', { deadlineMs: 2 ** 45 });
    const { compared } = await workOf(c, () => c.start());
    t.is(compared, 0);
    t.deepEqual(storedRows(), original);
    t.is(await c.client.get('k1'), 'v'.repeat(VALUE_BYTES));
  },
);

scenario(
  'S24, S35: a restarted node with a damaged copy receives a full snapshot and repairs the copy',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c);
    const [seat] = c.backups;
    await c.stop([seat]);
    const row = seat.store.database.copyOf(0).rows.get('k1');
    seat.store.database.flip('k1');
    const { sent, compared } = await workOf(c, () => c.start([seat]));
    t.true(sent > ALL_BYTES);
    t.is(compared, 1);
    t.deepEqual(seat.store.database.copyOf(0).rows.get('k1')?.bytes, row?.bytes);
  },
);

scenario(
  'S19, S36: when a node rejoins a restarted cluster with stored rows that the cluster does not have, it sets them aside instead of deleting them',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c);
    const { primary, backups } = c;
    const heal = c.suffer('down', backups);
    await c.client.put('newer', '1');
    await c.until(() => c.storedKeys(primary).includes('newer'));
    c.kill();
    heal();
    const healPrimary = c.suffer('stalled', [primary]);
    c.boot();
    await c.untilLogged('partitions loaded from the store');
    await c.stop([primary]);
    healPrimary();
    const { sent } = await workOf(c, () => c.start());
    t.true(sent < ALL_BYTES / 4, `${sent} bytes`);
    t.deepEqual(primary.store.database.rescued, ['newer']);
  },
);

scenario(
  'S36: a restarted backup catches up from the primary even if its own store hangs',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c);
    const [seat] = c.backups;
    await c.stop([seat]);
    c.suffer('stalled', [seat]);
    await c.start([seat]);
    t.is(c.facts(seat).failure, null);
    t.is(seat.node?.context.replicas[0]?.state.keys.size, KEYS);
  },
);

scenario(
  "S35: when the store file changes after a starting node has read it ahead of time, the node serves the file's new contents",
  { store: LOCAL_BEHIND, nodes: 1 },
  async (t, c) => {
    const [seat] = c.seats as [Seat];
    const { database } = seat.store;
    await fill(c);
    const older = database.copyOf(0);
    await change(c);
    await c.stored();
    const newer = database.copyOf(0);
    c.kill();
    database.copies.set(0, older);
    c.boot();
    await c.until(() => seat.node?.dataPlane.durability.baseCopies?.get(0) != null);
    database.copies.set(0, newer);
    await c.served();
    t.is(await c.client.get('k1'), 'changed');
  },
);

scenario(
  'S35: a node starts normally although its store records a huge, corrupt key count',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c);
    const [seat] = c.backups;
    await c.stop([seat]);
    const copy = seat.store.database.copyOf(0);
    seat.store.database.copies.set(0, { ...copy, mark: { ...(copy.mark as Watermark), keys: 2 ** 40 } });
    await c.start([seat]);
    t.is(seat.node?.context.replicas[0]?.state.keys.size, KEYS);
  },
);

scenario(
  'S35: a starting node frees the memory of a partition that it read from its store ahead of time if the partition does not come online',
  { store: LOCAL_BEHIND, nodes: 1 },
  async (t, c) => {
    await fill(c);
    await c.client.admin().changeSettings({ onLoss: 'stop' });
    c.kill();
    c.boot();
    const usedBytes = (): number => c.seats[0]?.node?.context.arena.usedBytes ?? 0;
    await c.until(() => usedBytes() > ALL_BYTES);
    await c.until(() => usedBytes() < VALUE_BYTES);
    await c.client.admin().loadFromStore();
    await c.served();
    t.is(Object.keys(await c.content()).length, KEYS);
  },
);

scenario(
  'a starting node reports its progress in reading the store in its status and its log',
  { store: LOCAL_BEHIND, partitions: 4 },
  async (t, c) => {
    await fill(c);
    const { primary } = c;
    c.kill();
    c.suffer('slow', [primary]);
    c.boot();
    await c.until(() => c.facts(primary)?.reading?.partitionsRead === 2);
    const { keysRead = 0, ...rest } = c.facts(primary).reading ?? {};
    t.deepEqual(rest, { keys: KEYS, partitionsRead: 2, partitions: 4 });
    t.true(keysRead > 0 && keysRead < KEYS);
    await c.served();
    t.false('reading' in c.facts(primary));
    t.like(c.logged(' reading the store').at(0), { keys: KEYS, partitions: 4 });
    t.like(c.logged('finished reading the store').at(-1), { keys: KEYS, partitions: 4 });
    t.is(primary.node && nodeStatus(primary.node).keptIn, 'store');
  },
);

scenario(
  'H7: each step in which a follower removes obsolete keys counts as progress',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await fill(c);
    await c.killAndStart();
    await c.stored();
    const [follower] = c.backups;
    await c.stop([follower]);
    await change(c);
    const { removeUnsent } = BasePatch.prototype;
    const { onProgress } = WritePace.prototype;
    t.teardown(() => {
      BasePatch.prototype.removeUnsent = removeUnsent;
      WritePace.prototype.onProgress = onProgress;
    });
    let steps = 0;
    let reports = 0;
    BasePatch.prototype.removeUnsent = function () {
      return ++steps > 100 && removeUnsent.call(this);
    };
    WritePace.prototype.onProgress = function () {
      reports += 1;
      onProgress.call(this);
    };
    await c.start();
    await c.until(() => !c.storedKeys(follower).includes('k2'));
    t.true(reports > 100, `${reports} reports`);
    t.deepEqual(c.logged('snapshot given up'), []);
  },
);
