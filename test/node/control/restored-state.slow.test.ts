// L2: tokens and revisions grow even when the durable state of the cluster goes back in time.

import { defaultSettings } from '../../../src/node/settings.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { storedAt } from '../support/old-directories.ts';
import {
  LOCAL_BEHIND,
  LOCAL_THROUGH,
  type Setup,
  SHARED_THROUGH,
  type StoredCluster,
  scenario,
} from '../support/stored-cluster.ts';
import { snapshotVolumes, truncateLog } from '../support/volumes.ts';

const YEAR_MS = 365 * 86_400_000;
const IN_MEMORY: Setup = {
  clusterMap: {
    ...defaultSettings,
    maxLeaseMs: 10_000,
    onLoss: 'empty',
    own: { ...defaultSettings.own, onLoss: 'empty' },
  },
};
const SHAPES: Readonly<Record<string, Setup>> = {
  'one node without a store': { ...IN_MEMORY, nodes: 1 },
  'three nodes without a store': IN_MEMORY,
  'one node': { nodes: 1, stores: [LOCAL_THROUGH] },
  'three nodes': { stores: [LOCAL_BEHIND, SHARED_THROUGH] },
};

async function nextToken(c: StoredCluster): Promise<bigint> {
  const lock = await c.client.lock('job');
  await lock.release({ confirm: true });
  return lock.token;
}

function epochOf(c: StoredCluster): number {
  return c.map.partitions[0]?.epoch ?? 0;
}

/** The simulated machines start with clocks that differ by up to 800 ms. */
function synchronizeClocks({ seats }: StoredCluster): void {
  const { unixMs } = (seats[0] as Seat).machine;
  for (const { machine } of seats) machine.jump(unixMs - machine.unixMs);
}

for (const [shape, setup] of Object.entries(SHAPES)) {
  scenario(
    `L2: fencing tokens still increase after all disks of ${shape} are restored from a backup`,
    { ...setup, isObserved: false },
    async (t, c) => {
      await c.stop();
      const restore = snapshotVolumes(c.seats);
      await c.start();
      await c.killAndStart();
      const last = await nextToken(c);
      await c.stop();
      restore();
      await c.start();
      t.true((await c.client.put('a', '1')) > last);
      t.true((await nextToken(c)) > last);
    },
  );

  scenario(
    `L2: after several quick restarts of ${shape}, restoring an earlier disk backup does not make revisions go backwards`,
    { ...setup, isObserved: false },
    async (t, c) => {
      synchronizeClocks(c);
      c.kill();
      const restore = snapshotVolumes(c.seats);
      let last = 0n;
      for (let restart = 0; restart < 8; restart += 1) {
        await c.killAndStart();
        last = await c.client.put('a', '1');
      }
      c.kill();
      restore();
      await c.start();
      t.true((await c.client.put('a', '2')) > last);
    },
  );

  scenario(
    `L2: a partition's epoch (term number) does not follow a wall clock that jumps 70 years ahead (${shape})`,
    setup,
    async (t, c) => {
      const before = epochOf(c);
      c.kill();
      for (const { machine } of c.seats) machine.jump(70 * YEAR_MS);
      await c.start();
      t.true(epochOf(c) > before && epochOf(c) < before + 10);
      t.regex(String((await c.untilLogged('wall clock does not match the epochs')).why), /implausibly far ahead/);
    },
  );
}

scenario(
  'L2: revisions still increase when a disk backup is restored after many quick primary changes',
  { ...IN_MEMORY, isObserved: false },
  async (t, c) => {
    synchronizeClocks(c);
    const restore = snapshotVolumes(c.seats);
    let last = 0n;
    for (let handOver = 0; handOver < 20; handOver += 1) {
      const before = epochOf(c);
      const { node } = c.primary;
      node?.dataPlane.handOvers.begin(0, node.context.members.self);
      await c.until(() => epochOf(c) > before);
      last = await c.client.put('a', '1');
    }
    c.kill();
    restore();
    await c.start();
    t.true((await c.client.put('a', '2')) > last);
  },
);

scenario(
  'L2: fencing tokens still increase after a node restarts with the second half of its Raft log missing',
  { ...IN_MEMORY, nodes: 1, isObserved: false },
  async (t, c) => {
    for (let restart = 0; restart < 3; restart += 1) await c.killAndStart();
    const last = await nextToken(c);
    await c.stop();
    truncateLog(c.seats[0] as Seat, 0.5);
    await c.start();
    t.true((await nextToken(c)) > last);
  },
);

scenario("L2: restoring one follower's disk from a backup does not change the Raft leader", IN_MEMORY, async (t, c) => {
  const commander = (): Seat | undefined => c.seats.find(({ node }) => node?.context.control.isCommander);
  const first = commander();
  const restored = c.seats.find((seat) => seat !== first) as Seat;
  await c.stop([restored]);
  const restore = snapshotVolumes([restored]);
  await c.start();
  const last = await nextToken(c);
  await c.stop([restored]);
  restore();
  await c.start();
  t.is(commander(), first);
  t.is(c.map.partitions[0]?.isr.length, 3);
  t.true((await nextToken(c)) > last);
});

scenario(
  'L2: fencing tokens still increase after a state directory from before an upgrade is restored',
  { ...IN_MEMORY, nodes: 1, isObserved: false },
  async (t, c) => {
    await c.stop();
    for (const { disk } of c.seats) disk.wipe();
    storedAt(1).prepare?.(c);
    const restore = snapshotVolumes(c.seats);
    await c.start();
    t.like(c.logged('cluster version raised')[0], { from: 1 });
    const last = await nextToken(c);
    await c.stop();
    restore();
    await c.start();
    t.true((await nextToken(c)) > last);
  },
);
