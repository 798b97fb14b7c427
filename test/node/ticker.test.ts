import test from 'ava';
import { Ticker } from '../../src/node/ticker.ts';

/** Runs a ticker for `forMs`, with leader heartbeats at the given times, and returns the times of its ticks. */
function ticksOf(forMs: number, heartbeats: readonly number[], stopAtMs = Number.POSITIVE_INFINITY): number[] {
  let nowMs = 0;
  const pending = new Set<{ atMs: number; run: () => void }>();
  const after = (afterMs: number, run: () => void): { cancel(): void } => {
    const timer = { atMs: nowMs + afterMs, run };
    pending.add(timer);
    return { cancel: () => void pending.delete(timer) };
  };
  const soon = (run: () => void): void => void after(0, run);
  const ticks: number[] = [];
  const clock = { monotonicMs: () => nowMs, unixMs: () => nowMs };
  const ticker = new Ticker(clock, { after, soon, atTurnEnd: soon }, () => ticks.push(nowMs));
  ticker.start();
  for (; nowMs <= forMs; nowMs += 1) {
    for (const atMs of heartbeats) if (atMs === nowMs) ticker.onLeaderHeartbeat();
    if (nowMs === stopAtMs) ticker.stop();
    for (const timer of pending) if (timer.atMs <= nowMs && pending.delete(timer)) timer.run();
  }
  return ticks;
}

test('without a leader, a node ticks every 100 ms', (t) => {
  t.deepEqual(ticksOf(400, []), [100, 200, 300, 400]);
});

test("from any phase, the ticks align with the leader's heartbeats, and are 50 to 110 ms apart", (t) => {
  for (let phaseMs = 0; phaseMs < 100; phaseMs += 1) {
    const heartbeats = Array.from({ length: 12 }, (_, index) => phaseMs + 101 * index);
    const ticks = ticksOf(heartbeats.at(-1) as number, heartbeats);
    t.deepEqual(ticks.slice(-4), heartbeats.slice(-4));
    t.true(ticks.map((atMs, index) => atMs - (ticks[index - 1] ?? 0)).every((gapMs) => gapMs >= 50 && gapMs <= 110));
  }
});

test('when the leader falls silent, only one tick is late', (t) => {
  t.deepEqual(ticksOf(500, [80, 180]), [80, 180, 290, 390, 490]);
});

test('a burst of heartbeats causes one tick', (t) => {
  t.deepEqual(ticksOf(100, [60, 60, 60, 61, 70]), [60]);
});

test('a stopped ticker ignores heartbeats', (t) => {
  t.deepEqual(ticksOf(500, [160, 260], 160), [100]);
});

test('after a slow tick, the next one waits 50 ms so that the node can handle I/O', (t) => {
  let nowMs = 0;
  const pending = new Set<{ atMs: number; run: () => void }>();
  const after = (afterMs: number, run: () => void): { cancel(): void } => {
    const timer = { atMs: nowMs + afterMs, run };
    pending.add(timer);
    return { cancel: () => void pending.delete(timer) };
  };
  const soon = (run: () => void): void => run();
  const ticker = new Ticker({ monotonicMs: () => nowMs, unixMs: () => nowMs }, { after, soon, atTurnEnd: soon }, () => {
    nowMs += 300;
  });
  ticker.start();
  nowMs = 100;
  ticker.onLeaderHeartbeat();
  ticker.onLeaderHeartbeat();
  t.deepEqual([nowMs, ...[...pending].map(({ atMs }) => atMs)], [400, 450]);
});
