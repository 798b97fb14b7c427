// Adopting the stores of a cluster whose state directories are lost.
import { askLoadCommand } from '../../../src/cluster/store-changes.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { SimDatabase } from '../../../src/testing/store/sim-database.ts';
import { FLOOR_MS, LOCAL_THROUGH, type StoredCluster, scenario, THROUGH } from '../support/stored-cluster.ts';

const KEYS = Array.from({ length: 24 }, (_, index) => `k${index}`);
const SETUP = { store: LOCAL_THROUGH, partitions: 4 };

function contentOf(value: string): Record<string, string> {
  return Object.fromEntries(KEYS.map((key) => [key, value]));
}

async function putAll(c: StoredCluster, value: string): Promise<void> {
  await Promise.all(KEYS.map((key) => c.client.put(key, value)));
}

/** Returns the distinct results of reading every key: a value, null, or an error code. */
async function readResults(c: StoredCluster): Promise<unknown[]> {
  const reads = KEYS.map((key) => c.client.get(key, { timeoutMs: 2000 }).catch(({ code }) => code));
  return [...new Set(await Promise.all(reads))].sort();
}

/** Doubles the cluster, moves half of the partitions to the added members, and overwrites every key. */
async function grow(c: StoredCluster): Promise<Seat[]> {
  const initial = c.seats;
  await putAll(c, 'old');
  const added = initial.map(() => c.sim.addSeat(''));
  const isMoved = (isr: readonly number[]): boolean => isr.every((slot) => slot >= initial.length);
  await c.until(() => c.map.members.filter((member) => member?.role === 'data').length === c.seats.length);
  await c.sleep(5000);
  // The commander's own placement depends on the order in which it admits the members.
  for (const [partition, { version }] of c.map.partitions.entries()) {
    const target = initial.map((_, index) => index + (partition % 2) * initial.length);
    initial[0]?.node?.propose({ kind: 'retarget', partition, version, target });
  }
  await c.until(() => c.map.partitions.filter(({ isr }) => isMoved(isr)).length === 2);
  await c.sleep(3000);
  await putAll(c, 'new');
  return added;
}

/** Ends the cluster, and returns a new one on the files of its initial members. Its nodes have not been started. */
function successorOf(c: StoredCluster, hasRosters = true): StoredCluster {
  const heir = c.another();
  for (const { store } of heir.seats) store.adopts = c.map.settings.clusterId;
  c.kill();
  if (!hasRosters) for (const { store } of c.seats) store.local.rosters = [];
  return heir;
}

function joinWithFileOf(heir: StoredCluster, previous: Seat): void {
  const seat = heir.sim.addSeat('');
  heir.kill([seat]);
  seat.incarnations = 100;
  Object.assign(seat.store, { local: previous.store.local, adopts: heir.seats[0]?.store.adopts });
  heir.boot([seat]);
}

function load(c: StoredCluster, acceptsLoss: boolean): void {
  c.seats[0]?.node?.propose(askLoadCommand(c.map, acceptsLoss));
}

async function whyClosed(c: StoredCluster): Promise<string> {
  return String((await c.untilLogged('partitions are not loaded')).why);
}

for (const nodes of [1, 3]) {
  for (const [copies, waitMs] of [
    ['stale', 0],
    ['no', FLOOR_MS],
  ] as const) {
    for (const hasRosters of [true, false]) {
      const title = `taking over an old cluster's store waits for the files of nodes that joined that cluster later (${nodes} initial nodes with ${copies} copies)`;
      scenario(
        `S29: ${title}${hasRosters ? '' : ' (no member lists stored)'}`,
        { ...SETUP, nodes, replicas: nodes },
        async (t, c) => {
          const added = await grow(c);
          await c.sleep(waitMs);
          await putAll(c, 'new');
          const heir = successorOf(c, hasRosters);
          heir.boot();
          t.regex(await whyClosed(heir), /start a node with --store-adopt on every SQLite file/);
          // Without rosters, the partitions that were written until the end open if no partition lacks a copy.
          const opened = !hasRosters && copies === 'stale' ? ['new'] : [];
          t.deepEqual(await readResults(heir), ['KV_NO_QUORUM', ...opened]);
          if (hasRosters) t.true(added.every(({ address }) => heir.obstacle.includes(address)));
          for (const seat of added) joinWithFileOf(heir, seat);
          await heir.served();
          t.deepEqual(await heir.content(), contentOf('new'));
          t.deepEqual(
            heir.seats.flatMap(({ store }) => store.local.rescued),
            [],
          );
        },
      );
    }
  }
}

scenario(
  "S29: when a new cluster takes over an old cluster's store files and one node's file is missing, loading the data requires --accept-loss",
  { ...SETUP, nodes: 1, replicas: 1 },
  async (t, c) => {
    await grow(c);
    const heir = successorOf(c);
    heir.boot();
    await whyClosed(heir);
    await heir.stop();
    for (const { store } of heir.seats) store.adopts = null;
    heir.boot();
    await heir.sleep(5000);
    load(heir, false);
    t.deepEqual(await readResults(heir), ['KV_NO_QUORUM']);
    load(heir, true);
    t.deepEqual(await readResults(heir), ['new', 'old']);
  },
);

scenario(
  "S29: a new cluster waits for an operator before it loads an old cluster's store if a partition looks outdated and the store lists no members",
  { ...SETUP, nodes: 1 },
  async (t, c) => {
    await putAll(c, 'old');
    await c.sleep(10_000);
    await c.client.put('k0', 'new');
    const heir = successorOf(c, false);
    const { copies } = (heir.seats[0] as Seat).store.local;
    const written = [...copies.values()].find(({ rows }) => rows.has('k0'));
    for (const copy of copies.values()) {
      if (copy.mark === null || copy === written) continue;
      copies.set(copy.partition, { ...copy, mark: { ...copy.mark, unixMs: (written?.mark?.unixMs ?? 0) - 10_000 } });
    }
    heir.boot();
    t.regex(await whyClosed(heir), /last written 10 s before the newest copy.*then run keyval cluster load$/);
    load(heir, false);
    t.deepEqual(await heir.content(), { ...contentOf('old'), k0: 'new' });
  },
);

scenario(
  "S29: when a new cluster takes over an old cluster's store, the old member list in the store is replaced by that of the new cluster",
  SETUP,
  async (t, c) => {
    await putAll(c, 'old');
    const heir = successorOf(c);
    await heir.start();
    await heir.sleep(FLOOR_MS);
    t.deepEqual(
      heir.primary.store.local.rosters.map(({ cluster }) => cluster),
      [heir.map.settings.clusterId],
    );
  },
);

const ON_LOSS_EMPTY = { ...defaultSettings, own: { ...defaultSettings.own, onLoss: 'empty' } } as const;

scenario(
  "S29: when a new cluster is told to take over an old cluster's store but finds it empty, it rejects reads instead of starting without data",
  { stores: THROUGH, nodes: 1 },
  async (t, c) => {
    const heir = c.another({ clusterMap: ON_LOSS_EMPTY });
    const adopts = c.map.settings.clusterId;
    c.kill();
    for (const { store } of heir.seats)
      Object.assign(store, { adopts, local: new SimDatabase(), shared: new SimDatabase() });
    heir.boot();
    t.regex(
      await whyClosed(heir),
      /the adopted store has no copy of it; if keyval restore --store was interrupted, repeat it.*start it empty/,
    );
    t.deepEqual(await readResults(heir), ['KV_NO_QUORUM']);
    load(heir, true);
    t.deepEqual(await readResults(heir), [null]);
  },
);
