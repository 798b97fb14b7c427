// The mutant of `npm run mutants -- --only H38` shows that the check of these runs can fail.
import test from 'ava';
import { runScenario } from '../../../../tools/simulate/scenario/scenario.ts';
import { FIRST_WORLD_SEED } from '../../../../tools/simulate/worlds/draws.ts';

const SMALL_WORLD = {
  layout: 'three',
  partitions: '2',
  'round-trip': '1',
  upgrade: 'none',
  policies: 'none',
  waves: 'none',
  sickness: 'none',
  sizes: 'false',
  'catch-up': 'false',
};

for (const version of ['1', '8']) {
  test.serial(
    `H38: a stopped cluster of version ${version} raises its version under faults, and then serves`,
    async (t) => {
      const set = { ...SMALL_WORLD, 'stored-version': version };
      const { breach, counters } = await runScenario({ seed: FIRST_WORLD_SEED, seconds: 6, store: null, set });
      t.is(breach, null);
      t.is(counters.happened.raises, 1);
    },
  );
}
