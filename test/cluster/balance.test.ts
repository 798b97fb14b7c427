import test from 'ava';
import { balancePrimaries } from '../../src/cluster/balance.ts';
import fc from '../helpers/fast-check.ts';

function counts(primaries: readonly number[], members: number): number[] {
  return Array.from({ length: members }, (_, member) => primaries.filter((primary) => primary === member).length);
}

test('a partition gets its preferred node as primary if that node is below its limit of primaries', (t) => {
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

test('a partition gets its second-choice node as primary if the first is at its limit of primaries', (t) => {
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

test("balancing moves one partition's primary to make room for a partition with no alternative", (t) => {
  t.deepEqual(balancePrimaries([[0, 1], [0]], [1, 1]), [1, 0]);
});

test('balancing moves the primaries of several partitions in a chain to make room for another', (t) => {
  t.deepEqual(balancePrimaries([[0, 1], [1, 2], [2, 3], [0]], [1, 1, 1, 1]), [1, 2, 3, 0]);
});

test('a partition gets its preferred node as primary if all candidates are at their limit', (t) => {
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
