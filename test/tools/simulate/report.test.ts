/** Tests which events `npm run simulate` requires of its seeds. */
import test from 'ava';
import { Counters } from '../../../src/testing/world/counters.ts';
import { findUntried } from '../../../tools/simulate/report.ts';

test('every selection of seeds needs a successful operation, and a complete one needs every event', (t) => {
  const counters = new Counters();
  counters.operation('put', 'unknown');
  t.deepEqual(findUntried(counters, false), ['a successful operation']);
  counters.operation('put', 'ok');
  t.deepEqual(findUntried(counters, false), []);
  t.deepEqual(findUntried(counters, true), counters.missing);
});
