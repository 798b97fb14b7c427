import test from 'ava';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';
import { DEFAULT_MIX, runOptions } from '../../../../tools/simulate/seed-mix.ts';

test('a simulation with a sick application and an operator passes and is deterministic', async (t) => {
  const { breach, counters } = await runSeed(runOptions(1, { ...DEFAULT_MIX, sick: 'apps' }), true);
  t.is(breach, null);
  for (const kind of ['scheduled run', 'item', 'manual start', 'pauseSchedule'])
    t.truthy(counters.operations.get(kind)?.ok, kind);
  t.truthy(counters.operations.get('item')?.fail);
});
