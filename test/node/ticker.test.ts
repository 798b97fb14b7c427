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

test("without a Raft leader, a node's periodic timer fires every 100 ms", (t) => {
  t.deepEqual(ticksOf(400, []), [100, 200, 300, 400]);
});

test("a node's periodic timer aligns itself with the Raft leader's heartbeats", (t) => {
  for (let phaseMs = 0; phaseMs < 100; phaseMs += 1) {
    const heartbeats = Array.from({ length: 12 }, (_, index) => phaseMs + 101 * index);
    const ticks = ticksOf(heartbeats.at(-1) as number, heartbeats);
    t.deepEqual(ticks.slice(-4), heartbeats.slice(-4));
    t.true(ticks.map((atMs, index) => atMs - (ticks[index - 1] ?? 0)).every((gapMs) => gapMs >= 50 && gapMs <= 110));
  }
});

test("a node's periodic timer fires late only once when the Raft leader's heartbeats stop", (t) => {
  t.deepEqual(ticksOf(500, [80, 180]), [80, 180, 290, 390, 490]);
});

test("a node's periodic timer fires only once for several heartbeats in quick succession", (t) => {
  t.deepEqual(ticksOf(100, [60, 60, 60, 61, 70]), [60]);
});

test("heartbeats do not trigger a node's periodic timer after it is stopped", (t) => {
  t.deepEqual(ticksOf(500, [160, 260], 160), [100]);
});

test("a node's periodic timer waits 50 ms after a slow run so that the node can handle I/O", (t) => {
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
