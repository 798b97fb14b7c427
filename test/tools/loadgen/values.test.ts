/** Tests the generation of unique values and their form in a history. */
import test from 'ava';
import { inHistory, UNIQUE_VALUE_BYTES, Values } from '../../../tools/loadgen/values.ts';
import fc from '../../helpers/fast-check.ts';

test('generated values are unique and have the requested size', (t) => {
  for (const bytes of [UNIQUE_VALUE_BYTES, 64, 1000]) {
    const writers = [0, 1, 35, 36].map((writer) => new Values(writer, bytes));
    const values = writers.flatMap((writer) => Array.from({ length: 100 }, () => writer.next()));
    t.true(values.every((value) => value.length === bytes));
    t.is(new Set(values).size, values.length);
    t.is(new Set(values.map((value) => inHistory(value, bytes))).size, values.length);
  }
});

test('a generated value is truncated if the requested size is too small for its unique prefix', (t) => {
  t.is(new Values(1, 3).next(), '1.1');
  t.is(new Values(12_345, 2).next().length, 2);
});

test("loadgen's operation history records a generated value without its padding, and records an integer value unchanged", (t) => {
  t.is(inHistory(new Values(36, 64).next(), 64), '10.1');
  t.is(inHistory('17', 64), '17');
  t.is(inHistory('-9223372036854775808', 64), '-9223372036854775808');
});

test("loadgen's operation history records a corrupted value as its SHA-256 hash", (t) => {
  const value = new Values(1, 64).next();
  for (const damaged of [value.slice(1), `${value}~`, value.slice(0, -1), value.replace('~~', '~!'), '', '1.1']) {
    t.regex(inHistory(damaged, 64), /^sha256:[0-9a-f]{64}$/);
  }
});

test("loadgen's operation history records different values as different strings, none of which needs JSON escaping", async (t) => {
  const text = fc.string({ unit: 'binary', maxLength: 40 });
  const property = fc.property(text, text, (a, b) => {
    const [one, other] = [inHistory(a, UNIQUE_VALUE_BYTES), inHistory(b, UNIQUE_VALUE_BYTES)];
    return JSON.stringify(one) === `"${one}"` && (a === b) === (one === other);
  });
  await t.notThrowsAsync(() => fc.assert(property));
});
