/** Simulated clusters at their memory limit: they recover, they still lock, and they report their state (H6, H9). */

import type { ExecutionContext } from 'ava';
import { KeyvalError } from '../../src/errors.ts';
import { metricsText } from '../../src/node/admin/metrics-text.ts';
import { nodeStatus } from '../../src/node/admin/status.ts';
import type { Node } from '../../src/node/node.ts';
import type { Seat } from '../../src/testing/cluster/sim-cluster.ts';
import { ROUND_TRIP_10_MS, setAside } from './support/conditions.ts';
import { recordSliceTimes } from './support/slices.ts';
import { BEHIND, LOCAL_BEHIND, type StoredCluster, scenario } from './support/stored-cluster.ts';

const LIMIT = 2 ** 21;
const FULL = { memoryBytesMax: LIMIT, partitions: 8 } as const;
const VALUE = 'x'.repeat(8000);
const OUT_OF_MEMORY = { code: 'KV_OUT_OF_MEMORY' } as const;

function nodeOf({ node }: Seat): Node {
  return node as Node;
}

function usageOf({ node }: Seat): number {
  return (node?.context.memory.usedBytes ?? 0) / LIMIT;
}

function isAccepted(request: Promise<unknown>): Promise<boolean> {
  return request.then(
    () => true,
    (error) => {
      if (error instanceof KeyvalError && error.code === OUT_OF_MEMORY.code) return false;
      throw error;
    },
  );
}

/** Writes until a node reaches `share` of its limit or writes are rejected for good. Returns the number of keys. */
async function fill(c: StoredCluster, share = 2, value = VALUE): Promise<number> {
  let keys = Object.keys(await c.content()).length;
  for (let before = -1; keys > before; await c.sleep(500)) {
    before = keys;
    while (c.seats.every((seat) => usageOf(seat) < share) && (await isAccepted(c.client.put(`key ${keys}`, value))))
      keys += 1;
  }
  return keys;
}

async function expectKeys(t: ExecutionContext, c: StoredCluster, keys: number): Promise<void> {
  t.is(Object.values(await c.content()).filter((value) => value === VALUE).length, keys);
}

scenario('H9: a cluster at its memory limit survives a rolling restart', FULL, async (t, c) => {
  const keys = await fill(c);
  t.true(usageOf(c.primary) > 0.98);
  await c.roll(null);
  await expectKeys(t, c, keys);
  for (let key = 0; key < 20; key += 1) await c.client.delete(`key ${key}`);
  await c.sleep(500);
  t.true(await isAccepted(c.client.put('again', VALUE)));
});

scenario('H9: a cluster at its memory limit can restart from its store', { ...FULL, stores: BEHIND }, async (t, c) => {
  const keys = await fill(c);
  await c.stored();
  await c.killAndStart();
  await expectKeys(t, c, keys);
});

scenario(
  'H9: a cluster loads a store that is twice its memory limit, and then rejects new writes',
  { ...FULL, store: LOCAL_BEHIND },
  async (t, c) => {
    const keys = await fill(c);
    await c.stored();
    c.kill();
    Object.assign(c.sim.settings, { memoryBytesMax: LIMIT / 2 });
    await c.start();
    await expectKeys(t, c, keys);
    await t.throwsAsync(c.client.put('more', 'x'), OUT_OF_MEMORY);
  },
);

scenario('H6: a new node can replace a failed node in a cluster at its memory limit', FULL, async (t, c) => {
  const keys = await fill(c);
  c.sim.removeSeat(c.primary);
  const added = c.sim.addSeat('');
  await c.until(() => c.map.partitions.every(({ isr }) => isr.includes(added.node?.context.members.self ?? -1)));
  await c.until(() => c.map.partitions.every(({ isr }) => isr.length === 3));
  await expectKeys(t, c, keys);
});

scenario(
  'H6: a cluster that reached its memory limit and then got a fourth node recovers from a node failure',
  FULL,
  async (t, c) => {
    const keys = await fill(c);
    c.sim.addSeat('');
    await c.until(() => c.seats.every((seat) => usageOf(seat) > 0.5 && usageOf(seat) < 0.9));
    await c.sleep(10_000);
    c.sim.removeSeat(c.primary);
    await c.sleep(5000);
    await c.until(() => c.map.partitions.every(({ isr }) => isr.length === 3));
    await expectKeys(t, c, keys);
  },
);

scenario(
  'H6: a five-node cluster at its memory limit survives a rolling restart despite uneven memory use',
  { ...FULL, nodes: 5 },
  async (t, c) => {
    const keys = await fill(c);
    await c.roll(null);
    await expectKeys(t, c, keys);
  },
);

scenario(
  'H6: a node at its memory limit can replace its outdated replica with a snapshot',
  { ...FULL, partitions: 2 },
  async (t, c) => {
    const keys = await fill(c, 0.97);
    const [stale] = c.backups;
    const heal = c.cutOff(stale);
    await c.sleep(40_000);
    for (let key = 0; key < 10; key += 1) await c.client.delete(`key ${key}`);
    // The primary drops the log for a follower that has been away for long.
    await c.until(() =>
      c.seats.every(({ node }) => node?.context.primaries.every((one) => !one?.log.usedBytes) || node === stale.node),
    );
    const { catchUp } = nodeOf(stale).dataPlane;
    const { installed } = catchUp.receiver;
    heal();
    await c.until(() => c.map.partitions.every(({ isr }) => isr.length === 3));
    t.is(catchUp.receiver.installed, installed + 2);
    await expectKeys(t, c, keys - 10);
  },
);

scenario(
  'H6: a cluster still accepts writes when it lacks the memory to replace all replicas of a failed node',
  { ...FULL, partitions: 16 },
  async (t, c) => {
    // Each of the first three nodes held all partitions once, but the data has grown since.
    c.sim.addSeat('');
    await c.sleep(20_000);
    await fill(c, 0.85);
    c.sim.removeSeat(c.backups[0]);
    const lacking = (): Seat | undefined =>
      c.seats.find(({ node }) => node?.dataPlane.catchUp.receiver.partitionsWithoutMemory.size);
    await c.until(() => lacking() !== undefined);
    await c.sleep(120_000);
    const node = nodeOf(lacking() as Seat);
    t.regex(node.obstacles().join(), /partitions? do(es)? not fit into this node's memory/);
    t.regex(metricsText(node), /^keyval_partitions_without_memory [1-9]/m);
    const times = recordSliceTimes(node);
    await c.sleep(60_000);
    const attempts = new Set(times.map((ms) => Math.floor(ms / 100)));
    t.true(
      attempts.size <= 2 * node.dataPlane.catchUp.receiver.partitionsWithoutMemory.size + 1,
      `${attempts.size} attempts`,
    );
    t.true(c.seats.every((seat) => usageOf(seat) < 0.96));
    for (let key = 0; key < 32; key += 1) t.true(await isAccepted(c.client.put(`key ${key}`, VALUE)));
  },
);

scenario(
  'H9: many concurrent large writes push a node less than 3% over its memory limit',
  { ...FULL, nodes: 1 },
  async (t, c) => {
    const value = 'x'.repeat(50_000);
    await c.sleep(10_000);
    await Promise.all(Array.from({ length: 200 }, (_, key) => isAccepted(c.client.put(`key ${key}`, value))));
    await c.sleep(500);
    t.true(usageOf(c.primary) > 0.9 && usageOf(c.primary) < 1.03, `${usageOf(c.primary)}`);
  },
);

scenario('H9: a cluster at its memory limit still grants a limited number of locks', FULL, async (t, c) => {
  await fill(c);
  await c.sleep(15_000);
  const { client } = c.sim.addClient({ timeoutMs: 20_000 });
  const lockAll = async (): Promise<number> => {
    const held: { release(): Promise<unknown> }[] = [];
    while (await isAccepted(client.lock(`lock ${held.length}`).then((lock) => held.push(lock))));
    t.true(usageOf(c.primary) < 1.15, `${usageOf(c.primary)}`);
    for (const lock of held) await lock.release();
    await c.sleep(500);
    return held.length;
  };
  // 5 % of the limit at about 210 bytes for each lock.
  for (const count of [await lockAll(), await lockAll()]) t.true(count > 400 && count < 600, `${count} locks`);
});

scenario(
  'H9: at the memory limit, `expire()` is eventually rejected for keys that have no TTL yet',
  FULL,
  async (t, c) => {
    const keys = await fill(c, 0.5, 'x');
    await c.client.expire('key 0', 3_600_000);
    for (let key = 0; await isAccepted(c.client.put(`large ${key}`, VALUE));) key += 1;
    let given = 1;
    while (given < keys && (await isAccepted(c.client.expire(`key ${given}`, 3_600_000)))) given += 1;
    t.true(given < keys && usageOf(c.primary) < 1.15, `${given} of ${keys} at ${usageOf(c.primary)}`);
    t.true(await isAccepted(c.client.expire('key 0', 7_200_000)));
  },
);

scenario('status, log and metrics warn when a node approaches its memory limit', FULL, async (t, c) => {
  const node = nodeOf(c.primary);
  const nearlyFull = (): number => c.logged('memory is nearly full').length;
  await fill(c, 0.8);
  t.like(nodeStatus(node), { memory: { state: 'ok' } });
  t.is(nearlyFull(), 0);

  await fill(c, 0.9);
  t.like(nodeStatus(node), { memory: { state: 'high', rejectedRequests: 0 }, partitions: { serving: 8 } });
  t.is(nearlyFull(), 3);
  t.regex(metricsText(node), /^keyval_memory_full 0$/m);

  const keys = await fill(c);
  t.like(nodeStatus(node), { memory: { state: 'full' }, partitions: { serving: 0 } });
  t.regex(c.obstacle, /has reached --max-memory/);
  t.regex(metricsText(node), /^keyval_memory_full 1$/m);
  t.is(c.logged('requests were rejected for lack of memory').length, 1);
  t.true(node.isServing, 'a full node stays ready');

  for (let key = 0; key < keys / 2; key += 1) await c.client.delete(`key ${key}`);
  await c.sleep(500);
  t.like(nodeStatus(node), { memory: { state: 'ok' }, partitions: { serving: 8 }, obstacle: null });
  t.is(c.logged('memory is no longer nearly full').length, 3);
});

scenario(
  'H10: a removal or an additional replica that would fill the nodes needs force',
  { ...FULL, nodes: 4 },
  async (t, c) => {
    await fill(c, 0.85);
    const admin = c.client.admin();
    const { address } = c.backups[0];
    await t.throwsAsync(admin.removeMember(address), { ...OUT_OF_MEMORY, message: /--force/ });
    await t.throwsAsync(admin.changeSettings({ replicas: 4 }), OUT_OF_MEMORY);
    await admin.changeSettings({ eviction: 'lru', replicas: 3 });
    await c.sleep(1000);
    await t.throwsAsync(admin.removeMember(address), OUT_OF_MEMORY, 'keys without a TTL cannot be evicted');
    t.true(await isAccepted(c.client.put('again', VALUE)));
    await admin.removeMember(address, { force: true });
  },
);

scenario(
  'H10: a failed node can be removed from a nearly full cluster without force',
  { ...FULL, nodes: 4 },
  async (t, c) => {
    await fill(c, 0.85);
    const [lost] = c.backups;
    c.kill([lost]);
    await c.sleep(5000);
    await t.notThrowsAsync(c.client.admin().removeMember(lost.address, { isLost: true }));
  },
);

for (const absence of ['pause', 'restart'])
  scenario(
    `H6, H15: the only node of a zone gets its partitions back after a long ${absence}, even if they nearly fill it`,
    { ...FULL, replicas: 2, zones: ['a', 'a', 'b'] },
    async (t, c) => {
      const single = c.seats[2] as Seat;
      const held = (): number => c.map.partitions.filter(({ isr }) => isr.includes(2)).length;
      await c.client.admin().changeSettings({ replaceAfterMs: 2000 });
      const keys = await fill(c, 0.98);
      t.is(held(), 8);
      if (absence === 'pause') single.process?.pause();
      else c.kill([single]);
      await c.until(() => held() === 0 && c.map.partitions.every(({ isr }) => isr.length === 2));
      if (absence === 'pause') single.process?.resume();
      else c.boot([single]);
      await c.sleep(120_000);
      t.is(held(), 8);
      await expectKeys(t, c, keys);
    },
  );

for (const absence of ['pause', 'restart'])
  scenario(
    `H6, H15: the only node of a zone does not stop writes if its partitions have outgrown it during a long ${absence}`,
    { ...FULL, nodes: 5, replicas: 2, zones: ['a', 'a', 'a', 'a', 'b'] },
    async (t, c) => {
      const single = c.seats[4] as Seat;
      const held = (): number => c.map.partitions.filter(({ isr }) => isr.includes(4)).length;
      await c.client.admin().changeSettings({ replaceAfterMs: 2000 });
      const fitting = await fill(c, 0.9);
      if (absence === 'pause') single.process?.pause();
      else c.kill([single]);
      await c.until(() => held() === 0 && c.map.partitions.every(({ isr }) => isr.length === 2));
      const keys = Math.round((fitting / 0.9) * 1.12);
      for (let key = fitting; key < keys; key += 1) await c.client.put(`key ${key}`, VALUE);
      if (absence === 'pause') single.process?.resume();
      else c.boot([single]);
      await c.sleep(120_000);
      t.true(held() >= 5 && held() < 8, `the node holds ${held()} partitions`);
      for (let key = 0; key < 20; key += 1) t.true(await isAccepted(c.client.put(`small ${key}`, 'x')));
      await expectKeys(t, c, keys);
    },
  );

scenario('H6: a new node whose memory limit is too low for its share does not stop writes', FULL, async (t, c) => {
  await fill(c, 0.8);
  const added = c.sim.addSeat('');
  c.kill([added]);
  added.memoryBytesMax = LIMIT / 2;
  void c.start([added]).catch(() => undefined);
  // The nodes act before they have received each other's memory limits.
  for (let ms = 0; ms < 3000; ms += 1) {
    for (const peer of added.node?.context.peers ?? []) peer.memoryLimitBytes = 0;
    for (const { node } of c.seats) if (node !== null) node.context.agreement.hasAnnounced = () => false;
    await c.sleep(1);
  }
  await c.sleep(30_000);
  t.true(nodeOf(added).dataPlane.catchUp.receiver.partitionsWithoutMemory.size > 0);
  for (let key = 0; key < 20; key += 1) t.true(await isAccepted(c.client.put(`small ${key}`, 'x')));
});

for (const nodes of [1, 2, 3])
  scenario(
    `H6: a small node that supplies a missing replica to a cluster of ${nodes} does not stop writes`,
    { ...FULL, nodes },
    async (t, c) => {
      await fill(c, 0.8);
      if (nodes === 3) {
        const [lost] = c.backups;
        c.sim.removeSeat(lost);
        await c.sleep(5000);
        await c.client.admin().removeMember(lost.address, { isLost: true });
      }
      const added = c.sim.addSeat('');
      added.memoryBytesMax = LIMIT / 2;
      for (const event of ['join', 'restart']) {
        c.kill([added]);
        c.boot([added]);
        await c.until(() => (added.node?.dataPlane.catchUp.receiver.partitionsWithoutMemory.size ?? 0) > 0);
        await c.sleep(20_000);
        for (let key = 0; key < 20; key += 1) t.true(await isAccepted(c.client.put(`small ${key}`, 'x')), event);
      }
    },
  );

scenario('H6: a small node that is full gets all of its partitions back after a restart', FULL, async (t, c) => {
  const [small] = c.backups;
  small.memoryBytesMax = LIMIT / 2;
  await c.roll(null, [small]);
  await fill(c, 0.56);
  await t.throwsAsync(c.client.put('more', VALUE), OUT_OF_MEMORY);
  await c.roll(null, [small]);
  t.true(c.map.partitions.every(({ isr }) => isr.length === 3));
});

for (const share of [0.6, 0.85])
  scenario(
    `H10: a 10 ms round trip and a sick node do not change whether a removal needs force at ${100 * share} % usage`,
    { ...FULL, ...ROUND_TRIP_10_MS, nodes: 4 },
    async (t, c) => {
      await fill(c, share);
      const admin = c.client.admin();
      const [sick, healthy] = c.backups;
      const isFitting = share < 0.75;
      if (!isFitting) await t.throwsAsync(admin.removeMember(sick.address), OUT_OF_MEMORY);
      await setAside(c, sick, 200);
      if (!isFitting) await t.throwsAsync(admin.removeMember(healthy.address), OUT_OF_MEMORY);
      t.is(await isAccepted(admin.removeMember(sick.address)), isFitting);
      await c.sleep(10_000);
      t.true(await isAccepted(c.client.put('again', VALUE)));
    },
  );
