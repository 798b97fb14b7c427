/** Tests that a byte order mark is special only at the start of the input. */
import test from 'ava';
import { parseRows } from '../../src/bulk/ndjson-rows.ts';

const text = (line: string): Uint8Array => new TextEncoder().encode(line);

for (const line of [
  '{"key":"k","value":"","ttlMs":\ufeff5}',
  '{"\ufeffkey":"k","value":""}',
  '{"key":"k",\ufeff"value":""}',
]) {
  test(`parseRows rejects a byte order mark outside a string value: ${JSON.stringify(line)}`, (t) => {
    const { count, failed } = parseRows(text(line));
    t.deepEqual([count, failed], [0, 1]);
  });
}

test('parseRows skips a leading byte order mark and preserves one inside a key', (t) => {
  const { rows, count } = parseRows(text('\ufeff{"key":"\ufeffk","value":""}'));
  t.is(count, 1);
  t.true(Buffer.from(rows).includes('\ufeffk'));
});
