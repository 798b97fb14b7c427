import test from 'ava';
import { SLICES_MAX, SliceWindow } from '../../../src/node/replication/slice-window.ts';

test('H8: fewer snapshot chunks are sent at a time when queueing delay rises', (t) => {
  const window = new SliceWindow();
  const after = (slices: number, tookMs: number): number[] => {
    for (let slice = 0; slice < slices; slice += 1) window.answered(tookMs);
    return [window.slices, window.pauseMs];
  };
  t.deepEqual(after(100, 30), [SLICES_MAX, 0]);
  t.deepEqual(after(20, 40), [1, 6]);
  t.deepEqual(after(100, 30), [SLICES_MAX, 0]);
  t.deepEqual(after(1000, 60), [SLICES_MAX, 0], 'the way has become longer');
});
