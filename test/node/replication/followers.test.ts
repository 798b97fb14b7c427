import test from 'ava';
import type { NodeContext } from '../../../src/node/context.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { Followers } from '../../../src/node/replication/followers.ts';
import { Follower } from '../../../src/replication/follower.ts';

const MIB = 1024 * 1024;

function isKept(logMib: number, peer: object | null, changes: object = {}, largeMib = 0, first = 0): boolean {
  const memory = {
    pinnedBytes: null,
    reservedLogBytes: 0,
    retained: { bytes: largeMib * MIB },
    limits: { buffers: 32 * MIB, spare: 90 },
    bufferBytesMax: Number.POSITIVE_INFINITY,
    ...changes,
  };
  const context = { nowMs: 60_000, memory, members: { isNeededIn: () => true, peerOf: () => peer } };
  const log = { first, usedBytes: logMib * MIB, occupiedBytes: logMib * MIB };
  const partition = { paces: [], log, replica: { retainedBytes: largeMib * MIB } };
  return new Followers(context as unknown as NodeContext).shouldRetainLogFor(
    new Follower(1),
    partition as unknown as PartitionPrimary,
  );
}

test('H7: the primary retains 32 MiB of log for a lagging follower, or more within its reserve', (t) => {
  t.true(isKept(96, { control: {}, state: 'up' }, { limits: { buffers: 128 * MIB } }));
  t.false(isKept(97, { control: {}, state: 'up' }, { limits: { buffers: 128 * MIB } }));
  t.true(isKept(32, { control: {}, state: 'up' }));
  t.false(isKept(33, { control: {}, state: 'up' }));
});

test('H7: excess large values are retained for 2 s of a snapshot, and twice as long on the next attempt', (t) => {
  const context = {
    nowMs: 0,
    memory: { limits: {} },
    members: { isNeededIn: () => true, peerOf: () => ({ control: {}, state: 'up' }) },
  };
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

test('the primary retains log for a disconnected follower for 30 s, and none for a node that has left the cluster', (t) => {
  t.true(isKept(0.2, { control: null, state: 'connecting', lostAtMs: 40_000 }));
  t.false(isKept(0.2, { control: null, state: 'connecting', lostAtMs: 20_000 }));
  t.false(isKept(0, null));
});

test('C35: when eviction is enabled and memory is nearly full, a primary retains no log entries for a disconnected follower', (t) => {
  const peer = { control: null, state: 'connecting', lostAtMs: 40_000 };
  t.true(isKept(0.2, peer, { pinnedBytes: 0, chargedBytes: 90, limits: { spare: 90 } }));
  t.false(isKept(0.2, peer, { pinnedBytes: 0, chargedBytes: 91, limits: { spare: 90 } }));
});

test('H9: the logs and large values for absent followers share half of the reserve', (t) => {
  const peer = { control: {}, state: 'silent' };
  t.true(isKept(16, peer));
  t.false(isKept(17, peer));
  t.true(isKept(8, peer, { reservedLogBytes: 4 * MIB }, 4));
  t.false(isKept(8, peer, { reservedLogBytes: 5 * MIB }, 4));
  t.false(isKept(8, peer, { bufferBytesMax: 8 * MIB }));
  t.false(isKept(0, peer, { chargedBytes: 91 }, 1), 'the node is nearly full');
  t.false(isKept(0, { control: null, state: 'connecting', lostAtMs: 40_000 }, {}, 1));
  t.false(isKept(1, peer, {}, 0, 1), 'the follower needs a snapshot anyway');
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
