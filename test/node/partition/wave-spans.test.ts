import test from 'ava';
import { WaveSpans } from '../../../src/node/partition/wave-spans.ts';

function partitions(): [WaveSpans, WaveSpans, WaveSpans] {
  const progress = { effective: 0 };
  return [new WaveSpans(progress), new WaveSpans(progress), new WaveSpans(progress)];
}

test('R33: a partition trails a wave from the first commit in another partition until its own last', (t) => {
  const [one, other] = partitions();
  one.add({ wave: 1, start: 10, end: 12 }, 8);
  other.add({ wave: 1, start: 5, end: 7 }, 4);
  other.onCommitted(5);
  t.false(one.isTrailing);
  other.onCommitted(6);
  t.deepEqual([one.isTrailing, one.lastAwaited, other.isTrailing], [true, 11, true]);
  one.onCommitted(12);
  t.deepEqual([one.isTrailing, one.isEmpty], [false, true]);
});

test('R33: a wave that takes effect makes the partitions of earlier waves trail, but not those of later ones', (t) => {
  const [earlier, current, later] = partitions();
  earlier.add({ wave: 1, start: 1, end: 2 }, 1);
  earlier.add({ wave: 3, start: 2, end: 9 }, 1);
  later.add({ wave: 3, start: 1, end: 2 }, 1);
  current.add({ wave: 2, start: 1, end: 2 }, 2);
  t.deepEqual([earlier.isTrailing, earlier.lastAwaited, later.isTrailing], [true, 1, false]);
});
