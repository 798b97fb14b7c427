/** R22: a request sent again takes effect once. */
import test from 'ava';
import { RECORDS_MAX } from '../../../src/replication/outcomes.ts';
import { UPLOADED } from '../../helpers/bodies.ts';
import { PartitionWorld } from '../support/partition.ts';
import { sessions, TestSession } from '../support/session.ts';

test('R22: a retry returns the recorded outcome of its first attempt', (t) => {
  const session = new TestSession(new PartitionWorld());
  session.incr('n', 5n);
  t.deepEqual(session.incr('n', 5n, { sequence: 1 }), ['3 DONE applied 9.3 = 5']);
  session.put('k', 'seven');
  session.incr('k');
  t.deepEqual(session.incr('k', 1n, { sequence: 3 }), ['6 FAIL KV_NOT_INTEGER']);
  session.lock('l', 0);
  t.deepEqual(session.lock('l', 0, { sequence: 4 }), ['8 LKDK 9.6']);
  session.unlock('l', '9.6');
  t.deepEqual(session.unlock('l', '9.6', { sequence: 5 }), ['10 DONE applied 9.7']);
  session.unlock('l', '9.6');
  t.deepEqual(session.unlock('l', '9.6', { sequence: 6 }), ['12 FAIL KV_NOT_HELD']);
  t.deepEqual(session.get('n'), ["13 GOTK '5' 9.3"]);
});

test('R22: the retry of a failed conditional write returns the original result', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'one');
  session.cas('k', '9.9', 'two');
  world.settle();
  t.deepEqual(session.read(), ['2 DONE applied 9.3', '3 DONE refused 9.3']);
  session.put('k', 'three');
  world.settle();
  session.read();
  t.deepEqual(session.cas('k', '9.9', 'two', { sequence: 2 }), ['5 DONE refused 9.3']);
});

test('R22: if a retry arrives while the first attempt is uncommitted, only the retry gets a reply', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.incr('n', 5n);
  const { next } = world.primary.log;
  t.deepEqual(session.incr('n', 5n, { sequence: 1 }), []);
  t.is(world.primary.log.next, next);
  world.settle();
  t.deepEqual(session.read(), ['3 DONE applied 9.3 = 5']);
  t.deepEqual(session.get('n'), ["4 GOTK '5' 9.3"]);
});

test('R22: a retry on a new connection gets its reply on that connection', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.incr('n', 5n);
  const broken = session.reconnect();
  t.deepEqual(session.incr('n', 5n, { sequence: 1 }), []);
  world.settle();
  t.deepEqual(session.read(), ['3 DONE applied 9.3 = 5']);
  t.deepEqual(broken.read(), []);
});

test("R22: when a late duplicate of a pending request arrives on a client's old connection, the client is told on its new connection to retry", (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [holder, session] = [new TestSession(world, 'a'), new TestSession(world, 'b')];
  holder.lock('l', 0);
  world.settle();
  const older = session.reconnect();
  const newer = session.caller;
  session.lock('l', 1000);
  world.settle();
  session.incr('n', 5n);
  session.read();
  session.caller = older;
  session.lock('l', 1000, { sequence: 1 });
  session.incr('n', 5n, { sequence: 2 });
  t.deepEqual(
    newer.read().map((reply) => reply.split(' ').slice(0, 2).join(' ')),
    ['2 MOVD', '3 MOVD'],
  );
  world.settle();
  session.caller = newer;
  t.regex(session.incr('n', 5n, { sequence: 2 }).join(), /DONE applied .* = 5$/);
});

test('R22: a retry fails with KV_AMBIGUOUS if the result of its first attempt is no longer stored', (t) => {
  const session = new TestSession(new PartitionWorld());
  session.incr('n');
  session.incr('n', 1n, { lowestUnanswered: 2 });
  t.deepEqual(session.incr('n', 1n, { sequence: 1 }), ['4 FAIL KV_AMBIGUOUS']);
  t.deepEqual(session.get('n'), ["5 GOTK '2' 9.4"]);
});

test('R22: a delayed write is not applied, and fails with KV_AMBIGUOUS, if the client has meanwhile told the primary that it stopped waiting for it', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.put('k', 'v', { sequence: 2, lowestUnanswered: 2 });
  session.incr('n', 1n, { sequence: 1 });
  world.settle();
  t.deepEqual(session.read(), ['2 DONE applied 9.3', '3 FAIL KV_AMBIGUOUS']);
  t.deepEqual(session.get('n'), ['4 GOTK nothing']);
});

test('R22, L5: a cancelled lock request is not granted even if it arrives after later writes', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  session.cancel('l', 1);
  session.put('k', 'v', { sequence: 2, lowestUnanswered: 2 });
  session.lock('l', 1000, { sequence: 1 });
  world.settle();
  t.regex(session.read().join(), /4 FAIL KV_LOCK_BUSY$/);
  t.is(world.primary.state.locks.size, 0);
});

test('R22, L5: a cancelled lock request is not granted even after many failed `tryLock()` calls', (t) => {
  const world = new PartitionWorld();
  const [holder, session] = [new TestSession(world, 'a'), new TestSession(world, 'b')];
  holder.lock('l', 0);
  for (let tries = 0; tries < RECORDS_MAX; tries += 1) session.lock('l', 0, { lowestUnanswered: session.sequence + 1 });
  const given = { sequence: session.sequence + 1, lowestUnanswered: session.sequence + 1 };
  session.cancel('l', given.sequence);
  holder.unlock('l', '9.4');
  t.regex(session.lock('l', 1000, given).join(), /FAIL KV_LOCK_BUSY$/);
  t.is(world.primary.state.locks.size, 0);
  const next = { sequence: given.sequence + 1, lowestUnanswered: given.lowestUnanswered };
  t.regex(session.lock('l', 1000, next).join(), /LKDK/, 'the next request is granted');
});

test('R22: a request fails with KV_NO_SESSION if it refers to an unknown or closed session', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  const { attachment } = session;
  for (const wrong of [0n, attachment + 1n, attachment - (1n << 32n)]) {
    session.attachment = wrong;
    t.regex(session.put('k', 'v').join(), /^\d+ FAIL KV_NO_SESSION$/);
    t.regex(session.cancel('k', 1).join(), /^\d+ FAIL KV_NO_SESSION$/);
  }
  session.attachment = attachment;
  world.primary.sessions.leave(session.id);
  t.deepEqual(session.put('k', 'v'), ['8 FAIL KV_NO_SESSION']);
});

test('R22: registering a session with a partition twice returns the same session handle', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  session.incr('n');
  t.deepEqual(session.attach(), ['3 DONE applied 9.2']);
  t.is(world.primary.state.attachments.size, 1);
  t.deepEqual(session.incr('n', 1n, { sequence: 1 }), ['4 DONE applied 9.3 = 1']);
});

test('R22: requests from before a session was closed are not deduplicated after it is reopened', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  session.incr('n');
  world.primary.sessions.leave(session.id);
  t.deepEqual(session.attach(), ['3 DONE applied 9.5']);
  t.deepEqual(session.incr('n', 1n, { sequence: 1 }), ['4 DONE applied 9.6 = 2']);
});

test('R22: retries are deduplicated when sequence numbers pass 2³¹ and wrap to 0', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  // The lowest unanswered sequence advances by less than half of the 32-bit range at a time.
  for (const start of [2 ** 30, 2 ** 31 - 3, 2 ** 31 + 2 ** 30, 2 ** 32 - 3]) {
    for (let step = 0; step < 6; step += 1) {
      const [sequence, lowestUnanswered] = [start + step, start + Math.max(0, step - 1)];
      const first = session.incr('n', 1n, { sequence, lowestUnanswered });
      const second = session.incr('n', 1n, { sequence, lowestUnanswered });
      t.is(first[0]?.replace(/^\d+/, ''), second[0]?.replace(/^\d+/, ''));
    }
    t.regex(session.incr('n', 1n, { sequence: start }).join(), /KV_AMBIGUOUS/);
  }
  t.regex(session.get('n').join(), /'24'/);
});

test('R22: retrying a queued lock request does not queue it twice', (t) => {
  const [anna, bert] = sessions(new PartitionWorld(), 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  t.deepEqual(bert.lock('l', 1000), ['2 WAIT']);
  t.deepEqual(bert.lock('l', 1000, { sequence: 1 }), ['3 WAIT']);
  anna.unlock('l', '9.4');
  t.deepEqual(bert.read(), ['3 LKDK 9.6']);
});

test('R22: retrying a lock request returns its current status even after later requests have completed', (t) => {
  const [anna, bert] = sessions(new PartitionWorld(), 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  bert.lock('l', 1000);
  bert.lowestUnanswered = 2;
  bert.put('k', 'v');
  t.deepEqual(bert.lock('l', 1000, { sequence: 1 }), ['4 WAIT']);
  anna.unlock('l', '9.4');
  t.deepEqual(bert.read(), ['4 LKDK 9.7']);
  t.deepEqual(bert.lock('l', 1000, { sequence: 1 }), ['5 LKDK 9.7']);
  bert.unlock('l', '9.7');
  t.deepEqual(bert.lock('l', 1000, { sequence: 1 }), ['7 FAIL KV_LOCK_BUSY']);
});

test('R22: a queued lock request that is retried on a new connection is granted on that connection', (t) => {
  const [anna, bert] = sessions(new PartitionWorld(), 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  bert.lock('l', 1000);
  const broken = bert.reconnect();
  t.deepEqual(bert.lock('l', 1000, { sequence: 1 }), ['3 WAIT']);
  anna.unlock('l', '9.4');
  t.deepEqual(bert.read(), ['3 LKDK 9.6']);
  t.deepEqual(broken.read(), []);
});

test('R22: retrying a large write succeeds without uploading the value again', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  world.uploads.set(5, Buffer.from('uploaded'));
  session.putUploaded('k', 5);
  t.deepEqual(session.putUploaded('k', 6, { sequence: 1 }), ['3 DONE applied 9.3']);
});

test('when a client sends invalid sequence numbers to confirm which replies it has received, other sessions keep working', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  const far = RECORDS_MAX + 904;
  session.put('k', 'one', { sequence: far, lowestUnanswered: far + 1000 });
  // The lowest unanswered sequence jumps almost around the 32-bit range while entries are in flight.
  for (const lowestUnanswered of [2 ** 31 - 1, 2 ** 32 - 10_000, 0]) session.put('k', 'two', { lowestUnanswered });
  t.notThrows(() => world.settle());
  session.read();
  const [other] = sessions(world, 'b') as [TestSession];
  other.put('k', 'three');
  world.settle();
  t.regex(other.read().join(), /^2 DONE applied/);
});

test('the primary does not crash when a delete or lock request wrongly sets the flag that says its value was uploaded separately', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  const uploaded = { flags: UPLOADED, sequence: 5000, lowestUnanswered: 5000 };
  for (let count = 0; count < 2; count += 1) session.del('k', uploaded);
  for (let count = 0; count < 2; count += 1) session.lock('l', 0, { ...uploaded, sequence: 5001 });
  t.notThrows(() => world.settle());
});
