// L2: a wall clock that was once far ahead is logged, and does not make fencing tokens repeat after a restore.
import { defaultSettings } from '../../../src/node/settings.ts';
import { LOCAL_THROUGH, type Setup, SHARED_BEHIND, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const MONTH_MS = 30 * 86_400_000;
const own = { ...defaultSettings.own, onLoss: 'empty' } as const;
const SETUPS: Readonly<Record<string, Setup>> = {
  'a cluster without a store': { clusterMap: { ...defaultSettings, maxLeaseMs: 10_000, onLoss: 'empty', own } },
  'one node': { nodes: 1, stores: [LOCAL_THROUGH] },
  'three nodes': { stores: [SHARED_BEHIND] },
};

/** Runs the cluster once with all clocks a month ahead, then stops it and corrects the clocks. */
async function runWithClocksAhead(c: StoredCluster): Promise<void> {
  await c.stop();
  for (const { machine } of c.seats) machine.jump(MONTH_MS);
  await c.start();
  await c.sleep(1000);
  await c.stop();
  for (const { machine } of c.seats) machine.jump(-MONTH_MS);
}

function nextToken(c: StoredCluster): Promise<bigint> {
  return c.client.lock('job', ({ token }) => token);
}

for (const [name, setup] of Object.entries(SETUPS))
  scenario(
    `L2: fencing tokens keep increasing when a backup that was taken while the clocks were ahead is restored twice (${name})`,
    { ...setup, isObserved: false },
    async (t, c) => {
      await runWithClocksAhead(c);
      const restores = c.seats.flatMap(({ disk, store }) => [disk.backUp(), store.database.backUp()]);
      await c.start();
      await c.killAndStart();
      for (let round = 0; round < 2; round += 1) {
        const last = await nextToken(c);
        await c.stop();
        await c.sleep(60_000);
        for (const restore of restores) restore();
        await c.start();
        t.true((await nextToken(c)) > last);
      }
    },
  );

scenario(
  "L2: restoring a disk backup does not push a partition's epoch (a term in Unix seconds) into the future",
  { store: LOCAL_THROUGH, nodes: 1 },
  async (t, c) => {
    await c.stop();
    for (const { disk } of c.seats) disk.backUp()();
    await c.start();
    t.true((c.map.partitions[0]?.epoch ?? 0) < c.primary.machine.unixMs / 1000 + 5);
    t.deepEqual(c.logged('wall clock'), []);
  },
);

scenario(
  'L2: a node warns at startup if its clock is a month ahead of the last write to its store',
  { store: LOCAL_THROUGH, nodes: 1 },
  async (t, c) => {
    await runWithClocksAhead(c);
    const [warning] = c.logged('wall clock is far ahead of the store');
    t.true(Math.abs(Number(warning?.downtimeMs) - MONTH_MS) < 60_000);
  },
);

scenario(
  'L2: each node logs one warning when its clock is corrected backwards across a restart',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    await runWithClocksAhead(c);
    await c.start();
    await c.sleep(30_000);
    t.is(c.logged('wall clock does not match the epochs').length, 3);
  },
);
