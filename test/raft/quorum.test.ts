import test from 'ava';
import { majorityOf, reachedByMajority, tally } from '../../src/raft/quorum.ts';
import fc from '../helpers/fast-check.ts';

test('majorityOf returns the smallest number above half of the voters', (t) => {
  t.deepEqual([1, 2, 3, 4, 5, 6, 7].map(majorityOf), [1, 2, 2, 3, 3, 4, 4]);
});

test('the majorities of two configurations that differ by one voter always overlap', (t) => {
  for (let voters = 1; voters < 20; voters += 1) t.true(majorityOf(voters) + majorityOf(voters + 1) > voters + 1);
});

test('reachedByMajority returns the largest value that more than half of the voters have reached', async (t) => {
  await fc.assert(
    fc.property(fc.array(fc.nat(20), { minLength: 1, maxLength: 9 }), (values) => {
      const voters = values.map((_, place) => place);
      const found = reachedByMajority(voters, (voter) => values[voter] as number);
      const reaching = (value: number): number => values.filter((one) => one >= value).length;
      t.true(reaching(found) * 2 > values.length);
      t.true(reaching(found + 1) * 2 <= values.length);
    }),
  );
});

test('with no voters, nothing reaches a majority and no election is won', (t) => {
  t.is(
    reachedByMajority([], () => 5),
    Number.NEGATIVE_INFINITY,
  );
  t.not(tally([], new Map()), 'won');
});

test('tally() reports an election as won, lost or undecided, and ignores votes from non-voters', (t) => {
  for (const [voters, granted, refused, standing] of [
    [[1], [1], [], 'won'],
    [[1, 2], [1], [], 'open'],
    [[1, 2], [1], [2], 'lost'],
    [[1, 2, 3], [1, 9, 8], [], 'open'],
    [[1, 2, 3], [1, 3], [], 'won'],
    [[1, 2, 3, 4], [1], [2], 'open'],
    [[1, 2, 3, 4], [1], [2, 3], 'lost'],
    [[2, 3], [1, 2], [], 'open'],
  ] as const) {
    const votes = new Map<number, boolean>();
    for (const voter of granted) votes.set(voter, true);
    for (const voter of refused) votes.set(voter, false);
    t.is(tally(voters, votes), standing);
  }
});
