import test from 'ava';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';

test('a seed that selects every recipe passes, and runs the same twice', async (t) => {
  const { breach, counters } = await runSeed({ seed: 320, seconds: 15, nodes: 3, coordination: true }, true);
  t.is(breach, null);
  const kinds = ['permit', 'campaign', 'barrier', 'latch', 'consume', 'bucket', 'oncePer', 'weblock'];
  t.deepEqual(
    kinds.filter((kind) => !counters.operations.get(kind)?.ok),
    [],
  );
});
