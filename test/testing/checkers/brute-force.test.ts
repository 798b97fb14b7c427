/** Compares the linearizability checker with an exhaustive search on small histories. */

import test from 'ava';
import { readHistory } from '../../../src/testing/checkers/history/history-reader.ts';
import { judgeHistory } from '../../../src/testing/checkers/index.ts';
import { RegisterHistory } from '../../../src/testing/checkers/register/register-history.ts';
import { searchOrder } from '../../../src/testing/checkers/register/search.ts';
import fc from '../../helpers/fast-check.ts';
import { isLinearizable } from './support/brute-force.ts';
import { linesOf, type Written } from './support/lines.ts';
import { tinyHistory, tinyMeta } from './support/tiny-history.ts';

/** This is far more than a search of six operations can need. */
const MAX_STEPS = 100_000;

const RUNS = Number(process.env.KV_JUDGE_RUNS ?? 3000);

function agrees(written: readonly Written[], meta: object): boolean {
  const lines = linesOf(written, meta);
  const { operations, meta: read } = readHistory(lines, 'tiny');
  const expected = isLinearizable(operations, read.initial.get('k') ?? null);
  return judgeHistory(lines).verdict === (expected ? 'linearizable' : 'violation');
}

test('the linearizability checker agrees with an exhaustive search on small random histories', async (t) => {
  await t.notThrowsAsync(() => fc.assert(fc.property(tinyHistory, tinyMeta, agrees), { numRuns: RUNS }));
});

test('the linearizability search agrees with an exhaustive search even when the fast pre-checks are skipped', async (t) => {
  const alone = (written: readonly Written[], meta: object): boolean => {
    const { operations, meta: read } = readHistory(linesOf(written, meta), 'tiny');
    const { verdict } = searchOrder(new RegisterHistory('k', operations, read), MAX_STEPS);
    return (verdict === 'linearizable') === isLinearizable(operations, read.initial.get('k') ?? null);
  };
  await t.notThrowsAsync(() => fc.assert(fc.property(tinyHistory, tinyMeta, alone), { numRuns: RUNS }));
});
