import test from 'ava';
import { ACCEPTED } from '../../../tools/compatibility/accepted.ts';
import { findOutdated, isAccepted, readTestResults, readTypeErrors } from '../../../tools/compatibility/differences.ts';
import { nameOf, SUITES } from '../../../tools/compatibility/suites.ts';

const failuresIn = (text: string, hasFailed: boolean): string[] =>
  readTestResults('a.ts', { hasFailed, text }).differences.map(({ what }) => what);

test('failed and skipped tests are differences', (t) => {
  const text = 'ok 1 - one\nnot ok 2 - two\n  ---\n  ...\nok 3 - three # SKIP\n\n1..3\n';
  t.deepEqual(failuresIn(text, true), ['two', 'three # SKIP']);
  t.is(readTestResults('a.ts', { hasFailed: true, text }).tests, 3);
});

test('a run of ava that is empty, interrupted or fails without a failed test is a difference', (t) => {
  const incomplete = 'ava did not complete the file';
  t.deepEqual(failuresIn('1..0\n', false), [incomplete]);
  t.deepEqual(failuresIn('not ok 1 - one\n', true), ['one', incomplete]);
  t.deepEqual(failuresIn('ok 1 - one\n1..1\n', true), [incomplete]);
});

test('a type error is identified by its line and code, and any other compiler failure throws', (t) => {
  t.deepEqual(readTypeErrors({ hasFailed: true, text: 'a.ts(3,9): error TS2339: No.\n' }), [
    { file: 'a.ts', what: '3: TS2339', detail: 'No.' },
  ]);
  t.throws(() => readTypeErrors({ hasFailed: true, text: 'error TS5058: no project' }));
});

test('an entry accepts only what it names, and is outdated if that no longer differs', (t) => {
  const accepted = [{ suite: '', files: { 'a.ts': ['one', 'two'] }, reason: '' }];
  const one = { file: 'a.ts', what: 'one', detail: '' };
  t.true(isAccepted(one, accepted));
  t.false(isAccepted({ ...one, file: 'b.ts' }, accepted));
  t.false(isAccepted({ ...one, what: 'three' }, accepted));
  t.deepEqual(
    findOutdated([one], accepted).map(({ what }) => what),
    ['two'],
  );
});

test('each accepted difference belongs to a suite', (t) => {
  for (const { suite } of ACCEPTED) t.true(SUITES.map(nameOf).includes(suite), suite);
});
