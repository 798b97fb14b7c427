/** Locks at a partition's primary (locks.md). */

import test from 'ava';
import { WAIT_FOREVER } from '../../../src/protocol/write.ts';
import { PartitionWorld } from '../support/partition.ts';
import { sessions, type TestSession } from '../support/session.ts';

/** Anna holds the lock `l` with token 9.5. Bert and Carl have made no requests. */
function three(): { world: PartitionWorld; anna: TestSession; bert: TestSession; carl: TestSession } {
  const world = new PartitionWorld();
  const [anna, bert, carl] = sessions(world, 'a', 'b', 'c') as [TestSession, TestSession, TestSession];
  anna.lock('l', 0);
  return { world, anna, bert, carl };
}

test('L1: a grant is sent only after every replica has the lock', (t) => {
  const world = new PartitionWorld({ backups: 2 });
  const [anna] = sessions(world, 'a') as [TestSession];
  t.deepEqual(anna.lock('l', 0), []);
  world.send(0);
  world.acknowledge(0);
  t.deepEqual(anna.read(), []);
  world.send(1);
  world.acknowledge(1);
  t.deepEqual(anna.read(), ['2 LKDK 9.3']);
});

test('L1: a client is told that it is queued for a lock only after every replica has its request', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  t.deepEqual(bert.lock('l', 1000), []);
  world.settle();
  t.deepEqual(bert.read(), ['2 WAIT']);
  t.is(world.backups[0]?.replica.state.locks.waiting, 1);
});

test('L2: fencing tokens of a key increase across releases and deletion of the key', (t) => {
  const { anna, bert } = three();
  anna.unlock('l', '9.5');
  t.deepEqual(bert.lock('l', 0), ['2 LKDK 9.7']);
  bert.unlock('l', '9.7');
  bert.del('l');
  t.deepEqual(anna.lock('l', 0), ['4 LKDK 9.10']);
});

test("L2: a waiter's fencing token is the revision at which the previous holder released the lock", (t) => {
  const { anna, bert } = three();
  t.deepEqual(bert.lock('l', 1000), ['2 WAIT']);
  t.deepEqual(anna.unlock('l', '9.5'), ['3 DONE applied 9.7']);
  t.deepEqual(bert.read(), ['2 LKDK 9.7']);
});

test('L5: waiters are granted in FIFO order, and a new request cannot overtake them', (t) => {
  const { anna, bert, carl } = three();
  carl.lock('l', 1000);
  bert.lock('l', 1000);
  t.deepEqual(anna.unlock('l', '9.5'), ['3 DONE applied 9.8']);
  t.deepEqual(anna.lock('l', 0), ['4 FAIL KV_LOCK_BUSY']);
  t.deepEqual([carl.read(), bert.read()], [['2 LKDK 9.8'], []]);
  carl.unlock('l', '9.8');
  t.deepEqual(bert.read(), ['2 LKDK 9.9']);
});

test('L5: a queued lock request fails with KV_LOCK_BUSY when it times out', (t) => {
  const { world, anna, bert } = three();
  bert.lock('l', 1000);
  world.pass(999);
  t.deepEqual(bert.read(), []);
  world.pass(1);
  t.deepEqual(bert.read(), ['2 FAIL KV_LOCK_BUSY']);
  anna.unlock('l', '9.5');
  t.is(world.primary.state.locks.size, 0);
  t.deepEqual(bert.read(), []);
});

test('L5: queued lock requests time out in deadline order, not arrival order', (t) => {
  const { world, bert, carl } = three();
  bert.lock('l', 500);
  carl.lock('l', 200);
  world.pass(200);
  t.deepEqual([bert.read(), carl.read()], [[], ['2 FAIL KV_LOCK_BUSY']]);
  world.pass(300);
  t.deepEqual(bert.read(), ['2 FAIL KV_LOCK_BUSY']);
});

test('L5: once a queued lock request is granted, its timeout does not fail another request that queues later', (t) => {
  const { world, anna, bert, carl } = three();
  bert.lock('l', 100);
  anna.unlock('l', '9.5');
  carl.lock('l', 1000);
  world.pass(100);
  t.deepEqual(carl.read(), []);
  world.pass(900);
  t.deepEqual(carl.read(), ['2 FAIL KV_LOCK_BUSY']);
});

test('L5: a lock request without a timeout stays queued until it is granted', (t) => {
  const { world, anna, bert } = three();
  bert.lock('l', WAIT_FOREVER);
  for (let hour = 0; hour < 100; hour += 1) {
    world.primary.sessions.renew(anna.id);
    world.primary.sessions.renew(bert.id);
    world.pass(9000);
  }
  t.deepEqual(bert.read(), []);
  anna.unlock('l', '9.5');
  t.regex(bert.read().join(), /^2 LKDK/);
});

test("L5: a waiter gets the lock if the holder's release was logged before the waiter's timeout", (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  bert.lock('l', 1000);
  world.settle();
  bert.read();
  anna.unlock('l', '9.4');
  world.pass(1000);
  world.settle();
  t.deepEqual(bert.read(), ['2 LKDK 9.6']);
  t.is(world.primary.state.locks.size, 1);
  world.pass(10);
  world.settle();
  t.deepEqual(bert.read(), []);
});

test('L5: a queued lock request does not time out while its partition cannot accept writes', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [anna, bert] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  anna.lock('l', 0);
  bert.lock('l', 1000);
  world.settle();
  bert.read();
  world.freeze();
  world.pass(1000);
  world.thaw();
  world.settle();
  t.deepEqual(bert.read(), []);
  world.pass(1);
  world.settle();
  t.deepEqual(bert.read(), ['2 FAIL KV_LOCK_BUSY']);
});

test('L5: cancelling a queued lock request removes it from the queue', (t) => {
  const { world, anna, bert, carl } = three();
  bert.lock('l', 1000);
  carl.lock('l', 1000);
  const lines = bert.cancel('l', 1);
  t.is(lines.length, 2);
  t.regex(lines[0] as string, /^3 DONE applied/);
  t.is(lines[1], '2 FAIL KV_LOCK_BUSY');
  anna.unlock('l', '9.5');
  t.deepEqual([bert.read(), carl.read()], [[], ['2 LKDK 9.9']]);
  t.is(world.primary.state.locks.waiting, 0);
});

test('L5: cancelling a granted lock request releases the lock to the next waiter', (t) => {
  const { anna, bert, carl } = three();
  bert.lock('l', 1000);
  carl.lock('l', 1000);
  anna.unlock('l', '9.5');
  t.deepEqual(bert.read(), ['2 LKDK 9.8']);
  t.regex(bert.cancel('l', 1).join(), /^3 DONE applied/);
  t.deepEqual(carl.read(), ['2 LKDK 9.9']);
});

test('L5: cancelling an unknown or already cancelled lock request changes nothing', (t) => {
  const { world, anna, bert } = three();
  bert.lock('l', 1000);
  bert.cancel('l', 1);
  bert.cancel('l', 1);
  bert.cancel('l', 77);
  t.regex(anna.unlock('l', '9.4').join(), /KV_NOT_HELD/);
  t.is(world.primary.state.locks.size, 1);
  t.regex(anna.unlock('l', '9.5').join(), /applied/);
});

test('L5: a lock request that arrives after its cancellation is not granted', (t) => {
  const { world, anna, bert } = three();
  bert.sequence = 1;
  bert.cancel('l', 1);
  anna.unlock('l', '9.5');
  t.deepEqual(bert.lock('l', 1000, { sequence: 1 }), ['3 FAIL KV_LOCK_BUSY']);
  t.is(world.primary.state.locks.size, 0);
});

test('L5: a cancel does not release a lock that another request acquired', (t) => {
  const { world, anna, bert } = three();
  bert.lock('m', 0);
  bert.cancel('m', 7);
  anna.cancel('l', 7);
  t.is(world.primary.state.locks.size, 2);
});

test('L6: a release with a wrong session or token fails with KV_NOT_HELD and changes nothing', (t) => {
  const { world, anna, bert } = three();
  t.deepEqual(bert.unlock('l', '9.5'), ['2 FAIL KV_NOT_HELD']);
  t.deepEqual(anna.unlock('l', '9.4'), ['3 FAIL KV_NOT_HELD']);
  t.deepEqual(anna.unlock('l', '8.5'), ['4 FAIL KV_NOT_HELD']);
  t.deepEqual(anna.unlock('free', '9.5'), ['5 FAIL KV_NOT_HELD']);
  t.is(world.primary.state.locks.size, 1);
  t.deepEqual(bert.lock('l', 0), ['3 FAIL KV_LOCK_BUSY']);
  t.deepEqual(anna.unlock('l', '9.5'), ['6 DONE applied 9.10']);
  t.deepEqual(anna.unlock('l', '9.5'), ['7 FAIL KV_NOT_HELD']);
});

test('L6: locks are not reentrant: a second request of the holder queues', (t) => {
  const { anna } = three();
  t.deepEqual(anna.lock('l', 0), ['3 FAIL KV_LOCK_BUSY']);
  t.deepEqual(anna.lock('l', 1000), ['4 WAIT']);
  t.deepEqual(anna.unlock('l', '9.5'), ['5 DONE applied 9.7', '4 LKDK 9.7']);
});

test('a lock and the value of the same key are independent', (t) => {
  const { world, anna, bert } = three();
  t.deepEqual(bert.put('l', 'free for all'), ['2 DONE applied 9.6']);
  t.deepEqual(bert.del('l'), ['3 DONE applied 9.7']);
  t.is(world.primary.state.locks.size, 1);
  t.deepEqual(anna.unlock('l', '9.5'), ['3 DONE applied 9.8']);
});
