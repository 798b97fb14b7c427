/** Key operations on a primary without backups, which commits and replies immediately. */
import test from 'ava';
import { PartitionWorld } from '../support/partition.ts';
import { sessions, TestSession } from '../support/session.ts';

test('a key can be written, read, overwritten and deleted', (t) => {
  const session = new TestSession(new PartitionWorld());
  t.deepEqual(session.get('k'), ['2 GOTK nothing']);
  t.deepEqual(session.put('k', 'one'), ['3 DONE applied 9.3']);
  t.deepEqual(session.get('k'), ["4 GOTK 'one' 9.3"]);
  t.deepEqual(session.put('k', 'two'), ['5 DONE applied 9.4']);
  t.deepEqual(session.get('k'), ["6 GOTK 'two' 9.4"]);
  t.deepEqual(session.del('k'), ['7 DONE applied 9.5']);
  t.deepEqual(session.get('k'), ['8 GOTK nothing']);
});

test('deleting a missing key succeeds with revision 0', (t) => {
  const session = new TestSession(new PartitionWorld());
  t.deepEqual(session.del('k'), ['2 DONE applied 0.0']);
});

test('a maximum-length key of NUL bytes can hold an empty value', (t) => {
  const session = new TestSession(new PartitionWorld());
  const key = '\0'.repeat(65_535);
  t.deepEqual(session.put(key, ''), ['2 DONE applied 9.3']);
  t.deepEqual(session.get(key), ["3 GOTK '' 9.3"]);
  t.deepEqual(session.get('\0'), ['4 GOTK nothing']);
});

test('the reply to a read is sent in chunks if the value is larger than 64 KiB', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  const large = new Uint8Array(64 * 1024 + 1);
  world.uploads.set(5, large);
  t.deepEqual(session.putUploaded('k', 5), ['2 DONE applied 9.3']);
  t.deepEqual(session.get('k'), []);
  t.deepEqual(session.caller.large, [[3, large.length]]);
  world.uploads.set(6, large.subarray(1));
  session.putUploaded('k', 6);
  t.is(session.get('k')[0]?.length, "5 GOTK '' 9.4".length + 64 * 1024);
});

test('compare-and-set succeeds only if the revision matches', (t) => {
  const session = new TestSession(new PartitionWorld());
  session.put('k', 'one');
  t.deepEqual(session.cas('k', '9.2', 'two'), ['3 DONE refused 9.3']);
  t.deepEqual(session.cas('k', '8.3', 'two'), ['4 DONE refused 9.3']);
  t.deepEqual(session.cas('k', '9.3', 'two'), ['5 DONE applied 9.4']);
  t.deepEqual(session.get('k'), ["6 GOTK 'two' 9.4"]);
});

test('compare-and-set with revision 0 succeeds only if the key is absent', (t) => {
  const session = new TestSession(new PartitionWorld());
  t.deepEqual(session.cas('k', '9.3', 'one'), ['2 DONE refused 0.0']);
  t.deepEqual(session.cas('k', '0.0', 'one'), ['3 DONE applied 9.3']);
  t.deepEqual(session.cas('k', '0.0', 'two'), ['4 DONE refused 9.3']);
});

test('a conditional delete succeeds only if the revision matches', (t) => {
  const session = new TestSession(new PartitionWorld());
  session.put('k', 'one');
  t.deepEqual(session.del('k', { flags: 1, revision: '9.9' }), ['3 DONE refused 9.3']);
  t.deepEqual(session.del('k', { flags: 1, revision: '9.3' }), ['4 DONE applied 9.4']);
  t.deepEqual(session.del('k', { flags: 1, revision: '9.3' }), ['5 DONE refused 0.0']);
});

test('R7: a failed conditional write or `tryLock()` adds no log entry if all earlier entries are committed', (t) => {
  const world = new PartitionWorld();
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.put('k', 'one');
  anna.lock('l', 0);
  const { next } = world.primary.log;
  anna.cas('k', '9.1', 'two');
  anna.cas('absent', '9.1', 'two');
  anna.del('k', { flags: 1, revision: '9.1' });
  t.deepEqual(bert.lock('l', 0), ['2 FAIL KV_LOCK_BUSY']);
  t.is(world.primary.log.next, next);
});

test('incr creates and updates an integer, and rejects a non-integer value', (t) => {
  const session = new TestSession(new PartitionWorld());
  t.deepEqual(session.incr('n', 5n), ['2 DONE applied 9.3 = 5']);
  t.deepEqual(session.incr('n', -7n), ['3 DONE applied 9.4 = -2']);
  t.deepEqual(session.get('n'), ["4 GOTK '-2' 9.4"]);
  session.put('k', 'seven');
  t.deepEqual(session.incr('k'), ['6 FAIL KV_NOT_INTEGER']);
  session.put('k', '007');
  t.deepEqual(session.incr('k'), ['8 FAIL KV_NOT_INTEGER']);
  t.deepEqual(session.get('k'), ["9 GOTK '007' 9.7"]);
});

test('incr rejects a result outside the signed 64-bit range', (t) => {
  const session = new TestSession(new PartitionWorld());
  const max = 2n ** 63n - 1n;
  t.deepEqual(session.incr('n', max), [`2 DONE applied 9.3 = ${max}`]);
  t.deepEqual(session.incr('n', 1n), ['3 FAIL KV_NOT_INTEGER']);
  t.deepEqual(session.incr('n', -1n), [`4 DONE applied 9.5 = ${max - 1n}`]);
  t.deepEqual(session.incr('m', -max - 1n), [`5 DONE applied 9.6 = ${-max - 1n}`]);
  t.deepEqual(session.incr('m', -1n), ['6 FAIL KV_NOT_INTEGER']);
});

test('a write from a closed connection is applied, and its reply is dropped', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  session.caller.closed = true;
  t.deepEqual(session.put('k', 'one'), []);
  t.deepEqual(session.get('k'), []);
  session.caller.closed = false;
  t.deepEqual(session.get('k'), ["4 GOTK 'one' 9.3"]);
});

test('each page of a scan lists its keys in order, and reports whether more follow', (t) => {
  const session = new TestSession(new PartitionWorld());
  t.deepEqual(session.scan(), ['2 RNGD done:']);
  for (const key of ['ab', 'b', 'ac', 'ad']) session.put(key, key.toUpperCase());
  t.deepEqual(session.scan(), ["7 RNGD done: ab='AB' ac='AC' ad='AD' b='B'"]);
  t.deepEqual(session.scan({ prefix: 'a' }), ["8 RNGD done: ab='AB' ac='AC' ad='AD'"]);
  t.deepEqual(session.scan({ flags: 0, prefix: 'b' }), ['9 RNGD done: b=…']);
  t.deepEqual(session.scan({ entriesMax: 2 }), ["10 RNGD more: ab='AB' ac='AC'"]);
  t.deepEqual(session.scan({ entriesMax: 2, from: 'ad' }), ["11 RNGD done: ad='AD' b='B'"]);
});

test('a scan page omits a value that is too large, without allocating memory for it', (t) => {
  const world = new PartitionWorld();
  const session = new TestSession(world);
  world.uploads.set(5, new Uint8Array(8 * 1024 * 1024));
  session.putUploaded('large', 5);
  t.deepEqual(session.scan(), ['3 RNGD done: large=…']);
  t.true(session.caller.frames.buffer.length < 1024 * 1024);
});
