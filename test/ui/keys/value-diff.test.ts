/** The comparison of two text values. */
import test from 'ava';
import { compareTexts } from '../../../src/ui/keys/value-diff.ts';

const numbered = (count: number): string[] => Array.from({ length: count }, (_, index) => `${index + 1}`);

test('a changed line appears with three lines of context and the number of the first', (t) => {
  const before = numbered(20);
  const lines = ['@ line 7', ' 7', ' 8', ' 9', '-10', '+ten', ' 11', ' 12', ' 13'];
  t.deepEqual(compareTexts(before.join('\n'), before.with(9, 'ten').join('\n')), { lines, isJson: false });
});

test('two JSON documents are indented first, unless they differ only in white space', (t) => {
  const lines = [' {', '   "a": 1,', '-  "b": 2', '+  "b": 3', ' }'];
  t.deepEqual(compareTexts('{"a":1,"b":2}', '{"a":1,"b":3}'), { lines, isJson: true });
  t.deepEqual(compareTexts('[1]', '[ 1]'), { lines: ['-[1]', '+[ 1]'], isJson: false });
  t.deepEqual(compareTexts('[1]', '[1'), { lines: ['-[1]', '+[1'], isJson: false });
});

test('a change of the line endings is visible', (t) => {
  t.deepEqual(compareTexts('a', 'a\n')?.lines, [' a', '+']);
  t.deepEqual(compareTexts('a\r\nb', 'a\nb')?.lines, ['-a\\r', '+a', ' b']);
});

test('the comparison gives up on large values that are very different', (t) => {
  const lines = numbered(150_000);
  t.is(compareTexts(lines.join('\n'), lines.toReversed().join('\n')), null);
  t.is(compareTexts(lines.join('\n'), 'nothing in common'), null);
  t.is(compareTexts('a\nb\n'.repeat(250_000), 'a\na\nb\n'.repeat(150_000)), null);
});
