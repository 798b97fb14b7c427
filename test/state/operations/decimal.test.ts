import test from 'ava';
import { isInt64 } from '../../../src/base/int64.ts';
import { DECIMAL_BYTES_MAX, parseDecimal, writeDecimal } from '../../../src/state/operations/decimal.ts';
import fc from '../../helpers/fast-check.ts';

const MAX = 2n ** 63n - 1n;
const MIN: bigint = -(2n ** 63n);

/** Parses `text` in the middle of digits that do not belong to it. */
function parse(text: string): bigint | null {
  const bytes = Buffer.from(`12${text}34`, 'latin1');
  return parseDecimal(bytes, 2, bytes.length - 2);
}

function written(value: bigint): string {
  const target = new Uint8Array(DECIMAL_BYTES_MAX);
  return Buffer.from(target.subarray(0, writeDecimal(target, value))).toString();
}

const edges = [
  0n,
  1n,
  -1n,
  10n ** 9n - 1n,
  10n ** 9n,
  -(10n ** 9n),
  10n ** 18n,
  MAX,
  MAX - 1n,
  MIN,
  MIN + 1n,
  2n ** 53n,
];

test('parseDecimal and writeDecimal round-trip 64-bit integers, including boundary values', async (t) => {
  for (const value of edges) {
    t.is(parse(`${value}`), value);
    t.is(written(value), `${value}`);
  }
  const run = fc.property(fc.bigInt({ min: MIN, max: MAX }), (value) => {
    t.is(parse(`${value}`), value);
    t.is(parse(written(value)), value);
  });
  await fc.assert(run);
});

test('parseDecimal and isInt64 reject integers outside the signed 64-bit range', (t) => {
  for (const value of [MAX + 1n, MIN - 1n, 10n ** 19n, -(10n ** 19n), 10n ** 20n, 10n ** 30n])
    t.is(parse(`${value}`), null);
  t.true(isInt64(MAX));
  t.true(isInt64(MIN));
  t.false(isInt64(MAX + 1n));
  t.false(isInt64(MIN - 1n));
});

test('parseDecimal rejects non-canonical forms such as leading zeros, a plus sign or whitespace', (t) => {
  for (const text of [
    '',
    '-',
    '-0',
    '00',
    '01',
    '-01',
    '+1',
    ' 1',
    '1 ',
    '1.0',
    '1e3',
    '0x1',
    '1-',
    '--1',
    '1_000',
    '٣',
  ]) {
    t.is(parse(text), null, `'${text}'`);
  }
});

test('parseDecimal accepts exactly the strings that BigInt prints for 64-bit integers', async (t) => {
  const text = fc.oneof(
    fc.stringMatching(/^-?[0-9]{1,21}$/),
    fc.stringMatching(/^[-+ 0-9a-f.]{0,21}$/),
    fc.bigInt({ min: 2n * MIN, max: 2n * MAX }).map(String),
  );
  const run = fc.property(text, (each) => {
    const isWritten = /^-?\d+$/.test(each) && `${BigInt(each)}` === each && isInt64(BigInt(each));
    t.is(parse(each), isWritten ? BigInt(each) : null);
  });
  await fc.assert(run, { numRuns: 1000 });
});
