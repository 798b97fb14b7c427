// The mutants of `npm run mutants -- --only campaign` show that the checks of these runs can fail.
import test from 'ava';
import type { Counters } from '../../../../src/testing/world/counters.ts';
import type { Ingredient } from '../../../../tools/simulate/combined/plan.ts';
import { runSeed } from '../../../../tools/simulate/scenario/scenario.ts';

/** For each ingredient, returns how often the simulation exercised it. */
const EVIDENCE: Readonly<Record<Ingredient, (counters: Counters) => number>> = {
  memory: ({ happened }) => happened.fullRejections,
  outages: ({ faults }) => faults.failStore,
  stops: ({ happened }) => happened.lastStopsChecked,
  members: ({ happened }) => happened.machinesAdded + happened.storelessAdded,
  restores: ({ happened }) => happened.disksRestored,
  duplicates: ({ happened }) => Math.min(happened.delayedWrites, happened.rejectionsWatched),
  idle: ({ faults }) => faults.idle,
};

for (const ingredient of Object.keys(EVIDENCE) as Ingredient[]) {
  test.serial(`a simulation with --combine ${ingredient} exercises that feature and passes`, async (t) => {
    const store = { kind: 'shared', mode: 'behind' } as const;
    const options = { seed: 13, seconds: 25, nodes: 3, store, ingredients: [ingredient] };
    const { breach, counters } = await runSeed(options, false);
    t.is(breach, null);
    t.true(EVIDENCE[ingredient](counters) > 0);
  });
}

test.serial('a simulation that combines several features is deterministic', async (t) => {
  const ingredients = ['memory', 'outages', 'stops', 'members', 'restores', 'duplicates'] as const;
  const result = await runSeed({ seed: 27, seconds: 15, ingredients }, true);
  t.is(result.breach, null);
  t.true(result.ingredients.length >= 4);
});
