/** The speed of snapshot transfers on long and on thin links (H8). All times are simulated. */

import zlib from 'node:zlib';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { type Follower, FollowerState } from '../../../src/replication/follower.ts';
import { hostPairsOf, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { nodeOf } from '../support/coordination.ts';
import { recordSliceTimes } from '../support/slices.ts';
import { type Setup, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const PARTITIONS = 32;
const VALUE = 'x'.repeat(32_000);
const KEYS = 500;

function setupWith(bytesPerMs: number): Setup {
  const quality = { delayMs: 0.2, jitterMs: 0.05, bytesPerMs, tears: 0 };
  return { partitions: PARTITIONS, isObserved: false, network: { quality, roomBytes: 2 ** 22, giveUpMs: 900_000 } };
}

const keysOf = (seat: Seat): number =>
  nodeOf(seat).context.replicas.reduce((keys, replica) => keys + (replica?.state.keys.size ?? 0), 0);

/** Restarts a node 80 ms away. Returns the rate of its catch-up, and the longest round trip of heartbeats meanwhile. */
async function catchUp(c: StoredCluster): Promise<{ bytesPerMs: number; roundTripMs: number }> {
  const [seat] = c.backups;
  await c.stop([seat]);
  for (let key = 0; key < KEYS; key += 1) await c.client.put(`key${key}`, VALUE);
  impair(c.sim.network, hostPairsOf(c.sim, seat.host), { roundTripMs: 80, jitterMs: 8, loss: 0 });
  c.boot([seat]);
  const node = nodeOf(seat);
  const slices = recordSliceTimes(node);
  await c.until(() => slices.length > 0);
  const startMs = c.sim.world.nowMs;
  let roundTripMs = 0;
  await c.until(() => {
    roundTripMs = Math.max(roundTripMs, node.roundTripMs(c.primary.address));
    return keysOf(seat) === KEYS;
  });
  return { bytesPerMs: (KEYS * VALUE.length) / (c.sim.world.nowMs - startMs), roundTripMs };
}

scenario('H8: a node that is 80 ms away receives 16 MB within 2 s', setupWith(100_000), async (t, c) => {
  const { bytesPerMs } = await catchUp(c);
  t.true(bytesPerMs > 8000, `${bytesPerMs} bytes per ms`);
});

scenario('H8: a catch-up fills a thin link without building up a long queue', setupWith(2000), async (t, c) => {
  const { bytesPerMs, roundTripMs } = await catchUp(c);
  t.true(bytesPerMs > 1400, `${bytesPerMs} bytes per ms`);
  t.true(roundTripMs < 250, `${roundTripMs} ms`);
});

scenario(
  'H8: a snapshot does not stall if its follower reconnects while a slice is acknowledged',
  { ...setupWith(100_000), partitions: 1 },
  async (t, c) => {
    const { context, dataPlane } = nodeOf(c.primary);
    const received = dataPlane.catchUp.received.bind(dataPlane.catchUp);
    let replies = 0;
    dataPlane.catchUp.received = (peer, ...frame) => {
      const { primary } = context.primaries[0] as PartitionPrimary;
      const follower = primary.follower(peer.slot) as Follower;
      if (follower.snapshotAt < 0 || ++replies > 1) return received(peer, ...frame);
      // A new control link resets the follower's state, and its announcement restores it before the next tick.
      primary.resend(follower);
      const isValid = received(peer, ...frame);
      follower.state = FollowerState.needsSnapshot;
      return isValid;
    };
    const { bytesPerMs } = await catchUp(c);
    t.true(replies > 1);
    t.true(bytesPerMs > 4000, `${bytesPerMs} bytes per ms`);
    t.deepEqual(c.logged('snapshot given up'), []);
  },
);

scenario(
  'H8: a snapshot that would fill the send buffer of a long link is compressed',
  { ...setupWith(100_000), partitions: 2 },
  async (t, c) => {
    const [seat] = c.backups;
    await catchUp(c);
    t.true(nodeOf(c.primary).dataPlane.catchUp.sentBytes < 0.75 * KEYS * VALUE.length);
    t.deepEqual(c.logged('snapshot given up'), []);
    t.is(nodeOf(seat).dataPlane.catchUp.receiver.installed, 2);
  },
);

scenario(
  'H8: a snapshot with a corrupt compressed slice is sent again',
  { ...setupWith(100_000), partitions: 2 },
  async (t, c) => {
    const { zstdDecompressSync } = zlib;
    const [seat] = c.backups;
    let slices = 0;
    zlib.zstdDecompressSync = (slice, options) =>
      zstdDecompressSync(++slices === 3 ? Buffer.from('corrupt') : slice, options);
    t.teardown(() => void Object.assign(zlib, { zstdDecompressSync }));
    await catchUp(c);
    t.true(slices > 3);
    t.is(nodeOf(seat).dataPlane.catchUp.receiver.installed, 2);
  },
);

scenario(
  'H8: a full cluster sends compressed snapshots to a distant node',
  { ...setupWith(100_000), partitions: 2, memoryBytesMax: 24 * 2 ** 20 },
  async (t, c) => {
    const [seat] = c.backups;
    await c.stop([seat]);
    let keys = 0;
    const fill = async (): Promise<void> => {
      for (; ; keys += 1) await c.client.put(`key${keys}`, VALUE);
    };
    await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
    impair(c.sim.network, hostPairsOf(c.sim, seat.host), { roundTripMs: 80 });
    c.boot([seat]);
    await c.until(() => keysOf(seat) === keys);
    t.true(nodeOf(c.primary).dataPlane.catchUp.sentBytes < 0.75 * keys * VALUE.length);
    t.deepEqual(c.logged('snapshot given up'), []);
  },
);
