import test from 'ava';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';

test('a simulation with every coordination primitive passes and is deterministic', async (t) => {
  const { breach, counters } = await runSeed({ seed: 320, seconds: 15, nodes: 3, coordination: true }, true);
  t.is(breach, null);
  const kinds = ['permit', 'campaign', 'barrier', 'latch', 'consume', 'bucket', 'oncePer', 'weblock'];
  t.deepEqual(
    kinds.filter((kind) => !counters.operations.get(kind)?.ok),
    [],
  );
});
