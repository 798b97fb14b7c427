import test from 'ava';
import { policyOf, quotaOf, readRecordName } from '../../../../tools/simulate/policies/names.ts';

const NUMBERS = '0000000200000009000000010000000500000000001f';
const POLICIES = [
  { prefix: '', quotaBytes: 1 },
  { prefix: 'a/b/', quotaBytes: 2 },
  { prefix: 'a/', quotaBytes: 3, history: 1 },
  { prefix: 'a/b/c/', history: 2 },
];

test('policyOf selects the longest prefix among the policies that have the rule', (t) => {
  t.is(policyOf(POLICIES, 'quotaBytes', 'a/b/c/d')?.prefix, 'a/b/');
  t.is(policyOf(POLICIES, 'history', 'a/b/d')?.prefix, 'a/');
  t.is(policyOf(POLICIES, 'quotaBytes', 'a')?.prefix, '');
  t.is(policyOf(POLICIES, 'history', 'a'), undefined);
});

test('quotaOf counts a record and an entry of the index of schedules as their key', (t) => {
  t.is(quotaOf(POLICIES, '.schedules/a/x')?.prefix, 'a/');
  t.is(quotaOf(POLICIES, `.keyval-history/a/x\0{a/x}${NUMBERS}/.keep`)?.prefix, 'a/');
  t.is(quotaOf(POLICIES, '.keyval-history/a/x')?.prefix, '');
});

test('readRecordName returns the parts of a record, and null for a malformed name', (t) => {
  t.deepEqual(readRecordName(`.keyval-history/{a}/x\0${NUMBERS}/.keep`), {
    key: '{a}/x',
    savedAt: (2n << 32n) | 9n,
    revision: (1n << 32n) | 5n,
    timeMs: 31,
  });
  t.is(readRecordName(`.keyval-history/a\0{b}${NUMBERS}/.keep`), null);
});
