/** Simulations detect the faults that mutants introduce. */
import test from 'ava';
import { Baseline, type Hunted, hunt } from '../../../tools/mutants/hunt.ts';
import { type Mutant, readMutants } from '../../../tools/mutants/mutant.ts';
import { Scratch } from '../../../tools/mutants/scratch.ts';

const mutants = readMutants();
const LIMITS = { seedsMax: 20, seconds: undefined };

async function tryOut(mutant: Mutant): Promise<Hunted> {
  using baselineCopy = new Scratch();
  using copy = new Scratch();
  return await hunt(copy, new Baseline(baselineCopy, LIMITS), mutant, LIMITS);
}

const find = (name: string): Mutant => mutants.find(({ breaks }) => breaks === name) as Mutant;

test('the cluster simulation detects an injected bug (mutant)', async (t) => {
  const { detectedBy, seeds } = await tryOut(find('a held lock is granted to the next client that requests it'));
  t.regex(detectedBy ?? '', /two holders|L2|L7|crash/);
  t.true(seeds >= 1 && seeds <= LIMITS.seedsMax);
});

test('the Raft simulation detects an injected bug (mutant)', async (t) => {
  t.regex((await tryOut(find('a node votes for a candidate with any log'))).detectedBy ?? '', /leader completeness/);
});

test('a mutant that changes no code is not reported as detected', async (t) => {
  const mutant = { ...find('half of the voters count as a majority'), seedsMax: 1, edits: [] };
  t.is((await tryOut(mutant)).detectedBy, null);
});

test('a mutant whose code fails to load causes an error and does not count as detected', async (t) => {
  const mutant = find('half of the voters count as a majority');
  const [edit] = mutant.edits as [Mutant['edits'][number]];
  await t.throwsAsync(tryOut({ ...mutant, edits: [{ ...edit, replace: 'return (;' }] }), {
    message: /does not load|no seed was run/,
  });
});
