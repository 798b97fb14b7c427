/** Simulations and tests detect the faults that mutants introduce. */
import test from 'ava';
import { type Hunted, hunt, Unbroken } from '../../../tools/mutants/hunt.ts';
import { type Mutant, readMutants } from '../../../tools/mutants/mutant.ts';
import { Scratch } from '../../../tools/mutants/scratch.ts';

const mutants = readMutants();
const LIMITS = { seedsMax: 20, seconds: undefined };

async function tryOut(mutant: Mutant): Promise<Hunted> {
  using unbrokenCopy = new Scratch();
  using copy = new Scratch();
  return await hunt(copy, new Unbroken(unbrokenCopy, LIMITS), mutant, LIMITS);
}

const find = (name: string): Mutant => mutants.find(({ breaks }) => breaks === name) as Mutant;

test('a rule that is broken is noticed by a simulated cluster', async (t) => {
  const { noticed, seeds } = await tryOut(find('a lock that is held is granted to the next who asks'));
  t.regex(noticed ?? '', /two holders|L2|L7|crash/);
  t.true(seeds >= 1 && seeds <= LIMITS.seedsMax);
});

test('a rule that is broken is noticed by the seeds of Raft', async (t) => {
  t.regex((await tryOut(find('vote for any log'))).noticed ?? '', /leader completeness/);
});

test('a rule that is broken is noticed by a test, which is named', async (t) => {
  const mutant = { ...find('half is a majority'), how: 'test/raft/quorum.test.ts' };
  const { noticed, seeds } = await tryOut(mutant);
  t.regex(noticed ?? '', /majorities/);
  t.is(seeds, 0);
});

test('what changes nothing is not noticed', async (t) => {
  const mutant = { ...find('half is a majority'), seedsMax: 1, edits: [] };
  t.is((await tryOut(mutant)).noticed, null);
});

test('source that does not load is an error, and notices nothing', async (t) => {
  const mutant = find('half is a majority');
  const [edit] = mutant.edits as [Mutant['edits'][number]];
  await t.throwsAsync(tryOut({ ...mutant, edits: [{ ...edit, replace: 'return (;' }] }), {
    message: /does not load|no seed was run/,
  });
});
