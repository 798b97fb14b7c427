/** Tests that RowLines reads rows in many encodings and layouts, wherever the stream is split. */

import test from 'ava';
import { WireRowReader } from '../../../src/base/wire-rows.ts';
import { parseRows } from '../../../src/bulk/ndjson-rows.ts';
import { RowLines } from '../../../src/cli/bulk/row-lines.ts';
import fc from '../../helpers/fast-check.ts';

type Pair = readonly [key: string, value: string];

const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');
const swapped = (text: string): Buffer => utf16(text).swap16();
const object = ([key, value]: Pair): unknown => ({ key, value });
const lines = (rows: readonly Pair[], end: string): string =>
  rows.map((row) => JSON.stringify(object(row)) + end).join('');

/** Functions that write the same rows in different encodings and layouts. */
const forms: Readonly<Record<string, (rows: readonly Pair[]) => Buffer>> = {
  clean: (rows) => Buffer.from(lines(rows, '\n')),
  mark: (rows) => Buffer.from(`\ufeff${lines(rows, '\r\n')}`),
  'blank lines': (rows) => Buffer.from(`\n\n${lines(rows, '\r\n\r\n')}`),
  'carriage returns': (rows) => Buffer.from(lines(rows, '\r')),
  'UTF-16': (rows) => utf16(`\ufeff${lines(rows, '\r\n')}`),
  'UTF-16, high bytes first': (rows) => swapped(`\ufeff${lines(rows, '\r')}`),
  array: (rows) => Buffer.from(JSON.stringify(rows.map(object))),
  'array, indented': (rows) => Buffer.from(`\ufeff${JSON.stringify(rows.map(object), null, 2)}\r\n`),
  'array, a row a line': (rows) => Buffer.from(`[\r\n${lines(rows, ',\r\n')}]\r\n`),
  'array in UTF-16': (rows) => utf16(`\ufeff${JSON.stringify(rows.map(object), null, '\t')}`),
  'rows over several lines': (rows) =>
    Buffer.from(rows.map((row) => `${JSON.stringify(object(row), null, 2)}\r\n`).join('\r\n')),
};

function cut(bytes: Buffer, cuts: readonly number[]): Buffer[] {
  const places = [0, ...cuts.map((one) => one % (bytes.length + 1)), bytes.length].sort((a, b) => a - b);
  return places.slice(1).map((end, at) => bytes.subarray(places[at], end));
}

async function* each(pieces: readonly Buffer[]): AsyncGenerator<Uint8Array> {
  yield* pieces;
}

async function joined(pieces: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const all: Uint8Array[] = [];
  for await (const piece of pieces) all.push(piece);
  return Buffer.concat(all);
}

function pairsIn(text: Uint8Array): Pair[] {
  const { rows, errors } = parseRows(text);
  if (errors.length > 0) throw new Error(JSON.stringify(errors));
  const row = new WireRowReader(rows);
  const pairs: Pair[] = [];
  const part = (start: number, end: number): string => Buffer.from(row.bytes.subarray(start, end)).toString();
  while (row.next()) pairs.push([part(row.keyStart, row.keyEnd), part(row.keyEnd, row.valueEnd)]);
  return pairs;
}

const someText = fc.oneof(
  fc.string({ maxLength: 8 }),
  fc.constantFrom('[{"', '},{', '\\', '\\"', 'a\nb\r\n', 'grün 🥊', '漢字'),
);
const somePairs = fc.array(fc.tuple(fc.string({ minLength: 1, maxLength: 5 }), someText), { maxLength: 6 });
const someCuts = fc.array(fc.nat(), { maxLength: 6 });

for (const [name, write] of Object.entries(forms)) {
  test(`RowLines yields the original rows from a file in this format: ${name}`, async (t) => {
    const property = fc.property(somePairs, someCuts, async (rows, cuts) => {
      const text = await joined(new RowLines().of(each(cut(write(rows), cuts))));
      t.deepEqual(pairsIn(text), rows);
    });
    await fc.assert(property, { numRuns: 150, seed: 5 });
  });

  test(`RowLines can resume at any line of a file in this format: ${name}`, async (t) => {
    const rows = Array.from({ length: 9 }, (_, at): Pair => [`key ${at}`, `漢字 ${at}`]);
    const bytes = write(rows);
    const whole = await joined(new RowLines().of(each([bytes])));
    for (let offset = 0; offset >= 0; offset = whole.indexOf('\n', offset) + 1 || -1) {
      const open = (start: number): AsyncIterable<Uint8Array> => each(cut(bytes.subarray(start), [40, 41, 300]));
      const rest = await joined(new RowLines().fromOffset(offset, open));
      t.deepEqual(pairsIn(rest), pairsIn(whole.subarray(offset)));
    }
  });
}

test('UTF-16 without a byte order mark is read if its encoding is specified, and otherwise rejected', async (t) => {
  const rows: Pair[] = [['a', '漢字']];
  for (const [encoding, write] of [
    ['utf-16le', utf16],
    ['utf-16be', swapped],
  ] as const) {
    const bytes = write(lines(rows, '\r\n'));
    t.deepEqual(pairsIn(await joined(new RowLines(encoding).of(each(cut(bytes, [1, 7]))))), rows);
    const { count, errors } = parseRows(await joined(new RowLines().of(each([bytes]))));
    t.is(count, 0);
    t.regex(errors[0]?.message ?? '', /UTF-16 without a byte order mark/);
  }
});

test('RowLines does not hang on input that starts with 3 MB of white space or garbage', async (t) => {
  const row = '{"key":"a","value":"b"}';
  for (const start of [' ', '\n', 'x', '{ ', '{\n', '\r'].map((unit) => unit.padEnd(3_000_000, unit.at(-1)))) {
    const pieces = cut(
      Buffer.from(`${start}\n${row}`),
      Array.from({ length: 100 }, (_, at) => at * 1000),
    );
    t.true((await joined(new RowLines().of(each(pieces)))).length >= 3_000_000);
  }
});

test('a parse error is reported with the number of the line or array element that caused it', async (t) => {
  const told = async (text: string): Promise<readonly unknown[]> => {
    const rows = new RowLines();
    const { errors, count } = parseRows(await joined(rows.of(each([Buffer.from(text)]))));
    return [count, rows.unit, errors.map(({ line }) => line), rows.isCutShort];
  };
  const row = '{"key":"a","value":"b"}';
  t.deepEqual(await told(`ats"}\n${row}\n${row}`), [2, 'line', [1], false]);
  t.deepEqual(await told(`Seats ${row}\n${row}`), [1, 'line', [1], false]);
  t.deepEqual(await told(`Seats\n${row}\n${row}`), [2, 'line', [1], false]);
  t.deepEqual(await told(`Seats\r[\r${row},\r${row}\r]`), [2, 'row', [1], false]);
  t.deepEqual(await told('key,value\nseat,ada\n'), [0, 'line', [1, 2], false]);
  t.deepEqual(await told(`[${row},\n5,\n"\n",${row}]`), [2, 'row', [2, 3], false]);
  t.deepEqual(await told(`[${row},\n${row}`), [2, 'row', [], true]);
  t.deepEqual(await told(`[${row}] and more`), [1, 'row', [2], false]);
  t.deepEqual(await told('[]'), [0, 'row', [], false]);
  t.deepEqual(await told(' \n '), [0, 'line', [], false]);
  t.deepEqual(await told('{'), [0, 'line', [1], false]);
  t.deepEqual(await told(''), [0, 'line', [], false]);
});
