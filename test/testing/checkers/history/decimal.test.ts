import test from 'ava';
import { compareDecimals, toDecimal } from '../../../../src/testing/checkers/history/decimal.ts';
import fc from '../../../helpers/fast-check.ts';

test('toDecimal converts non-negative integers and digit strings to decimal strings', (t) => {
  t.is(toDecimal(0), '0');
  t.is(toDecimal(42), '42');
  t.is(toDecimal('18446744073709551615'), '18446744073709551615');
});

test('toDecimal rejects anything but a non-negative integer in canonical form and within range', (t) => {
  for (const json of [
    -1,
    1.5,
    2 ** 53,
    Number.NaN,
    '',
    '-1',
    '01',
    '1e3',
    '123456789012345678901',
    null,
    undefined,
    {},
  ]) {
    t.is(toDecimal(json), undefined, JSON.stringify(json));
  }
});

test('compareDecimals orders decimal strings numerically', async (t) => {
  const number = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n });
  await t.notThrowsAsync(() =>
    fc.assert(
      fc.property(number, number, (a, b) => {
        const sign = a < b ? -1 : a > b ? 1 : 0;
        return Math.sign(compareDecimals(String(a), String(b))) === sign;
      }),
    ),
  );
});
