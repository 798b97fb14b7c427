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
