import test from 'ava';
import { largestOf, pushAll, smallestOf } from '../../src/base/arrays.ts';

test('the helpers handle more elements than fit on the stack', (t) => {
  const values = [-1];
  pushAll(values, new Int32Array(500_000).keys());
  t.deepEqual([values.length, smallestOf(values), largestOf(values)], [500_001, -1, 499_999]);
});

test('the bound counts as one of the values', (t) => {
  t.deepEqual([largestOf([], 1), largestOf([0, 2], 1), smallestOf([], 1), smallestOf([0, 2], 1)], [1, 2, 1, 0]);
  t.deepEqual([largestOf([]), smallestOf([])], [Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY]);
});
