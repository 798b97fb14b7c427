// L15: after all replicas are lost, locks wait for the longest lease that can be outstanding, and no longer.
import { grantorWaitMs } from '../../../src/base/clock-drift.ts';
import type { Client } from '../../../src/client/client.ts';
import { leaseBoundOf } from '../../../src/cluster/lease-bounds.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { LOWER_AFTER_MS } from '../../../src/node/locks/lease-bound-keeper.ts';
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
import { snapshotDirectory, snapshotVolumes, truncateLog } from '../support/volumes.ts';

const MAX_LEASE_MS = 60_000;
const STORED: Setup = { clusterMap: { ...defaultSettings, maxLeaseMs: MAX_LEASE_MS }, store: LOCAL_BEHIND };
const IN_MEMORY: Setup = {
  clusterMap: {
    ...defaultSettings,
    maxLeaseMs: MAX_LEASE_MS,
    onLoss: 'empty',
    own: { ...defaultSettings.own, onLoss: 'empty' },
  },
};
const SHAPES: Readonly<Record<string, Setup>> = {
  'one node without a store': { ...IN_MEMORY, nodes: 1 },
  'one node': { ...STORED, nodes: 1 },
  'three nodes without a store': IN_MEMORY,
  'three nodes': { ...STORED, store: SHARED_THROUGH, partitions: 4 },
};

/** Returns for how many seconds the primary says that it grants no lock; 0 if it grants one. */
async function waitSeconds({ client }: StoredCluster, key = 'free'): Promise<number> {
  try {
    const lock = await client.lock(key, { waitMs: 0 });
    await lock.release({ confirm: true });
    return 0;
  } catch (error) {
    const seconds = /^no lock is granted for another (\d+) s/.exec((error as KeyvalError).message)?.[1];
    if (seconds === undefined) throw error;
    return Number(seconds);
  }
}

/** Whether a wait of `seconds` is the one for `leaseMs`, of which a restart may have used up a little. */
function isWaitFor(seconds: number, leaseMs: number): boolean {
  return seconds <= Math.ceil(grantorWaitMs(leaseMs) / 1000) && seconds >= grantorWaitMs(leaseMs) / 1000 - 4;
}

function otherClient({ sim }: StoredCluster): Client {
  return sim.addClient({ timeoutMs: 20_000 }).client;
}

function boundMs(c: StoredCluster): number {
  return leaseBoundOf(c.map, 0).leaseMs;
}

for (const [shape, setup] of Object.entries(SHAPES)) {
  scenario(
    `L15: locks are available immediately after a clean stop without held locks, with ${shape}`,
    setup,
    async (t, c) => {
      await (await c.client.lock('free', { leaseMs: MAX_LEASE_MS })).release({ confirm: true });
      await c.stop();
      await c.start();
      t.is(await waitSeconds(c), 0);
    },
  );

  scenario(
    `L15: locks are available immediately after a crash if no lock was ever taken, with ${shape}`,
    setup,
    async (t, c) => {
      await c.client.put('a', '1');
      await c.killAndStart();
      t.is(await waitSeconds(c), 0);
    },
  );

  for (const end of ['kill', 'stop'] as const) {
    scenario(
      `L15: after a cluster ${end} and restart, new locks wait until old leases expire, with ${shape}`,
      setup,
      async (t, c) => {
        const held = await otherClient(c).lock('job', { leaseMs: 10_000, renew: false });
        await c[end]();
        await c.start();
        t.true(isWaitFor(await waitSeconds(c, 'job'), 10_000));
        await c.client.lock('job');
        t.false(held.held);
      },
    );
  }
}

scenario('L15: locks are available immediately after three nodes stop cleanly in any order', STORED, async (t, c) => {
  const orders = ['012', '021', '102', '120', '201', '210'];
  for (const gapMs of [3, 40, 250, 3000]) {
    for (const order of orders) {
      for (const index of order) {
        c.sim.stopNode(c.seats[Number(index)] as Seat);
        await c.sleep(gapMs);
      }
      await c.until(() => c.seats.every(({ node }) => node === null));
      await c.start();
      t.is(await waitSeconds(c), 0, `order ${order}, gaps of ${gapMs} ms`);
      await c.client.close();
    }
  }
});

scenario(
  'L15: locks are available immediately after a clean restart of five nodes with replication factor 1',
  { ...STORED, nodes: 5, replicas: 1, partitions: 8 },
  async (t, c) => {
    const keys = [...'abcdefghijklmnop'];
    for (const key of keys) await waitSeconds(c, key);
    await c.stop();
    await c.start();
    for (const key of keys) t.is(await waitSeconds(c, key), 0);
  },
);

scenario(
  "L15: after a restart, new locks also wait for an old lock's `delayMs`, capped at the maximum lease",
  { ...STORED, nodes: 1 },
  async (t, c) => {
    await c.client.lock('job', { leaseMs: 1000, delayMs: 20_000, renew: false });
    await c.sleep(3000); // The holder has lost the lock, and only the delay remains.
    await c.stop();
    await c.start();
    t.true(isWaitFor(await waitSeconds(c), 20_000));
    await c.client.lock('job', { delayMs: 3_600_000 });
    t.is(boundMs(c), MAX_LEASE_MS);
  },
);

scenario(
  'L15: after the lock with the longest lease is released, the cluster shortens the time for which a restart would block new locks',
  { ...STORED, nodes: 1 },
  async (t, c) => {
    await c.client.lock('short', { leaseMs: 5000 });
    const long = await c.client.lock('long', { leaseMs: 40_000 });
    await c.sleep(2.5 * LOWER_AFTER_MS);
    t.is(boundMs(c), 40_000);
    await long.release();
    await c.sleep(1.5 * LOWER_AFTER_MS);
    t.is(boundMs(c), 5000);
  },
);

scenario(
  'L15: the time that new locks must wait after a restart also covers the leases of queued requests',
  { ...STORED, nodes: 1 },
  async (t, c) => {
    await c.client.lock('job', { leaseMs: 5000 });
    void otherClient(c)
      .lock('job', { leaseMs: 40_000 })
      .catch(() => undefined);
    await c.sleep(2.5 * LOWER_AFTER_MS);
    t.is(boundMs(c), 40_000);
  },
);

scenario(
  'L15: granting 50 locks with the same lease updates the maximum lease in the cluster configuration only once per primary',
  { ...IN_MEMORY, partitions: 8 },
  async (t, c) => {
    await c.sleep(5000);
    const { version } = c.map;
    for (let index = 0; index < 50; index += 1) await waitSeconds(c, `key ${index}`);
    t.is(c.map.version - version, new Set(c.map.partitions.map(({ primary }) => primary)).size);
  },
);

scenario(
  "L15: a lock is granted only after the cluster configuration records a maximum lease that is at least as long as the lock's lease",
  IN_MEMORY,
  async (t, c) => {
    await c.client.put('a', '1');
    const ends = c.seats.map(({ disk }) => disk.slowDown(200));
    await c.client.lock('job');
    t.is(boundMs(c), 10_000);
    for (const end of ends) end();
  },
);

scenario(
  'L15: a cluster grants its first lock without delay even during a store outage',
  { ...STORED, store: LOCAL_THROUGH },
  async (t, c) => {
    c.suffer('down');
    t.is(await waitSeconds(c), 0);
  },
);

scenario(
  'L15: new locks still wait for old leases to expire if the cluster restarts a second time',
  { ...STORED, nodes: 1 },
  async (t, c) => {
    await otherClient(c).lock('job', { leaseMs: 30_000 });
    await c.killAndStart();
    await c.stop();
    await c.start();
    t.true(isWaitFor(await waitSeconds(c), 30_000));
  },
);

scenario(
  'L15: after the first restart following an upgrade, new locks wait for the longest possible lease',
  { ...storedAt(1), ...IN_MEMORY, nodes: 1 },
  async (t, c) => {
    t.true(isWaitFor(await waitSeconds(c), MAX_LEASE_MS));
    await c.sleep(90_000);
    await c.stop();
    await c.start();
    t.is(await waitSeconds(c), 0);
  },
);

// ---- a bound that is out of date

const RESTORED: Setup = { ...STORED, nodes: 1, isObserved: false };

scenario(
  'L15: when a node starts from a copy of its state directory, it grants no lock for the duration of the longest allowed lease',
  RESTORED,
  async (t, c) => {
    await c.stop();
    const restore = snapshotVolumes(c.seats);
    await c.start();
    await otherClient(c).lock('job', { leaseMs: MAX_LEASE_MS });
    c.kill();
    restore();
    for (const { disk } of c.seats) disk.wasCopied = true;
    await c.start();
    t.true(isWaitFor(await waitSeconds(c), MAX_LEASE_MS));
  },
);

scenario(
  "L15: when a node's state directory is older than its durable store, it grants no lock for the duration of the longest allowed lease",
  RESTORED,
  async (t, c) => {
    await c.stop();
    const restore = snapshotDirectory(c.seats[0] as Seat);
    await c.start();
    await otherClient(c).lock('job', { leaseMs: MAX_LEASE_MS });
    c.kill();
    restore();
    await c.start();
    t.true(isWaitFor(await waitSeconds(c), MAX_LEASE_MS));
  },
);

scenario(
  'L15: after the Raft log is truncated, new locks wait for the longest possible lease',
  { ...IN_MEMORY, nodes: 1, isObserved: false },
  async (t, c) => {
    await otherClient(c).lock('job', { leaseMs: MAX_LEASE_MS });
    c.kill();
    truncateLog(c.seats[0] as Seat, 0.9);
    await c.start();
    t.true(isWaitFor(await waitSeconds(c), MAX_LEASE_MS));
  },
);

// ---- rolling restarts

for (const [shape, setup] of [
  ['a start from the store', STORED],
  ['an empty start', IN_MEMORY],
] as const) {
  scenario(
    `R9: after ${shape}, a rolling restart does not make new locks wait for old leases again`,
    setup,
    async (t, c) => {
      await c.client.lock('job', { renew: false });
      await c.killAndStart();
      await c.sleep(15_000);
      for (const seat of c.seats) {
        await c.stop([seat]);
        t.is(await waitSeconds(c), 0);
        await c.start();
        await c.sleep(5000);
        t.is(await waitSeconds(c), 0);
      }
    },
  );
}
