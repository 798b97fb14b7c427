// The deadlines of locks that are not renewed.
import test from 'ava';
import type { HeldLock } from '../../../src/client/locks/held-lock.ts';
import { LockExpiries } from '../../../src/client/locks/held-lock.ts';

test('locks expire in the order of their current deadlines', (t) => {
  const expiries = new LockExpiries();
  const locks = [10, 20, 30, 40].map((dueMs) => ({ dueMs, expiryId: -1 }) as HeldLock);
  const [extended, released, unchanged, shortened] = locks as [HeldLock, HeldLock, HeldLock, HeldLock];
  for (const held of locks) expiries.add(held);
  Object.assign(extended, { dueMs: 50 });
  expiries.delete(released);
  Object.assign(shortened, { dueMs: 5 });
  expiries.add(shortened);
  t.is(expiries.takeExpired(4), null);
  t.is(expiries.takeExpired(49), shortened);
  t.is(expiries.takeExpired(49), unchanged);
  t.is(expiries.takeExpired(49), null);
  t.is(expiries.nextMs, 50);
  t.is(expiries.takeExpired(50), extended);
  t.is(expiries.nextMs, Number.POSITIVE_INFINITY);
});
