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
  'stored-version': 'none',
  'round-trip': '10',
  'slow-nodes': 'set-aside',
  'catch-up': 'false',
  policies: 'none',
  waves: 'none',
};
const THROUGH = { kind: 'local', mode: 'through' } as const;
const CASES = [
  { layout: 'two+witness', min: '1', sickness: 'pauses', store: null },
  { layout: 'two+witness', min: '1', sickness: 'flaps', store: THROUGH },
  { layout: 'two+witness', min: '1', sickness: 'hung-disk', store: THROUGH },
  { layout: 'zones-2-2+witness', sickness: 'delay', store: null },
  { layout: 'zones-2-2+witness', sickness: 'pauses', store: null },
];

for (const { store, ...set } of CASES) {
  test.serial(
    `H29: ${set.layout} serves and loses no write while a node with ${set.sickness} is set aside`,
    async (t) => {
      const run = { seed: FIRST_WORLD_SEED, seconds: 3, faults: [], store, set: { ...DEFAULTS, ...set } };
      const { breach, counters } = await runScenario(run);
      t.is(breach, null);
      t.like(counters.happened, { sickAtLoss: 1, layoutLosses: set.sickness === 'hung-disk' ? 0 : 1 });
    },
  );
}

/** A healthy cluster with the default `replace-after`, which goes through the layout check and no later load. */
const ONE_FAILURE = {
  ...DEFAULTS,
  partitions: '8',
  'round-trip': '4',
  sickness: 'none',
  sizes: 'false',
  'replace-after': '60000',
};

test.serial('H2: with replicas=2 and a spare node, held locks survive the crash of a node', async (t) => {
  const set = { ...ONE_FAILURE, layout: 'three', replicas: '2' };
  const { breach, counters } = await runScenario({ seed: 100_047_101, seconds: 3, faults: [], store: null, set });
  t.is(breach, null);
  t.is(counters.happened.layoutLosses, 1);
});

for (const [eviction, outcome] of [
  ['none', 'no node stays full after a zone has returned'],
  ['lru', 'no key is evicted in the first seconds of a zone outage'],
] as const) {
  test.serial(`H2: with two zones at 80 % of their memory, ${outcome}`, async (t) => {
    const set = { ...ONE_FAILURE, layout: 'zones-2-2+witness', 'memory-share': '0.8', eviction };
    const run = { seed: 100_047_111, seconds: 3, faults: [], store: null, ingredients: ['memory'] as const, set };
    const { breach, counters } = await runScenario(run);
    t.is(breach, null);
    t.is(counters.happened.layoutLosses, 1);
  });
}
