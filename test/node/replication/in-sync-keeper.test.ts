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

/** As the primary of slot 0 proposes it now. */
function proposal(primaryEpoch: EpochSubject, kind: 'shrink' | 'expand', ...slots: number[]): object {
  const members = slots.map((slot) => ({ slot, incarnation: primaryEpoch.clusterMap.members[slot]?.incarnation }));
  return { kind, partition: PARTITION, version: primaryEpoch.entry.version, epoch: EPOCH, by: 0, members };
}

test('nothing is proposed while everybody is there', (t) => {
  const { primaryEpoch, keeper } = subject();
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  t.false(keeper.isProposing(PARTITION));
});

test('R18: a member that is silent is proposed to leave, and waited for until the cluster map has it', (t) => {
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

test('R18: a link that broke just now is given time to come back', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.cut(2);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  primaryEpoch.world.nowMs += 601;
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'shrink', 2)]);
});

test('R18: a member whose liveness thread tells of a stall is waited for, but not for ever', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  primaryEpoch.peer(2).stalledUntilMs = primaryEpoch.nowMs + 60_000;
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  primaryEpoch.world.nowMs += 10_000;
  keeper.tick();
  t.is(primaryEpoch.takeProposed().length, 1);
});

test('R3: another incarnation than the cluster map names is no member, but the cluster map is given time to know it', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.peer(2).isNamed = false;
  primaryEpoch.peer(2).lostAtMs = primaryEpoch.nowMs;
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
  primaryEpoch.world.nowMs += 601;
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'shrink', 2)]);
});

test('R18: it does not fall below min on its own, but reports whom it cannot reach', (t) => {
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

test('a proposal of which nothing is heard is made again, the same one', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  keeper.tick();
  const [first] = primaryEpoch.takeProposed();
  primaryEpoch.world.nowMs += 401;
  primaryEpoch.silence(1);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [first]);
});

test('R18: who is back before the cluster map goes on without it is not to go: the version is moved on instead', (t) => {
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

test('R18: of two that were to go one is back: the other is proposed alone', (t) => {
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

test('R1: a proposal ends when the cluster map has passed the version it named, whatever came of it', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  keeper.tick();
  primaryEpoch.takeProposed();
  primaryEpoch.change({});
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'shrink', 2)]);
});

/** Slot 2 is not in sync, and has everything. */
function withCandidate(): { primaryEpoch: EpochSubject; keeper: InSyncKeeper } {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.change({ isr: [0, 1] });
  return { primaryEpoch, keeper };
}

test('R19: who has caught up in this epoch is proposed, and has to hold everything and grant its lease from then on', (t) => {
  const { primaryEpoch, keeper } = withCandidate();
  primaryEpoch.primary.lease.setGrantors([1]);
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'expand', 2)]);
  t.true(primaryEpoch.world.follower(1).proposed);
  t.deepEqual(primaryEpoch.primary.lease.grantors, [1, 2]);
});

test('R19: the incarnation that was measured is named', (t) => {
  const { primaryEpoch, keeper } = withCandidate();
  primaryEpoch.context.clusterMap = withMember(primaryEpoch.clusterMap, 2, { incarnation: 'feedfeedfeedfeed' });
  keeper.tick();
  t.like(primaryEpoch.takeProposed()[0], { members: [{ slot: 2, incarnation: 'feedfeedfeedfeed' }] });
});

test('R19: nobody is proposed who lacks something that is committed', (t) => {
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

test('R19: nobody is proposed who was not heard in this epoch, or is behind its barrier', (t) => {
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

test('R19: what a member held before it knew of its place counts for nothing: it may have dropped that', (t) => {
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

test('nobody is proposed who is not there, or whom placement does not want', (t) => {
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

test('R8: who is eligible is let in again, wanted by placement or not', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.change({ isr: [0], eligible: [1], target: [0, 2] });
  primaryEpoch.peer(2).state = 'silent';
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), [proposal(primaryEpoch, 'expand', 1)]);
});

test('while the partition is handed over its in-sync set is left alone', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  primaryEpoch.primary.closedFor = 'it is being handed over';
  keeper.tick();
  t.deepEqual(primaryEpoch.takeProposed(), []);
});

test('with the end of the epoch its proposals are nothing any more', (t) => {
  const { primaryEpoch, keeper } = subject();
  primaryEpoch.silence(2);
  keeper.tick();
  primaryEpoch.primary.end();
  keeper.tick();
  t.false(keeper.isProposing(PARTITION));
});
