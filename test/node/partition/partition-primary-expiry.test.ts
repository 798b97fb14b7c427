/** R23: time is part of the log, and an expired key is gone only when its expiry entry has committed. */
import test from 'ava';
import { EXPIRIES_IN_FLIGHT_MAX } from '../../../src/node/partition/key-expiry.ts';
import { PartitionWorld, UNIX_MS } from '../support/partition.ts';
import { sessions, TestSession } from '../support/session.ts';

test('R23: a read reports the remaining TTL of a key, and finds no key once the TTL has elapsed', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  session.put('k', 'one', { span: 1000 });
  t.deepEqual(session.get('k'), ["3 GOTK 'one' 9.3 for 1000"]);
  world.nowMs += 999;
  t.deepEqual(session.get('k'), ["4 GOTK 'one' 9.3 for 1"]);
  world.pass(1);
  t.deepEqual(session.get('k'), ['5 GOTK nothing']);
});

test('R23: a read of an expired key waits until the expiry has committed', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 1000 });
  world.settle();
  session.read();
  world.nowMs += 1000;
  t.deepEqual(session.get('k'), []);
  t.deepEqual(session.get('k'), []);
  world.retryParked();
  t.deepEqual(session.read(), []);
  t.is(world.primary.state.keys.size, 1);
  world.settle();
  t.is(world.primary.state.keys.size, 0);
  world.retryParked();
  t.deepEqual(session.read(), ['3 GOTK nothing', '4 GOTK nothing']);
});

test('R23: concurrent reads of an expired key add only one log entry to remove it', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 10 });
  world.settle();
  world.nowMs += 10;
  const { next } = world.primary.log;
  for (let count = 0; count < 5; count += 1) session.get('k');
  world.pass(0);
  t.is(world.primary.log.next, next + 1);
});

test('R23: a scan waits until the expiries of its expired keys have committed', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('gone', '1', { span: 10 });
  session.put('gone too', '2', { span: 10 });
  session.put('kept', '3');
  world.settle();
  session.read();
  world.nowMs += 10;
  t.deepEqual(session.scan({ flags: 0 }), []);
  for (let round = 0; round < 3; round += 1) {
    world.settle();
    world.retryParked();
  }
  t.deepEqual(session.read(), ['5 RNGD done: kept=…']);
});

test('R23: while too few replicas are in sync, a read of an expired key fails with KV_NO_QUORUM and the key is not removed', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 10 });
  world.settle();
  session.read();
  world.freeze();
  world.pass(10);
  t.deepEqual(session.get('k'), ['3 FAIL KV_NO_QUORUM']);
  t.deepEqual(session.scan(), ['4 FAIL KV_NO_QUORUM']);
  t.is(world.primary.state.keys.size, 1);
});

test('R23: a write to an expired key treats the key as absent', (t) => {
  for (const backups of [0, 1]) {
    const world = new PartitionWorld({ backups });
    const [session] = sessions(world, 'a') as [TestSession];
    session.put('k', '5', { span: 10 });
    session.put('c', 'one', { span: 10 });
    session.put('d', 'one', { span: 10 });
    world.settle();
    session.read();
    world.nowMs += 10;
    const replies = [...session.incr('k'), ...session.cas('c', '0.0', 'two'), ...session.del('d')];
    world.settle();
    replies.push(...session.read());
    const outcomes = replies.map((line) => line.replace(/9\.\d+/, '9.n'));
    t.deepEqual(outcomes, ['5 DONE applied 9.n = 1', '6 DONE applied 9.n', '7 DONE applied 0.0']);
    t.regex(session.get('c').join(), /'two'/);
  }
});

test('R23: compare-and-set with the revision of an expired key fails', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  session.put('k', 'one', { span: 10 });
  world.nowMs += 10;
  t.deepEqual(session.cas('k', '9.3', 'two'), ['3 DONE refused 0.0']);
});

test('R23: a key that is overwritten before it expires survives its old deadline', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 10 });
  world.settle();
  world.nowMs += 9;
  session.put('k', 'two', { span: 10 });
  world.pass(1);
  world.settle();
  world.pass(0);
  world.settle();
  session.read();
  t.deepEqual(session.get('k'), ["4 GOTK 'two' 9.4 for 9"]);
});

test('R23: a key that is overwritten just before its expiry is logged keeps its new value', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 10 });
  world.settle();
  session.put('k', 'two');
  world.pass(10);
  world.settle();
  session.read();
  t.deepEqual(session.get('k'), ["4 GOTK 'two' 9.4"]);
});

test('R23: a key survives if its TTL is extended just before its expiry is logged', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 10 });
  session.put('for ever', 'two', { span: 10 });
  world.settle();
  session.expire('k', 100);
  session.expire('for ever', 0);
  world.pass(10);
  t.is(world.primary.expiring, 2);
  world.settle();
  t.deepEqual(session.read().slice(-2), ['4 DONE applied 9.3', '5 DONE applied 9.4']);
  t.deepEqual(session.get('k'), ["6 GOTK 'one' 9.3 for 90"]);
  t.deepEqual(session.get('for ever'), ["7 GOTK 'two' 9.4"]);
  world.pass(90);
  world.settle();
  t.deepEqual(session.get('k'), ['8 GOTK nothing']);
  t.is(world.backups[0]?.replica.state.keys.size, 1);
});

test('R23: the TTL of an expired key cannot be extended', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 10 });
  world.settle();
  world.nowMs += 10;
  session.expire('k', 100);
  world.settle();
  t.is(session.read().at(-1), '3 DONE applied 0.0');
});

test('R22: retrying a request that sets a TTL does not restart the TTL', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  session.put('k', 'one');
  const { sequence } = session;
  session.expire('k', 100, { sequence: sequence + 1 });
  world.nowMs += 60;
  t.deepEqual(session.expire('k', 100, { sequence: sequence + 1 }), ['4 DONE applied 9.3']);
  t.deepEqual(session.get('k'), ["5 GOTK 'one' 9.3 for 40"]);
});

test('R23: the pending expiry of a deleted key does not remove a new key that reuses its memory', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'one', { span: 10 });
  world.settle();
  session.del('k');
  world.pass(10);
  world.send(0, 1);
  world.acknowledge(0);
  session.put('other', 'two', { span: 5 });
  world.settle();
  session.read();
  t.deepEqual(session.get('other'), ["5 GOTK 'two' 9.6 for 5"]);
  world.pass(5);
  world.settle();
  t.deepEqual(session.get('other'), ['6 GOTK nothing']);
});

test('R23: 500 keys that expire together are removed from primary and backup', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  for (let count = 0; count < 500; count += 1) session.put(`key ${count}`, 'v', { span: 1 + (count % 10) });
  world.settle();
  world.pass(10);
  world.settle();
  t.is(world.primary.state.keys.size, 0);
  t.is(world.backups[0]?.replica.state.keys.size, 0);
});

test('R23: the primary limits the number of uncommitted log entries that remove expired keys', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  for (let count = 0; count < 3000; count += 1) {
    session.lowestUnanswered = session.sequence + 1;
    session.put(`key ${count}`, 'v', { span: 10 });
  }
  world.settle();
  const { next } = world.primary.log;
  world.pass(10);
  const { expiring } = world.primary;
  t.true(expiring > EXPIRIES_IN_FLIGHT_MAX / 2 && expiring <= EXPIRIES_IN_FLIGHT_MAX);
  t.is(world.primary.log.next - next, expiring);
  world.settle();
  t.is(world.primary.state.keys.size, 0);
  t.is(world.primary.expiring, 0);
  t.is(world.primary.log.next - next, 3000, 'one expiry for each');
});

test('R23: a scan does not wait for keys that expire after it has started', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  for (let count = 1; count <= 9; count += 1) session.put(`key ${count}`, '', { span: count });
  world.settle();
  session.read();
  world.nowMs += 3;
  t.deepEqual(session.scan({ flags: 0 }), []);
  for (let round = 0; round < 3; round += 1) {
    world.nowMs += 1;
    world.settle();
    world.retryParked();
  }
  const [page = ''] = session.read();
  t.regex(page, /done: key 4=… key 5=… key 6=… key 7=… key 8=… key 9=…$/);
});

test('R23: a primary without backups removes 20,000 keys that expire together', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  for (let count = 0; count < 20_000; count += 1) {
    session.lowestUnanswered = session.sequence + 1;
    session.put(`key ${count}`, 'v', { span: 1 });
  }
  world.pass(1);
  t.is(world.primary.state.keys.size, 0);
});

test('R23: incr leaves the TTL of a key unchanged', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  session.put('n', '1', { span: 100 });
  world.nowMs += 40;
  session.incr('n');
  t.deepEqual(session.get('n'), ["4 GOTK '2' 9.4 for 60"]);
});

test('R23: a put without a TTL removes the previous TTL', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  session.put('k', 'one', { span: 100 });
  session.put('k', 'two');
  world.pass(100);
  t.deepEqual(session.get('k'), ["4 GOTK 'two' 9.4"]);
});

test('R23: a log timestamp is the initial wall-clock time plus the elapsed monotonic time', (t) => {
  const world = new PartitionWorld();
  world.nowMs += 123.9;
  t.is(world.primary.logTimeMs(), UNIX_MS + 123);
});

test('R23: backups derive the same expiry times as the primary from the timestamps in the log', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  world.nowMs += 500;
  session.put('k', 'one', { span: 1000 });
  world.nowMs -= 400;
  session.put('l', 'two', { span: 1000 });
  world.settle();
  const deadlines = [world.primary.replica, world.backups[0]?.replica].map((replica) =>
    replica?.state.keys.earliestDeadlineMs(),
  );
  t.deepEqual(deadlines, [UNIX_MS + 1500, UNIX_MS + 1500]);
  t.is(world.primary.logTimeMs(), UNIX_MS + 500);
});
