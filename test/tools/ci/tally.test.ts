/** Tests the parsing of test counts from the output of a CI run. */
import test from 'ava';
import { failureReport, tallyMutants, tallySmoke } from '../../../tools/ci/tally.ts';

const before =
  '── 3/4: Architecture ──\n\n  ✔ the source was found\n  ─\n\n  11 tests passed\n── 4/4: Tests (ava) ──\n\n';

test('the failure report has the titles and details of failed tests, and is empty if all passed', (t) => {
  const output = `${before}  ✔ a\n  ✘ [fail]: c\n  ✔ b\n  ─\n\n  c\n\n  Difference: 1\n  ─\n\n  1 test failed\n`;
  t.deepEqual(failureReport(output), ['  ✘ [fail]: c', '  c', '  Difference: 1', '  ─', '  1 test failed']);
  t.deepEqual(failureReport(`${before}  ✔ a\n  ─\n\n  1 test passed\n`), []);
});

test('the CI summary counts unparsable smoke output or a non-zero exit code as one failure', (t) => {
  t.is(tallySmoke('', 0).failed, 1);
  t.is(tallySmoke('  ✔ a\n', 124).failed, 1, 'timed out');
});

test('tallySmoke counts passed and failed smoke checks', (t) => {
  t.deepEqual(tallySmoke('  ✔ a\n  ✔ b\n', 0), { passed: 2, failed: 0, closing: [] });
  t.deepEqual(tallySmoke('  ✔ a\n  ✘ b: no\n', 1), { passed: 1, failed: 1, closing: [] });
});

test('tallyMutants counts a failure if no mutant finished, whatever the exit code', (t) => {
  const unfinished = '  - a (unfinished at the time limit)';
  t.deepEqual(tallyMutants(unfinished, 0), { passed: 0, failed: 1, closing: [unfinished] });
  t.is(tallyMutants(`  ✔ b\n  ✔ c\n${unfinished}`, 0).failed, 0);
});
