import test from 'ava';
import { SLICES_MAX, SliceWindow } from '../../../src/node/replication/slice-window.ts';

test('H8: fewer snapshot chunks are sent at a time when queueing delay rises', (t) => {
  const window = new SliceWindow();
  const after = (slices: number, tookMs: number): number[] => {
    for (let slice = 0; slice < slices; slice += 1) window.answered(tookMs);
    return [window.slices, window.pauseMs];
  };
  t.deepEqual(after(100, 3), [SLICES_MAX, 0]);
  t.deepEqual(after(20, 13), [1, 6]);
  t.deepEqual(after(100, 3), [SLICES_MAX, 0]);
  t.deepEqual(after(1000, 6), [SLICES_MAX, 0], 'the way has become longer');
});

test('H8: on a long link, the window grows despite jitter and shrinks if every slice is late', (t) => {
  const window = new SliceWindow();
  for (let slice = 0; slice < 1000; slice += 1) window.answered(80 + (slice % 5) * 8);
  t.is(window.slices, 256);
  for (let slice = 0; slice < 1200; slice += 1) window.answered(160);
  t.is(window.slices, 1);
});

test('H8: heartbeats reveal a long link before any slice does, even if the link used to be short', (t) => {
  const window = new SliceWindow();
  window.answered(1);
  window.observeHeartbeats(5);
  t.false(window.isLong);
  window.observeHeartbeats(1000);
  t.true(window.isLong);
});
