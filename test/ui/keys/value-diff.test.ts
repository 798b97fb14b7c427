/** The comparison of two text values. */
import test from 'ava';
import { compareTexts } from '../../../src/ui/keys/value-diff.ts';
import fc from '../../helpers/fast-check.ts';

const numbered = (count: number): string[] => Array.from({ length: count }, (_, index) => `${index + 1}`);

/** Returns the comparison with each line as text, in which `mark` formats the changed characters. */
function plain(before: string, after: string, mark = (text: string): string => text) {
  const { lines = [], isJson } = compareTexts(before, after) ?? {};
  const texts = lines.map(
    ({ sign, parts }) => sign + parts.map(({ kind, text }) => (kind === 'changed' ? mark(text) : text)).join(''),
  );
  return { lines: texts, isJson };
}

const marked = (before: string, after: string): string[] => plain(before, after, (text) => `«${text}»`).lines;

test('a changed line appears with three lines of context and the number of the first', (t) => {
  const before = numbered(20);
  const lines = ['@ line 7', ' 7', ' 8', ' 9', '-10', '+ten', ' 11', ' 12', ' 13'];
  t.deepEqual(plain(before.join('\n'), before.with(9, 'ten').join('\n')), { lines, isJson: false });
});

test('two JSON documents are indented first, unless they differ only in white space', (t) => {
  const lines = [' {', '   "a": 1,', '-  "b": 2', '+  "b": 3', ' }'];
  t.deepEqual(plain('{"a":1,"b":2}', '{"a":1,"b":3}'), { lines, isJson: true });
  t.deepEqual(plain('[1]', '[ 1]'), { lines: ['-[1]', '+[ 1]'], isJson: false });
  t.deepEqual(plain('[1]', '[1'), { lines: ['-[1]', '+[1'], isJson: false });
});

test('a change of the line endings is visible', (t) => {
  t.deepEqual(plain('a', 'a\n')?.lines, [' a', '+']);
  t.deepEqual(plain('a\r\nb', 'a\nb')?.lines, ['-a\\r', '+a', ' b']);
});

test('the comparison gives up on large values that are very different', (t) => {
  const lines = numbered(150_000);
  t.is(compareTexts(lines.join('\n'), lines.toReversed().join('\n')), null);
  t.is(compareTexts(lines.join('\n'), 'nothing in common'), null);
  t.is(compareTexts('a\nb\n'.repeat(250_000), 'a\na\nb\n'.repeat(150_000)), null);
});

test('only the changed characters of a line are marked', (t) => {
  t.deepEqual(marked('{"a":1,"b":2}', '{"a":1"b":2}'), ['-{"a":1«,»"b":2}', '+{"a":1"b":2}']);
  t.deepEqual(marked('a=1 and b=2', 'a=3 and b=4'), ['-a=«1» and b=«2»', '+a=«3» and b=«4»']);
  t.deepEqual(marked('is 😀', 'is 😁'), ['-is «😀»', '+is «😁»']);
  t.deepEqual(marked('a\x1bb', 'a\x1cb'), ['-a«\\x1b»b', '+a«\\x1c»b']);
  t.deepEqual(marked('a1\nb1', 'a2\nb2\nc'), ['-a«1»', '-b«1»', '+a«2»', '+b«2»', '+c']);
});

test('letters that two different words share by coincidence do not interrupt a mark', (t) => {
  t.deepEqual(marked('mode: strict;', 'mode: permissive;'), ['-mode: «strict»;', '+mode: «permissive»;']);
});

test('two marked lines retain their text, and are equal outside the marks', (t) => {
  const line = fc.string({ unit: fc.constantFrom('a', 'b', ',', '😀', '😁') });
  fc.assert(
    fc.property(line, line, (before, after) => {
      fc.pre(before !== after);
      t.deepEqual(plain(before, after).lines, [`-${before}`, `+${after}`]);
      const [from, to] = plain(before, after, () => '').lines;
      t.is(from?.slice(1), to?.slice(1));
    }),
  );
});

test('a change in a line of 250 kB appears with only the text around it', (t) => {
  const [half, context] = ['x'.repeat(125_000), 'x'.repeat(200)];
  const shortened = `${context}… 124,600 unchanged characters …${context}`;
  t.deepEqual(marked(`${half},${half}`, half + half), [`-${shortened}«,»${shortened}`, `+${shortened}${shortened}`]);
});

test('two lines of 250 kB that differ throughout get one mark each', (t) => {
  const [before, after] = ['ab'.repeat(125_000), 'bbaa'.repeat(62_500)];
  t.deepEqual(marked(`<${before}>`, `<${after}>`), [`-<«${before}»>`, `+<«${after}»>`]);
});
