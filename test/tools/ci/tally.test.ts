/** Tests the parsing of test counts from the output of a CI run. */
import test from 'ava';
import { failureReport, tallySmoke, tallyTests } from '../../../tools/ci/tally.ts';

const before =
  '── 3/4: Architecture ──\n\n  ✔ the source was found\n  ─\n\n  11 tests passed\n── 4/4: Tests (ava) ──\n\n';

test('tallyTests parses the number of passed tests from the output of a successful test run', (t) => {
  const output = `${before}  ✔ a\n  ✔ b\n  ─\n\n  2 tests passed\n`;
  t.deepEqual(tallyTests(output, 0), { passed: 2, failed: 0, closing: ['  2 tests passed'] });
});

test('tallyTests reads coloured output with skipped tests', (t) => {
  const output = `${before}  ✔ a\n  ─\n\n  \u001B[32m1 test passed\u001B[39m\n  2 tests skipped\n`;
  t.deepEqual(tallyTests(output, 0), { passed: 1, failed: 0, closing: ['  1 test passed', '  2 tests skipped'] });
});

test('tallyTests counts passed tests, failed tests and uncaught exceptions in a failed run', (t) => {
  const output = `${before}  ✔ a\n  ✔ b\n  ✘ [fail]: c\n  ─\n\n  c\n\n  1 test failed\n  1 uncaught exception\n`;
  t.deepEqual(tallyTests(output, 1), {
    passed: 2,
    failed: 2,
    closing: ['  1 test failed', '  1 uncaught exception'],
  });
});

test('the failure report has the titles and details of failed tests, and is empty if all passed', (t) => {
  const output = `${before}  ✔ a\n  ✘ [fail]: c\n  ✔ b\n  ─\n\n  c\n\n  Difference: 1\n  ─\n\n  1 test failed\n`;
  t.deepEqual(failureReport(output), ['  ✘ [fail]: c', '  c', '  Difference: 1', '  ─', '  1 test failed']);
  t.deepEqual(failureReport(`${before}  ✔ a\n  ─\n\n  1 test passed\n`), []);
});

test('tallyTests counts one failure if a CI step failed before the tests ran', (t) => {
  t.deepEqual(tallyTests('── 1/4: Format and lint (biome) ──\n\nFound 3 errors.\n', 1), {
    passed: 0,
    failed: 1,
    closing: [],
  });
});

test('the CI summary counts unparsable test output or a non-zero exit code as one failure', (t) => {
  t.is(tallyTests('', 0).failed, 1);
  t.is(tallyTests(`${before}  3 tests were fine\n`, 0).failed, 1);
  t.is(tallyTests(`${before}  3 tests passed\n`, 1).failed, 1, 'the exit code is 1 although all tests passed');
  t.is(tallySmoke('', 0).failed, 1);
  t.is(tallySmoke('  ✔ a\n', 124).failed, 1, 'timed out');
});

test('tallySmoke counts passed and failed smoke checks', (t) => {
  t.deepEqual(tallySmoke('  ✔ a\n  ✔ b\n', 0), { passed: 2, failed: 0, closing: [] });
  t.deepEqual(tallySmoke('  ✔ a\n  ✘ b: no\n', 1), { passed: 1, failed: 1, closing: [] });
});

test('tallyTests adds up the tests of all ava stages', (t) => {
  const first = `${before}  ✔ a\n  ✔ b\n  ─\n\n  2 tests passed\n── 5/5: More tests (ava) ──\n\n  ✔ c\n`;
  t.like(tallyTests(`${first}  ─\n\n  1 test passed\n`, 0), { passed: 3, failed: 0 });
  t.like(tallyTests(`${first}  ✘ [fail]: d\n  ─\n\n  1 test failed\n`, 1), { passed: 3, failed: 1 });
  t.is(tallyTests(first, 0).failed, 1, 'the last stage has no summary');
});

test('tallyTests counts the passed tests of a failed group beside those of a successful one', (t) => {
  const output = `${before}  ✔ a\n  ✔ b\n  ✘ [fail]: c\n  ─\n\n  1 test failed\n  ─\n\n  1 test passed\n`;
  t.like(tallyTests(output, 1), { passed: 2, failed: 1 });
});
