/** Reading the holders and waiters that a listing has left out. */
import test from 'ava';
import { fetchFullLists, isTruncated } from '../../../src/client/admin/lock-pages.ts';
import type { LockFacts, LockPage, WaiterFacts } from '../../../src/protocol/lock-facts.ts';

function waiters(labels: string): WaiterFacts[] {
  return [...labels].map((label) => ({
    session: '',
    name: '',
    from: null,
    flow: 1,
    mode: 5,
    label,
    waitedMs: 1,
    holds: null,
  }));
}

const listed: LockFacts = {
  key: 'k',
  partition: 0,
  keyBytes: 1,
  holders: [],
  holderCount: 0,
  waiters: waiters('a'),
  waiterCount: 4,
};

test("when the client pages through a lock's waiters and the node starts again from page one, the client discards the pages received so far", async (t) => {
  const pages: LockPage[] = [
    { entries: waiters('ab'), isFirst: true, next: 'c' },
    { entries: waiters('bd'), isFirst: true, next: 'e' },
    { entries: waiters('e'), isFirst: false, next: null },
  ];
  const lock = await fetchFullLists(listed, async () => pages.shift());
  t.deepEqual([lock.waiters, lock.waiterCount, isTruncated(lock)], [waiters('bde'), 3, false]);
});

test('a list of lock waiters is marked as truncated if the node cannot deliver all its pages', async (t) => {
  for (const page of [undefined, { entries: waiters('ab'), isFirst: true, next: 'c' }]) {
    const lock = await fetchFullLists(listed, async () => page);
    t.deepEqual([lock, isTruncated(lock)], [listed, true]);
  }
});
