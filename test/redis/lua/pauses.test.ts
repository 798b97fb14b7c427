/** X14: which time counts against a script. Here, only the commands of a script advance the clocks. */
import { mock } from 'node:test';
import test from 'ava';
import { LuaEngine } from '../../../src/redis/lua/engine.ts';
import { Journal } from '../../../src/redis/lua/journal.ts';
import { STARVED, TimeLimit } from '../../../src/redis/lua/limits.ts';
import type { Reply } from '../../../src/redis/reply.ts';
import { loadEngine, runOf, untilFinished } from './support/scripts.ts';

type Step = readonly [elapsedMs: number, cpuMs: number];

const TIMEOUT = { message: /exceeded the time limit of 100 ms/ };
const WATCHED = 'table.sort({})';
const PAUSE: Step = [5000, 0];
let [nowMs, cpuMs] = [0, 0];
const engine = await loadEngine(() => nowMs);
mock.method(process, 'threadCpuUsage', () => ({ user: cpuMs * 1000, system: 0 }));

const times = (count: number, step: Step): Step[] => Array(count).fill(step);
const work = (ms: number): Step[] => times(ms, [1, 1]);

function advance(step: Step = [0, 0]): void {
  nowMs += step[0];
  cpuMs += step[1];
}

/** Runs a script with 500 commands, the first of which take `steps`. Returns how many of them took effect. */
function run(steps: Step[], start = '', limit = new TimeLimit()): Reply {
  let count = 0;
  const call = (): number => {
    advance(steps.shift());
    return ++count;
  };
  const restart = (): void => {
    count = 0;
  };
  return engine.run(
    runOf(`${start} local n for i = 1, 500 do n = redis.call("x") end return n`, { call, restart, limit }),
  );
}

test('a pause does not shorten the time of a script, even if it is reported as CPU time', (t) => {
  for (const pause of [PAUSE, [5000, 5000] as const]) t.is(run([...work(45), pause, ...work(45)]), 500);
});

for (const [kind, start] of Object.entries({ 'without a watchdog': '', 'under a watchdog': WATCHED })) {
  test(`a short script ${kind} takes effect once after many pauses`, (t) => {
    t.is(run(times(20, [130, 0.25]), start), 500);
  });

  test(`a script ${kind} is stopped after 100 ms of work, and soon after that on an overloaded machine`, (t) => {
    t.throws(() => run(work(102), start), TIMEOUT);
    t.throws(() => run([PAUSE, ...work(102)], start), TIMEOUT);
    t.throws(() => run(times(42, [5, 1]), start), { is: STARVED });
  });

  test(`a starved script ${kind} can run again until it has used 100 ms of CPU time`, (t) => {
    const finish = (steps: Step[]): Reply => untilFinished((limit) => run(steps, start, limit));
    t.is(finish(times(95, [5, 1])), 500);
    t.throws(() => finish(times(102, [5, 1])), TIMEOUT);
  });
}

test('the elapsed time of earlier runs does not stop a run', (t) => {
  const limit = new TimeLimit();
  for (let round = 0; round < 6; round++) t.is(run(times(15, [7, 1]), '', limit.forNextRun(true)), 500);
});

test('runs that share a limit add up their time, but not the time between them', (t) => {
  const limit = new TimeLimit();
  for (let round = 0; round < 3; round++) {
    t.is(run(work(30), '', limit), 500);
    advance([1000, 1000]);
  }
  t.throws(() => run(work(30), '', limit), TIMEOUT);
  t.throws(() => engine.run(runOf('return 1', { limit })), TIMEOUT);
});

test('compiling and running are repeated if the watchdog fires because of a pause', async (t) => {
  const fires = [true, true, false, true, true, false];
  const paused = await LuaEngine.load({ monotonicMs: () => nowMs, unixMs: () => 0 }, (_, task) => {
    if (!fires.shift()) return { value: task() };
    advance(PAUSE);
    return undefined;
  });
  t.is(paused.run(runOf(`${WATCHED} return 1`)), 1);
  t.deepEqual(fires, []);
});

test('a script with a journal repeats no command after a pause has interrupted it', (t) => {
  let count = 0;
  const call = (): number => {
    if (++count === 5) advance(PAUSE);
    return count;
  };
  const source = `${WATCHED} local sum = 0 for i = 1, 10 do sum = sum + redis.call("x") end return sum`;
  t.is(engine.run(runOf(source, { call, journal: new Journal() })), 55);
});
