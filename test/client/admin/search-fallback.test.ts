/** Searching the lock listing of a node that ignores the `search` field. */
import test from 'ava';
import { searchPage } from '../../../src/client/admin/lock-pages.ts';
import type { HolderFacts, LockFacts, LocksAnswer } from '../../../src/protocol/lock-facts.ts';

function lock(key: string, name: string, changes: object = {}): LockFacts {
  const holders = [{ name, label: '' } as HolderFacts];
  return { key, keyBytes: key.length, partition: 0, holders, holderCount: 1, waiters: [], waiterCount: 0, ...changes };
}

const locks = [
  lock('Report', 'a'),
  lock('b', 'REPORTER', { partition: 1 }),
  lock('other', 'c'),
  lock('unlisted waiter', 'd', { waiterCount: 1 }),
  lock('truncated key', 'e', { keyBytes: 2000 }),
];
const page: LocksAnswer = {
  locks,
  matching: 8,
  partitions: 2,
  walked: [
    [0, 7],
    [1, 1],
  ],
  next: null,
};

test('the client filters a lock listing itself if the node ignored the search filter', (t) => {
  t.deepEqual(searchPage(page, 'report'), {
    ...page,
    locks: locks.slice(0, 2),
    matching: 2,
    walked: [
      [0, 1],
      [1, 1],
    ],
    unsearched: 5,
  });
});

test('the client does not filter a lock listing that the node has already filtered', (t) => {
  t.deepEqual(searchPage({ ...page, searched: true }, 'report'), { ...page, searched: true });
});
