// Each stored copy has one writer, across primaries, failures and clusters.
import { SHARED_BEHIND, SHARED_THROUGH, scenario, THROUGH } from '../support/stored-cluster.ts';

scenario(
  "S6: when a replaced primary's write to the shared database arrives late, it does not overwrite what the new primary has stored",
  { store: SHARED_BEHIND },
  async (t, c) => {
    const former = c.primary;
    const mend = c.suffer('stalled', [former]);
    await c.client.put('deleted', '1');
    await c.sleep(600);
    c.cutOff(former);
    await c.until(() => c.primary !== former);
    await c.client.delete('deleted');
    await c.client.put('new', '1');
    await c.sleep(1000);
    mend();
    await c.sleep(3000);
    t.deepEqual(c.storedKeys(), ['new']);
    t.is(c.sim.database.copyOf(0).writerEpoch, c.map.partitions[0]?.epoch as number);
  },
);

for (const trouble of ['unanswered', 'cut'] as const) {
  scenario(
    `S7: a write is applied once if the node cannot tell whether its store commit succeeded (${trouble})`,
    { stores: THROUGH, nodes: 1 },
    async (t, c) => {
      const { copiesCompared } = c.counters.happened;
      const mend = c.suffer(trouble);
      const counted = c.client.incr('n');
      await c.untilLogged('store fails');
      mend();
      await counted;
      t.deepEqual(c.storedKeys(), ['n']);
      await c.stored();
      t.is(c.counters.happened.copiesCompared, copiesCompared);
      await c.killAndStart();
      t.is(await c.client.get('n'), '1');
    },
  );
}

scenario(
  'S8: an idle cluster notices that its database was restored from a backup and rewrites it from memory',
  { store: SHARED_THROUGH },
  async (t, c) => {
    await c.client.put('old', '1');
    const restore = c.sim.database.backUp();
    await c.client.delete('old');
    await c.client.put('new', '1');
    restore();
    const { expected, found } = await c.untilLogged('store was restored');
    t.not(expected, found);
    await c.stored();
    t.deepEqual(c.storedKeys(), ['new']);
  },
);

scenario(
  'S9: a node exits if its store belongs to another cluster',
  { store: SHARED_THROUGH, nodes: 1 },
  async (t, c) => {
    await c.client.put('a', '1');
    const second = c.another();
    second.boot();
    await c.until(() => second.seats[0]?.node === null);
    t.true(c.sim.world.trace.lines.some((line) => line.includes(`belongs to cluster ${c.map.settings.clusterId}`)));
    await c.client.put('b', '1');
    t.deepEqual(c.storedKeys(), ['a', 'b']);
  },
);

scenario(
  'S9, S17: revisions increase after a new cluster takes over an existing store, even if its clocks are behind',
  { stores: THROUGH, partitions: 2 },
  async (t, c) => {
    const revision = await c.client.put('a', '1');
    const heir = c.another();
    for (const { store, machine } of heir.seats) {
      store.adopts = c.map.settings.clusterId;
      machine.jump(-3_600_000);
    }
    c.kill();
    await heir.start();
    t.deepEqual(await heir.content(), { a: '1' });
    t.true((await heir.client.put('a', '2')) > revision);
    await heir.killAndStart();
    t.deepEqual(await heir.content(), { a: '2' });
  },
);

scenario(
  'S9: a cloned cluster loads nothing from the store while the original cluster is running',
  { store: SHARED_THROUGH, nodes: 1 },
  async (t, c) => {
    const twin = c.another();
    for (const [name, bytes] of c.primary.disk.files) twin.seats[0]?.disk.files.set(name, bytes.slice());
    twin.boot();
    await c.sleep(5000);
    t.regex(`${twin.facts(twin.seats[0]).failure}`, /a copy of this cluster is running elsewhere/);
    t.regex(String((await c.untilLogged('this node cannot go on')).message), /is a clone/);
    await c.client.put('a', '1');
    c.kill();
    twin.seats[0]?.disk.files.delete('clone');
    await c.until(() => twin.seats[0]?.node?.isServing === true);
    t.is(await twin.client.get('a'), '1');
  },
);

scenario(
  'S13: a row that the store rejects does not keep other rows from being stored',
  { store: SHARED_THROUGH },
  async (t, c) => {
    await c.client.put('bad', 'former');
    c.sim.database.refuses = (key) => key === 'bad';
    await t.throwsAsync(c.client.put('bad', '1'), { code: 'KV_AMBIGUOUS', message: /in memory only/ });
    await c.client.put('good', '1');
    t.deepEqual(c.storedKeys(), ['good']);
    t.like(c.facts(), { refusedRows: 1, refusedKeys: ['bad'] });
    c.kill([c.primary]);
    await c.served();
    await c.stored();
    t.like(c.facts(), { refusedRows: 1, refusedKeys: ['bad'] });
    c.sim.database.refuses = () => false;
    await c.client.put('bad', '2');
    t.deepEqual(c.storedKeys(), ['bad', 'good']);
    t.is(c.facts().refusedRows, 0);
  },
);

scenario(
  'S13: a row that the store rejects is retried after an hour',
  { store: SHARED_BEHIND, nodes: 1 },
  async (t, c) => {
    c.sim.database.refuses = () => true;
    await c.client.put('bad', '1');
    await c.untilLogged('store refuses a row');
    c.sim.database.refuses = () => false;
    c.primary.process?.pause();
    await c.sleep(4_000_000);
    c.primary.process?.resume();
    await c.sleep(5000);
    t.deepEqual(c.storedKeys(), ['bad']);
  },
);
