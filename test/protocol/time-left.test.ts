/** The conversion of durations to the `timeLeftMs` field. */
import test from 'ava';
import { NO_LIMIT_MS, toTimeLeft } from '../../src/protocol/time-left.ts';

test('toTimeLeft() rounds a duration up to an integer between 1 and the 32-bit limit', (t) => {
  t.deepEqual([-5, 0, 0.2, 1, 1.2].map(toTimeLeft), [1, 1, 1, 1, 2]);
  for (const ms of [NO_LIMIT_MS, NO_LIMIT_MS + 2 ** -21, 2 ** 32, Number.POSITIVE_INFINITY]) {
    t.is(toTimeLeft(ms), NO_LIMIT_MS);
  }
});
