/** S39: the default store of a new cluster, beside members with other store options. */
import { CURRENT_BUILD, HELD_BUILD, PREVIOUS_BUILD } from '../../../src/testing/cluster/builds.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { DEFAULT_STORE } from '../../../src/testing/store/machine-store.ts';
import {
  LOCAL_BEHIND,
  LOCAL_THROUGH,
  SHARED_THROUGH,
  type StoredCluster,
  scenario,
} from '../support/stored-cluster.ts';

const pendingOf = ({ node }: Seat) => node?.dataPlane.durability.selection.pendingDefault;
const first = (c: StoredCluster) => c.seats[0] as Seat;
const last = (c: StoredCluster) => c.seats.at(-1) as Seat;

for (const nodes of [1, 2, 3]) {
  scenario(
    `S39: a kill of all ${nodes} nodes with default options loses no acknowledged write`,
    { nodes, store: DEFAULT_STORE, partitions: 8 },
    async (t, c) => {
      t.like(c.map, { store: LOCAL_THROUGH, settings: { storeMergeMs: 'size' } });
      t.true(c.map.partitions.every(({ min }) => min === Math.min(nodes, 2)));
      await c.client.put('a', 'kept');
      await c.killAndStart();
      t.deepEqual(await c.content(), { a: 'kept' });
      t.deepEqual(c.seats.map(pendingOf), Array(nodes).fill(null));
    },
  );
}

let early: Promise<string | undefined>;
scenario(
  'S39: a new cluster acknowledges no write before its default store is active',
  {
    store: DEFAULT_STORE,
    prepare: (c) => {
      void c.sleep(4000).then(c.suffer('stalled', [last(c)]));
      const { client } = c.sim.addClient({ timeoutMs: 20_000 });
      early = client.put('a', 'kept').then(() => c.map.store?.mode);
    },
  },
  async (t) => void t.is(await early, 'through'),
);

scenario(
  'S39: a new cluster starts with its default store although the store of one node fails',
  {
    store: DEFAULT_STORE,
    prepare: (c) => {
      const end = c.suffer('down', [last(c)]);
      const { client } = c.sim.addClient({ timeoutMs: 20_000 });
      early = client
        .put('a', 'kept')
        .then(() => c.map.store?.mode)
        .finally(end);
    },
  },
  async (t) => void t.is(await early, 'through'),
);

scenario(
  'S39: a new cluster starts with its default store although an initial member fails before it has opened its own',
  {
    store: DEFAULT_STORE,
    prepare: (c) => {
      const end = c.suffer('stalled', [last(c)]);
      void c.until(() => c.seats.every(({ node }) => node?.clusterMap)).then(() => c.kill([last(c)]));
      const { client } = c.sim.addClient({ timeoutMs: 20_000 });
      early = client
        .put('a', 'kept')
        .then(() => c.map.store?.mode)
        .finally(() => {
          end();
          c.boot();
        });
    },
  },
  async (t) => void t.is(await early, 'through'),
);

scenario(
  'S39: a new cluster with a storeless member serves without a store, and switches once that member has the default',
  { store: DEFAULT_STORE, prepare: (c) => Object.assign(last(c).store, { choice: null }) },
  async (t, c) => {
    await c.client.put('a', 'kept');
    t.is(c.map.store, undefined);
    t.regex(pendingOf(first(c)) ?? '', /^n3:7001 runs without a SQLite store/);
    t.is(c.facts(first(c)), null as never);
    await c.roll(DEFAULT_STORE, [last(c)]);
    await c.until(() => c.facts()?.mode === 'through');
    await c.killAndStart();
    t.deepEqual(await c.content(), { a: 'kept' });
  },
);

for (const [name, build] of [
  ['a hold', HELD_BUILD],
  ['an initial member of the previous release', PREVIOUS_BUILD],
] as const) {
  scenario(
    `S39: with ${name}, a new cluster of two creates no store, and retains the old rule for min after its upgrade`,
    { nodes: 2, store: DEFAULT_STORE, prepare: (c) => Object.assign(last(c), { build }) },
    async (t, c) => {
      await c.client.put('a', 'kept');
      t.is(c.map.store, undefined);
      t.is(first(c).store.recorded, null);
      t.regex(pendingOf(first(c)) ?? '', /protocol version of 0\.5\.0/);
      last(c).build = CURRENT_BUILD;
      await c.roll(DEFAULT_STORE, [last(c)]);
      await c.until(() => c.facts()?.mode === 'through');
      t.is(c.map.partitions[0]?.min, 1);
      t.deepEqual(await c.content(), { a: 'kept' });
    },
  );
}

scenario(
  'S39: members with default options accept the explicit mode of another initial member',
  { store: DEFAULT_STORE, prepare: (c) => Object.assign(last(c).store, { choice: LOCAL_BEHIND }) },
  async (t, c) => {
    await c.sleep(10_000);
    t.like(c.map.store, LOCAL_BEHIND);
    t.deepEqual(
      c.seats.map((seat) => c.facts(seat).failure),
      [null, null, null],
    );
    t.regex(pendingOf(first(c)) ?? '', /^n3:7001 runs with --store-mode behind/);
  },
);

scenario(
  'S39: a joining node without store options follows the cluster',
  { stores: [LOCAL_BEHIND, LOCAL_THROUGH], nodes: 2 },
  async (t, c) => {
    const before = c.map.store?.mode;
    await c.client.put('a', 'kept');
    const seat = c.sim.addSeat('');
    await c.stop([seat]);
    await c.roll(DEFAULT_STORE, [seat]);
    await c.until(() => c.isDurable(seat));
    t.like(c.facts(seat), { mode: before, failure: null });
    t.deepEqual(c.storedKeys(seat), ['a']);
    t.deepEqual(c.logged('option differs'), []);
  },
);

scenario(
  'S39: nodes that have forgotten their named store create nothing, and the cluster retains that store',
  { stores: [LOCAL_THROUGH, SHARED_THROUGH] },
  async (t, c) => {
    const named = c.sim.settings.store ?? null;
    const { recorded } = first(c).store;
    await c.client.put('a', 'kept');
    await c.stop();
    for (const seat of c.seats) seat.store.choice = DEFAULT_STORE;
    c.boot();
    const { why } = await c.untilLogged('store is not in use');
    t.regex(`${why}`, /has no --store/);
    await c.sleep(60_000);
    t.like(c.map.store, { kind: named?.kind });
    t.is(first(c).store.recorded, recorded);
    await c.stop();
    for (const seat of c.seats) seat.store.choice = named;
    await c.start();
    t.deepEqual(await c.content(), { a: 'kept' });
  },
);
