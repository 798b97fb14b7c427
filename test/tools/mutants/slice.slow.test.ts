/** Tests the choice and the verdict of the mutants that CI runs. */
import test from 'ava';
import { type Tally, tallyMutants } from '../../../tools/ci/tally.ts';
import { type Mutant, readMutants } from '../../../tools/mutants/mutant.ts';
import { chooseSlice, estimateSeconds, huntSlice, SLICE_SECONDS } from '../../../tools/mutants/slice.ts';

const mutants = readMutants();
const majority = mutants.find(({ breaks }) => breaks === 'half of the voters count as a majority') as Mutant;

async function tally(slice: readonly Mutant[], signal: AbortSignal): Promise<Tally> {
  const lines: string[] = [];
  const hasPassed = await huntSlice(slice, { jobs: 1, signal, print: (line) => lines.push(line) });
  return tallyMutants(lines.join('\n'), hasPassed ? 0 : 1);
}

test('the source hash determines the slice, which fits its time budget', (t) => {
  const slice = chooseSlice(mutants, 'a');
  t.deepEqual(chooseSlice(mutants.toReversed(), 'a'), slice);
  t.notDeepEqual(chooseSlice(mutants, 'b'), slice);
  t.true(slice.reduce((sum, mutant) => sum + 2 * estimateSeconds(mutant), 0) <= SLICE_SECONDS);
});

test('a slice has no mutant whose test uses real time', (t) => {
  t.deepEqual(chooseSlice([{ ...majority, detector: 'test/server/start-node.test.ts' }], 'a'), []);
});

test('a surviving mutant fails the slice', async (t) => {
  const detected = { ...majority, detector: 'test/raft/quorum.test.ts' };
  t.like(await tally([detected, { ...detected, edits: [] }], new AbortController().signal), { passed: 1, failed: 1 });
});

test('at the time limit, running and queued mutants are listed as unfinished and do not fail the slice', async (t) => {
  const limit = new AbortController();
  const result = tally([majority, majority], limit.signal);
  limit.abort();
  const { passed, failed, closing } = await result;
  t.deepEqual([passed, failed, closing.length], [0, 0, 2]);
});
