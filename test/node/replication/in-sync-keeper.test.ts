import test from 'ava';
import { InSyncKeeper } from '../../../src/node/replication/in-sync-keeper.ts';
import { withMember } from '../../helpers/cluster-maps.ts';
import { EpochSubject } from '../support/epoch.ts';
import { EPOCH, PARTITION } from '../support/partition.ts';
import { TestSession } from '../support/session.ts';

function subject(options: { readonly others?: number; readonly min?: number } = {}): {
  primaryEpoch: EpochSubject;
  keeper: InSyncKeeper;
} {
  const primaryEpoch = new EpochSubject(options);
  return { primaryEpoch, keeper: new InSyncKeeper(primaryEpoch.context, primaryEpoch.report) };
}

/** Returns the command that the primary in slot 0 would propose now. */
function proposal(primaryEpoch: EpochSubject, kind: 'shrink' | 'expand', ...slots: number[]): object {
  const members = slots.map((slot) => ({ slot, incarnation: primaryEpoch.clusterMap.members[slot]?.incarnation }));
  return { kind, partition: PARTITION, version: primaryEpoch.entry.version, epoch: EPOCH, by: 0, members };
}

test('no in-sync set change is proposed while all members are up', (t) => {
  const { primaryEpoch, keeper } = subject();
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  t.false(keeper.isProposing(PARTITION));
});

test('R18: the primary proposes to remove an unresponsive backup from the in-sync set', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'shrink', 2)]);
  t.true(primaryEpoch.world.follower(1).mustHold);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  t.true(keeper.isProposing(PARTITION));
  primaryEpoch.change({ isr: [0, 1] });
  keeper.tick();
  t.false(keeper.isProposing(PARTITION));
  t.deepEqual(primaryEpoch.takeProposed(), []);
});

test('R18: the primary waits briefly before it proposes to remove a disconnected backup', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.cut(2);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  primaryEpoch.world.nowMs += 601;
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'shrink', 2)]);
});

test('R18: the primary waits longer, but not forever, to remove a backup that reports a blocked event loop', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  primaryEpoch.peer(2).stalledUntilMs = primaryEpoch.nowMs + 60_000;
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  primaryEpoch.world.nowMs += 10_000;
  keeper.tick();
  t.is(primaryEpoch.takeProposed().length, 1);
});

test('R3: the primary proposes to remove a restarted backup that does not rejoin in time', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.peer(2).isNamed = false;
  primaryEpoch.peer(2).lostAtMs = primaryEpoch.nowMs;
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  primaryEpoch.world.nowMs += 601;
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'shrink', 2)]);
});

test('R18: the primary does not shrink the in-sync set below the minimum number of replicas', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.change({ isr: [0, 1] });
  primaryEpoch.silence(1);
  primaryEpoch.silence(2);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  t.deepEqual(primaryEpoch.reports, [[1, 2]]);
  keeper.tick();
  t.is(primaryEpoch.reports.length, 1);
  primaryEpoch.world.nowMs += 401;
  keeper.tick();
  t.is(primaryEpoch.reports.length, 2);
});

test('a proposed change of the in-sync set is resent unchanged until it is decided', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  keeper.tick();
  const [first] = primaryEpoch.takeProposed();
  primaryEpoch.world.nowMs += 401;
  primaryEpoch.silence(1);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [first]);
});

test('R18: the primary withdraws its proposal to remove a backup if the backup returns in time', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  keeper.tick();
  primaryEpoch.takeProposed();
  primaryEpoch.peer(2).state = 'up';
  primaryEpoch.world.nowMs += 401;
  keeper.tick();
  const { version } = primaryEpoch.entry;
  t.deepEqual(primaryEpoch.takeProposed(), [{ kind: 'touch', partition: PARTITION, version }]);
  t.true(keeper.isProposing(PARTITION), 'the first proposal may have arrived all the same');
  primaryEpoch.change({});
  keeper.tick();
  t.false(keeper.isProposing(PARTITION));
  t.deepEqual(primaryEpoch.takeProposed(), []);
});

test('R18: if one of two unresponsive backups recovers, the primary proposes to drop only the other from the in-sync set', (t) => {
  const { primaryEpoch, keeper } = subject({ others: 3 });
  primaryEpoch.silence(1);
  primaryEpoch.silence(2);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'shrink', 1, 2)]);
  primaryEpoch.peer(1).state = 'up';
  primaryEpoch.world.nowMs += 401;
  keeper.tick();
  t.is(primaryEpoch.takeProposed()[0]?.kind, 'touch');
  primaryEpoch.change({});
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'shrink', 2)]);
});

test('R1: when the cluster configuration changes while a proposal to change the in-sync set is pending, the primary sends the proposal again', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  keeper.tick();
  primaryEpoch.takeProposed();
  primaryEpoch.change({});
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'shrink', 2)]);
});

/** Slot 2 has all entries, but is not in the in-sync set. */
function withCandidate(): { primaryEpoch: EpochSubject; keeper: InSyncKeeper } {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.change({ isr: [0, 1] });
  return { primaryEpoch, keeper };
}

test('R19: the primary proposes to add a backup to the in-sync set once it has caught up', (t) => {
  const { primaryEpoch, keeper } = withCandidate();
  primaryEpoch.primary.lease.setGrantors([1]);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'expand', 2)]);
  t.true(primaryEpoch.world.follower(1).proposed);
  t.deepEqual(primaryEpoch.primary.lease.grantors, [1, 2]);
});

test("R19: a proposal to add a backup to the in-sync set includes the run ID of the backup's current process", (t) => {
  const { primaryEpoch, keeper } = withCandidate();
  primaryEpoch.context.clusterMap = withMember(primaryEpoch.clusterMap, 2, { incarnation: 'feedfeedfeedfeed' });
  keeper.tick();
  t.like(primaryEpoch.takeProposed()[0], { members: [{ slot: 2, incarnation: 'feedfeedfeedfeed' }] });
});

test('R19: a backup that lacks a committed entry is not proposed for the in-sync set', (t) => {
  const { primaryEpoch, keeper } = withCandidate();
  const candidate = primaryEpoch.world.follower(1);
  new TestSession(primaryEpoch.world);
  candidate.match = primaryEpoch.primary.primary.commit - 1;
  t.true(candidate.match > primaryEpoch.primary.primary.barrier);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  candidate.match += 1;
  keeper.tick();
  t.is(primaryEpoch.takeProposed().length, 1);
});

test('R19: a backup can join the in-sync set only after it has acknowledged the first entry of the epoch', (t) => {
  const { primaryEpoch, keeper } = withCandidate();
  const candidate = primaryEpoch.world.follower(1);
  const { match } = candidate;
  primaryEpoch.primary.primary.resend(candidate);
  candidate.state = 0;
  keeper.tick();
  candidate.state = 1;
  candidate.match = primaryEpoch.primary.primary.barrier;
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  candidate.match = match;
  keeper.tick();
  t.is(primaryEpoch.takeProposed().length, 1);
});

test('R19: a backup can join the in-sync set only after it has learned that the partition is assigned to it', (t) => {
  const { primaryEpoch, keeper } = withCandidate();
  const peer = primaryEpoch.peer(2);
  const { version } = primaryEpoch.entry;
  peer.settledVersion = version - 1;
  keeper.tick();
  peer.recordMapVersion(version);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [], 'what follows from that version may be under way');
  peer.recordMapVersion(version);
  keeper.tick();
  t.is(primaryEpoch.takeProposed().length, 1);
  peer.resetMapVersions();
  t.is(peer.settledVersion, 0);
});

test('the primary adds no backup to the in-sync set that is unresponsive, just restarted or not assigned the partition', (t) => {
  const { primaryEpoch, keeper } = withCandidate();
  primaryEpoch.silence(2);
  keeper.tick();
  primaryEpoch.peer(2).state = 'up';
  primaryEpoch.peer(2).isNamed = false;
  keeper.tick();
  primaryEpoch.peer(2).isNamed = true;
  primaryEpoch.change({ isr: [0, 1], target: [0, 1] });
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
});

test('R8: a replica that has all committed writes can rejoin the in-sync set even if the partition is no longer assigned to its node', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.change({ isr: [0], eligible: [1], target: [0, 2] });
  primaryEpoch.peer(2).state = 'silent';
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'expand', 1)]);
});

test('no change of the in-sync set is proposed while the primary role is being transferred', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  primaryEpoch.primary.closedFor = 'it is being handed over';
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
});

test('a primary drops its pending proposals to change the in-sync set when it steps down', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  keeper.tick();
  primaryEpoch.primary.end();
  keeper.tick();
  t.false(keeper.isProposing(PARTITION));
});
