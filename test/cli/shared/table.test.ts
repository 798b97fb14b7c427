/** Tests the formatting of tables, sizes and durations. */
import test from 'ava';
import { durationText, fittedTable, shortened, splitTable, table, wrapLines } from '../../../src/cli/shared/table.ts';

test('table pads each column except the last to its widest cell', (t) => {
  t.is(
    table([
      ['NODE', 'KEYS', 'STATE'],
      ['127.0.0.1:6234', '7', 'up'],
    ]),
    'NODE            KEYS  STATE\n127.0.0.1:6234  7     up',
  );
  t.is(table([]), '');
});

test('table aligns wide characters, emoji and combining marks by the columns that they occupy', (t) => {
  const keys = ['KEY', '注文/東京', '👩‍👩‍👧', 'e\u0301'];
  t.deepEqual(table(keys.map((key) => [key, '1'])).split('\n'), [
    'KEY        1',
    '注文/東京  1',
    '👩‍👩‍👧         1',
    'e\u0301          1',
  ]);
});

test('fittedTable and splitTable count a Japanese character as two columns', (t) => {
  const rows = [
    ['KEY', 'A', 'B'],
    ['東京都', '1', '2'],
  ];
  t.is(fittedTable(rows, ['B'], 12), table(rows));
  t.regex(fittedTable(rows, ['B'], 11), /too narrow for B/);
  t.is(splitTable(rows, 11), 'KEY     A\n東京都  1\n\nKEY     B\n東京都  2');
});

test('fittedTable drops columns until the table fits the terminal, and lists the dropped ones', (t) => {
  const rows = [
    ['NODE', 'KEYS', 'AGE', 'STATE'],
    ['127.0.0.1:6234', '7', '14s', 'up'],
  ];
  t.is(fittedTable(rows, ['KEYS', 'AGE']), table(rows), 'no terminal');
  t.is(fittedTable(rows, ['KEYS', 'AGE'], 32), table(rows), 'it fits');
  t.is(
    fittedTable(rows, ['KEYS', 'AGE'], 31),
    'NODE            AGE  STATE\n127.0.0.1:6234  14s  up\n(terminal too narrow for KEYS; see `--output json`)',
  );
  t.regex(
    fittedTable(rows, ['KEYS', 'AGE'], 5),
    /^NODE {12}STATE\n127\.0\.0\.1:6234 {2}up\n\(terminal too narrow for KEYS, AGE;/,
  );
});

test('splitTable splits a table that is too wide, and repeats the first column in each part', (t) => {
  const rows = (name: string): string[][] => [
    ['NODE', 'KEYS', 'AGE', 'STATE'],
    [name, '7', '14s', 'up'],
  ];
  t.is(splitTable(rows('a:1'), 22), table(rows('a:1')));
  t.is(splitTable(rows('a:1'), 21), 'NODE  KEYS  AGE\na:1   7     14s\n\nNODE  STATE\na:1   up');
  t.is(splitTable(rows('db.example.com:1'), 21), 'NODE\n  KEYS  AGE  STATE\ndb.example.com:1\n  7     14s  up');
});

test('wrapLines breaks at spaces, and splits a word only if it is longer than a line', (t) => {
  t.is(wrapLines('one two three\n\nfour', 7), 'one two\n  three\n\nfour');
  t.is(wrapLines('a 0123456789', 6), 'a 0123\n  4567\n  89');
  t.is(wrapLines('abc \x1b', 7), 'abc\n  \\x1b');
});

test('a table cell longer than 64 characters is truncated with an ellipsis', (t) => {
  t.is(shortened('k'.repeat(64)), 'k'.repeat(64));
  t.is(shortened('k'.repeat(65)), `${'k'.repeat(63)}…`);
  t.is(shortened('😀'.repeat(64)), '😀'.repeat(64));
  t.is(shortened('😀'.repeat(3000)), `${'😀'.repeat(63)}…`);
});

for (const [ms, text] of [
  [0, '0s'],
  [999, '0s'],
  [59_999, '59s'],
  [184_000, '3m 4s'],
  [3_600_000, '1h 0m'],
  [90_061_000, '1d 1h'],
] as const) {
  test(`durationText formats ${ms} ms as ${text}`, (t) => {
    t.is(durationText(ms), text);
  });
}
