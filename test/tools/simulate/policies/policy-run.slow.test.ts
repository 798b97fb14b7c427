// The mutants of `npm run mutants -- --only policies` show that each check of these runs can fail.
import test from 'ava';
import { type RunOptions, runScenario } from '../../../../tools/simulate/scenario/scenario.ts';
import { type Choices, FIRST_WORLD_SEED } from '../../../../tools/simulate/worlds/draws.ts';

const SMALL_WORLD = {
  layout: 'three',
  replicas: '3',
  min: 'auto',
  partitions: '2',
  upgrade: 'none',
  'stored-version': 'none',
  operator: 'false',
  'round-trip': '1',
  sickness: 'none',
  sizes: 'false',
  'catch-up': 'false',
};

function optionsOf(set: Choices): RunOptions {
  return { seed: FIRST_WORLD_SEED + 1, seconds: 6, faults: [], store: null, set: { ...SMALL_WORLD, ...set } };
}

test.serial('a flood of permanent keys meets rejections, and nothing is evicted', async (t) => {
  const set = {
    policies: 'quotas',
    'quota-prefixes': 'nested',
    'quota-keys': 'permanent',
    eviction: 'none',
    'quota-eviction': 'inherit',
  };
  const { breach, counters } = await runScenario(optionsOf(set));
  t.is(breach, null);
  t.true(counters.happened.quotaRejections > 0);
  t.true(counters.happened.quotaRecounts > 0);
  t.is(counters.happened.quotaEvictions, 0);
});

test.serial('a flood of a cache makes its quota evict', async (t) => {
  const set = { policies: 'quotas', 'quota-prefixes': 'tagged', 'quota-keys': 'cache', eviction: 'lru' };
  const { breach, counters } = await runScenario(optionsOf(set));
  t.is(breach, null);
  t.true(counters.happened.quotaEvictions > 0);
});

test.serial('a quota with its own eviction evicts in a cluster without eviction', async (t) => {
  const set = {
    policies: 'quotas',
    'quota-prefixes': 'nested',
    'quota-keys': 'cache',
    'quota-eviction': 'lru',
    eviction: 'none',
  };
  const { breach, counters } = await runScenario(optionsOf(set));
  t.is(breach, null);
  t.true(counters.happened.quotaEvictions > 0);
});

test.serial('a world with histories saves versions, and a failover separates one from its write', async (t) => {
  const { breach, counters } = await runScenario(optionsOf({ policies: 'history' }));
  t.is(breach, null);
  t.true(counters.happened.versionsSaved > 50);
  t.is(counters.happened.savesWithoutWrites, 1);
});
