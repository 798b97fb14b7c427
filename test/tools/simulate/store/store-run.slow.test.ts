import test from 'ava';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';
import { DEFAULT_MIX, runOptions } from '../../../../tools/simulate/seed-mix.ts';

const PLAIN_WORLDS = { ...DEFAULT_MIX, set: 'policies=none,waves=none,upgrade=none,stored-version=none' };

test('S12: a stalled watcher may read a stored change after a restore of the disks has discarded it', async (t) => {
  const { breach, counters } = await runSeed(runOptions(100_052_951, PLAIN_WORLDS), false);
  t.is(breach, null);
  t.true((counters.happened.disksRestored ?? 0) > 0);
});

test('a simulation with a write-behind store that merges by size passes, and differs from the default', async (t) => {
  const mix = { ...DEFAULT_MIX, seconds: 10, nodes: 3, store: 'local-behind' } as const;
  const bySize = await runSeed(runOptions(4, { ...mix, merge: 'size' }), false);
  t.is(bySize.breach, null);
  t.notDeepEqual(bySize.counters.happened, (await runSeed(runOptions(4, mix), false)).counters.happened);
});

test('H33: a stand-in whose copy does not fit need not match the shared store', async (t) => {
  t.is((await runSeed(runOptions(100_069_202, PLAIN_WORLDS), false)).breach, null);
});

for (const [seed, title, event, set = 'waves=none'] of [
  [
    100_750_926,
    'S14: a rescue file need not be loaded while on-loss is empty',
    'incompleteStops',
    'waves=none,policies=none',
  ],
  [100_751_191, 'R9: a restart is judged by the on-loss policy of its own command after a restore', 'disksRestored'],
  [
    100_771_496,
    'S11: a restore of all disks may lose a write that only nodes added since then had stored',
    'disksRestored',
  ],
] as const) {
  test(`${title} (regression, seed ${seed})`, async (t) => {
    const { breach, counters } = await runSeed(runOptions(seed, { ...DEFAULT_MIX, set }), false);
    t.is(breach, null);
    t.true((counters.happened[event] ?? 0) > 0);
  });
}
