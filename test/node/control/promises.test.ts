/** The obligations of a bootstrap promise, step by step. The test plays the other nodes. */
import test from 'ava';
import { peer, ScriptedPlane, setOf } from './support/scripted-plane.ts';

const A = peer(1);
const C = peer(3);
const LIST = ['n1:1', 'n2:1', 'n3:1'];
const [X, Y, Z] = ['1'.repeat(16), '2'.repeat(16), '3'.repeat(16)] as [string, string, string];

/** Returns n2, which will receive the proposal of n1. */
function asked(): ScriptedPlane {
  const plane = new ScriptedPlane('n2:1', LIST);
  plane.link(A);
  plane.link(C);
  return plane;
}

/** Returns the proposer n1, after n2 and n3 have reported their options to it. */
function asker(): ScriptedPlane {
  const plane = new ScriptedPlane('n1:1', LIST);
  for (const one of [peer(2), C]) {
    plane.link(one);
    plane.join(one);
  }
  return plane;
}

test('a node writes its acceptance of a bootstrap proposal to disk before it replies', (t) => {
  const plane = asked();
  plane.disk.onWrite = (): void => undefined;
  plane.ask('n1:1', setOf([A, plane.self, C], X));
  t.deepEqual(plane.answers('n1:1'), []);
  plane.disk.complete();
  t.deepEqual(plane.answers('n1:1'), ['promised']);
});

test('a node accepts a newer bootstrap proposal from the same proposer, but no older one', (t) => {
  const plane = asked();
  plane.ask('n1:1', setOf([A, plane.self, C], X, 1));
  plane.ask('n1:1', setOf([A, plane.self, C], Y, 2));
  t.deepEqual(plane.answers('n1:1'), ['promised', 'promised']);
  plane.ask('n1:1', setOf([A, plane.self, C], X, 1));
  plane.ask('n1:1', setOf([A, plane.self, C], Z, 2));
  const [late, equal] = plane.answers('n1:1');
  t.regex(
    late ?? '',
    /^it has accepted a different proposal and is waiting for n1:1, with which this node agreed to bootstrap cluster 2222/,
  );
  t.regex(equal ?? '', /^it has accepted a different proposal/);
});

test('a restarted node accepts the same bootstrap proposal again', (t) => {
  const plane = asked();
  const set = setOf([A, plane.self, C], X);
  plane.ask('n1:1', set);
  const next = new ScriptedPlane('n2:1', LIST, plane.disk);
  t.is(next.self.nodeId, plane.self.nodeId);
  next.link(A);
  next.ask('n1:1', set);
  t.deepEqual(next.answers('n1:1'), ['promised']);
});

test('after accepting a proposal to bootstrap a cluster, a node rejects a second proposal from a proposer that has come back with a wiped disk', (t) => {
  const plane = asked();
  plane.ask('n1:1', setOf([A, plane.self, C], X));
  plane.answers('n1:1');
  const wiped = peer(9, { address: 'n1:1' });
  plane.link(wiped);
  plane.ask('n1:1', setOf([wiped, plane.self, C], Y));
  t.regex(plane.answers('n1:1')[0] ?? '', /^it has accepted a different proposal/);
});

test('after accepting a proposal to bootstrap a cluster, a node accepts a second one if the proposer stores no state on disk and has restarted', (t) => {
  const plane = asked();
  const volatile = { ...A, isVolatile: true };
  plane.ask('n1:1', setOf([volatile, plane.self, C], X));
  plane.answers('n1:1');
  const next = peer(9, { address: 'n1:1', isVolatile: true });
  plane.link(next);
  plane.ask('n1:1', setOf([next, plane.self, C], Y));
  t.deepEqual(plane.answers('n1:1'), ['promised']);
});

test('only the node with the lowest address is allowed to propose a bootstrap', (t) => {
  const plane = asked();
  plane.ask('n3:1', setOf([A, plane.self, C], X));
  t.deepEqual(plane.answers('n3:1'), ['the bootstrap must be proposed by n1:1, not by n3:1']);
});

test('a node rejects a bootstrap proposal that lists it under a wrong node ID', (t) => {
  const plane = asked();
  plane.ask('n1:1', setOf([A, peer(8, { address: 'n2:1' }), C], X));
  t.deepEqual(plane.answers('n1:1'), ['its node ID has changed since the proposal was made']);
});

test('a node accepts no bootstrap proposal while it is connected to a member of an existing cluster', (t) => {
  const plane = asked();
  plane.announce('n3:1', Y);
  plane.ask('n1:1', setOf([A, plane.self, C], X));
  t.deepEqual(plane.answers('n1:1'), [`n3:1 already belongs to cluster ${Y}`]);
});

test('a node that has accepted a bootstrap proposal becomes a member only when a peer announces the new cluster', (t) => {
  const plane = asked();
  plane.ask('n1:1', setOf([A, plane.self, C], X));
  plane.run(3000);
  t.is(plane.plane.clusterId, '');
  plane.announce('n1:1', X);
  t.is(plane.plane.clusterId, X);
  t.deepEqual(
    plane.plane.clusterMap?.members.map((member) => member?.id),
    [1, plane.self.nodeId, 3],
  );
});

test('a node that has accepted a bootstrap proposal does not join a different cluster', (t) => {
  const plane = asked();
  plane.ask('n1:1', setOf([A, plane.self, C], X));
  const stranger = peer(9);
  plane.link(stranger, Y);
  plane.run(1000);
  t.deepEqual(plane.take('n9:1'), []);
  plane.raft(stranger, { type: 'heartbeat', from: 9, to: plane.self.nodeId, term: 5, commit: 1, round: 1 });
  t.is(plane.plane.clusterId, '');
});

test('a reply to an earlier bootstrap proposal does not count for the current one', (t) => {
  const plane = asker();
  const [former] = plane.asked('n2:1');
  // n3 is replaced, so n1 makes a new proposal. While n1 writes it to disk, n2 replies to the previous one.
  plane.disk.onWrite = (): void => undefined;
  const next = peer(9, { address: 'n3:1' });
  plane.link(next);
  plane.join(next);
  t.true(plane.disk.isWriting);
  plane.answer('n2:1', former?.clusterId ?? '');
  plane.disk.onWrite = null;
  plane.disk.complete();
  const [set] = plane.asked('n2:1');
  t.is(set?.attempt, (former?.attempt ?? 0) + 1);
  plane.answer('n3:1', set?.clusterId ?? '');
  plane.run(1000);
  t.is(plane.plane.clusterId, '');
  plane.answer('n2:1', set?.clusterId ?? '');
  t.is(plane.plane.clusterId, set?.clusterId ?? 'none');
});

test('a node resends its stored bootstrap proposal after a restart', (t) => {
  const plane = asker();
  const [former] = plane.asked('n2:1');
  const next = new ScriptedPlane('n1:1', LIST, plane.disk);
  for (const one of [peer(2), C]) {
    next.link(one);
    next.join(one);
  }
  t.deepEqual(next.asked('n2:1'), [former]);
});

test("L2: a new cluster's creation time is rounded up to the next second, and the bootstrap waits until then", (t) => {
  const plane = asker();
  const [set] = plane.asked('n2:1');
  for (const address of ['n2:1', 'n3:1']) plane.answer(address, set?.clusterId ?? '');
  t.is(set?.foundedAtSeconds, 1_767_225_601);
  t.is(plane.plane.clusterId, '');
  plane.run(1000);
  t.is(plane.plane.clusterId, set?.clusterId ?? 'none');
});

test('a member announces its cluster in the first frame of every new connection to a peer', (t) => {
  const plane = asker();
  const [set] = plane.asked('n2:1');
  for (const address of ['n2:1', 'n3:1']) plane.answer(address, set?.clusterId ?? '');
  plane.run(1000);
  plane.sent.length = 0;
  plane.link(C);
  t.deepEqual(
    plane
      .take('n3:1')
      .map(({ opcode }) => opcode)
      .slice(0, 1),
    ['FNDC'],
  );
});

test('a node rejects truncated bootstrap, join and Raft frames without throwing', (t) => {
  const plane = asked();
  for (const opcode of [0x464e4451, 0x464e4441, 0x464e4443, 0x4a4f494e, 0x52415050]) {
    t.false(plane.plane.frame('n1:1', opcode, new Uint8Array(3), 0, 3));
  }
  t.false(plane.plane.frame('n1:1', 0x41414141, new Uint8Array(0), 0, 0));
  t.notThrows(() => plane.answer('n1:1', X));
  t.notThrows(() => plane.ask('n7:1', setOf([A, plane.self, C], X)));
});
