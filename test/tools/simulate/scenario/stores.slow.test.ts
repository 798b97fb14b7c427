// Whole seeds with a store; the rules one by one are in test/node/durable/.
import test from 'ava';
import { STORE_KINDS, STORE_MODES } from '../../../../src/cluster/map-store.ts';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';

for (const [seed, store] of STORE_KINDS.flatMap((kind) => STORE_MODES.map((mode) => ({ kind, mode }))).entries()) {
  test.serial(
    `a seed with a ${store.kind} store, ${store.mode}, is loaded after the kill of all, and runs the same twice`,
    async (t) => {
      const { breach, counters } = await runSeed({ seed: seed + 1, seconds: 15, nodes: 3, store }, true);
      t.is(breach, null);
      t.true(counters.happened.partitionsLoaded > 0);
      t.is(counters.happened.answersFoundStored > 0, store.mode === 'through');
    },
  );
}
