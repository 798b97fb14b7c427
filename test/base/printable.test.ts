/** The escaping of terminal output. */
import test from 'ava';
import { printable } from '../../src/base/printable.ts';

const range = (first: number, last: number): number[] =>
  Array.from({ length: last - first + 1 }, (_, at) => first + at);
const UNSAFE = [
  ...range(0, 0x1f),
  ...range(0x7f, 0x9f),
  ...[0x61c, 0x200e, 0x200f],
  ...range(0x2028, 0x202e),
  ...range(0x2066, 0x2069),
  ...range(0xd800, 0xdfff),
];

test('printable() escapes only control characters, separators, direction marks and lone surrogates', (t) => {
  const changed = range(0, 0xffff).filter((code) => printable(String.fromCharCode(code)) !== String.fromCharCode(code));
  t.deepEqual(changed, UNSAFE);
  t.regex(UNSAFE.map((code) => printable(String.fromCharCode(code))).join(''), /^[ -~]+$/);
  t.is(printable('שלום 👩‍🔧 \ufffd'), 'שלום 👩‍🔧 \ufffd');
});

test("printable() escapes line feeds and tabs unless its mode is 'lines', and escapes backslashes only in the mode 'exact'", (t) => {
  const text = '\\\n\t\r\x1b\x9b\u202e\udcfc';
  t.is(printable(text), String.raw`\\n\t\r\x1b\u009b\u202e\xfc`);
  t.is(printable(printable(text)), printable(text));
  t.is(printable(text, 'lines'), '\\\n\t\\r\\x1b\\u009b\\u202e\\xfc');
  t.is(printable(text, 'exact'), String.raw`\\\n\t\r\x1b\x9b\u202e\xfc`);
});

test('JSON text still parses to the same value after printable() escapes it', (t) => {
  const value = UNSAFE.map((code) => `\\${String.fromCharCode(code)}`);
  const escaped = printable(JSON.stringify(value, null, 2), 'lines');
  t.regex(escaped, /^[ -~\n]+$/);
  t.deepEqual(JSON.parse(escaped), value);
});
