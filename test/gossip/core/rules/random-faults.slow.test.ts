import test from 'ava';
import { runFaults } from '../../../../tools/simulate/gossip/fault-run.ts';

for (const seed of [1, 2, 3]) {
  test(`seed ${seed}: under random faults no invariant is violated, and the members converge whenever the faults end`, async (t) => {
    const { world, counts } = await runFaults(seed);
    t.is(world.breach, null, `npm run simulate -- gossip --replay ${seed}`);
    t.true((counts.get('quorum reads judged') ?? 0) > 0);
  });
}

test('two gossip simulations with the same seed are identical, with or without tracing', async (t) => {
  const [first, second] = [await runFaults(4), await runFaults(4, true)];
  t.is(first.world.hash, second.world.hash);
});
