import test from 'ava';
import type { NodeContext } from '../../../src/node/context.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { Followers } from '../../../src/node/replication/followers.ts';
import { Follower } from '../../../src/replication/follower.ts';

const MIB = 1024 * 1024;

function isKept(logMib: number, peer: object | null, memory: object = { pinnedBytes: null }, largeMib = 0): boolean {
  const context = { nowMs: 60_000, memory, members: { peerOf: () => peer } };
  const partition = { paces: [], log: { usedBytes: logMib * MIB }, replica: { retainedBytes: largeMib * MIB } };
  return new Followers(context as unknown as NodeContext).shouldRetainLogFor(
    new Follower(1),
    partition as unknown as PartitionPrimary,
  );
}

test('H7: the primary retains at most 32 MiB of log for a lagging follower', (t) => {
  t.true(isKept(32, { control: {}, state: 'up' }));
  t.false(isKept(33, { control: {}, state: 'up' }));
});

test('H7: excess large values are retained for 2 s of a snapshot, and twice as long on the next attempt', (t) => {
  const context = { nowMs: 0, memory: { limits: {} }, members: { peerOf: () => ({ control: {}, state: 'up' }) } };
  const partition = { paces: [], log: { usedBytes: 0 }, replica: { retainedBytes: 65 * MIB } };
  const followers = new Followers(context as unknown as NodeContext);
  const follower = new Follower(1);
  const isRetainedAt = (nowMs: number): boolean => {
    context.nowMs = nowMs;
    return followers.shouldRetainLogFor(follower, partition as unknown as PartitionPrimary);
  };
  follower.snapshotAt = 1;
  t.deepEqual([0, 1999, 2000].map(isRetainedAt), [true, true, false]);
  follower.snapshotAt = 2;
  t.deepEqual([3000, 6999, 7000].map(isRetainedAt), [true, true, false]);
});

test('the primary retains under 1 MiB of log for an unresponsive follower, and none for a node that has left the cluster', (t) => {
  t.false(isKept(1, { control: {}, state: 'silent' }));
  t.true(isKept(0.2, { control: null, state: 'connecting', lostAtMs: 40_000 }));
  t.false(isKept(0.2, { control: null, state: 'connecting', lostAtMs: 20_000 }));
  t.false(isKept(0, null));
});

test('C35: when eviction is enabled and memory is nearly full, a primary retains no log entries for a disconnected follower', (t) => {
  const peer = { control: null, state: 'connecting', lostAtMs: 40_000 };
  t.true(isKept(0.2, peer, { pinnedBytes: 0, chargedBytes: 90, limits: { spare: 90 } }));
  t.false(isKept(0.2, peer, { pinnedBytes: 0, chargedBytes: 91, limits: { spare: 90 } }));
});

test('H9: the primary does not retain log entries with large values for an unreachable follower', (t) => {
  t.false(isKept(0, { control: {}, state: 'silent' }, undefined, 1));
  t.false(isKept(0, { control: null, state: 'connecting', lostAtMs: 40_000 }, undefined, 1));
});

test('H9: all partitions share one memory limit for the large values that they retain for slow followers', (t) => {
  const peer = { control: {}, state: 'up' };
  const memoryWith = (mib: number): object => ({
    retained: { bytes: mib * MIB },
    limits: { buffers: 32 * MIB },
    bufferBytesMax: Number.POSITIVE_INFINITY,
  });
  t.true(isKept(0, peer, memoryWith(32), 1));
  t.false(isKept(0, peer, memoryWith(33), 1));
  t.true(isKept(0, peer, memoryWith(33), 0));
});
