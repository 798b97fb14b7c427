// Enabling, changing and disabling the store of a cluster.
import { HELD_BUILD } from '../../../src/testing/cluster/builds.ts';
import { DEFAULT_STORE } from '../../../src/testing/store/machine-store.ts';
import { LOCAL_BEHIND, LOCAL_THROUGH, SHARED_THROUGH, scenario, THROUGH } from '../support/stored-cluster.ts';

for (const store of [LOCAL_BEHIND, SHARED_THROUGH]) {
  scenario(
    `S25: when a rolling restart adds --store to each node, persistence to the ${store.kind} store starts only after the last node has restarted`,
    { partitions: 2 },
    async (t, c) => {
      await c.client.put('a', '1');
      await c.roll(store, c.seats.slice(1));
      t.is(c.map.store, undefined);
      t.like(c.facts(c.seats[1]), { mode: 'off' });
      await c.client.put('b', '1');
      await c.roll(store, c.seats.slice(0, 1));
      t.like(c.map.store, store);
      await c.killAndStart();
      t.deepEqual(await c.content(), { a: '1', b: '1' });
    },
  );
}

scenario(
  'S25: one rolling restart can both upgrade to the next release and enable a store',
  { isUpgraded: true },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.roll(LOCAL_THROUGH);
    await c.stored();
    await c.killAndStart();
    t.deepEqual(await c.content(), { a: '1' });
  },
);

scenario(
  'S25: a single in-memory node starts to persist its keys when it is restarted with --store',
  { nodes: 1 },
  async (t, c) => {
    await c.roll(LOCAL_THROUGH);
    await c.client.put('a', '1');
    await c.killAndStart();
    t.deepEqual(await c.content(), { a: '1' });
  },
);

scenario(
  'S25: when a cluster switches to another durable store, deletes a key and later returns to the first store, the key does not reappear',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.roll(LOCAL_THROUGH);
    await c.client.put('b', '1');
    t.deepEqual(c.storedKeys(), ['a', 'b']);
    await c.roll(SHARED_THROUGH);
    await c.client.delete('a');
    t.deepEqual(c.storedKeys(), ['b']);
    await c.roll(null);
    t.is(c.map.store, undefined);
    await c.roll(LOCAL_BEHIND);
    await c.killAndStart();
    t.deepEqual(await c.content(), { b: '1' });
  },
);

scenario(
  'S25: a cluster switches from write-behind to write-through if all nodes stop and restart in that mode',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stop();
    for (const { store } of c.seats) store.choice = LOCAL_THROUGH;
    await c.start();
    t.is(await c.client.get('a'), '1');
    t.is(c.facts().mode, 'through');
  },
);

scenario(
  'S25: the other nodes continue to write to their stores when one node restarts with --store none',
  { stores: THROUGH },
  async (t, c) => {
    const [other] = c.backups;
    // A node that knows its previous file would continue to write to it.
    c.primary.store.recorded = null;
    await c.roll(null, [c.primary]);
    t.regex(String((await c.untilLogged('store is not in use')).why), /this node has --store none/);
    await c.sleep(40_000);
    await c.client.put('a', '1');
    t.deepEqual(c.storedKeys(other), ['a']);
  },
);

for (const nodes of [1, 3]) {
  scenario(
    `S25: a ${nodes}-node cluster that restarts without its --store rejects reads instead of starting empty`,
    { store: LOCAL_THROUGH, nodes },
    async (t, c) => {
      await c.client.put('a', '1');
      c.kill();
      for (const { store } of c.seats) store.choice = DEFAULT_STORE;
      c.boot();
      await t.throwsAsync(c.client.get('a'), { code: 'KV_NO_QUORUM' });
      t.regex(c.obstacle, /--store sqlite/);
      for (const { store } of c.seats) store.choice = LOCAL_THROUGH;
      await c.killAndStart();
      t.is(await c.client.get('a'), '1');
    },
  );
}

scenario(
  'S25: a node exits if its store was written by a cluster with a different partition count',
  { store: SHARED_THROUGH, nodes: 1 },
  async (t, c) => {
    const other = c.another({ partitions: 2 });
    for (const { store } of other.seats) store.adopts = c.map.settings.clusterId;
    other.boot();
    await c.until(() => other.seats[0]?.node === null);
    t.true(
      c.sim.world.trace.lines.some((line) =>
        line.includes('exits: --store simulated:shared: the store has 1 partition'),
      ),
    );
  },
);

scenario(
  'S14, S25: a partition does not start empty if its data is only in a store that is no longer configured',
  // Only a cluster of version 9 switches to write-through before its new store has caught up.
  { store: LOCAL_THROUGH, prepare: (c) => Object.assign(c.seats[0] ?? {}, { build: HELD_BUILD }) },
  async (t, c) => {
    await c.client.put('a', '1');
    c.suffer('full');
    await c.roll(SHARED_THROUGH);
    t.like(c.map.store, SHARED_THROUGH);
    c.kill();
    c.boot();
    t.regex(
      String((await c.untilLogged('partitions are not loaded')).why),
      /the partition was stored, but no member has a copy/,
    );
  },
);

scenario(
  'S16: a store that is enabled after a partition was lost does not load its copy from an earlier epoch without an operator',
  { store: SHARED_THROUGH },
  async (t, c) => {
    await c.client.put('key', 'outdated');
    await c.stored();
    await c.roll(null);
    await c.client.put('key', 'current');
    c.kill();
    for (const { store } of c.seats) store.choice = SHARED_THROUGH;
    c.boot();
    const { why } = await c.untilLogged('partitions are not loaded');
    t.regex(String(why), /before the cluster last ran without this store.*--accept-loss/);
  },
);
