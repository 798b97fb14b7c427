/** Tests the conversion between NDJSON and binary rows, including invalid and unusual lines. */

import test from 'ava';
import { hashSlot } from '../../src/base/hash-slot.ts';
import { WireRowReader, WireRowWriter } from '../../src/base/wire-rows.ts';
import { lineOf, parseRows, slotOf } from '../../src/bulk/ndjson-rows.ts';
import { encodeRows } from '../../src/bulk/row-text.ts';
import fc from '../helpers/fast-check.ts';

const utf8 = new TextEncoder();

interface Row {
  readonly key: string;
  readonly value: string;
  readonly ttlMs: number;
  readonly line: number;
}

/** Decodes packed rows, with keys and values as hex strings. */
function rowsOf(packed: Uint8Array): Row[] {
  const found: Row[] = [];
  const row = new WireRowReader(packed);
  const hex = (start: number, end: number): string => Buffer.from(packed.subarray(start, end)).toString('hex');
  while (row.next()) {
    const [ttlMs, line] = [row.ttlMs, lineOf(row)];
    found.push({ key: hex(row.keyStart, row.keyEnd), value: hex(row.keyEnd, row.valueEnd), ttlMs, line });
  }
  return found;
}

function parse(text: string | Uint8Array): ReturnType<typeof parseRows> {
  return parseRows(typeof text === 'string' ? utf8.encode(text) : text);
}

/** Generates text, arbitrary bytes, and mixes of special characters and partial UTF-8. */
const content = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 20 }).map((text) => utf8.encode(text)),
  fc.uint8Array({ maxLength: 30 }),
  fc
    .array(fc.constantFrom(0x22, 0x5c, 0x0a, 0x1f, 0x7f, 0xc3, 0xa9, 0xf0, 0x9f, 0x98, 0x80))
    .map((b) => Uint8Array.from(b)),
);
const ttl = fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 2 ** 47 - 1 }));

test('rows with arbitrary bytes survive a round trip through NDJSON', async (t) => {
  const rows = fc.array(fc.record({ key: content.filter((key) => key.length > 0), value: content, ttlMs: ttl }));
  await fc.assert(
    fc.property(rows, (all) => {
      const writer = new WireRowWriter();
      all.forEach(({ key, value, ttlMs }, index) => {
        const at = writer.begin(key.length, value.length, ttlMs, index + 1);
        writer.bytes.set(Buffer.concat([key, value]), at);
      });
      const packed = writer.take();
      const text = encodeRows(packed);
      const lines = Buffer.from(text).toString().split('\n').slice(0, -1);
      t.is(lines.length, all.length);
      for (const [index, line] of lines.entries()) {
        const { key, key64, value, value64, ttlMs } = JSON.parse(line);
        const row = all[index];
        t.deepEqual(new Uint8Array(key === undefined ? Buffer.from(key64, 'base64') : Buffer.from(key)), row?.key);
        t.deepEqual(
          new Uint8Array(value === undefined ? Buffer.from(value64, 'base64') : Buffer.from(value)),
          row?.value,
        );
        t.is(ttlMs ?? 0, row?.ttlMs);
      }
      const { rows: again, count, failed } = parseRows(text);
      t.is(failed, 0);
      t.is(count, all.length);
      t.deepEqual(rowsOf(again), rowsOf(packed));
      for (const row = new WireRowReader(again); row.next();) t.is(slotOf(row), hashSlot(row.key, 0, row.key.length));
    }),
    { numRuns: 300 },
  );
});

test('parseRows accepts JSON with Unicode escapes, extra white space and any field order', async (t) => {
  const spaces = fc.constantFrom('', ' ', '\t ');
  await fc.assert(
    fc.property(
      fc.string({ unit: 'grapheme', minLength: 1 }),
      fc.string({ unit: 'grapheme' }),
      spaces,
      (key, value, space) => {
        // The key has every character escaped, and the value is left to JSON.stringify.
        const escaped = [...Array(key.length).keys()].map(
          (at) => `\\u${key.charCodeAt(at).toString(16).padStart(4, '0')}`,
        );
        const text = `${space}{${space}"value"${space}:${space}${JSON.stringify(value)}${space},${space}"key":"${escaped.join('')}"}${space}\r\n`;
        t.deepEqual(rowsOf(parse(text).rows), [
          { key: Buffer.from(key).toString('hex'), value: Buffer.from(value).toString('hex'), ttlMs: 0, line: 1 },
        ]);
      },
    ),
  );
});

test('parseRows accepts empty lines, CRLF, a byte order mark and a missing final newline', (t) => {
  const parsed = parse('\ufeff{"key":"a","value":"1"}\r\n\r\n  \n{"key":"b","value":"2","ttlMs":1e3}');
  t.is(parsed.failed, 0);
  t.deepEqual(rowsOf(parsed.rows), [
    { key: '61', value: '31', ttlMs: 0, line: 1 },
    { key: '62', value: '32', ttlMs: 1000, line: 4 },
  ]);
  t.is(parsed.lines, 4);
});

const wrong: readonly (readonly [line: string | Uint8Array, code: string, text: RegExp])[] = [
  ['nonsense', 'KV_BAD_REQUEST', /expected '\{' at column 1/],
  ['[]', 'KV_BAD_REQUEST', /expected '\{' at column 1/],
  ['{', 'KV_BAD_REQUEST', /expected a quoted field name at the end of the line/],
  ['{}', 'KV_BAD_REQUEST', /missing key/],
  ['{"key":"a"}', 'KV_BAD_REQUEST', /missing value/],
  ['{"value":"a"}', 'KV_BAD_REQUEST', /missing key/],
  ['{"key":"a","value":"b"} x', 'KV_BAD_REQUEST', /expected the end of the line at column 25/],
  ['{"key":"a","value":"b"', 'KV_BAD_REQUEST', /expected ',' or '\}' at the end of the line/],
  ['{"key":"a","value":"b",}', 'KV_BAD_REQUEST', /expected a quoted field name at column 24/],
  ['{"key":"a","value":"b', 'KV_BAD_REQUEST', /no closing quote/],
  ['{"key":"a" "value":"b"}', 'KV_BAD_REQUEST', /expected ',' or '\}' at column 12/],
  ['{"key" "a"}', 'KV_BAD_REQUEST', /expected ':' at column 8/],
  ['{"key":1,"value":"b"}', 'KV_BAD_REQUEST', /'key' must be a string/],
  ['{"key":"a","value":null}', 'KV_BAD_REQUEST', /'value' must be a string/],
  ['{"key":"a","value":{"a":1}}', 'KV_BAD_REQUEST', /'value' must be a string/],
  ['{"key":"a","key":"b","value":""}', 'KV_BAD_REQUEST', /'key' is given twice/],
  ['{"key":"a","key64":"YQ==","value":""}', 'KV_BAD_REQUEST', /'key' and 'key64' are both given/],
  ['{"key":"a","value64":"","value":""}', 'KV_BAD_REQUEST', /'value' and 'value64' are both given/],
  ['{"key":"a","value":"","ttlMs":1,"ttlMs":1}', 'KV_BAD_REQUEST', /'ttlMs' is given twice/],
  ['{"key":"a","value":"","Ttl":1}', 'KV_BAD_REQUEST', /there is no member 'Ttl'/],
  ['{"key":"a","value":"\t"}', 'KV_BAD_REQUEST', /unescaped control character at column 21/],
  ['{"key":"a","value":"\\x"}', 'KV_BAD_REQUEST', /invalid JSON escape at column 21/],
  ['{"key":"a","value":"\\u12"}', 'KV_BAD_REQUEST', /invalid JSON escape/],
  ['{"key":"\\ud800","value":""}', 'KV_BAD_REQUEST', /'key' contains an unpaired surrogate/],
  ['{"key":"a","value":"\\udc00\\ud800"}', 'KV_BAD_REQUEST', /'value' contains an unpaired surrogate/],
  ['{"key64":"YQ","value":""}', 'KV_BAD_REQUEST', /'key64' is not valid base64/],
  ['{"key64":"YR==","value":""}', 'KV_BAD_REQUEST', /'key64' is not valid base64/],
  ['{"key":"a","value64":"Y-=="}', 'KV_BAD_REQUEST', /'value64' is not valid base64/],
  ['{"key":"","value":""}', 'KV_BAD_KEY', /the key has 0 bytes/],
  [`{"key":"${'k'.repeat(65_536)}","value":""}`, 'KV_BAD_KEY', /the key has 65536 bytes/],
  [
    Uint8Array.from([...utf8.encode('{"key":"'), 0xff, ...utf8.encode('","value":""}')]),
    'KV_BAD_REQUEST',
    /not valid UTF-8/,
  ],
  ...['0', '-1', '1.5', '140737488355328', '01', '+1', '"5"', '', '1e400', '0x10', `1${'0'.repeat(40)}`].map(
    (ttlMs) => [`{"key":"a","value":"","ttlMs":${ttlMs}}`, 'KV_BAD_REQUEST', /'ttlMs' must be an integer/] as const,
  ),
];

for (const [line, code, text] of wrong) {
  const shown = typeof line === 'string' ? line.slice(0, 60) : 'invalid UTF-8';
  test(`parseRows reports an invalid line and parses the other lines: ${shown}`, (t) => {
    const bytes = typeof line === 'string' ? utf8.encode(line) : line;
    const good = utf8.encode('{"key":"a","value":"1"}');
    const { rows, errors, failed } = parseRows(Uint8Array.from([...good, 10, ...bytes, 10, ...good]));
    t.is(failed, 1);
    t.like(errors, [{ line: 2, code }]);
    t.regex(errors[0]?.message ?? '', text);
    t.deepEqual(
      rowsOf(rows).map((row) => row.line),
      [1, 3],
    );
  });
}

test('parseRows agrees with JSON.parse on whether a randomly mutated line is valid', async (t) => {
  const near = fc.string({ unit: fc.constantFrom(...'{}":,\\u0041 key6v'), maxLength: 30 });
  const base = '{"key":"k","value":"v","ttlMs":5}';
  await fc.assert(
    fc.property(near, fc.nat(base.length), fc.nat(4), (noise, at, cut) => {
      const line = base.slice(0, at) + noise + base.slice(at + cut);
      const { failed, count } = parse(line);
      if (count === 1) t.notThrows(() => JSON.parse(line), line);
      else if (failed === 1) t.false(isRow(line), line);
    }),
    { numRuns: 3000 },
  );
});

/**
 * Reference implementation: returns whether a line is a valid row. It looks for duplicate field
 * names itself, because JSON.parse accepts them.
 */
function isRow(line: string): boolean {
  try {
    const { key, value, ttlMs, ...others } = JSON.parse(line);
    const names = [...line.matchAll(/"(key|value|ttlMs)"\s*:/g)].map((match) => match[1]);
    if (new Set(names).size < names.length || Object.keys(others).length > 0) return false;
    return typeof key === 'string' && key !== '' && typeof value === 'string' && (ttlMs === undefined || ttlMs === 5);
  } catch {
    return false;
  }
}

test('parseRows counts all invalid lines but returns no more error details than the caller asks for', (t) => {
  const { errors, failed } = parseRows(utf8.encode('x\n'.repeat(1000)), 5, 3);
  t.is(failed, 1000);
  t.deepEqual(
    errors.map(({ line }) => line),
    [5, 6, 7],
  );
});

test('a value of several megabytes survives a round trip through NDJSON', (t) => {
  const value = 'é'.repeat(3_000_000);
  const { rows, failed } = parse(`${JSON.stringify({ key: 'large', value })}\n{"key":"next","value":""}`);
  t.is(failed, 0);
  t.is(rows.length, 20 + 5 + 6_000_000 + 20 + 4);
  t.is(
    Buffer.from(encodeRows(rows)).toString(),
    `${JSON.stringify({ key: 'large', value })}\n{"key":"next","value":""}\n`,
  );
});

test('a value above 1 MiB is exported as base64 if JSON escaping would more than double its size', (t) => {
  const MIB = 1024 * 1024;
  const fieldFor = (value: Uint8Array): string | undefined => {
    const writer = new WireRowWriter();
    writer.append(Buffer.concat([utf8.encode('k'), value]), 0, 1, 1 + value.length, 0);
    const row = JSON.parse(Buffer.from(encodeRows(writer.take())).toString());
    t.true(Buffer.from(row.value ?? row.value64, 'value' in row ? 'utf8' : 'base64').equals(value));
    return Object.keys(row)[1];
  };
  t.is(fieldFor(new Uint8Array(MIB + 1)), 'value64');
  t.is(fieldFor(new Uint8Array(MIB)), 'value');
  t.is(fieldFor(Buffer.alloc(2 * MIB, '\n"')), 'value');
  t.is(fieldFor(Buffer.alloc(2 * MIB, 'mostly text\u0000')), 'value');
});
