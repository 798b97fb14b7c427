/** A primary whose log, epoch or sessions have reached the limits of their counters. */
import test from 'ava';
import { tokenText } from '../../../src/protocol/lock-facts.ts';
import { OPERATIONS_PER_EPOCH_MAX } from '../../../src/replication/primary.ts';
import { withOrigins } from '../../../tools/simulate/worlds/age.ts';
import { PartitionWorld } from '../support/partition.ts';
import { sessions, TestSession } from '../support/session.ts';

/** Advances a session's sequence numbers as if it had received the replies to `count` requests. */
function skipRequests(session: TestSession, count: number): void {
  session.sequence += count;
  session.lowestUnanswered = session.sequence + 1;
}

/** Moves a session's window by more than 2^31, with three log entries. */
function ageSession(session: TestSession): void {
  for (let step = 0; step < 3; step += 1) {
    skipRequests(session, 2 ** 30);
    session.put('filler', '');
  }
}

/** Returns a session that holds the lock `l` with the token 9.4, and one that waits for it. */
function contend(world: PartitionWorld): [TestSession, TestSession] {
  const [holder, waiter] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  holder.lock('l', 0);
  waiter.lock('l', 1000);
  return [holder, waiter];
}

for (const position of [2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 40 + 5]) {
  test(`R22: a resent write joins its pending entry at log position ${position}`, (t) =>
    withOrigins({ logPosition: position - 2 }, async () => {
      const world = new PartitionWorld({ backups: 1 });
      const session = new TestSession(world);
      session.put('k', 'v');
      session.reconnect();
      session.put('k', 'v', { sequence: 1 });
      world.settle();
      t.deepEqual(session.read(), ['3 DONE applied 9.3']);
      t.is(world.primary.log.next, position + 1);
    }));
}

test('R24: a session can write after more than 2^31 rejected try-locks in a row', (t) => {
  const [, poller] = contend(new PartitionWorld());
  for (let step = 0; step < 3; step += 1) {
    skipRequests(poller, 2 ** 30);
    t.regex(poller.lock('l', 0).join(), /KV_LOCK_BUSY/);
  }
  t.deepEqual(poller.put('k', 'v'), ['6 DONE applied 9.9']);
});

test('L5: a wait that is resent after 2^31 other writes of its session is still granted', (t) => {
  const [holder, waiter] = contend(new PartitionWorld());
  ageSession(waiter);
  waiter.reconnect();
  t.deepEqual(waiter.lock('l', 1000, { sequence: 1 }), ['6 WAIT']);
  holder.unlock('l', '9.4');
  t.deepEqual(waiter.read(), ['6 LKDK 9.9']);
});

test('L14: a session can write after an operator breaks a lock that it acquired 2^31 writes ago', (t) => {
  const world = new PartitionWorld();
  const [holder, waiter] = contend(world);
  ageSession(holder);
  world.primary.locks.breaks.begin(Buffer.from('l'), new Set([tokenText(9, 4)]), 'operator', () => undefined);
  t.deepEqual(waiter.read(), ['2 LKDK 9.9']);
  t.deepEqual(holder.put('k', 'v'), ['6 DONE applied 9.10']);
});

test('a primary ends all overdue waits even if the first one uses up its epoch', (t) => {
  const world = new PartitionWorld();
  const [, waiter] = contend(world);
  waiter.lock('l', 1000);
  const { replica } = world.primary;
  replica.core.restart(OPERATIONS_PER_EPOCH_MAX - 1, replica.core.epochs.list, replica.core.lastTimeMs, world.nowMs);
  replica.applied = replica.log.next;
  world.pass(1500);
  t.is(waiter.read().filter((line) => line.includes('KV_LOCK_BUSY')).length, 2);
  t.deepEqual(replica.core.last, { epoch: 9, operation: OPERATIONS_PER_EPOCH_MAX + 1 });
  t.false(world.primary.writable);
});

test('L5: cancelling a wait after 2^31 other writes frees its late grant, and the session can still write', (t) => {
  const world = new PartitionWorld();
  const [holder, waiter] = contend(world);
  ageSession(waiter);
  holder.unlock('l', '9.4');
  t.deepEqual(waiter.read(), ['2 LKDK 9.9']);
  t.regex(waiter.cancel('l', 1).join(), /^6 DONE/);
  t.deepEqual(holder.lock('l', 0), ['4 LKDK 9.11']);
  t.deepEqual(waiter.put('k', 'v'), ['7 DONE applied 9.12']);
});

test('R22: a lock request just beyond the window fails with KV_OVERLOADED, so that its client retries it', (t) => {
  const session = new TestSession(new PartitionWorld());
  t.regex(session.lock('l', 1000, { sequence: session.lowestUnanswered + 4096 }).join(), /KV_OVERLOADED/);
});

test('a session can write after its primary releases a lock that it acquired 2^31 writes ago', (t) => {
  const world = new PartitionWorld();
  const [holder, waiter] = contend(world);
  ageSession(holder);
  world.primary.sessionEnds.releaseFirst(0);
  t.deepEqual(waiter.read(), ['2 LKDK 9.9']);
  t.deepEqual(holder.put('k', 'v'), ['6 DONE applied 9.10']);
});
