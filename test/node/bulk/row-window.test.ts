/** The flow-control window of bulk loads: how one round changes it, and where it converges. */
import test from 'ava';
import { nextWindow, RowWindow, TARGET_MS, WINDOW_MAX, WINDOW_MIN } from '../../../src/node/bulk/row-window.ts';

for (const [size, delayMs, next] of [
  [32, 0, 36],
  [32, TARGET_MS, 36],
  [32, TARGET_MS * 1.5, 21],
  [32, TARGET_MS * 100, 16],
  [9, 0, 11],
  [WINDOW_MAX, 0, WINDOW_MAX],
  [WINDOW_MIN, 1e9, WINDOW_MIN],
] as const) {
  test(`a bulk load changes its limit of rows in flight from ${size} to ${next} when rows queue for ${delayMs} ms`, (t) => {
    t.is(nextWindow(size, delayMs), next);
  });
}

/**
 * Returns the final window for a server that writes `perMs` rows per ms, with a latency of `wayMs`. Excess rows queue.
 */
function settled(perMs: number, wayMs: number): number {
  const window = new RowWindow();
  window.onRowDone(wayMs, 0); // the first row meets no queue
  for (let row = 1; row < 200_000; row += 1) {
    window.onRowDone(wayMs + Math.max(0, window.size / perMs - wayMs), row / perMs);
  }
  return window.size;
}

test('a bulk load adjusts its limit of rows in flight until the queueing delay is near the target delay', (t) => {
  const size = settled(20, 1);
  const delayMs = size / 20 - 1;
  t.true(delayMs > 0 && delayMs <= TARGET_MS * 1.5, `${size} rows, ${delayMs} ms`);
});

test('a bulk load allows the maximum number of rows in flight if the server is fast or the latency is high', (t) => {
  t.is(settled(1000, 1), WINDOW_MAX);
  t.is(settled(10, 50), WINDOW_MAX);
});

test('a bulk load reduces its rows in flight to about the minimum if the server is slow', (t) => {
  const size = settled(1, 0.5);
  t.true(size <= WINDOW_MIN + 2, `${size} rows`);
});

test('the jitter of a long link does not shrink the window', (t) => {
  const window = new RowWindow();
  for (let row = 0; row < 5000; row += 1) window.onRowDone(80 + (row % 16), row);
  t.is(window.size, WINDOW_MAX);
});
