/**
 * Runs a complete Raft group over a faulty network, once per seed (support/world.ts). To run more seeds, use `node
 * test/raft/support/run-seeds.ts FIRST COUNT MS`. The mutants in tools/mutants are the bugs that they must detect.
 */
import test from 'ava';
import type { Counts } from './support/counts.ts';
import { runSeed } from './support/world.ts';

const SEEDS = 30;

test('Raft stays safe and recovers in every seeded simulation, and every kind of fault is exercised', (t) => {
  const total: Record<string, number> = {};
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    for (const [name, count] of Object.entries(runSeed(seed, 15_000))) total[name] = (total[name] ?? 0) + count;
  }
  t.log(
    Object.entries(total)
      .map(([name, count]) => `${name} ${count}`)
      .join(', '),
  );
  t.deepEqual(
    Object.keys(total).filter((name) => total[name] === 0),
    [],
  );
});

test('a Raft simulation produces the same event counts when it is rerun with the same seed', (t) => {
  const first: Counts = runSeed(7, 10_000);
  t.deepEqual(runSeed(7, 10_000), first);
});
