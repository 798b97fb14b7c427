// S18: TTLs of keys that are loaded from the store.

import type { Call } from '../../../src/http/call.ts';
import { readLocalPage } from '../../../src/http/local-keys.ts';
import { PageBuilder } from '../../../src/http/paging.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { storedAt } from '../support/old-directories.ts';
import {
  BEHIND,
  LOCAL_BEHIND,
  type Setup,
  SHARED_BEHIND,
  SHARED_THROUGH,
  type StoredCluster,
  scenario,
} from '../support/stored-cluster.ts';

const DAY_MS = 86_400_000;
const TTL_MS = 1_000_000;

const exactClocks: Setup['prepare'] = ({ seats }) => {
  for (const { machine } of seats) Object.assign(machine, { rate: 1 });
};
const ONE_NODE: Setup = { nodes: 1, prepare: exactClocks };

/** Writes the key `long`. The result returns by how much its TTL exceeds the time that is really left. */
async function putLongKey(c: StoredCluster): Promise<(reader?: StoredCluster) => Promise<number>> {
  await c.client.put('long', '1', { ttlMs: TTL_MS });
  const deadlineMs = c.sim.world.nowMs + TTL_MS;
  await c.stored();
  return async (reader = c) => Number((await reader.client.getEntry('long'))?.ttlMs) - (deadlineMs - c.sim.world.nowMs);
}

/** Returns what `GET /kv/?local` lists. */
async function listLocalKeys({ node }: Seat): Promise<string[]> {
  const page = new PageBuilder(10);
  const exchange = { connection: { signal: new AbortController().signal } };
  const empty = Buffer.alloc(0);
  await readLocalPage({ node, exchange } as Call, { prefix: empty, from: empty, to: empty, reverse: false }, page);
  return page.keys.map(String);
}

function jumpClocks({ seats }: StoredCluster, byMs: number): void {
  for (const { machine } of seats) machine.jump(byMs);
}

/** Restarts a cluster that has a key with a TTL under a wrong clock, and returns the explanation in the log. */
async function restartWithWrongClock(c: StoredCluster, errorMs: number): Promise<string> {
  c.kill();
  await c.sleep(60_000);
  jumpClocks(c, errorMs);
  c.boot();
  return String((await c.untilLogged('partitions are not loaded')).why);
}

scenario(
  'S18: each period of cluster downtime is subtracted from TTLs exactly once across repeated restarts',
  { ...ONE_NODE, stores: BEHIND },
  async (t, c) => {
    const excessMs = await putLongKey(c);
    for (const end of [() => c.kill(), () => c.stop(), () => c.kill()]) {
      await end();
      await c.sleep(100_000);
      await c.start();
      t.true(Math.abs(await excessMs()) < 100);
    }
    t.true(Number((await c.untilLogged('partitions loaded from the store')).downtimeCountedMs) >= 100_000);
  },
);

scenario(
  'S18: downtime is subtracted from TTLs only once if the node crashes right after loading its store',
  { ...ONE_NODE, store: LOCAL_BEHIND },
  async (t, c) => {
    const excessMs = await putLongKey(c);
    const { store } = c.primary;
    const { epoch } = store.local.copyOf(0).mark ?? {};
    c.kill();
    await c.sleep(100_000);
    c.suffer('slow');
    c.boot();
    await c.until(() => store.local.copyOf(0).mark?.epoch !== epoch);
    t.is(store.local.copyOf(0).mark?.epoch, c.map.partitions[0]?.firstEpoch, 'only the load has written the mark');
    await c.killAndStart();
    t.true(Math.abs(await excessMs()) < 100);
  },
);

scenario(
  'S18: a key that expired while the cluster was down is never readable after the restart',
  { stores: [LOCAL_BEHIND, SHARED_THROUGH] },
  async (t, c) => {
    await c.client.put('code', '1', { ttlMs: 10_000 });
    await c.client.put('kept', '1');
    await c.stored();
    c.kill();
    await c.sleep(15_000);
    c.boot();
    const stale = c.sim.addClient({ reads: 'stale', timeoutMs: 20_000 }).client;
    await c.until(
      () => c.map?.partitions[0]?.lost === null && c.seats.some(({ node }) => node?.context.elected.has(0)),
    );
    // The backups receive nothing from the primary, so it holds the loaded keys and cannot commit.
    const { primary } = c;
    for (const { host } of c.seats) if (host !== primary.host) c.sim.network.link(primary.host, host).slowness = 1000;
    const { node } = primary;
    await c.until(() => Boolean(node?.context.primaries[0]));
    const reads = await Promise.all(Array.from({ length: 6 }, () => stale.get('code').catch(() => 'no reply')));
    t.false(reads.includes('1'));
    // In `through` mode the listing waits for the store instead.
    if (c.map.store?.mode === 'behind') t.deepEqual(await listLocalKeys(primary), ['kept']);
    t.is(node?.context.replicas[0]?.state.keys.size, 2, 'the expired key is still in memory');

    for (const { host } of c.seats) if (host !== primary.host) c.sim.network.link(primary.host, host).slowness = 1;
    t.deepEqual(await c.content(), { kept: '1' });
    t.is(await c.client.get('code'), null);
    await c.stored();
    t.deepEqual(c.storedKeys(), ['kept']);
  },
);

scenario(
  'S18: with ttl-downtime=pause, TTLs do not count down while the cluster is down',
  { ...ONE_NODE, stores: BEHIND },
  async (t, c) => {
    await c.client.admin().changeSettings({ ttlDowntime: 'pause' });
    await c.client.put('a', '1', { ttlMs: 100_000 });
    await c.sleep(45_000);
    const before = await c.client.getEntry('a');
    c.kill();
    await c.sleep(200_000);
    jumpClocks(c, 1000 * DAY_MS);
    await c.start();
    const after = await c.client.getEntry('a');
    t.true(Math.abs(Number(after?.ttlMs) - Number(before?.ttlMs)) < 1000);
    await c.sleep(70_000);
    t.is(await c.client.get('a'), null);
  },
);

scenario(
  'S18: a cluster upgraded from an older release pauses TTLs during downtime by default',
  {
    ...storedAt(1),
    prepare: (c) => {
      exactClocks(c);
      storedAt(1).prepare?.(c);
    },
  },
  async (t, c) => {
    await c.roll(LOCAL_BEHIND);
    await c.until(() => c.map.store !== undefined);
    await c.client.admin().changeSettings({ onLoss: 'auto' });
    const excessMs = await putLongKey(c);
    c.kill();
    await c.sleep(100_000);
    await c.start();
    const pausedMs = await excessMs();
    t.true(pausedMs >= 100_000);

    await c.client.admin().changeSettings({ ttlDowntime: 'count' });
    await c.stored();
    c.kill();
    await c.sleep(100_000);
    await c.start();
    t.true(Math.abs((await excessMs()) - pausedMs) < 1000, 'only the second downtime counts');
  },
);

scenario(
  "S18: when a new cluster takes over an old cluster's store, keys keep their expiry times even if their partition had been idle before the shutdown",
  { ...ONE_NODE, stores: BEHIND },
  async (t, c) => {
    const excessMs = await putLongKey(c);
    await c.client.put('code', '1', { ttlMs: 100_000 });
    await c.sleep(60_000);
    await c.stop();
    await c.sleep(50_000);
    const heir = c.another();
    for (const { store } of heir.seats)
      store.adopts = (c.seats[0] as Seat).store.database.copyOf(0).mark?.cluster ?? null;
    await heir.start();
    t.deepEqual(await heir.content(), { long: '1' });
    t.true(Math.abs(await excessMs(heir)) < 1000, 'the wall clocks of the two machines differ by up to 800 ms');
  },
);

scenario(
  'S18: an idle partition that has keys with TTLs periodically writes the current time to the durable store',
  { ...ONE_NODE, stores: BEHIND },
  async (t, c) => {
    const { store, machine } = c.primary;
    const markAgeMs = (): number => machine.unixMs - Number(store.database.copyOf(0).mark?.unixMs);
    await c.client.put('a', '1');
    await c.sleep(30_000);
    t.true(markAgeMs() > 20_000, 'without TTLs an idle partition writes nothing');
    await putLongKey(c);
    await c.sleep(35_000);
    t.true(markAgeMs() < 10_500);
    await c.until(() => markAgeMs() > 5000);
    await c.stop();
    t.true(markAgeMs() < 1500, 'an orderly stop writes the mark');
  },
);

scenario(
  'S18: a wall clock change while the node runs is not counted as downtime',
  { ...ONE_NODE, store: LOCAL_BEHIND },
  async (t, c) => {
    const excessMs = await putLongKey(c);
    await c.sleep(10_000);
    jumpClocks(c, DAY_MS);
    await c.sleep(11_000);
    await c.killAndStart();
    t.true(Math.abs(await excessMs()) < 100);
  },
);

// ---- wrong clocks

for (const [name, errorMs] of [
  ['decades behind', -55 * 365 * DAY_MS],
  ['a year ahead', 365 * DAY_MS],
] as const) {
  scenario(
    `S18: a node does not load stored keys with TTLs while its wall clock is ${name}`,
    { ...ONE_NODE, stores: BEHIND },
    async (t, c) => {
      const excessMs = await putLongKey(c);
      await c.client.put('code', '1', { ttlMs: 30_000 });
      await c.stored();
      const why = await restartWithWrongClock(c, errorMs);
      t.regex(
        why,
        /according to the clock of n1:7001 it was written (20075 days in the future|365 days ago)\. Correct the clock.*keyval cluster load/,
      );
      t.true(c.obstacle.includes('Correct the clock'));
      const { epoch } = c.map.partitions[0] ?? {};
      await c.sleep(20_000);
      t.like(c.map.partitions[0], { epoch, isr: [] }, 'the load is not retried');
      jumpClocks(c, -errorMs);
      await c.served();
      t.deepEqual(await c.content(), { long: '1' });
      t.true(Math.abs(await excessMs()) < 100);
    },
  );
}

for (const acceptsLoss of [false, true]) {
  scenario(
    `S18: when a wrong clock suggests a year of downtime, an operator can still load the stored data with \`keyval cluster load${acceptsLoss ? ' --accept-loss' : ''}\``,
    { store: SHARED_BEHIND },
    async (t, c) => {
      await c.client.put('kept', '1');
      await putLongKey(c);
      await restartWithWrongClock(c, 365 * DAY_MS);
      await c.client.admin().loadFromStore({ acceptsLoss });
      await c.served();
      t.deepEqual(await c.content(), { kept: '1' });
    },
  );
}

scenario(
  'S18: setting ttl-downtime=pause lets a node with a wrong clock load its store without expiring keys',
  { ...ONE_NODE, store: LOCAL_BEHIND },
  async (t, c) => {
    await putLongKey(c);
    t.regex(await restartWithWrongClock(c, 365 * DAY_MS), /ttl-downtime=pause to keep them/);
    await c.client.admin().changeSettings({ ttlDowntime: 'pause' });
    await c.served();
    t.deepEqual(await c.content(), { long: '1' });
  },
);

scenario(
  'S18: a partition without TTLs is loaded from the store even if the clock is wrong',
  { ...ONE_NODE, store: LOCAL_BEHIND },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stored();
    c.kill();
    jumpClocks(c, 365 * DAY_MS);
    await c.start();
    t.deepEqual(await c.content(), { a: '1' });
    t.deepEqual(c.logged('wall clock looks wrong'), []);
  },
);

scenario(
  "S18: TTLs stay correct after a full restart in which one node's clock is a year ahead",
  { store: SHARED_BEHIND, prepare: exactClocks },
  async (t, c) => {
    const excessMs = await putLongKey(c);
    const { machine } = c.primary;
    c.kill();
    machine.jump(365 * DAY_MS);
    await c.start();
    t.true(Math.abs(await excessMs()) < 1000);
  },
);
