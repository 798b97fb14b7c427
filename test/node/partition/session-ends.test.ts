/** L3: a session with many locks releases them in batches, but other clients see them all as free immediately. */
import test from 'ava';
import { CLEARED_PER_TURN } from '../../../src/node/partition/clearance.ts';
import { SINGLE_ENTRY_LOCKS_MAX } from '../../../src/node/partition/session-ends.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { PartitionWorld } from '../support/partition.ts';
import { sessions, TestSession } from '../support/session.ts';

const MANY = 3000;

function holdMany(world: PartitionWorld, session: TestSession, count = MANY): void {
  for (let lock = 0; lock < count; lock += 1) {
    session.lowestUnanswered = session.sequence + 1;
    session.lock(`lock ${lock}`, 0);
    if (lock % 500 === 0) world.settle();
  }
  world.settle();
  session.read();
}

/** Runs `act`, and returns how many locks each applied entry released. */
function letGo(world: PartitionWorld, act: () => void): number[] {
  const { state } = world.primary;
  const counts: number[] = [];
  let { size } = state.locks;
  const before = state.onApplied;
  state.onApplied = (): void => {
    if (state.locks.size < size) counts.push(size - state.locks.size);
    size = state.locks.size;
  };
  act();
  state.onApplied = before;
  return counts;
}

test('L3: a closed or expired session with many locks releases them in bounded batches', (t) => {
  for (const isLoss of [false, true]) {
    const world = new PartitionWorld({ backups: 1 });
    const session = new TestSession(world);
    holdMany(world, session);
    const counts = letGo(world, () => {
      if (isLoss) world.pass(20_000);
      else t.true(world.primary.sessions.leave(session.id));
      world.settle();
    });
    t.is(
      counts.reduce((sum, count) => sum + count, 0),
      MANY,
    );
    t.true(Math.max(...counts) <= CLEARED_PER_TURN);
    t.is(world.primary.state.attachments.size, 0);
    t.is(world.backups[0]?.replica.state.locks.size, 0);
    const { losses } = world.primary.state;
    t.is([...losses.from(0)].length, 64);
    t.is(losses.sinceMs, world.primary.state.appliedTimeMs, 'nothing is said of those that went before');
  }
});

test('L3: a session with few locks releases them in one log entry', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  holdMany(world, session, SINGLE_ENTRY_LOCKS_MAX);
  t.deepEqual(
    letGo(world, () => {
      world.primary.sessions.leave(session.id);
      world.settle();
    }),
    [SINGLE_ENTRY_LOCKS_MAX],
  );
});

test('L3: a lock of a closed session can be acquired before the background cleanup reaches it', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [session, other] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  holdMany(world, session);
  world.primary.sessions.leave(session.id);
  for (const lock of [MANY - 1, 5, MANY / 2]) other.lock(`lock ${lock}`, 0);
  world.send(0);
  world.acknowledge(0);
  t.true(world.primary.state.locks.size > MANY / 2, 'the others are still there');
  t.deepEqual(
    other.read().map((line) => line.replace(/^\d+ (\w+).*/, '$1')),
    ['LKDK', 'LKDK', 'LKDK'],
  );
  world.settle();
  t.is(world.primary.state.locks.size, 3);
});

test('L5: the locks of a closed session go to other waiters in order, never to that session', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [session, first, second] = sessions(world, 'a', 'b', 'c') as [TestSession, TestSession, TestSession];
  holdMany(world, session);
  session.lock('lock 7', 60_000);
  first.lock('lock 7', 60_000);
  second.lock('lock 7', 60_000);
  first.lock('lock 9', 60_000);
  world.settle();
  for (const one of [first, second]) one.read();
  world.primary.sessions.leave(session.id);
  world.settle();
  t.is(first.read().filter((line) => line.includes('LKDK')).length, 2);
  t.deepEqual(second.read(), []);
  t.is(world.primary.state.locks.size, 2);
  t.is(world.primary.state.locks.waiting, 1);
});

test('L12: the work to end a session is linear in the number of its held and queued locks', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const [session, other] = sessions(world, 'a', 'b') as [TestSession, TestSession];
  holdMany(world, session);
  other.lock('hot', 0);
  for (let wait = 0; wait < 500; wait += 1) session.lock('hot', 60_000);
  world.settle();
  const { locks } = world.primary.state;
  t.is(locks.waiting, 500);
  const waitAfter = locks.waitAfter.bind(locks);
  let visits = 0;
  locks.waitAfter = (request): number => {
    visits += 1;
    return waitAfter(request);
  };
  world.primary.sessions.leave(session.id);
  world.settle();
  t.deepEqual([locks.size, locks.waiting], [1, 0]);
  t.true(visits <= 1000, `${visits} visits`);
});

test('L13: a lock stays unavailable for its `delayMs` even if its session expires with 500 other locks', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  holdMany(world, session, 500);
  session.share('delayed', 5, 0, { lock: { delayMs: 60_000 } });
  world.settle();
  world.pass(20_000);
  world.settle();
  t.is(world.primary.state.locks.size, 1);
  t.is(world.primary.state.locks.requests.abandonedCount, 1);
});

test('R22: a session that is reopened while its locks are being released holds none of them', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  holdMany(world, session);
  const former = session.attachment;
  world.primary.sessions.leave(session.id);
  world.send(0);
  world.acknowledge(0);
  session.attach();
  t.not(session.attachment, former);
  t.is(world.primary.state.locks.size, 0);
  t.is(world.primary.state.attachments.size, 1);
});

test('R16: after a failover, the new primary finishes releasing the locks of an expired session', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  holdMany(world, session);
  world.pass(20_000);
  world.send(0);
  world.acknowledge(0);
  world.tellCommit(0);
  const left = world.keptBy(1).state.locks.size;
  t.true(left > 0 && left < MANY);
  world.elect(1, 10);
  world.settle();
  world.primary.tick();
  world.pass(20_000);
  world.settle();
  for (const member of [0, 1]) t.is(world.keptBy(member).state.locks.size, 0);
  t.is(world.primary.log.kind(world.primary.log.next - 1), EntryKind.detach);
});

test('L3: an expired session with many waits loses them in batches, and each fails with KV_NO_SESSION', (t) => {
  const world = new PartitionWorld({ backups: 1 });
  const session = new TestSession(world);
  for (let request = 0; request <= MANY; request += 1) {
    session.lock('hot', 600_000);
    if (request % 500 === 0) world.settle();
  }
  session.read();
  const { state } = world.primary;
  t.is(state.locks.waiting, MANY);
  let mostEnded = 0;
  state.onApplied = (): void => {
    mostEnded = Math.max(mostEnded, state.locks.endedCount);
  };
  world.pass(20_000);
  world.settle();
  t.is(mostEnded, 1);
  t.is(session.read().filter((line) => line.includes('KV_NO_SESSION')).length, MANY);
  t.deepEqual([state.attachments.size, state.locks.size, world.backups[0]?.replica.state.locks.waiting], [0, 0, 0]);
});
