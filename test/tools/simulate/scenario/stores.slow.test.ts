// Runs complete simulations with a store. The individual rules are tested in test/node/durable/.
import test from 'ava';
import { STORE_KINDS, STORE_MODES } from '../../../../src/cluster/map-store.ts';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';

for (const [seed, store] of STORE_KINDS.flatMap((kind) => STORE_MODES.map((mode) => ({ kind, mode }))).entries()) {
  test.serial(
    `a simulated cluster deterministically reloads its data from a ${store.kind} write-${store.mode} store after all nodes crash`,
    async (t) => {
      const { breach, counters } = await runSeed({ seed: seed + 1, seconds: 15, nodes: 3, store }, true);
      t.is(breach, null);
      t.true(counters.happened.partitionsLoaded > 0);
      t.is(counters.happened.answersFoundStored > 0, store.mode === 'through');
    },
  );
}
