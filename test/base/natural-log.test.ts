import test from 'ava';
import { AssertionError } from '../../src/base/assert.ts';
import { naturalLog } from '../../src/base/rendezvous.ts';
import fc from '../helpers/fast-check.ts';

/** The allowed difference from Math.log, in units in the last place. */
const ULPS_MAX = 4;

test('naturalLog agrees with Math.log up to rounding, from the smallest double to 1', async (t) => {
  await fc.assert(
    fc.property(fc.double({ min: Number.MIN_VALUE, max: 1, noNaN: true }), (x) => {
      const expected = Math.log(x);
      return Math.abs(naturalLog(x) - expected) <= ULPS_MAX * Number.EPSILON * Math.abs(expected);
    }),
    { numRuns: 5_000 },
  );
  t.is(naturalLog(1), 0);
});

test('naturalLog() returns a negative number, not zero, for the largest double below 1', (t) => {
  t.true(naturalLog(1 - 2 ** -53) < 0);
});

test('naturalLog() returns exactly the recorded values, which partition placement depends on', (t) => {
  t.is(naturalLog(0.5), -Math.LN2);
  t.is(naturalLog(0.3), -1.203972804325936);
  t.is(naturalLog(2 ** -53), -36.7368005696771);
});

test('naturalLog throws an AssertionError for an argument outside (0, 1]', (t) => {
  for (const x of [0, -1, 1.5, Number.NaN]) t.throws(() => naturalLog(x), { instanceOf: AssertionError });
});
