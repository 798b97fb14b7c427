import test from 'ava';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';
import { DEFAULT_MIX, type Mix, replayCommand, runOptions } from '../../../../tools/simulate/seed-mix.ts';

const CASES: Readonly<Record<string, Partial<Mix>>> = {
  'a backup is 50 ms late': { sick: 'delay', size: 50, role: 'backup', nodes: 5 },
  'a node is 1 s late and another dies': { sick: 'delay', size: 1000, role: 'primary', kill: 'all' },
  'the primary loses packets': { sick: 'loss', size: 5, role: 'primary' },
  'the commander freezes periodically': { sick: 'freeze', role: 'commander' },
  'the disk of the primary and commander hangs': { sick: 'hang', role: 'both', store: 'local-through' },
  'all disks are slow and a node dies': { sick: 'disks', size: 500, store: 'local-behind', kill: 'all' },
  "a backup's link flaps": { sick: 'flap', role: 'backup' },
  'the peer connections are forgotten': { sick: 'forget' },
  'every round trip takes up to 500 ms': { sick: 'uniform', size: 500 },
  'lasting and ordinary faults are mixed': { sick: 'mixed' },
};

for (const [index, [condition, options]] of Object.entries(CASES).entries())
  test.serial(`a simulated cluster stays linearizable and meets its progress targets when ${condition}`, async (t) => {
    const mix: Mix = { ...DEFAULT_MIX, nodes: 3, store: 'none', kill: 'none', rate: 40, ...options };
    const seed = index + 1;
    // One case runs twice, which checks that these runs are deterministic.
    const { breach } = await runSeed(runOptions(seed, mix), mix.sick === 'loss');
    t.is(breach, null, replayCommand(seed, mix));
  });
