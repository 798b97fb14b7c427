import test from 'ava';
import { logOf, MINUTE, scene, valuesOf, YEAR } from './scene.ts';

test('V12: all members choose the same winner among writes made in the same millisecond', async (t) => {
  const { sim, all, told } = await scene(5);
  for (const member of all) member.set('k', member.name);
  await sim.run(1000);
  t.is(valuesOf(all, 'k').length, 1);
  t.deepEqual(told(/null/), []);
});

test('V12: a member whose clock is behind can still overwrite a value that it has received', async (t) => {
  const { sim, a } = await scene(2);
  const behind = sim.start({ clockOffsetMs: -80 });
  await sim.run(5000);
  a.set('k', 'first');
  await sim.run(1000, () => behind.get('k') === 'first');
  t.true(behind.gossip.nowMs() < (a.gossip.get('k')?.timeMs ?? 0));
  behind.set('k', 'second');
  await sim.converge();
  t.is(a.get('k'), 'second');
});

test('V12: a write with a timestamp more than ten years in the future is rejected and logged', async (t) => {
  const { sim, all, a } = await scene(8);
  const ahead = sim.start({ join: [], clockOffsetMs: 11 * YEAR });
  const witness = sim.start({ join: [ahead.address], clockOffsetMs: 11 * YEAR });
  await sim.run(2000);
  await sim.finish(witness.end());
  ahead.set('k', 'from the future');
  a.set('k', 'of today');
  ahead.gossip.join(a.address);
  await sim.run(MINUTE);
  t.deepEqual(valuesOf(all, 'k'), ['of today']);
  t.regex(logOf(a), /ten years ahead/);
});

for (const [clock, clockOffsetMs] of [
  ['a year ahead', YEAR],
  ['fifty years behind', -50 * YEAR],
] as const) {
  test(`V13: the later write wins even if one writer's clock is ${clock}`, async (t) => {
    const { sim, a } = await scene(3);
    const wrong = sim.start({ join: [], clockOffsetMs });
    for (const [key, writers] of [
      ['earlier', [wrong, a]],
      ['later', [a, wrong]],
    ] as const) {
      for (const writer of writers) {
        writer.set(key, writer.name);
        await sim.run(1000);
      }
    }
    wrong.gossip.join(a.address);
    await sim.converge();
    t.deepEqual([a.get('earlier'), a.get('later')], [a.name, wrong.name]);
    t.true(Math.abs(wrong.gossip.nowMs() - a.machine.unixMs) < 100);
    t.regex(logOf(wrong), /clock is off/);
    t.notRegex(logOf(a), /clock is off/);
  });
}

test("V13: a write gets a correct timestamp even after the writer's wall clock has jumped by a year", async (t) => {
  const { sim, a, b } = await scene(3);
  b.machine.jump(YEAR);
  b.set('k', 'v');
  await sim.run(3000);
  t.true(Math.abs(a.machine.unixMs - 3000 - (a.gossip.get('k')?.timeMs ?? 0)) < 100);
  t.regex(logOf(b), /clock is off/);
});

test('V13: members agree on a shared clock even if their own clocks differ by a year and drift', async (t) => {
  const { sim, a } = await scene(3);
  const other = sim.start({ join: [], clockOffsetMs: YEAR, clockRate: 1.01 });
  sim.start({ join: [other.address], clockRate: 0.99 });
  await sim.run(5000);
  other.gossip.join(a.address);
  await sim.run(2 * MINUTE);
  const times = sim.members.map(({ gossip }) => gossip.nowMs());
  t.true(Math.max(...times) - Math.min(...times) < 400, times.join());
});
