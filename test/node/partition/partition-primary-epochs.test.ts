/** Failover: what a new primary inherits, and what the pending requests of the previous one receive. */
import test from 'ava';
import { ReadsFlag } from '../../../src/protocol/client-codec.ts';
import { PartitionWorld, UNIX_MS } from '../support/partition.ts';
import { sessions, TestSession } from '../support/session.ts';

function withSession(backups: number): { world: PartitionWorld; session: TestSession } {
  const world = new PartitionWorld({ backups });
  return { world, session: new TestSession(world) };
}

// ---- R16

test('R16: on failover, a pending write gets a redirect that says it may or may not have been applied', (t) => {
  const { world, session } = withSession(1);
  session.put('k', 'one');
  session.cancel('l', 9);
  t.deepEqual(session.read(), []);
  world.elect(1, 12);
  t.deepEqual(session.read(), ['2 MOVD to 1 unknown', '3 MOVD to 1 unknown']);
});

test('R16: on failover, each lock waiter is redirected once', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  bert.lock('l', 5000);
  world.settle();
  t.deepEqual([anna.read(), bert.read()], [['2 LKDK 9.4'], ['2 WAIT']]);
  world.elect(1, 12);
  t.deepEqual([anna.read(), bert.read()], [[], ['2 MOVD to 1 unknown']]);
});

test('R16: a deposed primary redirects new requests without logging them', (t) => {
  const { world, session } = withSession(1);
  const former = world.primary;
  world.elect(1, 12);
  const { next } = former.log;
  world.primary = former;
  t.deepEqual([...session.put('k', 'v'), ...session.get('k')], ['2 MOVD to 1', '3 MOVD to 1']);
  t.is(former.log.next, next);
  t.false(former.starting);
});

test('R16: a write that only the previous primary had logged never takes effect', (t) => {
  const { world, session } = withSession(1);
  session.put('k', 'one');
  world.settle();
  session.put('k', 'two');
  world.elect(1, 12);
  world.settle();
  session.read();
  t.deepEqual(session.get('k'), ["4 GOTK 'one' 9.3"]);
  t.deepEqual(
    world.replicas.map(({ log, state }) => [log.next, state.keys.size]),
    [
      [4, 1],
      [4, 1],
    ],
  );
});

test('R15: a new primary commits the uncommitted entries that it inherited', (t) => {
  const { world, session } = withSession(2);
  session.put('k', 'one');
  world.send(0);
  world.send(1);
  world.elect(1, 12);
  t.is(world.primary.state.keys.size, 0);
  world.settle();
  session.read();
  t.deepEqual(session.get('k'), ["3 GOTK 'one' 9.3"]);
});

test('R11: a new primary rejects reads and writes until its first log entry is committed', (t) => {
  const { world, session } = withSession(2);
  world.elect(1, 12);
  world.send(0);
  world.acknowledge(0);
  for (const refused of [session.put('k', 'v'), session.get('k'), session.get('k', ReadsFlag.strict), session.scan()]) {
    t.regex(refused.join(), /FAIL KV_NO_QUORUM$/);
  }
  t.true(world.primary.starting);
  world.settle();
  t.true(world.primary.writable);
});

// ---- R22

test('R22: a write that is retried after a failover returns the result of its first attempt', (t) => {
  const { world, session } = withSession(1);
  session.incr('n', 5n);
  world.settle();
  t.deepEqual(session.read(), ['2 DONE applied 9.3 = 5']);
  world.elect(1, 12);
  world.settle();
  t.deepEqual(session.incr('n', 5n, { sequence: 1 }), ['3 DONE applied 9.3 = 5']);
  t.deepEqual(session.get('n'), ["4 GOTK '5' 9.3"]);
});

test('R22: a write that was lost in a failover is applied once when the client retries it', (t) => {
  const { world, session } = withSession(1);
  session.incr('n', 5n);
  world.elect(1, 12);
  world.settle();
  t.deepEqual(session.read(), ['2 MOVD to 1 unknown']);
  world.elect(0, 15);
  world.settle();
  t.deepEqual(session.incr('n', 5n, { sequence: 1 }), []);
  world.settle();
  t.deepEqual(session.read(), ['3 DONE applied 15.2 = 5']);
});

test('R22: retrying a write that the new primary has committed has no second effect', (t) => {
  const { world, session } = withSession(1);
  session.incr('n', 5n);
  world.send(0);
  world.elect(1, 12);
  t.deepEqual(session.read(), ['2 MOVD to 1 unknown']);
  world.settle();
  t.deepEqual(session.incr('n', 5n, { sequence: 1 }), ['3 DONE applied 9.3 = 5']);
  t.deepEqual(session.get('n'), ["4 GOTK '5' 9.3"]);
});

test('R22: a session survives a failover, and its lease restarts', (t) => {
  const { world, session } = withSession(1);
  world.pass(9000);
  world.elect(1, 12);
  world.settle();
  world.pass(9000);
  world.settle();
  t.is(world.primary.state.attachments.size, 1);
  t.true(world.primary.sessions.renew(session.id));
});

test('R22: a session stays usable if a failover discards the uncommitted log entry that would have closed it', (t) => {
  const { world, session } = withSession(1);
  t.true(world.primary.sessions.leave(session.id));
  world.elect(1, 12);
  world.settle();
  world.elect(0, 15);
  world.settle();
  t.deepEqual(session.put('k', 'v'), []);
  world.settle();
  t.deepEqual(session.read(), ['2 DONE applied 15.2']);
});

test('R22: a queued lock request still times out when it is retried at the new primary after a failover', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  bert.lock('l', 1000);
  world.settle();
  world.elect(1, 12);
  world.settle();
  anna.read();
  bert.read();
  t.deepEqual(bert.lock('l', 1000, { sequence: 1 }), ['3 WAIT']);
  world.pass(999);
  world.settle();
  t.deepEqual(bert.read(), []);
  world.pass(1);
  world.settle();
  t.deepEqual(bert.read(), ['3 FAIL KV_LOCK_BUSY']);
});

test('R22: a queued lock request is granted when it is retried at the new primary after a failover', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  bert.lock('l', 1000);
  world.settle();
  world.elect(1, 12);
  world.settle();
  bert.read();
  t.deepEqual(bert.lock('l', 1000, { sequence: 1 }), ['3 WAIT']);
  anna.unlock('l', '9.4');
  world.settle();
  t.deepEqual(bert.read(), ['3 LKDK 12.2']);
});

test('R22: after a failover, a waiter can get the lock even before it retries its request', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  bert.lock('l', 1000);
  world.settle();
  world.elect(1, 12);
  world.settle();
  bert.read();
  anna.unlock('l', '9.4');
  world.settle();
  t.deepEqual(bert.read(), []);
  t.deepEqual(bert.lock('l', 1000, { sequence: 1 }), ['3 LKDK 12.2']);
});

// ---- R23

test('R23: after a failover, log timestamps keep increasing regardless of the wall clock', (t) => {
  const { world, session } = withSession(1);
  world.nowMs += 100;
  session.put('k', 'one', { span: 1000 });
  world.settle();
  world.nowMs += 300;
  world.unixMs = UNIX_MS + 86_400_000;
  world.elect(1, 12);
  t.is(world.primary.logTimeMs(), UNIX_MS + 400);
  world.settle();
  session.read();
  t.deepEqual(session.get('k'), ["3 GOTK 'one' 9.3 for 700"]);
});

test('R23: when a primary is re-elected, the timestamps in its log continue to advance with its monotonic clock', (t) => {
  const { world, session } = withSession(0);
  world.nowMs += 100;
  session.put('k', 'one', { span: 1000 });
  world.nowMs += 300;
  world.elect(0, 12);
  t.is(world.primary.logTimeMs(), UNIX_MS + 400);
  world.nowMs += 50;
  t.is(world.primary.logTimeMs(), UNIX_MS + 450);
  t.deepEqual(session.get('k'), ["3 GOTK 'one' 9.3 for 650"]);
});

test('R23: a key whose TTL ends during a failover is expired by the new primary', (t) => {
  const { world, session } = withSession(1);
  session.put('k', 'one', { span: 1000 });
  world.settle();
  session.read();
  world.nowMs += 1000;
  world.elect(1, 12);
  world.settle();
  t.deepEqual(session.get('k'), []);
  world.settle();
  world.retryParked();
  t.deepEqual(session.read(), ['3 GOTK nothing']);
});

// ---- R12, R10

test('R10, R12: a read waits for a confirmation unless all required backups have granted the read lease', (t) => {
  const { world, session } = withSession(2);
  world.lease(1, 0);
  world.lease(2, 6000);
  t.deepEqual([...session.get('k'), ...session.scan()], []);
  world.retryParked();
  t.deepEqual(session.read(), []);
  world.confirmed();
  t.deepEqual(session.read(), ['2 GOTK nothing', '3 RNGD done:']);
  world.leases.set(1, 6000);
  t.deepEqual(session.get('k'), ['4 GOTK nothing']);
});

test('R12: a primary that was paused until its read lease expired serves no read before it is confirmed', (t) => {
  const { world, session } = withSession(1);
  world.lease(1, 6000);
  t.deepEqual(session.get('k'), ['2 GOTK nothing']);
  world.sleptMs = 1000;
  t.deepEqual(session.get('k'), []);
  world.confirmed();
  t.deepEqual(session.read(), ['3 GOTK nothing']);
});

test('R12: a primary whose read lease was invalidated serves no read until it gets a new lease', (t) => {
  const { world, session } = withSession(1);
  world.lease(1, 6000);
  session.get('k');
  world.leases.set(1, 0);
  t.deepEqual(session.get('k'), ['3 GOTK nothing']);
  world.primary.lease.void();
  t.deepEqual(session.get('k'), []);
});

test('R12: after a backup is added, the primary serves no read until that backup has also granted a read lease', (t) => {
  const { world, session } = withSession(1);
  world.lease(1, 6000);
  world.lease(5, 0);
  session.get('k');
  world.primary.lease.setGrantors([1, 5]);
  t.deepEqual(session.get('k'), []);
});

test('R10: a strict read waits for the backups to confirm the primary, even with a valid read lease', (t) => {
  const { world, session } = withSession(1);
  t.deepEqual(session.get('k', ReadsFlag.strict), []);
  t.is(world.parked.length, 0);
  world.confirmed();
  t.deepEqual(session.read(), ['2 GOTK nothing']);
  world.readsStrictly = true;
  world.lease(1, 0);
  t.deepEqual([...session.get('k'), ...session.scan()], []);
  world.confirmed();
  t.deepEqual(session.read(), ['3 GOTK nothing', '4 RNGD done:']);
  t.deepEqual(session.get('k', ReadsFlag.lease), []);
  t.is(world.confirming.length, 1);
});

// ---- other blocking reasons

test('R9: a primary rejects requests with KV_NO_QUORUM while the cluster has no Raft leader', (t) => {
  const { world, session } = withSession(1);
  world.primary.lacksCommander = true;
  t.deepEqual([...session.put('k', 'v'), ...session.get('k')], ['2 FAIL KV_NO_QUORUM', '3 FAIL KV_NO_QUORUM']);
  t.regex(session.caller.failure, /commander/);
  t.false(world.primary.starting);
});

test('R9: a partition that restarts empty rejects lock requests for a while, but accepts writes', (t) => {
  const { world, session } = withSession(0);
  world.primary.locksFromMs = world.nowMs + 1000;
  t.deepEqual(session.lock('l', 5000), ['2 FAIL KV_NO_QUORUM']);
  t.regex(session.caller.failure, /for another \d+ s.*before the cluster restarted/);
  t.deepEqual(session.put('k', 'v'), ['3 DONE applied 9.3']);
  world.nowMs += 1000;
  t.deepEqual(session.lock('l', 5000), ['4 LKDK 9.4']);
});

test('R17: during a planned change of primary, writes are rejected while reads continue', (t) => {
  const { world, session } = withSession(1);
  world.primary.closedFor = 'it is being handed over';
  const { next } = world.primary.log;
  t.deepEqual([...session.put('k', 'v'), ...session.get('k')], ['2 FAIL KV_NO_QUORUM', '3 GOTK nothing']);
  t.is(world.primary.log.next, next);
  t.true(world.primary.starting);
});

test("a write is rejected when the primary's epoch (term) runs out of log indexes, and succeeds in the next epoch", (t) => {
  const world = new PartitionWorld({ operationsMax: 4 });
  const session = new TestSession(world);
  t.deepEqual(
    [...session.incr('n'), ...session.incr('n'), ...session.incr('n')],
    ['2 DONE applied 9.3 = 1', '3 DONE applied 9.4 = 2', '4 FAIL KV_NO_QUORUM'],
  );
  world.elect(0, 10);
  t.deepEqual(session.incr('n', 1n, { sequence: 3 }), ['5 DONE applied 10.2 = 3']);
});

test('an expiry that takes the last log index of an epoch is replicated, although the write that caused it is rejected', (t) => {
  const world = new PartitionWorld({ backups: 1, operationsMax: 4 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 1000 });
  world.settle();
  session.read();
  const { next } = world.primary.log;
  world.nowMs += 1000;
  t.deepEqual(session.put('k', 'two'), ['3 FAIL KV_NO_QUORUM']);
  t.deepEqual([world.primary.log.next, world.replicatedUntil], [next + 1, next + 1]);
});
