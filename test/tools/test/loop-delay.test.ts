/** Tests the event-loop delay that is printed with a failure. */
import test from 'ava';
import { LoopDelay } from '../../../tools/test/loop-delay.ts';

test('the observer sees the longest delay of a thread since the reset, including one that has not ended', (t) => {
  const observer = new LoopDelay();
  const thread = new LoopDelay(observer.memory);
  observer.reset(1000);
  for (const nowMs of [1050, 1800, 1850]) thread.onTick(nowMs);
  t.is(observer.longestMs(1860), 700);
  t.is(observer.longestMs(3900), 2000);
  observer.reset(4000);
  thread.onTick(4010);
  t.is(observer.longestMs(4020), 0);
});
