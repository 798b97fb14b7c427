/** S40: an existing cluster changes its store or mode under load, and no call fails. */
import type { MapStore } from '../../../src/cluster/map-store.ts';
import { nextStoreStep } from '../../../src/cluster/store-switch.ts';
import { CURRENT_BUILD, HELD_BUILD, PREVIOUS_BUILD } from '../../../src/testing/cluster/builds.ts';
import { freeze, hostPairsOf, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { DEFAULT_STORE, type StoreOptions } from '../../../src/testing/store/machine-store.ts';
import { writeSteadily } from '../support/steady-writer.ts';
import { LOCAL_THROUGH, type Setup, SHARED_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const NAMED: StoreOptions = { ...LOCAL_THROUGH, hasDefaultMode: true };
const POSTGRES: StoreOptions = { ...SHARED_THROUGH, hasDefaultMode: true };
/** Comparing all partitions takes about ten seconds, which is far longer than a write waits for the store. */
const LARGE = { partitions: 8, comparedKeysMax: 1, comparedRowMs: 1000 };

const pendingOf = ({ node }: Seat) => node?.dataPlane.durability.selection.pendingDefault ?? '';
const last = (c: StoredCluster) => c.seats.at(-1) as Seat;
const untilThrough = (c: StoredCluster) => c.until(() => c.seats.every((seat) => c.facts(seat)?.mode === 'through'));

function previousRelease(store: StoreOptions): Setup {
  const prepare = (c: StoredCluster): void => {
    for (const seat of c.seats) seat.build = PREVIOUS_BUILD;
  };
  return { ...LARGE, store, prepare };
}

async function upgrade(c: StoredCluster, build = CURRENT_BUILD): Promise<void> {
  for (const seat of c.seats) seat.build = build;
  await c.roll(c.sim.settings.store ?? null);
}

async function putKeys(c: StoredCluster): Promise<Record<string, string>> {
  const content = Object.fromEntries(Array.from({ length: 40 }, (_, index) => [`key${index}`, `${index}`]));
  for (const [key, value] of Object.entries(content)) await c.client.put(key, value);
  return content;
}

/** Starts all nodes, and stalls their stores for two seconds once the commander has assigned the loads. */
async function startWithSlowLoads(c: StoredCluster): Promise<void> {
  c.boot();
  await c.until(() => c.map?.store?.partitions.some(({ source }) => source !== null) === true);
  void c.sleep(2000).then(c.suffer('stalled'));
  await c.served();
}

for (const [name, store] of Object.entries({ 'no store': DEFAULT_STORE, SQLite: NAMED, PostgreSQL: POSTGRES })) {
  scenario(
    `S40: a cluster with ${name} stays unchanged under a hold, rolls back, and becomes durable without the hold`,
    previousRelease(store),
    async (t, c) => {
      const content = await putKeys(c);
      const before = c.map.store?.mode;
      const finish = writeSteadily(c);
      await upgrade(c, HELD_BUILD);
      await c.sleep(20_000);
      t.is(c.map.store?.mode, before);
      t.regex(pendingOf(last(c)), /remove any --hold-version/);
      t.deepEqual(c.logged('store is not in use'), []);
      await upgrade(c, PREVIOUS_BUILD);
      await upgrade(c);
      await untilThrough(c);
      const { acknowledged, errors } = await finish();
      t.deepEqual(errors, []);
      t.is(c.map.settings.storeMergeMs, store.isDefault ? 'size' : 30_000);
      await c.killAndStart();
      t.deepEqual(await c.content(), { ...content, ...acknowledged });
    },
  );
}

scenario(
  'S40: a node of the previous release bootstraps a cluster with current nodes, which switches after its upgrade',
  {
    store: DEFAULT_STORE,
    prepare: (c) => {
      (c.seats[0] as Seat).build = PREVIOUS_BUILD;
    },
  },
  async (t, c) => {
    const content = await putKeys(c);
    t.like(c.map, { store: undefined, settings: { clusterVersion: PREVIOUS_BUILD.protocolVersion } });
    await upgrade(c);
    await untilThrough(c);
    await c.killAndStart();
    t.deepEqual(await c.content(), content);
  },
);

scenario(
  'S40: partitions that were never written after the switch load without an operator',
  previousRelease(DEFAULT_STORE),
  async (t, c) => {
    await c.client.admin().changeSettings({ onLoss: 'empty' });
    await c.client.put('a', 'kept');
    await upgrade(c);
    await untilThrough(c);
    await c.killAndStart();
    t.deepEqual(await c.content(), { a: 'kept' });
  },
);

for (const [name, space, text] of [
  ['is too small', { freeBytes: 2 ** 20 }, /has 1\.0 MiB free, but the store needs 140(\.0)? MiB/],
  ['is tmpfs', { freeBytes: 2 ** 40, isInMemory: true }, /is on tmpfs/],
] as const) {
  scenario(`S40: the cluster does not switch while one disk ${name}`, previousRelease(DEFAULT_STORE), async (t, c) => {
    await putKeys(c);
    last(c).store.space = space;
    await upgrade(c);
    await c.sleep(40_000);
    t.is(c.map.store, undefined);
    t.regex(pendingOf(last(c)), text);
    t.regex(`${c.logged('writes are not durable yet').map(({ why }) => why)}`, text);
    t.true(c.sim.serving);
    last(c).store.space = { freeBytes: 2 ** 40 };
    await untilThrough(c);
  });
}

scenario('S40: the filling waits for a node that is out of sync', previousRelease(DEFAULT_STORE), async (t, c) => {
  await putKeys(c);
  await upgrade(c);
  await c.until(() => c.map.store?.isFilling === true);
  const finish = writeSteadily(c);
  const thaw = freeze(c.sim.world, last(c), 1000, 1500);
  await c.untilLogged('member set aside');
  await c.sleep(20_000);
  t.like(c.map.store, { isFilling: true });
  t.true(pendingOf(c.seats[0] as Seat).includes(`waits until ${last(c).address} is in sync`));
  thaw();
  await untilThrough(c);
  t.is(last(c).store.local.copies.size, LARGE.partitions);
  t.deepEqual((await finish()).errors, []);
});

scenario(
  'S40: a node that is set aside for its distance delays no switch',
  previousRelease(DEFAULT_STORE),
  async (t, c) => {
    const content = await putKeys(c);
    await upgrade(c, HELD_BUILD);
    impair(c.sim.network, hostPairsOf(c.sim, (c.seats[0] as Seat).host), { roundTripMs: 80 });
    const finish = writeSteadily(c);
    await upgrade(c);
    await untilThrough(c);
    t.deepEqual(
      c.map.members.flatMap((member) => member?.aside?.reason ?? []),
      ['latency'],
    );
    const { acknowledged, errors } = await finish();
    t.deepEqual(errors, []);
    await c.killAndStart();
    t.deepEqual(await c.content(), { ...content, ...acknowledged });
  },
);

scenario(
  'S40: if filling fails, the cluster returns to no store, frees the disks, and tries again after that node restarts',
  previousRelease(DEFAULT_STORE),
  async (t, c) => {
    const content = await putKeys(c);
    await c.client.admin().changeSettings({ onLoss: 'empty' });
    const finish = writeSteadily(c);
    await upgrade(c);
    await c.until(() => c.map.store?.isFilling === true && last(c).store.local.copies.size > 0);
    const repair = c.suffer('full', [last(c)]);
    await c.until(() => c.map.store === undefined);
    await c.sleep(20_000);
    t.is(c.map.store, undefined);
    t.is(c.map.settings.onLoss, 'empty');
    t.regex(pendingOf(last(c)), /has failed \(the disk is full\); free space/);
    t.deepEqual(
      c.seats.map(({ store }) => store.local.copies.size),
      [0, 0, 0],
    );
    repair();
    await c.roll(DEFAULT_STORE, [last(c)]);
    await untilThrough(c);
    const { acknowledged, errors } = await finish();
    t.deepEqual(errors, []);
    await c.killAndStart();
    t.deepEqual(await c.content(), { ...content, ...acknowledged });
  },
);

/** Kills all nodes after an abandoned filling, and returns the only one that has not deleted its store. */
async function killBeforeDeletion(c: StoredCluster): Promise<Seat> {
  await putKeys(c);
  await c.client.admin().changeSettings({ onLoss: 'empty' });
  await upgrade(c);
  const first = c.seats[0] as Seat;
  await c.until(() => c.map.store?.isFilling === true && first.store.local.copies.size > 0);
  const repairs = [c.suffer('full', [last(c)]), c.suffer('stalled', [first])];
  await c.until(() => c.map.store === undefined);
  // With a later entry, the nodes record that the change is committed, and replay it when they start.
  await c.client.admin().changeSettings({ replaceAfterMs: 120_000 });
  await c.sleep(1000);
  c.kill();
  for (const repair of repairs) repair();
  return first;
}

const deletionsOf = (c: StoredCluster) => c.logged('unfinished store was deleted').length;

scenario(
  'S40: a node that is killed before it has deleted its unfinished store deletes it after the restart',
  previousRelease(DEFAULT_STORE),
  async (t, c) => {
    await killBeforeDeletion(c);
    t.is(deletionsOf(c), 2);
    await c.start();
    await untilThrough(c);
    t.deepEqual(await c.content(), {});
    t.is(deletionsOf(c), 3);
  },
);

scenario(
  'S40: a node that replays an abandoned filling retains a store whose copies another cluster wrote',
  previousRelease(DEFAULT_STORE),
  async (t, c) => {
    const { copies } = (await killBeforeDeletion(c)).store.local;
    for (const [partition, copy] of copies)
      copies.set(partition, { ...copy, mark: copy.mark && { ...copy.mark, cluster: '0123456789abcdef' } });
    c.boot();
    await c.sleep(10_000);
    t.is(deletionsOf(c), 2);
    t.not(copies.size, 0);
  },
);

scenario(
  'S40: partitions that a kill loses before they were filled wait for an operator',
  previousRelease(DEFAULT_STORE),
  async (t, c) => {
    await putKeys(c);
    await upgrade(c);
    await c.until(() => c.map.store?.isFilling === true);
    c.kill();
    c.boot();
    const { why } = await c.untilLogged('partitions are not loaded');
    t.regex(`${why}`, /no member has a copy.*--accept-loss/);
  },
);

scenario(
  'S40: lost partitions of a cluster without a store still wait for an operator after the upgrade',
  previousRelease(DEFAULT_STORE),
  async (t, c) => {
    await putKeys(c);
    await c.stop();
    for (const seat of c.seats) seat.build = CURRENT_BUILD;
    c.boot();
    await c.sleep(40_000);
    t.true(c.map.partitions.every(({ lost }) => lost !== null));
    await c.client.admin().changeSettings({ onLoss: 'empty' });
    await untilThrough(c);
    t.is(c.map.settings.onLoss, 'auto');
  },
);

for (const [name, store] of Object.entries({ 'no store': null, PostgreSQL: POSTGRES })) {
  scenario(
    `S40: one rolling restart leads from the default store to ${name}, and writes stay durable until the last node`,
    { ...LARGE, store: DEFAULT_STORE },
    async (t, c) => {
      const content = await putKeys(c);
      let finish = writeSteadily(c);
      await c.roll(store, c.seats.slice(0, 2));
      const before = await finish();
      const facts = c.facts(c.seats[0] as Seat);
      t.like(facts, { mode: 'through', failure: null });
      t.regex(facts?.pendingSwitch ?? '', /the cluster switches once every data node/);
      t.deepEqual(c.logged('store is not in use'), []);
      await c.killAndStart();
      t.deepEqual(await c.content(), { ...content, ...before.acknowledged });
      finish = writeSteadily(c);
      await c.roll(store, [last(c)]);
      t.is(c.map.store?.kind, store?.kind);
      t.is(c.map.store?.mode, store?.mode);
      const after = await finish();
      t.deepEqual([...before.errors, ...after.errors], []);
      if (store !== null) await c.killAndStart();
      t.deepEqual(await c.content(), { ...content, ...after.acknowledged });
    },
  );

  for (const nodes of [1, 3]) {
    scenario(
      `S40: if all ${nodes} nodes restart with ${name}, the cluster switches only after it has loaded the default store`,
      { nodes, partitions: 8, store: DEFAULT_STORE },
      async (t, c) => {
        const content = await putKeys(c);
        await c.stop();
        for (const seat of c.seats) seat.store.choice = store;
        await startWithSlowLoads(c);
        await c.until(() => c.map.store?.kind === store?.kind && c.map.store?.mode === store?.mode);
        t.deepEqual(c.logged('store is not changed'), []);
        if (store !== null) await c.killAndStart();
        t.deepEqual(await c.content(), content);
      },
    );
  }
}

scenario(
  'S40: offers from before the cluster began to fill a store do not lead to write-through mode',
  { store: DEFAULT_STORE },
  async (t, c) => {
    await c.client.put('a', 'kept');
    await c.roll(POSTGRES, [last(c)]);
    const durability = last(c).node?.dataPlane.durability;
    const offer = durability?.selection.offer(durability.durablePartitions) ?? undefined;
    const behind = { kind: 'shared', mode: 'behind' } as const;
    t.like(
      nextStoreStep(c.map, () => offer),
      { choice: behind },
    );
    const filling = { ...c.map, store: { ...(c.map.store as MapStore), ...behind } };
    t.is(
      nextStoreStep(filling, () => offer),
      'catching-up',
    );
  },
);

scenario(
  'S40: a single node that returns to its default store does not load the outdated file by itself',
  { nodes: 1, store: DEFAULT_STORE },
  async (t, c) => {
    await putKeys(c);
    await c.roll(null);
    await c.until(() => c.map.store === undefined);
    await c.client.delete('key0');
    await c.stop();
    last(c).store.choice = DEFAULT_STORE;
    c.boot();
    t.regex(
      String((await c.untilLogged('partitions are not loaded')).why),
      /before the cluster last ran without this store/,
    );
  },
);

scenario('S40: a cluster that adds a named store takes --store-merge from its nodes', LARGE, async (t, c) => {
  await putKeys(c);
  const finish = writeSteadily(c);
  Object.assign(c.sim.settings, {
    clusterMap: { ...c.sim.settings.clusterMap, own: { ...c.sim.settings.clusterMap.own, storeMergeMs: 'size' } },
  });
  await c.roll(LOCAL_THROUGH);
  t.like(c.map, { store: LOCAL_THROUGH, settings: { storeMergeMs: 'size' } });
  t.deepEqual((await finish()).errors, []);
});
