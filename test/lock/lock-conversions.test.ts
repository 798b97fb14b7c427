/** Example-based tests of lock modes, conversions and lock-delay (L7, L13). */
import test from 'ava';
import { EPOCH, NamedLocks } from './support/named-locks.ts';

const NONE = -1;

test('L7: readers share a lock, and a writer waits until all of them have released it', (t) => {
  const locks = new NamedLocks();
  t.is(locks.acquire('a', 'anna', 'read'), 'granted');
  t.is(locks.acquire('a', 'bert', 'read'), 'granted');
  t.is(locks.attempt('a', 'carl', 'protected write'), 'busy');
  t.is(locks.attempt('a', 'carl', 'concurrent read'), 'granted');
  t.is(locks.acquire('a', 'dora', 'write'), 'queued');
  for (const who of ['anna', 'carl']) locks.release('a', who);
  t.deepEqual(locks.news, []);
  locks.release('a', 'bert');
  t.deepEqual(locks.holders('a'), ['dora write 8']);
});

test('L7: when a writer releases a lock, all waiting readers get it at the same time and with the same fencing token', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'write');
  locks.acquire('a', 'bert', 'read');
  locks.acquire('a', 'carl', 'concurrent read');
  locks.acquire('a', 'dora', 'read');
  locks.release('a', 'anna');
  t.deepEqual(locks.news, ['bert read', 'carl concurrent read', 'dora read']);
  t.deepEqual(locks.holders('a'), ['bert read 5', 'carl concurrent read 5', 'dora read 5']);
});

test('L5: readers that come later do not starve a writer', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.acquire('a', 'bert', 'write');
  t.is(locks.attempt('a', 'carl', 'read'), 'busy');
  t.is(locks.acquire('a', 'carl', 'read'), 'queued');
  locks.release('a', 'anna');
  t.deepEqual(locks.holders('a'), ['bert write 5']);
  t.deepEqual(locks.waiters('a'), ['carl read']);
});

test("L7: a placeholder lock (mode 'null') is granted immediately, regardless of holders and waiters", (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'write');
  locks.acquire('a', 'bert', 'write');
  t.is(locks.attempt('a', 'carl', 'null'), 'granted');
  locks.release('a', 'anna');
  t.deepEqual(locks.holders('a'), ['bert write 4', 'carl null 3']);
});

test('L7: upgrading a lock issues a new fencing token', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  t.is(locks.convert('a', 'anna', 'write'), 'granted');
  t.deepEqual(locks.holders('a'), ['anna write 2']);
  t.is(locks.table.requests.sequence(locks.grantOf('a', 'anna')), 2);
  t.is(locks.attempt('a', 'bert', 'read'), 'busy');
});

test('L7: an upgrade waits for the other readers and has priority over queued requests', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.acquire('a', 'bert', 'read');
  locks.acquire('a', 'carl', 'write');
  t.is(locks.convert('a', 'anna', 'write'), 'queued');
  t.deepEqual(locks.converting('a'), ['anna write']);
  t.deepEqual(locks.holders('a'), ['anna read 1', 'bert read 2'], 'the old mode is held while the upgrade waits');
  t.is(locks.acquire('a', 'dora', 'read'), 'queued', 'a new reader does not overtake the upgrade');
  locks.release('a', 'bert');
  t.deepEqual(locks.news, ['anna write']);
  t.deepEqual(locks.holders('a'), ['anna write 6']);
  t.deepEqual(locks.waiters('a'), ['carl write', 'dora read']);
  t.is(locks.table.waiting, 2);
});

test('L7: a holder keeps its lock mode when its attempt to upgrade without waiting fails', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.acquire('a', 'bert', 'read');
  t.is(locks.convert('a', 'anna', 'write', false), 'busy');
  t.deepEqual(locks.holders('a'), ['anna read 1', 'bert read 2']);
  t.is(locks.table.waiting, 0);
});

test('L7, L10: if two readers both upgrade to write, the second is rejected as a deadlock', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.acquire('a', 'bert', 'read');
  t.is(locks.convert('a', 'anna', 'write'), 'queued');
  t.is(locks.convert('a', 'bert', 'write'), 'deadlock');
  t.deepEqual(locks.holders('a'), ['anna read 1', 'bert read 2']);
  locks.release('a', 'bert');
  t.deepEqual(locks.holders('a'), ['anna write 5']);
});

test('L7: two waiting lock upgrades are a deadlock only if each blocks the other', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'protected write');
  locks.acquire('a', 'bert', 'concurrent read');
  locks.acquire('a', 'carl', 'concurrent read');
  t.is(locks.convert('a', 'anna', 'write'), 'queued');
  t.is(locks.convert('a', 'bert', 'read'), 'deadlock', 'anna waits for bert, and bert for anna');
  t.is(locks.convert('a', 'bert', 'null'), 'granted');
  t.is(locks.convert('a', 'bert', 'read'), 'queued', 'anna does not wait for bert');
  locks.release('a', 'carl');
  t.deepEqual(locks.news, ['anna write']);
  locks.convert('a', 'anna', 'read');
  t.deepEqual(locks.holders('a'), ['bert read 9', 'anna read 8']);
});

test("L5, L7: holders that keep upgrading and downgrading cannot starve another holder's upgrade", (t) => {
  const locks = new NamedLocks();
  for (const who of ['anna', 'bert', 'carl']) locks.acquire('a', who, 'concurrent read');
  locks.convert('a', 'bert', 'concurrent write');
  t.is(locks.convert('a', 'anna', 'read'), 'queued');
  t.is(locks.convert('a', 'carl', 'concurrent write', false), 'busy', 'anna came first');
  t.is(locks.convert('a', 'carl', 'concurrent write'), 'queued');
  t.is(locks.convert('a', 'bert', 'concurrent read'), 'granted', 'a downgrade is granted immediately');
  t.deepEqual(locks.news, ['anna read']);
  t.is(locks.convert('a', 'bert', 'concurrent write'), 'queued');
  t.deepEqual(locks.converting('a'), ['carl concurrent write', 'bert concurrent write']);
  locks.convert('a', 'anna', 'null');
  t.deepEqual(locks.news, ['carl concurrent write', 'bert concurrent write']);
});

test('L5, L7: a lock upgrade queues behind an earlier waiting upgrade, even if it conflicts with no holder', (t) => {
  const locks = new NamedLocks();
  for (const who of ['anna', 'bert', 'carl']) locks.acquire('a', who, 'concurrent read');
  locks.convert('a', 'bert', 'read');
  t.is(locks.convert('a', 'anna', 'concurrent write'), 'queued');
  t.is(locks.convert('a', 'carl', 'read'), 'queued');
  locks.cancel('a', 'anna');
  t.deepEqual(locks.news, ['carl read']);
});

test("L7: when holder A's lock upgrade is already waiting for holder B, an upgrade by B is granted ahead of it", (t) => {
  const locks = new NamedLocks();
  for (const who of ['anna', 'bert', 'carl']) locks.acquire('a', who, 'concurrent read');
  t.is(locks.convert('a', 'anna', 'write'), 'queued');
  t.is(locks.convert('a', 'bert', 'concurrent write'), 'granted', 'anna waits for bert in any case');
  t.is(locks.convert('a', 'bert', 'null'), 'granted');
  t.is(locks.convert('a', 'bert', 'concurrent write'), 'queued', 'anna no longer waits for bert');
  t.deepEqual(locks.waiters('a'), ['bert concurrent write']);
});

test("L5, L7: when holder A's lock upgrade is waiting only for holders other than B, a conflicting upgrade by B queues behind it", (t) => {
  const locks = new NamedLocks();
  for (const who of ['anna', 'bert', 'carl', 'dora']) locks.acquire('a', who, 'concurrent read');
  locks.convert('a', 'dora', 'concurrent write');
  t.is(locks.convert('a', 'anna', 'read'), 'queued', 'anna waits for dora');
  t.is(locks.convert('a', 'bert', 'write'), 'queued', 'bert waits for all others');
  t.is(locks.convert('a', 'carl', 'concurrent write'), 'queued');
  t.deepEqual(locks.converting('a'), ['anna read', 'carl concurrent write', 'bert write']);
  locks.convert('a', 'dora', 'concurrent read');
  t.deepEqual(locks.news, ['anna read']);
  locks.convert('a', 'anna', 'concurrent read');
  t.deepEqual(locks.news, ['carl concurrent write']);
});

test('L7, L10: a deadlock of two lock upgrades is reported immediately, even if others are waiting', (t) => {
  const locks = new NamedLocks();
  for (const who of ['anna', 'bert', 'carl', 'dora']) locks.acquire('a', who, 'concurrent read');
  locks.convert('a', 'dora', 'concurrent write');
  t.is(locks.convert('a', 'anna', 'read'), 'queued');
  t.is(locks.convert('a', 'bert', 'write'), 'queued');
  t.is(locks.convert('a', 'carl', 'write', false), 'busy');
  t.is(locks.convert('a', 'carl', 'write'), 'deadlock', 'carl and bert block each other');
  t.is(locks.convert('a', 'dora', 'protected write'), 'granted', 'anna and bert wait for dora in any case');
});

test('L7: a lock downgrade takes effect immediately and keeps the fencing token', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'write');
  locks.acquire('a', 'bert', 'read');
  locks.acquire('a', 'carl', 'read');
  t.is(locks.convert('a', 'anna', 'read', false), 'granted');
  t.deepEqual(locks.news, ['bert read', 'carl read']);
  t.deepEqual(locks.holders('a'), ['anna read 1', 'bert read 4', 'carl read 4']);
});

test("L7: a held lock cannot switch directly between the modes 'concurrent write' and 'protected read'", (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'concurrent write');
  locks.acquire('a', 'bert', 'read');
  locks.acquire('b', 'anna', 'read');
  t.throws(() => locks.convert('a', 'anna', 'read'), { name: 'AssertionError' });
  t.throws(() => locks.convert('b', 'anna', 'concurrent write'), { name: 'AssertionError' });
  t.deepEqual(locks.holders('a'), ['anna concurrent write 1']);
  t.deepEqual(locks.holders('b'), ['anna read 3']);
  t.is(locks.convert('a', 'anna', 'concurrent read'), 'granted');
  t.deepEqual(locks.news, ['bert read']);
  t.is(locks.convert('a', 'anna', 'read'), 'granted');
  t.deepEqual(locks.holders('a'), ['anna read 7', 'bert read 6']);
});

test("L5, L7: when a client upgrades a lock from mode 'null', which blocks no other mode, it waits at the end of the queue like a new request", (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.acquire('a', 'bert', 'null');
  locks.acquire('a', 'carl', 'write');
  t.is(locks.convert('a', 'bert', 'read', false), 'busy', 'the conversion does not overtake a waiter');
  t.is(locks.convert('a', 'bert', 'read'), 'queued');
  locks.acquire('a', 'dora', 'read');
  t.deepEqual(locks.converting('a'), []);
  t.deepEqual(locks.waiters('a'), ['carl write', 'bert read', 'dora read']);
  t.deepEqual(locks.holders('a'), ['anna read 1', 'bert null 2'], 'null mode is held while the conversion waits');
  t.is(locks.table.waiting, 3);
  locks.release('a', 'anna');
  t.deepEqual(locks.news, ['carl write']);
  locks.release('a', 'carl');
  t.deepEqual(locks.news, ['bert read', 'dora read']);
  t.deepEqual(locks.holders('a'), ['bert read 8', 'dora read 8']);
});

test('L5, L7: readers that keep downgrading and upgrading their locks do not starve a writer', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.acquire('a', 'bert', 'read');
  locks.acquire('a', 'carl', 'write');
  t.is(locks.convert('a', 'anna', 'null'), 'granted');
  t.is(locks.convert('a', 'anna', 'read'), 'queued');
  t.is(locks.convert('a', 'bert', 'null'), 'granted');
  t.deepEqual(locks.news, ['carl write']);
  t.is(locks.convert('a', 'bert', 'read'), 'queued');
  t.deepEqual(locks.waiters('a'), ['anna read', 'bert read']);
});

test("L7: a placeholder lock (mode 'null') is upgraded immediately if no holder conflicts", (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'null');
  locks.acquire('a', 'bert', 'read');
  t.is(locks.convert('a', 'anna', 'read', false), 'granted');
  t.deepEqual(locks.holders('a'), ['anna read 3', 'bert read 2']);
});

test("L7: a holder's lock upgrade goes ahead of queued requests, unless it holds the lock only in mode 'null', which blocks no other mode", (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'concurrent read');
  locks.acquire('a', 'bert', 'read');
  locks.acquire('a', 'dora', 'null');
  locks.acquire('a', 'carl', 'write');
  t.is(locks.convert('a', 'anna', 'read'), 'granted', 'anna overtakes the queued carl');
  t.is(locks.convert('a', 'anna', 'write'), 'queued');
  t.is(locks.convert('a', 'dora', 'concurrent read'), 'queued');
  locks.cancel('a', 'carl');
  t.deepEqual(locks.news, [], 'dora waits although all holders are compatible with her');
  t.deepEqual(locks.waiters('a'), ['dora concurrent read']);
  locks.cancel('a', 'anna');
  t.deepEqual(locks.news, ['dora concurrent read']);
});

test("L5, L7: a placeholder lock (mode 'null') stays held when its waiting upgrade is cancelled", (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.acquire('a', 'bert', 'null');
  locks.convert('a', 'bert', 'write');
  locks.acquire('a', 'carl', 'read');
  locks.cancel('a', 'bert');
  const { table } = locks;
  t.deepEqual(table.ended.slice(0, table.endedCount), [locks.grantOf('a', 'bert')]);
  t.deepEqual(locks.holders('a'), ['anna read 1', 'bert null 2', 'carl read 5']);
  t.is(table.waiting, 0);
  locks.convert('a', 'bert', 'write');
  locks.release('a', 'bert');
  t.is(table.waiting, 0);
  t.deepEqual(locks.waiters('a'), []);
  t.deepEqual(locks.holders('a'), ['anna read 1', 'carl read 5']);
});

test('L5, L7: cancelling a lock upgrade unblocks the requests queued behind it', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.acquire('a', 'bert', 'read');
  locks.convert('a', 'anna', 'write');
  locks.acquire('a', 'carl', 'read');
  locks.cancel('a', 'anna');
  t.deepEqual(locks.holders('a'), ['anna read 1', 'bert read 2', 'carl read 5']);
  t.is(locks.table.waiting, 0);
  t.is(locks.table.conversionOf(locks.grantOf('a', 'anna')), undefined);
});

test('L5, L7: undoing a granted lock upgrade restores the previous mode and fencing token', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.convert('a', 'anna', 'write');
  locks.acquire('a', 'bert', 'read');
  locks.revert('a', 'anna');
  t.deepEqual(locks.holders('a'), ['anna read 1', 'bert read 4']);
  const held = locks.grantOf('a', 'anna');
  t.is(locks.table.requests.sequence(held), 1);
  t.is(locks.table.requests.sinceMs(held), 1001);
  t.is(locks.table.previousGrantOf(held), undefined);
});

test('L5, L7: undoing a lock upgrade has no effect if the lock has been downgraded since', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'concurrent write');
  locks.convert('a', 'anna', 'write');
  locks.convert('a', 'anna', 'read');
  locks.acquire('a', 'bert', 'read');
  locks.revert('a', 'anna');
  t.deepEqual(locks.holders('a'), ['anna read 2', 'bert read 4']);
  t.is(locks.table.requests.sequence(locks.grantOf('a', 'anna')), 2);
});

test('L5, L7: when a lock is upgraded twice and the second upgrade is rolled back, the lock returns to the mode of the first upgrade', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'concurrent read');
  locks.convert('a', 'anna', 'read');
  locks.convert('a', 'anna', 'write');
  locks.revert('a', 'anna');
  t.deepEqual(locks.holders('a'), ['anna read 2']);
});

test('L5, L7: when a lock is downgraded and then upgraded, rolling back the upgrade returns the lock to the downgraded mode', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.convert('a', 'anna', 'write');
  locks.convert('a', 'anna', 'concurrent read');
  locks.convert('a', 'anna', 'write');
  t.deepEqual(locks.holders('a'), ['anna write 4']);
  locks.revert('a', 'anna');
  t.deepEqual(locks.holders('a'), ['anna concurrent read 2']);
});

test('L9: a fencing token is valid only while the lock is held in a mode that allows writing', (t) => {
  const locks = new NamedLocks();
  const counts = ['null', 'concurrent read', 'concurrent write', 'read', 'protected write', 'write'] as const;
  const found = counts.filter((mode) => {
    locks.acquire(mode, 'anna', mode);
    return locks.isFence(mode, locks.operation);
  });
  t.deepEqual(found, ['concurrent write', 'protected write', 'write']);
});

test('L9: checking a fencing token does not scan all holders of the lock', (t) => {
  const locks = new NamedLocks();
  for (let count = 0; count < 100; count += 1) locks.acquire('a', 'anna', 'null');
  locks.acquire('a', 'bert');
  const { table, operation } = locks;
  let looks = 0;
  const { isAbandoned, mode } = table.requests;
  table.requests.isAbandoned = (request): boolean => {
    looks += 1;
    return isAbandoned.call(table.requests, request);
  };
  table.requests.mode = (request): number => {
    looks += 1;
    return mode.call(table.requests, request);
  };
  t.true(locks.isFence('a', operation));
  t.false(locks.isFence('a', 1));
  t.is(table.findHolder(locks.slot('a'), 1, EPOCH, operation, 0), locks.last);
  t.true(looks < 10, `${looks}`);
});

test("L7: the list of a lock's holders has the writers before all other holders", (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'concurrent read');
  locks.acquire('a', 'bert', 'concurrent write');
  t.deepEqual(locks.holders('a'), ['bert concurrent write 2', 'anna concurrent read 1']);
  locks.convert('a', 'anna', 'concurrent write');
  t.deepEqual(locks.holders('a'), ['bert concurrent write 2', 'anna concurrent write 3']);
  locks.convert('a', 'bert', 'null');
  locks.revert('a', 'anna');
  t.deepEqual(locks.holders('a'), ['bert null 2', 'anna concurrent read 1']);
});

test('L9: when a lock is upgraded, its previous fencing token stays valid only if the previous lock mode allowed writing', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'protected write');
  locks.convert('a', 'anna', 'write');
  t.deepEqual([locks.isFence('a', 1), locks.isFence('a', 2)], [true, true]);
  locks.acquire('b', 'anna', 'read');
  locks.convert('b', 'anna', 'write');
  t.deepEqual([locks.isFence('b', 3), locks.isFence('b', 4)], [false, true]);
});

test("L9: downgrading a lock to a read mode invalidates all of its holder's fencing tokens", (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'concurrent write');
  locks.convert('a', 'anna', 'write');
  locks.convert('a', 'anna', 'read');
  t.deepEqual([locks.isFence('a', 1), locks.isFence('a', 2)], [false, false]);
  locks.convert('a', 'anna', 'write');
  t.deepEqual(
    [1, 2, 4].map((token) => locks.isFence('a', token)),
    [false, false, true],
  );
});

test('L9: the fencing token of a writer stays valid while its upgrade is waiting', (t) => {
  const locks = new NamedLocks();
  for (const who of ['anna', 'bert']) locks.acquire('a', who, 'concurrent write');
  locks.convert('a', 'anna', 'write');
  t.deepEqual(
    [1, 2, 3].map((token) => locks.isFence('a', token)),
    [true, true, false],
  );
  locks.release('a', 'bert');
  t.deepEqual(
    [1, 2, 4].map((token) => locks.isFence('a', token)),
    [true, false, true],
  );
});

test('L7: releasing a lock also cancels its pending upgrade', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  const anna = locks.last;
  locks.acquire('a', 'bert', 'read');
  locks.convert('a', 'anna', 'write');
  locks.acquire('a', 'carl', 'read');
  locks.release('a', 'anna');
  const { table } = locks;
  t.deepEqual(table.ended.slice(0, table.endedCount), [anna]);
  t.deepEqual(locks.holders('a'), ['bert read 2', 'carl read 5']);
});

test('L7: a lock is removed from the table after its 100 readers have released it', (t) => {
  const locks = new NamedLocks();
  for (let count = 0; count < 100; count += 1) locks.acquire('a', 'anna', 'read');
  t.is(locks.holders('a').length, 100);
  t.is(locks.table.size, 1);
  for (let count = 0; count < 100; count += 1) locks.release('a', 'anna');
  t.is(locks.table.size, 0);
  t.is(locks.acquire('a', 'bert', 'write'), 'granted');
});

test('L13: a lock whose holder died is granted to no other client until a safety delay has passed', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna');
  const { table } = locks;
  const { requests } = table;
  locks.acquire('a', 'bert');
  locks.abandon('a', 'anna', 5000);
  t.deepEqual(locks.holders('a'), ['nobody write 1']);
  t.is(table.firstHeld(0), NONE);
  t.is(table.heldFor(0, 1), NONE);
  t.false(table.isHeldUnder(locks.slot('a'), 9, 1), 'L9: the token is no longer valid');
  t.deepEqual(
    [...requests.abandoned].map((request) => requests.untilMs(request)),
    [5000],
  );
  t.is(locks.attempt('a', 'carl'), 'busy');
  locks.endDelay('a', 1);
  t.deepEqual(locks.holders('a'), ['bert write 5']);
  t.is(requests.abandonedCount, 0);
});

test('L13: after the holder of a read lock dies, a safety delay blocks writers but not readers', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'read');
  locks.abandon('a', 'anna', 5000);
  t.is(locks.acquire('a', 'bert', 'read'), 'granted');
  t.is(locks.acquire('a', 'carl', 'write'), 'queued');
  locks.release('a', 'bert');
  t.deepEqual(locks.news, []);
  locks.endDelay('a', 1);
  t.deepEqual(locks.news, ['carl write']);
});

test('L13: if several holders of a read lock die, a writer waits out the safety delay of each', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'write');
  for (const who of ['bert', 'carl', 'dora']) locks.acquire('a', who, 'read');
  locks.release('a', 'anna');
  locks.acquire('a', 'anna', 'write');
  for (const [who, untilMs] of [
    ['bert', 5000],
    ['carl', 7000],
    ['dora', 5000],
  ] as const)
    locks.abandon('a', who, untilMs);
  locks.endDelay('a', 5, 4999);
  t.is(locks.holders('a').length, 3);
  locks.endDelay('a', 4, 9000);
  t.is(locks.holders('a').length, 3, 'another token');
  locks.endDelay('a', 5, 5000);
  t.deepEqual(locks.holders('a'), ['nobody read 5']);
  t.deepEqual(
    [...locks.table.requests.abandoned].map((one) => locks.table.requests.untilMs(one)),
    [7000],
  );
  locks.endDelay('a', 5, 6999);
  t.deepEqual(locks.news, []);
  locks.endDelay('a', 5, 7000);
  t.deepEqual(locks.news, ['anna write']);
});

test('L13: a live reader keeps its lock when the lock of a dead reader is released after its safety delay', (t) => {
  const locks = new NamedLocks();
  locks.acquire('a', 'anna', 'write');
  for (const who of ['bert', 'carl']) locks.acquire('a', who, 'read');
  locks.release('a', 'anna');
  locks.abandon('a', 'bert', 5000);
  locks.endDelay('a', 4, 5000);
  t.deepEqual(locks.holders('a'), ['carl read 4']);
});
