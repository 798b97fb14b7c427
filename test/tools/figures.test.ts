/** Tests the statistics and table formatting that the tools share. */
import test from 'ava';
import { digits, exceeds, percentile, spreadOf, spreadText, table } from '../../tools/figures.ts';

test('spreadOf returns the median, minimum and maximum, and throws for an empty list', (t) => {
  t.deepEqual(spreadOf([3, 1, 2]), { median: 2, min: 1, max: 3 });
  t.deepEqual(spreadOf([4, 1, 10, 2]), { median: 3, min: 1, max: 10 });
  t.throws(() => spreadOf([]), { instanceOf: RangeError });
  t.deepEqual(
    [50, 99, 100].map((percent) => percentile([5, 1, 3, 4, 2], percent)),
    [3, 5, 5],
  );
});

test('digits() formats numbers with at least three significant digits', (t) => {
  t.deepEqual([0.1234, 4.567, 78.94, 1234.5].map(digits), ['0.123', '4.57', '78.9', '1,235']);
  t.is(spreadText({ median: 1.5, min: 1, max: 20 }), '1.50 (1.00–20.0)');
});

test('a Markdown table right-aligns numbers and leaves empty cells blank', (t) => {
  t.is(
    table(
      ['what', 'n'],
      [
        ['a', '1'],
        ['bcdefg', ''],
      ],
    ),
    '| what   |   n |\n| ------ | --: |\n| a      |   1 |\n| bcdefg |     |',
  );
  t.is(table(['what'], []), '');
});

test('a figure exceeds its limit if it is higher, or if either was not measured', (t) => {
  t.false(exceeds(2, 2));
  t.false(exceeds(Infinity, Infinity));
  t.true(exceeds(3, 2));
  t.true(exceeds(percentile([], 99), 2));
  t.true(exceeds(2, 0 / 0));
});
