/** Tests the choice and the verdict of the mutants that CI runs. */
import test from 'ava';
import { type Tally, tallyMutants } from '../../../tools/ci/tally.ts';
import { isTest } from '../../../tools/mutants/hunt.ts';
import { type Mutant, readMutants } from '../../../tools/mutants/mutant.ts';
import { chooseSlice, estimateSeconds, huntSlice, SLICE_SECONDS } from '../../../tools/mutants/slice.ts';

const mutants = readMutants();
const majority = mutants.find(({ breaks }) => breaks === 'half of the voters count as a majority') as Mutant;
const detected = { ...majority, detector: 'test/raft/quorum.test.ts' };

async function tally(
  slice: readonly Mutant[],
  signal: AbortSignal,
  onLine?: (lines: string[]) => void,
): Promise<Tally> {
  const lines: string[] = [];
  const print = (line: string): void => {
    lines.push(line);
    onLine?.(lines);
  };
  const hasPassed = await huntSlice(slice, { jobs: 1, signal, print });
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
  t.like(await tally([detected, { ...detected, edits: [] }], new AbortController().signal), { passed: 1, failed: 1 });
});

test('the first majority of every slice has recorded times, and needs at most two thirds of the budget', (t) => {
  for (let sourceHash = 0; sourceHash < 50; sourceHash += 1) {
    const slice = chooseSlice(mutants, `${sourceHash}`);
    const needed = slice.slice(0, Math.floor(slice.length / 2) + 1);
    t.true(needed.length > 0 && needed.every(({ detector }) => isTest(detector)));
    t.true(needed.reduce((sum, mutant) => sum + 2 * estimateSeconds(mutant), 0) <= (SLICE_SECONDS * 2) / 3);
  }
});

test('at the time limit, running and queued mutants are listed as unfinished, and fail a slice without results', async (t) => {
  const limit = new AbortController();
  const result = tally([majority, majority], limit.signal);
  limit.abort();
  const { passed, failed, closing } = await result;
  t.deepEqual([passed, failed, closing.length], [0, 1, 2]);
});

for (const [finished, length, failed] of [
  [1, 2, 1],
  [2, 3, 0],
] as const) {
  test(`a slice ${failed ? 'fails' : 'passes'} if ${finished} of ${length} mutants finish in time`, async (t) => {
    const limit = new AbortController();
    const slice = Array.from({ length }, () => detected);
    const result = await tally(slice, limit.signal, (lines) => lines.length === finished && limit.abort());
    t.like(result, { passed: finished, failed });
  });
}
