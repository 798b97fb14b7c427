/** Numbers and booleans as the values of NDJSON rows. */
import test from 'ava';
import { quoteLiteralValues } from '../../../src/cli/bulk/line-chunks.ts';
import { LOAD_BYTES_MAX } from '../../../src/protocol/limits.ts';
import fc from '../../helpers/fast-check.ts';

const chunkOf = (text: string) => ({ text: Buffer.from(text), firstLine: 3, lines: 1, end: 99, long: false });
const quoted = (text: string): string => Buffer.from(quoteLiteralValues(chunkOf(text)).text).toString();

test('quoteLiteralValues turns a JSON number or boolean into a string with exactly the same spelling', (t) => {
  for (const literal of ['0', '-1.50', '1E+400', '12345678901234567890', 'true', 'false']) {
    const row = (value: string): string => `{"key":"é", "value" : ${value} ,"ttlMs":5}\n{"key":"b","value":${value}}`;
    t.is(quoted(row(literal)), row(`"${literal}"`));
  }
});

test('quoteLiteralValues does not quote malformed numbers or values of other types', (t) => {
  for (const value of ['007', '1.', '1 000', 'NaN', 'null', '[1]']) {
    const row = `{"key":"a","value":${value}}`;
    t.is(quoted(row), row);
  }
});

test('quoteLiteralValues does not change string values that contain JSON', async (t) => {
  const text = fc.string({ unit: fc.constantFrom('"value":1}', '"', '\\', 'value', ':1,', '{') });
  await fc.assert(
    fc.property(text, text, (key, value) => {
      const row = JSON.stringify({ key, value });
      t.is(quoted(row), row);
    }),
  );
});

test('quoteLiteralValues flags a line as too long if the added quotes exceed the request size limit', (t) => {
  const row = '{"key":"a","value":1}'.padEnd(LOAD_BYTES_MAX);
  t.like(quoteLiteralValues(chunkOf(row)), { long: true, firstLine: 3, end: 99 });
});
