import test from 'ava';
import { mergeListings } from '../../../src/client/admin/lock-pages.ts';
import type { LockFacts, LocksAnswer } from '../../../src/protocol/lock-facts.ts';

function lockOf(key: string, partition: number): LockFacts {
  return { key, partition, keyBytes: key.length, holders: [], holderCount: 1, waiters: [], waiterCount: 0 };
}

/**
 * Builds one page of a listing. `walked` holds the number of matching locks per partition; one lock of each is listed.
 */
function piece(walked: readonly [number, number][], next: LocksAnswer['next'] = null): LocksAnswer {
  const locks = walked.filter(([, matching]) => matching > 0).map(([partition]) => lockOf(`k${partition}`, partition));
  const matching = walked.reduce((sum, [, inIt]) => sum + inIt, 0);
  return { locks, matching, partitions: walked.length, walked, next };
}

const partitionsOf = (answers: LocksAnswer[][]): unknown[] => {
  const { locks, matching, partitions } = mergeListings(answers);
  return [locks.map(({ partition }) => partition), matching, partitions];
};

test("when the client merges the lists of locks from all nodes, it counts each partition's locks once, even if two nodes report that partition", (t) => {
  const half = piece([[2, 10]], { partition: 2, slot: 5, epoch: 1 });
  t.deepEqual(partitionsOf([[piece([[0, 3]])], [piece([[1, 0]]), half, piece([[2, 4]])]]), [[0, 2, 2], 17, 3]);
  // Partition 0 moved from the first node to the second while both were queried.
  t.deepEqual(
    partitionsOf([
      [piece([[0, 3]])],
      [
        piece([
          [0, 2],
          [1, 1],
        ]),
      ],
    ]),
    [[0, 1], 4, 2],
  );
  // Partition 1 moved between the two queries, so neither node reports it.
  t.deepEqual(partitionsOf([[piece([[0, 3]])], [piece([[2, 1]])]]), [[0, 2], 4, 2]);
});
