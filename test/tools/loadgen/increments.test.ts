/** Tests the comparison of stored counters with acknowledged increments. */
import test from 'ava';
import { COUNTER_COUNT, COUNTERS_PER_WAY, compareCounters, noIncrements } from '../../../tools/loadgen/increments.ts';

/**
 * Returns the counts of two threads. Each has 5 acknowledged increments per counter, and the first
 * has 1 more with an unknown outcome.
 */
function counted() {
  const [first, second] = [noIncrements(), noIncrements()];
  first.acknowledged.fill(5);
  second.acknowledged.fill(5);
  first.unknown.fill(1);
  return [first, second];
}

const acknowledged = { underLock: 10 * COUNTERS_PER_WAY, byCas: 10 * COUNTERS_PER_WAY, unknown: COUNTER_COUNT };

test('when loadgen verifies its counters, an increment with an unknown outcome is no error, whether or not it was applied', (t) => {
  const values = Array.from({ length: COUNTER_COUNT }, (_, counter) => (counter % 2 === 0 ? 10 : 11));
  t.deepEqual(compareCounters(values, counted()), { ...acknowledged, lost: 0, surplus: 0, unread: 0 });
});

test('when loadgen verifies its counters, extra increments on one counter do not hide lost increments on another', (t) => {
  const values: number[] = new Array(COUNTER_COUNT).fill(10);
  values[0] = 7;
  values[COUNTER_COUNT - 1] = 14;
  t.deepEqual(compareCounters(values, counted()), { ...acknowledged, lost: 3, surplus: 3, unread: 0 });
});

test('when loadgen verifies its counters, a counter that cannot be read is reported as unread, not as having lost increments', (t) => {
  const values: (number | null)[] = new Array(COUNTER_COUNT).fill(10);
  values[3] = null;
  t.deepEqual(compareCounters(values, counted()), { ...acknowledged, lost: 0, surplus: 0, unread: 1 });
});
