import test from 'ava';
import { checkDelayMs, LivenessWatch } from '../../../src/io/threads/liveness-watch.ts';

/** Runs the watch for `forMs`. `lastTickMs` returns the time of the main thread's latest tick. */
function run(forMs: number, lastTickMs: (nowMs: number) => number): { reports: number[]; checks: number } {
  const watch = new LivenessWatch();
  const reports: number[] = [];
  let checks = 0;
  for (let nowMs = 0; nowMs <= forMs; nowMs += checkDelayMs(nowMs - lastTickMs(nowMs))) {
    checks += 1;
    if (watch.check(nowMs, nowMs - lastTickMs(nowMs))) reports.push(nowMs);
  }
  return { reports, checks };
}

const every = (periodMs: number) => (nowMs: number) => nowMs - (nowMs % periodMs);

test('the watchdog thread does not report the main thread as blocked if the main thread is active at least every 250 ms', (t) => {
  for (let periodMs = 50; periodMs <= 250; periodMs += 1) t.deepEqual(run(5000, every(periodMs)).reports, []);
});

test('the watchdog checks a responsive main thread five times per second', (t) => {
  t.is(run(10_000, every(100)).checks, 50);
});

test('a blocked main thread is reported after 300 ms, and then every 100 ms until it resumes', (t) => {
  const { reports } = run(3000, (nowMs) => every(100)(nowMs > 1000 && nowMs < 2000 ? 1000 : nowMs));
  t.deepEqual(reports, [1300, 1400, 1500, 1600, 1700, 1800, 1900]);
});

test('after the entire process was paused, the watchdog thread reports the main thread as blocked only if it still is at the next check', (t) => {
  const watch = new LivenessWatch();
  t.false(watch.check(50, 50));
  t.false(watch.check(5050, 5050));
  t.false(watch.check(5100, 40), 'the main thread was paused too');
  t.false(watch.check(10_100, 5040));
  t.true(watch.check(10_150, 5090), 'the main thread is still blocked');
});
