/**
 * Nodes agree on one cluster and one map despite crashes during writes, broken links, partitions and changed options.
 */
import test from 'ava';
import { runChaos } from './support/chaos.ts';

test('nodes that bootstrap under random faults form one cluster and agree on its configuration', (t) => {
  let crashes = 0;
  for (let seed = 1; seed <= 16; seed += 1) {
    const { world, clusters, crashes: ofRun } = runChaos(seed);
    t.is(clusters.size, 1, `seed ${seed}`);
    t.true(world.isSettled, `seed ${seed}`);
    crashes += ofRun;
  }
  t.true(crashes > 100);
});
