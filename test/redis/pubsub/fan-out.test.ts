import test from 'ava';
import type { Clock, Timers } from '../../../src/base/ports.ts';
import { type Delivery, FanOut } from '../../../src/redis/pubsub/fan-out.ts';

for (const [what, ms, bytes] of [
  ['takes long', 3, 0],
  ['sends much', 0, 3 * 1024 * 1024],
] as const) {
  test(`a delivery that ${what} continues in later event-loop turns, and lets other deliveries pass`, async (t) => {
    let nowMs = 0;
    const turnEnds: (() => void)[] = [];
    const fanOut = new FanOut({
      clock: { monotonicMs: () => nowMs } as Clock,
      timers: { atTurnEnd: (run) => void turnEnds.push(run) } as Timers,
    });
    let steps = '';
    function* delivery(name: string, count: number): Delivery {
      for (let step = 0; step < count; step += 1) {
        steps += name;
        nowMs += ms;
        yield bytes;
      }
    }
    const ends = [fanOut.run(delivery('a', 7)), fanOut.run(delivery('b', 1))];
    while (turnEnds.length > 0) {
      steps += '|';
      turnEnds.shift()?.();
    }
    await Promise.all(ends);
    t.is(steps, 'aa|aa|ba|aa||');
  });
}
