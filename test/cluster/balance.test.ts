import test from 'ava';
import { balancePrimaries } from '../../src/cluster/balance.ts';
import fc from '../helpers/fast-check.ts';

function counts(primaries: readonly number[], members: number): number[] {
  return Array.from({ length: members }, (_, member) => primaries.filter((primary) => primary === member).length);
}

test("a partition's first-choice node becomes its primary if that node can take another primary role", (t) => {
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

test("a partition's second-choice node becomes its primary if the first has its maximum of primary roles", (t) => {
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

test('a partition switches to another primary to free the only node that a second partition can use', (t) => {
  t.deepEqual(balancePrimaries([[0, 1], [0]], [1, 1]), [1, 0]);
});

test('several partitions switch primaries in a chain to free the only node that another one can use', (t) => {
  t.deepEqual(balancePrimaries([[0, 1], [1, 2], [2, 3], [0]], [1, 1, 1, 1]), [1, 2, 3, 0]);
});

test("a partition's first-choice node becomes its primary if all candidates are already fully loaded", (t) => {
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
