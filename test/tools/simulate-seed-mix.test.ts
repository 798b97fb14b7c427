import test from 'ava';
import { ingredients } from '../../tools/simulate/combined/plan.ts';
import { plannedFaults } from '../../tools/simulate/scenario/scenario.ts';
import { DEFAULT_MIX, replayCommand, runOptions } from '../../tools/simulate/seed-mix.ts';

const SEEDS = Array.from({ length: 50 }, (_, index) => index + 1);

test('the first ten default seeds select every kind of simulation, such as runs with a durable store, with hot keys or with several features combined', (t) => {
  const runs = SEEDS.slice(0, 10).map((seed) => runOptions(seed, DEFAULT_MIX));
  const kinds = runs.map(({ ingredients, drill, store, load }) => {
    if (ingredients !== undefined) return 'combined';
    return drill === undefined ? (store ? 'store' : load) : 'drill';
  });
  t.is(kinds.join(' '), 'combined all combined store drill combined combined popular store drill');
  t.deepEqual(runs[0]?.ingredients, ingredients);
});

test('the faults planned for the first 50 default simulation seeds include running out of memory, replacing a node and stopping all nodes', (t) => {
  const kinds = new Set(SEEDS.flatMap((seed) => plannedFaults(runOptions(seed, DEFAULT_MIX))).map(({ kind }) => kind));
  const wanted = [
    'fillMemory',
    'churn',
    'stopAll',
    'restoreDisks',
    'addNode',
    'replaceNode',
    'delayBytes',
    'idle',
  ] as const;
  t.deepEqual(
    wanted.filter((kind) => !kinds.has(kind)),
    [],
  );
});

test('--combine selects the features that a simulation exercises, and rejects unknown names', (t) => {
  const mix = { ...DEFAULT_MIX, combine: 'memory,stops' };
  t.deepEqual(runOptions(5, mix), { seed: 5, seconds: 60, load: 'all', ingredients: ['memory', 'stops'] });
  t.is(runOptions(5, { ...mix, store: 'none' }).store, null);
  t.is(runOptions(1, { ...mix, combine: 'none' }).ingredients, undefined);
  t.throws(() => runOptions(1, { ...mix, combine: 'memory,salt' }), { code: 'KV_USAGE', message: /got 'salt'/ });
  t.throws(() => runOptions(1, { ...mix, drill: 'zones' }), { code: 'KV_USAGE', message: /--drill zones/ });
});

test('by default, some seeds of every kind of simulation also exercise transactions and watches', (t) => {
  const digits = SEEDS.filter((seed) => runOptions(seed, DEFAULT_MIX).coordination).map((seed) => seed % 10);
  t.is(new Set(digits).size, 10);
  t.true(SEEDS.every((seed) => runOptions(seed, { ...DEFAULT_MIX, coordination: 'all' }).coordination));
  t.false(SEEDS.some((seed) => runOptions(seed, { ...DEFAULT_MIX, coordination: 'none' }).coordination));
  t.is(runOptions(3, { ...DEFAULT_MIX, drill: 'size' }).coordination, undefined);
  t.throws(() => runOptions(3, { ...DEFAULT_MIX, drill: 'size', coordination: 'all' }), { code: 'KV_USAGE' });
});

test('the printed command for replaying a seed includes every option that differs from its default', (t) => {
  t.is(replayCommand(7, DEFAULT_MIX), 'npm run simulate -- --replay 7');
  const command = replayCommand(7, { ...DEFAULT_MIX, nodes: 3, combine: 'idle' });
  t.is(command, 'npm run simulate -- --replay 7 --nodes 3 --combine idle');
});

test('an option of --sick fixes one choice and leaves the others to the seed', (t) => {
  const mix = { ...DEFAULT_MIX, sick: 'all' } as const;
  const run = runOptions(1, mix);
  t.deepEqual(runOptions(1, { ...mix, size: 77, nodes: 4 }), { ...run, nodes: 4, sick: { ...run.sick, size: 77 } });
  t.is(replayCommand(1, { ...mix, size: 77 }), 'npm run simulate -- --replay 1 --sick all --size 77');
});

test('options that a run with or without --sick cannot honor are rejected', (t) => {
  const mix = { ...DEFAULT_MIX, sick: 'loss' } as const;
  t.throws(() => runOptions(1, { ...DEFAULT_MIX, size: 5 }), { message: /--size cannot be used without --sick/ });
  t.throws(() => runOptions(1, { ...mix, drill: 'zones' }), { message: /--drill cannot be used with --sick/ });
  t.throws(() => runOptions(1, { ...mix, size: 100 }), { message: /--size must be below 100/ });
  t.throws(() => runOptions(1, { ...mix, nodes: 2 }), { message: /needs 3 to 5 nodes/ });
});
