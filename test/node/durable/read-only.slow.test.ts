// A shared store that can be read and not written, such as a PostgreSQL standby.
import { SHARED_BEHIND, SHARED_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const KEYS = Object.fromEntries(Array.from({ length: 12 }, (_, index) => [`k${index}`, `${index}`]));

async function fill(c: StoredCluster): Promise<void> {
  for (const [key, value] of Object.entries(KEYS)) await c.client.put(key, value);
  await c.stored();
}

scenario(
  'S6: a write-behind cluster starts from a read-only store, and persists its changes once that is writable',
  { store: SHARED_BEHIND, partitions: 4 },
  async (t, c) => {
    await fill(c);
    c.kill();
    const mend = c.suffer('read-only');
    await c.start();
    t.deepEqual(await c.content(), KEYS);
    await c.client.put('new', '1');
    await c.client.delete('k0');
    c.kill([c.primary]);
    await c.sleep(30_000);
    await c.start();
    await c.sleep(2000);
    for (const seat of c.seats) t.regex(`${c.facts(seat).failure}`, /read-only/);
    t.deepEqual(c.logged('store works again'), []);
    mend();
    await c.stored();
    t.is(c.logged('store works again').length, 3);
    for (const seat of c.seats) t.like(c.facts(seat), { failure: null, lagMs: 0 });
    await c.killAndStart();
    const { k0: _, ...rest } = KEYS;
    t.deepEqual(await c.content(), { ...rest, new: '1' });
  },
);

scenario(
  'S6: in write-through mode, a read-only store is not loaded until it is writable again',
  { store: SHARED_THROUGH, nodes: 1 },
  async (t, c) => {
    await fill(c);
    c.kill();
    const mend = c.suffer('read-only');
    c.boot();
    await c.sleep(40_000);
    t.deepEqual(c.logged('partitions loaded from the store'), []);
    t.deepEqual(c.logged('store works again'), []);
    mend();
    await c.served();
    t.deepEqual(await c.content(), KEYS);
  },
);

scenario(
  'S20: no node logs that the store works again while the store is still read-only',
  { store: SHARED_BEHIND },
  async (t, c) => {
    const mend = c.suffer('read-only');
    const reconnect = c.suffer('down');
    await c.sleep(15_000);
    reconnect();
    await c.sleep(30_000);
    t.deepEqual(c.logged('store works again'), []);
    mend();
    await c.sleep(10_000);
    t.is(c.logged('store works again').length, 3);
  },
);

/** Returns a cluster that was started from a copy of the state directory of `c` and sees the store read-only. */
function twinOf(c: StoredCluster): [twin: StoredCluster, mend: () => void] {
  const twin = c.another();
  for (const [name, bytes] of c.primary.disk.files) twin.seats[0]?.disk.files.set(name, bytes.slice());
  const mend = twin.suffer('read-only');
  twin.boot();
  return [twin, mend];
}

scenario(
  'S9: when a copy of a running cluster is started on the same read-only database, the copy detects the original and loads no data',
  { store: SHARED_BEHIND, nodes: 1 },
  async (t, c) => {
    await fill(c);
    twinOf(c);
    await c.sleep(30_000);
    t.regex(String(c.logged('this node cannot go on')[0]?.message), /is a clone: its identity was serving at n1:7001/);
    t.deepEqual(c.logged('partitions loaded from the store'), []);
  },
);

scenario(
  'S9: when a cluster and a copy of it run on the same read-only database and it becomes writable, only the original cluster writes to it',
  { store: SHARED_BEHIND, nodes: 1 },
  async (t, c) => {
    await c.client.put('a', '1');
    await c.stored();
    const mend = c.suffer('read-only');
    const [twin, mendTwin] = twinOf(c);
    await twin.served();
    await twin.client.put('of the twin', '1');
    await c.client.put('of the original', '1');
    mendTwin();
    await c.sleep(1000);
    mend();
    await c.sleep(30_000);
    t.deepEqual(c.storedKeys(), ['a', 'of the original']);
    t.regex(`${twin.facts().failure}`, /a copy of this cluster is running elsewhere/);
  },
);
