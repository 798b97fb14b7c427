// L12: the limits on lock waiters in a partition, for one session and in total.
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { LockTable } from '../../../src/lock/lock-table.ts';
import { hasTooManyWaits, WAITS_MAX, WAITS_PER_SESSION_MAX } from '../../../src/node/partition/admission.ts';

const KEY = Buffer.from('hot');
const HOLDER = 0;

/** Returns a held lock, and a function that queues a request of a session. */
function heldLock(): { locks: LockTable; wait: (session: number) => void } {
  const locks = new LockTable(new Arena());
  let operation = 0;
  const wait = (session: number): void => {
    operation += 1;
    const request = locks.requests.take(session, operation, LockMode.exclusive, 0);
    locks.acquire(KEY, 0, KEY.length, request, 1, operation, 0, true);
  };
  wait(HOLDER);
  return { locks, wait };
}

test('L12: one session cannot queue more lock requests than its limit, while other sessions still can', (t) => {
  const { locks, wait } = heldLock();
  for (let waits = 0; waits < WAITS_PER_SESSION_MAX; waits += 1) {
    if (hasTooManyWaits(locks, 1)) t.fail(`after ${waits} waits`);
    wait(1);
  }
  t.true(hasTooManyWaits(locks, 1));
  t.false(hasTooManyWaits(locks, 2));
});

test('L12: a partition limits the total number of queued lock requests', (t) => {
  const { locks, wait } = heldLock();
  const sessions = 2 * Math.ceil(WAITS_MAX / WAITS_PER_SESSION_MAX);
  for (let waits = 0; waits < WAITS_MAX; waits += 1) {
    if (hasTooManyWaits(locks, sessions + 1)) t.fail(`after ${waits} waits`);
    wait(1 + (waits % sessions));
  }
  t.true(hasTooManyWaits(locks, sessions + 1), 'a session without waits is also rejected');
  locks.cancel(locks.firstWait(1), 1, WAITS_MAX + 2, 0);
  t.false(hasTooManyWaits(locks, sessions + 1));
});
