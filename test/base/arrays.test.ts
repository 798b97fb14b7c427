import test from 'ava';
import { largestOf, pushAll, smallestOf } from '../../src/base/arrays.ts';

test('pushAll, smallestOf and largestOf handle 500,000 elements without overflowing the stack', (t) => {
  const values = [-1];
  pushAll(values, new Int32Array(500_000).keys());
  t.deepEqual([values.length, smallestOf(values), largestOf(values)], [500_001, -1, 499_999]);
});

test('largestOf() and smallestOf() include their optional second argument in the comparison', (t) => {
  t.deepEqual([largestOf([], 1), largestOf([0, 2], 1), smallestOf([], 1), smallestOf([0, 2], 1)], [1, 2, 1, 0]);
  t.deepEqual([largestOf([]), smallestOf([])], [Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY]);
});
