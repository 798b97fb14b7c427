// R9, L15: the wait after a load or an empty start, on a node that sees the change late or replays it.
import test from 'ava';
import { grantorWaitMs } from '../../../src/base/clock-drift.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import type { MapStore } from '../../../src/cluster/map-store.ts';
import { LOSSES_MAX, type Loss } from '../../../src/lock/losses.ts';
import { RestartWaits } from '../../../src/node/locks/restart-waits.ts';
import { mapOf } from '../../helpers/cluster-maps.ts';
import { contextOf } from '../support/context.ts';
import { PARTITION, PartitionWorld, UNIX_MS } from '../support/partition.ts';
import { TestSession } from '../support/session.ts';

const MAX_LEASE_MS = 60_000;

interface Restart {
  /** How long ago the partition restarted, by the wall clock. */
  readonly agoMs: number;
  readonly isLoaded?: boolean;
  readonly isReplayed?: boolean;
}

/** The cluster map has no bounds, as in a cluster of version 4. Returns the remaining wait of `world.primary`. */
function waitMs(world: PartitionWorld, { agoMs, isLoaded = false, isReplayed = true }: Restart): number {
  const { leases: _, ...first } = mapOf({ addresses: ['a:1'], partitions: PARTITION + 1, replicas: 1, min: 1 });
  const store = { partitions: first.partitions.map(() => ({ source: {} })) } as unknown as MapStore;
  const settings = { ...first.settings, maxLeaseMs: MAX_LEASE_MS };
  const clusterMap: ClusterMap = { ...first, settings, ...(isLoaded && { store }) };
  const old = clusterMap.partitions[PARTITION] as MapPartition;
  const entry = { ...old, firstEpoch: old.firstEpoch + 1, locksFromMs: UNIX_MS - agoMs + MAX_LEASE_MS };
  const clock = { monotonicMs: () => world.nowMs, unixMs: () => UNIX_MS };
  const members = { self: isReplayed ? NO_MEMBER : 0 };
  const waits = new RestartWaits(contextOf({ clusterMap, members, ports: { clock } }));
  waits.changed(PARTITION, entry, old);
  return Math.max(0, waits.locksFromMs(world.primary, entry) - world.nowMs);
}

test('when a node replays a Raft entry that reset a partition an hour ago, it does not block new locks, because the old leases have long expired', (t) => {
  t.is(waitMs(new PartitionWorld(), { agoMs: 3_600_000 }), 0);
});

test('after a restart, new locks wait the full time for old leases to expire even if the wall clock is ahead', (t) => {
  t.is(waitMs(new PartitionWorld(), { agoMs: 200_000 }), grantorWaitMs(MAX_LEASE_MS));
  t.is(waitMs(new PartitionWorld(), { agoMs: 3_600_000, isReplayed: false }), grantorWaitMs(MAX_LEASE_MS));
});

test('after a restart, the wait for old lock leases to expire counts from when the persisted data was loaded', (t) => {
  const world = new PartitionWorld();
  world.pass(30_000);
  t.is(waitMs(world, { agoMs: 30_000, isLoaded: true }), grantorWaitMs(MAX_LEASE_MS) - 30_000);
});

test('once a lock has been granted after a cluster restart, a new primary does not wait again for pre-restart leases to expire', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  session.attach();
  session.lock('job', 0);
  t.is(waitMs(world, { agoMs: 80_000 }), 0);
});

test('when a partition discards its oldest records of lost locks, it does not start to wait again for pre-restart leases to expire', (t) => {
  const world = new PartitionWorld();
  world.pass(80_000);
  const loss = { atMs: world.primary.logTimeMs(), key: new Uint8Array(1), name: '', label: '', by: '' } as Loss;
  for (let count = 0; count <= LOSSES_MAX; count += 1) world.primary.state.losses.add(loss);
  t.is(waitMs(world, { agoMs: 80_000, isLoaded: true }), 0);
});
