/** Partitions over in-memory links: roles from the cluster map, read leases, and catch-up (R12, R19, R21). */
import test from 'ava';
import { hexOf } from '../../src/base/bytes.ts';
import { grantorWaitMs } from '../../src/base/clock-drift.ts';
import { withLongestLeases } from '../../src/cluster/lease-bounds.ts';
import { withMember } from '../helpers/cluster-maps.ts';
import { PARTITION } from './support/partition.ts';
import { Planes } from './support/planes.ts';
import { TestSession } from './support/session.ts';

function cluster(count = 3, min = 2): { planes: Planes; session: TestSession } {
  const planes = new Planes(count, min);
  return { planes, session: new TestSession(planes) };
}

function sizes(planes: Planes): (number | undefined)[] {
  return planes.nodes.map(({ replica }) => replica?.state.keys.size);
}

test('a write is replicated, and all replicas apply it', (t) => {
  const { planes, session } = cluster();
  session.put('k', 'one');
  planes.settle();
  t.regex(session.read().join(), /DONE applied/);
  planes.beat();
  t.deepEqual(sizes(planes), [1, 1, 1]);
  t.regex(session.get('k').join(), /'one'/);
});

test('R16, R15: after a primary change, the previous primary becomes a backup and no write is lost', (t) => {
  const { planes, session } = cluster();
  session.put('k', 'one');
  planes.settle();
  session.read();
  const former = planes.primary;
  planes.change({ primary: 1, epoch: planes.entry.epoch + 1 });
  planes.beat();
  t.true(former.ended);
  t.is(planes.node(0).primary, null);
  t.true(planes.primary.serving);
  t.regex(session.put('k', 'two').join(), /^$/);
  planes.settle();
  t.regex(session.read().join(), /DONE applied/);
  planes.beat();
  t.deepEqual(sizes(planes), [1, 1, 1]);
});

test("R12: a new primary does not serve until the previous primary's read lease is released or expires", (t) => {
  const { planes } = cluster();
  const change = { primary: 1, epoch: planes.entry.epoch + 1 };
  planes.change(change, [1, 2]);
  t.is(planes.node(1).primary, null);
  t.true(planes.node(1).context.elected.has(PARTITION));
  // The previous primary may serve reads until it receives the new map. It then reports that it has stopped.
  t.true(planes.node(0).primary?.lease.holds);
  planes.decide(planes.clusterMap, [0]);
  t.not(planes.node(1).primary, null);
  t.is(planes.node(0).primary, null);
});

test('R12: a new primary takes over from an unresponsive one only after its read lease has expired', (t) => {
  const { planes } = cluster();
  planes.node(0).stopped = true;
  planes.change({ primary: 1, epoch: planes.entry.epoch + 1, isr: [1, 2] }, [1, 2]);
  let beats = 0;
  while (planes.node(1).primary === null && beats < 20) {
    planes.beat();
    beats += 1;
  }
  t.true(beats >= 5 && beats <= 7, `${beats}`);
  t.false(planes.node(0).primary?.lease.holds);
});

test("R12: a primary's read lease is valid only while all in-sync backups have granted it", (t) => {
  const { planes, session } = cluster();
  t.regex(session.get('k').join(), /GOTK/);
  planes.node(2).stopped = true;
  planes.beat(6);
  t.deepEqual(session.get('k'), []);
  planes.node(2).stopped = false;
  planes.beat(3);
  t.regex(session.read().join(), /GOTK nothing/);
});

test('R12: when the backups have a newer cluster configuration than the primary, the read lease that they grant is invalid until the primary catches up', (t) => {
  const { planes } = cluster();
  planes.decide(withMember(planes.clusterMap, 2, { zone: 'east' }), [1, 2]);
  planes.beat(6);
  t.false(planes.node(0).primary?.lease.holds);
  planes.decide(planes.clusterMap, [0]);
  t.true(planes.node(0).primary?.lease.holds);
});

test('R18, R19: a disconnected member leaves the in-sync set, and returns when it has caught up', (t) => {
  const { planes, session } = cluster();
  planes.cut(2);
  planes.beat(8);
  t.deepEqual(planes.decideProposed(), [null]);
  t.deepEqual(planes.entry.isr, [0, 1]);
  session.put('k', 'one');
  planes.settle();
  t.regex(session.read().join(), /DONE applied/);
  planes.link(0, 2);
  planes.link(1, 2);
  planes.beat(8);
  t.true(planes.decideProposed().includes(null));
  t.deepEqual([...planes.entry.isr].sort(), [0, 1, 2]);
  planes.beat();
  t.deepEqual(sizes(planes), [1, 1, 1]);
});

/** Returns a cluster in which slot 2 has restarted empty, and the cluster map has its new incarnation. */
function emptied(keys: number): { planes: Planes; session: TestSession } {
  const { planes, session } = cluster();
  planes.restart(2);
  const clusterMap = withMember(planes.clusterMap, 2, { incarnation: hexOf(planes.node(2).incarnation) });
  planes.clusterMap = clusterMap;
  planes.change({ isr: [0, 1] });
  for (let key = 0; key < keys; key += 1)
    session.put(`key ${key}`, 'x'.repeat(1000), { lowestUnanswered: session.sequence });
  planes.beat(2);
  session.read();
  return { planes, session };
}

test('R4, R21: an empty member receives a snapshot, and later writes from the log', (t) => {
  const { planes, session } = emptied(300);
  planes.link(0, 2);
  planes.link(1, 2);
  planes.settle();
  session.put('late', 'y');
  planes.beat(3);
  t.is(planes.node(2).dataPlane.catchUp.receiver.installed, 1);
  t.is(planes.node(0).dataPlane.catchUp.sent, 1);
  t.deepEqual(planes.decideProposed(), [null]);
  planes.beat();
  t.deepEqual(sizes(planes), [301, 301, 301]);
  t.deepEqual([...planes.entry.isr].sort(), [0, 1, 2]);
  t.is(planes.node(0).dataPlane.catchUp.bytes, 0);
});

test('R21: an interrupted snapshot transfer restarts after the nodes reconnect', (t) => {
  const { planes } = emptied(300);
  planes.holdsBulk = true;
  planes.link(0, 2);
  planes.beat(2);
  t.is(planes.node(2).dataPlane.catchUp.receiver.installed, 0);
  planes.cut(2);
  planes.beat(2);
  t.is(planes.node(0).dataPlane.catchUp.bytes, 0);
  planes.holdsBulk = false;
  planes.link(0, 2);
  planes.beat(8);
  t.is(planes.node(2).dataPlane.catchUp.receiver.installed, 1);
  t.is(planes.node(2).replica?.state.keys.size, 300);
});

test('R6, R21: a backup loses no acknowledged write when it receives a snapshot that is older than its log', (t) => {
  const { planes, session } = cluster();
  const follower = planes.primary.primary.followers.find(({ member }) => member === 2);
  if (follower === undefined) return t.fail('nobody follows');
  // The primary sends an unnecessary snapshot, as it does when it does not know the backup's log yet.
  planes.holdsBulk = true;
  follower.state = 2;
  planes.beat();
  planes.primary.primary.resend(follower);
  planes.node(2).context.backups[PARTITION]?.announce(planes.nowMs);
  for (let key = 0; key < 5; key += 1) session.put(`key ${key}`, 'v');
  planes.settle();
  const next = planes.node(2).replica?.log.next;
  planes.holdsBulk = false;
  planes.settle();
  t.is(planes.node(2).replica?.log.next, next);
  planes.beat(2);
  t.deepEqual(sizes(planes), [5, 5, 5]);
});

test('R9: after a partition is reset and loses its data, it grants no lock until any lock from before the reset must have expired', (t) => {
  const { planes, session } = cluster();
  session.put('k', 'one');
  planes.beat();
  const epoch = planes.entry.epoch + 5;
  planes.decide(withLongestLeases({ ...planes.clusterMap, version: planes.clusterMap.version + 1 }));
  planes.change({ epoch, firstEpoch: epoch, locksFromMs: 2_000_000_000_000 });
  planes.beat(8);
  t.deepEqual(sizes(planes), [0, 0, 0]);
  session.read();
  session.attach();
  t.regex(session.lock('l', 1000).join(), /KV_NO_QUORUM/);
  planes.nowMs += grantorWaitMs(60_000);
  planes.beat(10);
  session.attach();
  session.lock('l', 1000);
  planes.settle();
  t.regex(session.read().join(), /LKDK/);
});

test('R1: a node drops its replica of a partition that is no longer assigned to it', (t) => {
  const { planes, session } = cluster();
  session.put('k', 'one');
  planes.beat(2);
  planes.change({ isr: [0, 1], target: [0, 1] });
  t.is(planes.node(2).replica, null);
  t.deepEqual(sizes(planes), [1, 1, undefined]);
  t.is(planes.primary.primary.follower(2), null);
});
