// Runs complete simulations with hot keys. The individual rules are tested in test/node/hot-keys/
// and test/client/cache/.
import test from 'ava';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';

test('P1, P2: under faults, cached reads are no older than their reported age, and uncached reads are linearizable', async (t) => {
  const sources = new Set<string>();
  for (const seed of [1, 2, 3]) {
    const { breach, counters } = await runSeed({ seed, seconds: 15, nodes: 3, load: 'popular' }, seed === 1);
    t.is(breach, null);
    for (const [kind, { ok }] of counters.operations) if (ok > 100) sources.add(kind);
  }
  t.true(sources.has('node copy') && sources.has('near cache'));
});
