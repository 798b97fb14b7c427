import test from 'ava';
import { Prng } from '../../src/base/prng.ts';
import { ElectionClock, electionTimeoutMs, seniorityRank } from '../../src/raft/election.ts';
import { defaultRaftSettings } from '../../src/raft/settings.ts';
import { noDice } from './support/messages.ts';

test('seniorityRank() counts the voters that joined before a node, excluding the failed leader', (t) => {
  for (const [seniority, voters, self, leader, rank] of [
    [[1, 2, 3], [1, 2, 3], 1, 0, 0],
    [[1, 2, 3], [1, 2, 3], 3, 0, 2],
    [[1, 2, 3], [1, 2, 3], 3, 1, 1],
    [[3, 1, 2], [1, 2, 3], 3, 1, 0],
    [[9, 3], [1, 2, 3], 1, 0, 1],
    [[9, 3], [1, 2, 3], 2, 0, 2],
    [[1, 2], [1, 2], 7, 0, 2],
  ] as const) {
    t.is(seniorityRank(seniority, voters, self, leader), rank);
  }
});

test("a node's election timeout is 600 ms, plus 100 ms per voter that joined before it, plus 0 to 50 ms of jitter", (t) => {
  const random = new Prng(1);
  for (const rank of [0, 1, 5]) {
    const drawn = Array.from({ length: 2000 }, () => electionTimeoutMs(defaultRaftSettings, rank, random));
    t.is(Math.min(...drawn), 600 + 100 * rank);
    t.is(Math.max(...drawn), 650 + 100 * rank);
  }
});

test('the election timer restarts on contact with the leader and after a process pause', (t) => {
  const clock = new ElectionClock(defaultRaftSettings, noDice, 0);
  clock.randomizeTimeout(1);
  t.is(clock.dueMs, 700);
  t.false(clock.observe(100));
  clock.onLeaderContact();
  t.is(clock.dueMs, 800);
  t.true(clock.isSticky);
  t.false(clock.observe(300)); // This tick is late, but not late enough to count as a pause.
  t.is(clock.dueMs, 800);
  t.true(clock.observe(501));
  t.is(clock.dueMs, 1201);
  t.false(clock.isDue);
  for (let now = 600; now <= 1300; now += 100) clock.observe(now);
  t.true(clock.isDue);
  t.false(clock.isSticky);
});

test('the election timer ignores a clock reading that is earlier than the previous one', (t) => {
  const clock = new ElectionClock(defaultRaftSettings, noDice, 1000);
  clock.observe(100);
  t.is(clock.nowMs, 1000);
});

test('each split vote widens the random part of the timeout by two round trips, until a leader is known', (t) => {
  const clock = new ElectionClock({ ...defaultRaftSettings, jitterMs: 0 }, { u32: () => 2 ** 31 }, 0);
  clock.roundTripMs = 400;
  const timeouts = [1, 2, 3, 4, 5].map((candidacies) => {
    clock.candidacies = candidacies;
    clock.restart(0);
    return clock.dueMs;
  });
  t.deepEqual(timeouts, [600, 1000, 1400, 1800, 1800]);
  clock.onLeaderContact();
  t.deepEqual([clock.dueMs, clock.candidacies], [600, 0]);
});

test('split votes also widen the timeout if the round-trip time is unknown', (t) => {
  const clock = new ElectionClock({ ...defaultRaftSettings, jitterMs: 0 }, { u32: () => 2 ** 31 }, 0);
  const timeouts = [1, 2, 3, 4, 5].map((candidacies) => {
    clock.candidacies = candidacies;
    clock.restart(0);
    return clock.dueMs;
  });
  t.deepEqual(timeouts, [600, 700, 800, 900, 900]);
});
