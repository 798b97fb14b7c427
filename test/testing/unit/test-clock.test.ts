import test from 'ava';
import { TestClock } from '../../../src/testing/unit/test-clock.ts';

test('a timer that is due runs without time passing, although jumps have moved periodic timers', async (t) => {
  const clock: TestClock = new TestClock(0, (limitMs) => {
    clock.nowMs = limitMs;
    for (const timer of clock.periodic.keys()) timer.atMs = limitMs;
  });
  const timers = clock.createTimers();
  timers.after(50, () => undefined);
  for (let count = 0; count < 2; count += 1) timers.after(100, () => undefined).markPeriodic?.();
  await clock.advance(1);
  t.plan(1);
  timers.soon(() => t.is(clock.nowMs, 1));
  await clock.advance(100);
});
