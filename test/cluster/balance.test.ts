import test from 'ava';
import { balancePrimaries } from '../../src/cluster/balance.ts';
import fc from '../helpers/fast-check.ts';

function counts(primaries: readonly number[], members: number): number[] {
  return Array.from({ length: members }, (_, member) => primaries.filter((primary) => primary === member).length);
}

test('each partition gets its first-choice primary while that member has capacity', (t) => {
  t.deepEqual(
    balancePrimaries(
      [
        [0, 1],
        [1, 0],
        [0, 1],
      ],
      [2, 1],
    ),
    [0, 1, 0],
  );
});

test('a partition gets its next choice of primary if the first one is at capacity', (t) => {
  t.deepEqual(
    balancePrimaries(
      [
        [0, 1],
        [0, 1],
      ],
      [1, 1],
    ),
    [0, 1],
  );
});

test('if all candidates for primary are full, another partition moves to make space on one', (t) => {
  t.deepEqual(balancePrimaries([[0, 1], [0]], [1, 1]), [1, 0]);
});

test('freeing capacity for a primary can move a chain of several partitions', (t) => {
  t.deepEqual(balancePrimaries([[0, 1], [1, 2], [2, 3], [0]], [1, 1, 1, 1]), [1, 2, 3, 0]);
});

test("if capacity is insufficient, only the partition's first choice of primary is overloaded", (t) => {
  t.deepEqual(balancePrimaries([[0], [0], [1, 0]], [1, 1]), [0, 0, 1]);
});

/** Finds by brute force the most partitions that can have a primary within the capacities. */
function mostWithinCaps(candidates: readonly (readonly number[])[], caps: readonly number[]): number {
  const [first, ...others] = candidates;
  if (first === undefined) return 0;
  const without = mostWithinCaps(others, caps);
  const withEach = first.map((member) => {
    if (caps[member] === 0) return 0;
    return (
      1 +
      mostWithinCaps(
        others,
        caps.map((cap, each) => (each === member ? cap - 1 : cap)),
      )
    );
  });
  return Math.max(without, ...withEach);
}

test('balancePrimaries overloads members no more than the best solution found by brute force', (t) => {
  const MEMBERS = 4;
  const partition = fc.shuffledSubarray([...Array(MEMBERS).keys()], { minLength: 1, maxLength: 3 });
  const caps = fc.array(fc.nat(3), { minLength: MEMBERS, maxLength: MEMBERS });
  fc.assert(
    fc.property(fc.array(partition, { maxLength: 7 }), caps, (candidates, most) => {
      const primaries = balancePrimaries(candidates, most);
      t.true(primaries.every((primary, i) => candidates[i]?.includes(primary)));
      const within = counts(primaries, MEMBERS).map((count, member) => Math.min(count, most[member] as number));
      t.is(
        within.reduce((sum, count) => sum + count, 0),
        mostWithinCaps(candidates, most),
      );
    }),
    { numRuns: 300 },
  );
});
