// The mutants of `npm run mutants -- --only worlds` show that the checks of these runs can fail.
import test from 'ava';
import { runScenario } from '../../../../tools/simulate/scenario/scenario.ts';
import { FIRST_WORLD_SEED } from '../../../../tools/simulate/worlds/draws.ts';

const DEFAULTS = {
  replicas: '3',
  min: 'auto',
  partitions: '4',
  operator: 'false',
  upgrade: 'none',
  'round-trip': '10',
  'slow-nodes': 'set-aside',
  'catch-up': 'false',
};
const THROUGH = { kind: 'local', mode: 'through' } as const;
const CASES = [
  { layout: 'two+witness', sickness: 'pauses', version: '8', store: null },
  { layout: 'two+witness', sickness: 'flaps', version: '7', store: THROUGH },
  { layout: 'two+witness', sickness: 'hung-disk', version: '8', store: THROUGH },
  { layout: 'zones-2-2+witness', sickness: 'delay', version: '8', store: null },
  { layout: 'zones-2-2+witness', sickness: 'pauses', version: '7', store: null },
];

for (const { store, ...set } of CASES) {
  test.serial(
    `H29: ${set.layout} at version ${set.version} serves and loses no write while a node with ${set.sickness} is set aside`,
    async (t) => {
      const run = { seed: FIRST_WORLD_SEED, seconds: 3, faults: [], store, set: { ...DEFAULTS, ...set } };
      const { breach, counters } = await runScenario(run);
      t.is(breach, null);
      t.like(counters.happened, { sickAtLoss: 1, layoutLosses: set.sickness === 'hung-disk' ? 0 : 1 });
    },
  );
}
