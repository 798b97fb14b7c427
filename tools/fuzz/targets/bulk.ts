/**
 * Fuzzes the NDJSON format of imports and exports. Every line must parse as a row or produce an error for that line,
 * and parsed rows must survive a round trip unchanged.
 */
import { WireRowReader } from '../../../src/base/wire-rows.ts';
import { lineOf, parseRows, slotOf } from '../../../src/bulk/ndjson-rows.ts';
import { encodeRows } from '../../../src/bulk/row-text.ts';
import { mustHold, STATELESS, type Target } from '../target.ts';

const ERRORS_MAX = 5;

export function bulkTarget(): Target {
  return {
    ...STATELESS,
    name: 'bulk',
    seeds: [],
    words: [
      '"key":',
      '"key64":"',
      '"value":',
      '"value64":"',
      '"ttlMs":',
      '{"key":"a","value":"b"}\n',
      '\\u0000',
      '\\ud83d\\ude00',
      'AAA=',
      'AA==',
      '\r\n',
      '1e3',
      '140737488355328',
      '\ufeff',
    ].map((text) => new TextEncoder().encode(text)),
    run,
  };
}

function run(input: Uint8Array): undefined {
  const text = input.slice();
  const { rows, count, errors, failed } = parseRows(text, 1, ERRORS_MAX);
  mustHold(errors.length === Math.min(failed, ERRORS_MAX), 'all errors are counted, and the first ones are reported');
  for (const error of errors)
    mustHold(error.line >= 1 && error.message !== '', 'an error has a line number and a message');
  const again = parseRows(encodeRows(rows), 1, ERRORS_MAX);
  mustHold(again.failed === 0 && again.count === count, 'rows that were written can be read');
  sameRows(new WireRowReader(rows), new WireRowReader(again.rows), count);
  asJson(text, new WireRowReader(rows), count);
}

function sameRows(a: WireRowReader, b: WireRowReader, count: number): void {
  for (let row = 0; row < count; row += 1) {
    mustHold(a.next() && b.next(), 'there are as many rows as were counted');
    const same =
      a.ttlMs === b.ttlMs &&
      slotOf(a) === slotOf(b) &&
      Buffer.from(a.key).equals(b.key) &&
      Buffer.from(a.value).equals(b.value);
    mustHold(same, 'a row that was written reads the same');
  }
  mustHold(!a.next() && !b.next(), 'there are no rows that were not counted');
}

/** Checks that each accepted line is valid JSON, and that `JSON.parse` finds the same key and TTL in it. */
function asJson(text: Uint8Array, row: WireRowReader, count: number): void {
  if (count === 0) return;
  const all = Buffer.from(text).toString('latin1').split('\n');
  while (row.next()) {
    const line = Buffer.from(all[lineOf(row) - 1] ?? '', 'latin1').toString('utf8');
    const parsed = JSON.parse(line.replace(/^\ufeff/, '')) as Record<string, unknown>;
    const key = Buffer.from(row.key);
    const expected = 'key' in parsed ? Buffer.from(String(parsed.key)) : Buffer.from(String(parsed.key64), 'base64');
    mustHold(key.equals(expected), 'the key equals that of JSON.parse');
    mustHold((parsed.ttlMs ?? 0) === row.ttlMs, 'the TTL equals that of JSON.parse');
  }
}
