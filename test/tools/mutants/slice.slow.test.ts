/** Tests the choice and the verdict of the mutants that CI runs. */
import test from 'ava';
import { type Tally, tallyMutants } from '../../../tools/ci/tally.ts';
import { type Mutant, readMutants } from '../../../tools/mutants/mutant.ts';
import { chooseSlice, huntSlice, isQuick } from '../../../tools/mutants/slice.ts';

const mutants = readMutants();
const majority = mutants.find(({ breaks }) => breaks === 'half of the voters count as a majority') as Mutant;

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

test('the source hash determines the slice', (t) => {
  const slice = chooseSlice(mutants, 'a');
  t.deepEqual(chooseSlice(mutants.toReversed(), 'a'), slice);
  t.notDeepEqual(chooseSlice(mutants, 'b'), slice);
});

test('a surviving mutant fails the slice', async (t) => {
  t.like(await tally([majority, { ...majority, edits: [] }], new AbortController().signal), { passed: 1, failed: 1 });
});

test('a slice starts with a majority of quick mutants', (t) => {
  t.deepEqual(chooseSlice(mutants, 'a').map(isQuick), [true, true, true, false, false]);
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
    const slice = Array.from({ length }, () => majority);
    const result = await tally(slice, limit.signal, (lines) => lines.length === finished && limit.abort());
    t.like(result, { passed: finished, failed });
  });
}
