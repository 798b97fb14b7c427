// The limits on lock waiters in a partition (L12), and on the uncommitted entries of a node.
import test from 'ava';
import type { LockTable } from '../../../src/lock/lock-table.ts';
import {
  hasTooManyWaits,
  isCongested,
  WAITS_MAX,
  WAITS_PER_SESSION_MAX,
} from '../../../src/node/partition/admission.ts';

/** Returns whether session 1 is at a limit if it has `own` of the partition's `waiting` lock requests. */
function isFull(own: number, waiting: number, session = 1): boolean {
  const waitCount = (slot: number): number => (slot === 1 ? own : 0);
  return hasTooManyWaits({ waiting, waitCount } as unknown as LockTable, session);
}

test('L12: one session cannot queue more lock requests than its limit, while other sessions still can', (t) => {
  t.is(WAITS_PER_SESSION_MAX, 524_288);
  t.false(isFull(WAITS_PER_SESSION_MAX - 1, WAITS_PER_SESSION_MAX));
  t.true(isFull(WAITS_PER_SESSION_MAX, WAITS_PER_SESSION_MAX));
  t.false(isFull(WAITS_PER_SESSION_MAX, WAITS_PER_SESSION_MAX, 2));
});

test('L12: a partition limits the total number of queued lock requests', (t) => {
  t.is(WAITS_MAX, 4_194_304);
  t.false(isFull(0, WAITS_MAX - 1));
  t.true(isFull(0, WAITS_MAX), 'a session without waits is also rejected');
});

test('a node allows more uncommitted bytes on a long link than on a LAN, up to 4 MiB', (t) => {
  const isCongestedAt = (bytes: number, floorMs: number): boolean => {
    const primary = { log: { next: 2, bytesFrom: () => bytes }, applied: 1, expiring: 0, writable: true };
    return isCongested([primary] as never, [{ roundTrips: { floorMs } }] as never);
  };
  t.deepEqual([isCongestedAt(500_000, 0.1), isCongestedAt(1_000_000, 0.1)], [false, true]);
  t.deepEqual([isCongestedAt(4_000_000, 10), isCongestedAt(5_000_000, 80)], [false, true]);
});
