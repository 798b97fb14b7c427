import test from 'ava';
import { type Follower, FollowerState } from '../../src/replication/follower.ts';
import { Primary } from '../../src/replication/primary.ts';
import { Replica } from '../../src/replication/replica.ts';
import { describeLog, fill } from './support/entries.ts';

const PUT = 2;
const NO_BODY = new Uint8Array(0);

function append(primary: Primary, timeMs = 0): number {
  return primary.append(PUT, timeMs, NO_BODY, 0, 0);
}

interface Subject {
  readonly primary: Primary;
  /** The followers 1, 2, …, which are all in sync. */
  readonly followers: readonly Follower[];
}

/** Returns a primary that has started epoch 5 on top of the log of `replica`. */
function opened(others: number, replica: Replica = new Replica(), operationsMax?: number): Subject {
  const primary = new Primary(replica, 5, 1000, operationsMax);
  const followers = Array.from({ length: others }, (_, index) => primary.follow(index + 1));
  for (const follower of followers) follower.inSync = true;
  primary.advance();
  return { primary, followers };
}

/** Returns a primary of epoch 5 whose barrier all followers have acknowledged. */
function serving(others: number, operationsMax?: number): Subject {
  const subject = opened(others, new Replica(), operationsMax);
  for (const follower of subject.followers) subject.primary.onAcknowledged(follower, 5, 1);
  return subject;
}

/** Returns a serving primary with one in-sync follower. */
function pair(): { primary: Primary; one: Follower } {
  const { primary, followers } = serving(1);
  return { primary, one: followers[0] as Follower };
}

/** Returns a serving primary with two in-sync followers. */
function trio(): { primary: Primary; one: Follower; two: Follower } {
  const { primary, followers } = serving(2);
  return { primary, one: followers[0] as Follower, two: followers[1] as Follower };
}

test('R5: an entry is committed once every member of the in-sync set has acknowledged it', (t) => {
  const { primary, one, two } = trio();
  append(primary);
  append(primary);
  t.false(primary.onAcknowledged(one, 5, 3));
  t.is(primary.commitOperation, 1);
  t.true(primary.onAcknowledged(two, 5, 2));
  t.is(primary.commitOperation, 2);
  t.true(primary.onAcknowledged(two, 5, 3));
  t.is(primary.commitOperation, 3);
});

test('R5: a primary without in-sync followers commits an entry on its own', (t) => {
  const { primary } = opened(0);
  t.true(primary.serving);
  append(primary);
  t.true(primary.advance());
  t.is(primary.commit, 2);
});

test('R5: an out-of-sync follower neither delays a commit nor causes one', (t) => {
  const { primary, one, two } = trio();
  two.inSync = false;
  append(primary);
  t.false(primary.onAcknowledged(two, 5, 2));
  t.is(primary.commitOperation, 1);
  t.true(primary.onAcknowledged(one, 5, 2));
  t.is(primary.commitOperation, 2);
});

test('R5, R19: a commit also waits for a follower that is about to join the in-sync set', (t) => {
  const { primary, one, two } = trio();
  two.inSync = false;
  two.proposed = true;
  append(primary);
  t.false(primary.onAcknowledged(one, 5, 2));
  t.true(primary.onAcknowledged(two, 5, 2));
});

test('R5, R18: a commit no longer waits for a follower that was removed from the in-sync set', (t) => {
  const { primary, one, two } = trio();
  append(primary);
  primary.onAcknowledged(one, 5, 2);
  two.inSync = false;
  t.true(primary.advance());
  t.is(primary.commitOperation, 2);
});

test('R5, R7: nothing is committed while fewer than the minimum number of replicas are in sync', (t) => {
  const { primary, one } = pair();
  append(primary);
  primary.frozen = true;
  t.false(primary.onAcknowledged(one, 5, 2));
  t.false(primary.advance());
  t.is(primary.commitOperation, 1);
  primary.frozen = false;
  t.true(primary.advance());
  t.is(primary.commitOperation, 2);
});

test('R5: the commit index does not decrease when a lagging follower joins the in-sync set', (t) => {
  const { primary, one } = pair();
  append(primary);
  primary.onAcknowledged(one, 5, 2);
  primary.follow(2).inSync = true;
  t.false(primary.advance());
  t.is(primary.commit, 2);
});

test('R5: a duplicate or late acknowledgement changes nothing', (t) => {
  const { primary, one } = pair();
  append(primary);
  append(primary);
  t.true(primary.onAcknowledged(one, 5, 3));
  t.false(primary.onAcknowledged(one, 5, 3));
  t.false(primary.onAcknowledged(one, 5, 2));
  t.is(primary.commitOperation, 3);
});

test('R2: the primary ignores acknowledgements from another epoch', (t) => {
  const { primary, followers } = opened(1);
  const [one] = followers as [Follower];
  t.false(primary.onAcknowledged(one, 4, 1));
  t.false(primary.onAcknowledged(one, 6, 1));
  t.false(primary.onAcknowledged(one, 5, 0));
  t.is(one.state, FollowerState.unknown);
  t.is(primary.commit, 0);
});

test('R2: a replica cannot become primary in an epoch older than one it has already accepted', (t) => {
  const replica = new Replica();
  const { epoch } = new Primary(replica, 5, 1000);
  t.is(replica.promised, epoch);
  replica.promise(9);
  t.throws(() => new Primary(replica, 8, 1000), { name: 'AssertionError', message: /R2/ });
});

test('R6: an acknowledgement of an entry that was never appended throws an AssertionError', (t) => {
  const { primary, one } = pair();
  t.true(primary.hasAppended(5, 1));
  t.false(primary.hasAppended(5, 2));
  t.true(primary.hasAppended(4, 99));
  t.throws(() => primary.onAcknowledged(one, 5, 2), { name: 'AssertionError' });
});

test('R11: a new primary accepts no requests until the first entry of its epoch is committed', (t) => {
  const { primary, followers } = opened(2);
  const [one, two] = followers as [Follower, Follower];
  t.false(primary.serving);
  t.throws(() => append(primary), { name: 'AssertionError' });
  primary.onAcknowledged(one, 5, 1);
  t.false(primary.serving);
  t.throws(() => append(primary), { name: 'AssertionError' });
  primary.onAcknowledged(two, 5, 1);
  t.true(primary.serving);
  t.is(append(primary), 1);
});

test('R11, R5: entries of previous epochs are committed only with the first entry of the new epoch', (t) => {
  const replica = fill(new Replica(), 3, 4);
  const { primary, followers } = opened(1, replica);
  const [one] = followers as [Follower];
  t.is(primary.barrier, 4);
  t.false(primary.onAcknowledged(one, 3, 4));
  t.is(primary.commit, 0);
  t.true(primary.onAcknowledged(one, 5, 1));
  t.is(primary.commit, 5);
});

test('R11, R15: a new primary keeps its log and appends an entry that marks the start of its epoch', (t) => {
  const replica = fill(new Replica(), 3, 2);
  new Primary(replica, 9, 1000);
  t.deepEqual(describeLog(replica.log), ['3.1 barrier 0.0', '3.2 entry 2', '9.1 barrier 3.2']);
  t.deepEqual(replica.last, { epoch: 9, operation: 1 });
});

test('a new primary must use a higher epoch than the last one in its log', (t) => {
  const replica = fill(new Replica(), 5, 2);
  t.throws(() => new Primary(replica, 5, 1000), { name: 'AssertionError' });
  t.throws(() => new Primary(replica, 4, 1000), { name: 'AssertionError' });
  t.notThrows(() => new Primary(replica, 6, 1000));
});

test('R23: the timestamps of log entries never decrease', (t) => {
  const { primary } = serving(0);
  append(primary, 2000);
  append(primary, 1500);
  append(primary, 2001);
  const times = [0, 1, 2, 3].map((position) => primary.replica.log.timeMs(position));
  t.deepEqual(times, [1000, 2000, 2000, 2001]);
});

test('R15: after a log mismatch, the primary resends from the position that the follower reports', (t) => {
  const { primary, one } = pair();
  for (let count = 0; count < 5; count += 1) append(primary);
  one.sent = primary.replica.log.next;
  primary.onMismatch(one, 5, 3);
  t.is(one.sent, 3);
  primary.onAcknowledged(one, 5, 5);
  const { commit } = primary;
  primary.onMismatch(one, 5, 2);
  t.deepEqual([one.sent, one.match, primary.commit], [2, 2, commit]);
  t.true(primary.onAcknowledged(one, 5, 6));
});

test('R15: after a log mismatch, the primary goes back to the last entry that both logs may have in common', (t) => {
  const replica = fill(fill(new Replica(), 2, 3), 3, 4);
  const { primary, followers } = opened(1, replica);
  const [one] = followers as [Follower];
  // The follower reports more of epoch 3 than the primary has, less of epoch 2, or the unknown epoch 4.
  for (const [epoch, operation, sent] of [
    [3, 9, 7],
    [3, 2, 5],
    [4, 1, 7],
    [2, 3, 3],
    [2, 1, 1],
    [1, 7, 0],
    [0, 0, 0],
  ] as const) {
    primary.onMismatch(one, epoch, operation);
    t.is(one.sent, sent, `${epoch}.${operation}`);
  }
  t.is(one.state, FollowerState.unknown);
});

test('R21: a follower that needs compacted entries is sent no entries until it has a snapshot', (t) => {
  const replica = fill(new Replica(), 3, 6);
  replica.commit = 5;
  replica.dropBefore(4);
  const { primary, followers } = opened(1, replica);
  const [one] = followers as [Follower];
  primary.onMismatch(one, 3, 3);
  t.is(one.state, FollowerState.needsSnapshot);
  t.is(one.sent, primary.replica.log.next);
  t.is(one.neededFrom, Number.POSITIVE_INFINITY);
  one.snapshotAt = 5;
  t.is(one.neededFrom, 5);
  primary.onMismatch(one, 3, 5);
  t.is(one.state, FollowerState.unknown);
  t.is(one.sent, 5);
});

test('after a reconnect, the primary resends the unacknowledged entries', (t) => {
  const { primary, one, two } = trio();
  append(primary);
  append(primary);
  one.sent = primary.replica.log.next;
  two.sent = primary.replica.log.next;
  t.true(primary.sentAll);
  primary.onAcknowledged(one, 5, 2);
  primary.resend(one);
  t.deepEqual([one.sent, two.sent], [2, 3]);
  t.false(primary.sentAll);
});

test('a late acknowledgement makes the primary skip the entries that it was about to resend', (t) => {
  const { primary, one } = pair();
  append(primary);
  append(primary);
  primary.resend(one);
  t.is(one.sent, 1);
  primary.onAcknowledged(one, 5, 3);
  t.is(one.sent, 3);
});

test('R4: when a follower has lost its data, the primary forgets which log entries it has sent to that follower and which were acknowledged', (t) => {
  const { primary, one } = pair();
  append(primary);
  primary.onAcknowledged(one, 5, 2);
  append(primary);
  primary.resetFollower(one);
  t.deepEqual([one.state, one.match, one.sent], [FollowerState.unknown, 0, 0]);
  t.false(primary.advance());
  t.is(primary.commitOperation, 2);
  t.true(primary.onAcknowledged(one, 5, 3));
});

test('`neededFrom` is the oldest log position that the primary must retain for a follower', (t) => {
  const { primary, one, two } = trio();
  append(primary);
  t.deepEqual([one.neededFrom, two.neededFrom], [1, 1]);
  primary.onAcknowledged(one, 5, 2);
  t.is(one.neededFrom, 2);
  primary.resetFollower(two);
  t.is(two.neededFrom, two.sent);
});

test('adding a follower twice throws, and removing one twice is harmless', (t) => {
  const { primary, one, two } = trio();
  t.throws(() => primary.follow(1), { name: 'AssertionError' });
  t.is(primary.follower(2), two);
  primary.unfollow(2);
  primary.unfollow(2);
  t.is(primary.follower(2), null);
  t.deepEqual(primary.followers, [one]);
});

test('a primary requests a new epoch before its per-epoch entry counter runs out', (t) => {
  const { primary } = serving(0, 6);
  const tiring: boolean[] = [];
  while (!primary.exhausted) {
    append(primary);
    tiring.push(primary.needsNewEpoch);
  }
  t.deepEqual(tiring, [false, true, true, true, true]);
  t.deepEqual(primary.replica.last, { epoch: 5, operation: 6 });
  primary.replica.log.startAt(2 ** 31 - 2);
  append(primary);
  t.deepEqual(primary.replica.last, { epoch: 5, operation: 2 ** 31 - 1 });
  t.throws(() => append(primary), { name: 'AssertionError' });
});

test('a primary keeps its log when it stays primary in the next epoch', (t) => {
  const { primary } = serving(0, 3);
  append(primary);
  append(primary);
  const { replica } = primary;
  const next = new Primary(replica, 6, 900, 3);
  next.advance();
  next.append(PUT, 950, NO_BODY, 0, 0);
  next.advance();
  t.is(next.commit, 5);
  t.is(next.commitOperation, 2);
  const log = ['5.1 barrier 0.0', '5.2 entry ', '5.3 entry ', '6.1 barrier 5.3', '6.2 entry '];
  t.deepEqual(describeLog(replica.log), log);
  t.is(replica.log.timeMs(4), 1000);
});
