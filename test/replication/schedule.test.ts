/**
 * Tests R2, R4, R5, R6, R14, R15, R19 and R21 under random schedules of many epochs. A failure message contains the
 * seed that reproduces it.
 */
import test from 'ava';
import { World } from './support/world.ts';

const SEEDS = 1500;
const STEPS = 600;

/** Runs the schedule of one seed. @throws Error if a rule is violated */
function run(seed: number): World {
  const world = new World(seed);
  for (let step = 0; step < STEPS; step += 1) {
    world.step();
    const broken = world.violation();
    if (broken !== null) throw new Error(`seed ${seed}, step ${step}: ${broken}`);
  }
  return world;
}

/** Restarts all failed members, and checks that the replicas converge with every member in sync. */
function settle(seed: number, world: World): void {
  const quiet = world.settle();
  const broken = world.violation() ?? (quiet ? null : 'the replicas do not converge');
  if (broken !== null) throw new Error(`seed ${seed}, after all members recovered: ${broken}`);
}

test('under random faults, committed entries are never lost or reordered, and all replicas converge', (t) => {
  const total: Record<string, number> = { committed: 0 };
  for (let seed = 0; seed < SEEDS; seed += 1) {
    const world = run(seed);
    settle(seed, world);
    total.committed = (total.committed ?? 0) + world.committed.length;
    for (const [name, count] of Object.entries(world.counts)) total[name] = (total[name] ?? 0) + count;
  }
  // Each kind of event must have occurred often enough for the test to be meaningful.
  for (const name of ['committed', 'epochs', 'failures', 'snapshots', 'truncations', 'expansions', 'shrinks', 'frozen'])
    t.true((total[name] as number) > SEEDS / 4, `${name}: ${total[name]}`);
});
