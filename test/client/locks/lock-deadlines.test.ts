import test from 'ava';
import { type HeldLock, LockDeadlines } from '../../../src/client/locks/held-lock.ts';

test('LockDeadlines yields locks in order after deadlines were moved or removed', (t) => {
  const deadlines = new LockDeadlines();
  const add = (key: string, ...times: number[]): void => {
    const held = { key } as HeldLock;
    for (const atMs of times) deadlines.set(held, atMs);
  };
  const dueAt = (nowMs: number): unknown[] => [...deadlines.takeDue(nowMs)].map(({ key }) => key);
  add('unchanged', 30);
  add('extended', 10, 41, 42, 43, 44, 45, 50);
  add('shortened', 40, 5);
  add('removed', 1, Number.POSITIVE_INFINITY);
  t.is(deadlines.nextMs, 5);
  t.deepEqual([4, 49, 50].map(dueAt), [[], ['shortened', 'unchanged'], ['extended']]);
  t.is(deadlines.nextMs, Number.POSITIVE_INFINITY);
});

/** Sets the deadlines in order with four IDs, and returns the keys that are due at each of the times. */
function dueWithFewIds(changes: readonly [key: string, atMs: number][], times: readonly number[]): string[] {
  const deadlines = new LockDeadlines(4);
  const locks = new Map(changes.map(([key]) => [key, { key } as HeldLock]));
  for (const [key, atMs] of changes) deadlines.set(locks.get(key) as HeldLock, atMs);
  return times.map((nowMs) => [...deadlines.takeDue(nowMs)].map(({ key }) => key).join());
}

test('LockDeadlines skips the ID of a pending deadline when its IDs wrap around', (t) => {
  const moves = [21, 22, 23, 24].map((atMs): [string, number] => ['new', atMs]);
  t.deepEqual(dueWithFewIds([['old', 10], ...moves], [10, 24]), ['old', 'new']);
});

test('LockDeadlines does not apply a removed deadline to the lock that reuses its ID', (t) => {
  const moves = [20, 1, 30].map((atMs): [string, number] => ['c', atMs]);
  t.deepEqual(dueWithFewIds([['a', 10], ['b', 25], ...moves], [20, 30]), ['a', 'b,c']);
});
