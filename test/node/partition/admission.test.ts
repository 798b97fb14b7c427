// The limits on lock waiters in a partition (L12), and on the uncommitted entries of a node.
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { LockTable } from '../../../src/lock/lock-table.ts';
import {
  hasTooManyWaits,
  isCongested,
  limitScaleOf,
  WAITS_MAX,
  WAITS_PER_SESSION_MAX,
} from '../../../src/node/partition/admission.ts';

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

test('a node allows more uncommitted bytes on a long link than on a LAN, up to 4 MiB', (t) => {
  const isCongestedAt = (bytes: number, floorMs: number): boolean => {
    const primary = { log: { next: 2, bytesFrom: () => bytes }, applied: 1, expiring: 0, writable: true };
    return isCongested([primary] as never, [{ roundTrips: { floorMs } }] as never);
  };
  t.deepEqual([isCongestedAt(500_000, 0.1), isCongestedAt(1_000_000, 0.1)], [false, true]);
  t.deepEqual([isCongestedAt(4_000_000, 10), isCongestedAt(5_000_000, 80)], [false, true]);
});

test('L12: the limits on queued lock requests are 32 times higher from cluster version 7', (t) => {
  const isFull = (clusterVersion: number, own: number, waiting: number): boolean => {
    const scale = limitScaleOf({ clusterMap: { settings: { clusterVersion } } as never });
    return hasTooManyWaits({ waiting, waitCount: () => own } as unknown as LockTable, 1, scale);
  };
  t.deepEqual([isFull(6, 16_384, 16_384), isFull(6, 0, 131_072)], [true, true]);
  t.deepEqual(
    [isFull(7, 524_287, 4_194_303), isFull(7, 524_288, 524_288), isFull(7, 0, 4_194_304)],
    [false, true, true],
  );
});
