/**
 * Maps each simulation seed to a kind of run, such as one with membership changes, a durable store or hot keys. `npm
 * run simulate` and `npm run mutants` share this mapping.
 */
import type { StoreChoice } from '../../src/cluster/map-store.ts';
import type { LoadKind } from '../../src/testing/cluster/swarm.ts';
import { DEFAULT_STORE, type StoreOptions } from '../../src/testing/store/machine-store.ts';
import { usage } from '../options.ts';
import { type Ingredient, ingredients } from './combined/plan.ts';
import { DRILLS, type DrillKind } from './scenario/drills.ts';
import { type RunOptions, SECONDS } from './scenario/scenario.ts';
import { type SickMix, sickRun } from './sick/plan.ts';
import { FIRST_WORLD_SEED } from './worlds/draws.ts';

/** By default every fifth seed runs a membership scenario (a drill), taken in turn from `DEFAULT_DRILLS`. */
const SEEDS_PER_DRILL = 5;
const DEFAULT_DRILLS: readonly DrillKind[] = ['upgrade', 'replace', 'zones', 'replace', 'zones'];
/** One seed in ten uses the hot-key workload. */
const HOT_KEYS = { seed: 8, of: 10 } as const;
/** By default, a seed that ends in one of these digits combines conditions such as full memory and store outages. */
const COMBINED_DIGITS: readonly number[] = [1, 3, 6, 7];
/** By default, runs longer than this do not combine conditions such as full memory and store outages. */
const COMBINED_SECONDS_MAX = 600;

/**
 * By default every third seed adds transactions and watches. Other kinds of runs are chosen every 5 or 10 seeds,
 * so every kind of run sometimes gets them.
 */
const SEEDS_PER_COORDINATION = 3;

const STORES = {
  default: DEFAULT_STORE,
  'local-behind': { kind: 'local', mode: 'behind' },
  'local-through': { kind: 'local', mode: 'through' },
  'shared-behind': { kind: 'shared', mode: 'behind' },
  'shared-through': { kind: 'shared', mode: 'through' },
} as const satisfies Record<StoreName, StoreOptions>;
type StoreName = 'default' | `${StoreChoice['kind']}-${StoreChoice['mode']}`;
export const STORE_NAMES: readonly StoreName[] = Object.keys(STORES) as StoreName[];
const NAMED_STORES = STORE_NAMES.filter((name) => name !== 'default');

/** The options of `npm run simulate` that select the kinds of runs. */
export interface Mix extends SickMix {
  readonly seconds: number | null;
  readonly nodes: number | null;
  readonly load: LoadKind;
  readonly drill: DrillKind | 'some' | 'none';
  readonly store: StoreName | 'some' | 'all' | 'none';
  /**
   * Which seeds combine conditions such as full memory and store outages: `some`, `all` or `none`. A comma-separated
   * list of conditions makes all seeds choose among those.
   */
  readonly combine: string;
  readonly coordination: 'some' | 'all' | 'none';
  /** The dimensions of the world that the seed does not choose, as `NAME=VALUE,NAME=VALUE`. */
  readonly set: string | null;
  readonly merge: 'auto' | 'size';
  readonly routing: 'direct' | 'balancer';
}

export const DEFAULT_MIX: Mix = {
  seconds: null,
  nodes: null,
  load: 'all',
  drill: 'some',
  store: 'some',
  combine: 'some',
  coordination: 'some',
  set: null,
  merge: 'auto',
  routing: 'direct',
  sick: 'none',
  size: null,
  role: 'any',
  kill: 'some',
  rate: null,
  lasts: 16,
};

/** The options that apply only to runs with a lasting fault, and those that apply only to other runs. */
const SICK_ONLY: readonly (keyof Mix)[] = ['size', 'role', 'kill', 'rate', 'lasts'];
const NOT_SICK: readonly (keyof Mix)[] = ['seconds', 'load', 'drill', 'combine', 'coordination', 'routing'];

/** Returns the simulation options for `seed`. @throws KeyvalError KV_USAGE when the options contradict each other */
export function runOptions(seed: number, mix: Mix): RunOptions {
  if (mix.set !== null) {
    if (seed < FIRST_WORLD_SEED) throw usage(`--set needs a seed of at least ${FIRST_WORLD_SEED}, got ${seed}`);
    if (!/^[^=,]+=[^=,]+(,[^=,]+=[^=,]+)*$/.test(mix.set))
      throw usage(`--set must be a list such as layout=three,min=2; got '${mix.set}'`);
    const set = Object.fromEntries(mix.set.split(',').map((pair) => pair.split('=')));
    return { ...runOptions(seed, { ...mix, set: null }), set };
  }
  if (seed >= FIRST_WORLD_SEED && changedOptions(mix).every((name) => name === 'seconds'))
    return { seed, drawsRun: true, ...(mix.seconds !== null && { seconds: mix.seconds }) };
  if (mix.merge === 'size') return { ...runOptions(seed, { ...mix, merge: 'auto' }), mergesBySize: true };
  const ignored = changedOptions(mix).find((name) => (mix.sick === 'none' ? SICK_ONLY : NOT_SICK).includes(name));
  if (ignored !== undefined)
    throw usage(`--${ignored} cannot be used ${mix.sick === 'none' ? 'without' : 'with'} --sick; leave it out`);
  if (mix.sick !== 'none') {
    if (mix.nodes !== null && (mix.nodes < 3 || mix.nodes > 5))
      throw usage(`--sick needs 3 to 5 nodes, got --nodes ${mix.nodes}`);
    return { ...sickRun(seed, mix), ...fixedCluster(seed, mix) };
  }
  const run =
    mix.routing === 'direct'
      ? directRun(seed, mix)
      : { ...directRun(seed, { ...mix, drill: 'none' }), viaBalancer: true };
  return hasCoordination(seed, mix) ? { ...run, coordination: true } : run;
}

/** Returns whether a seed adds transactions and watches. Long runs omit them by default, to bound their memory. */
function hasCoordination(seed: number, { coordination, drill, load, seconds }: Mix): boolean {
  if (coordination === 'all' && drill === 'size')
    throw usage(
      '--coordination all cannot be used with --drill size, which measures idle nodes; leave one of them out',
    );
  if (coordination !== 'some') return coordination === 'all';
  return seed % SEEDS_PER_COORDINATION === 0 && load === 'all' && drill !== 'size' && !isLong(seconds);
}

/** Returns the number of nodes and the store, as far as the options do not leave them to the seed. */
function fixedCluster(seed: number, mix: Mix): Pick<RunOptions, 'nodes' | 'store'> {
  const { nodes } = mix;
  const store = storeOf(seed, { ...mix, drill: 'none' });
  return { ...(nodes !== null && { nodes }), ...(mix.store !== 'some' && { store: store && STORES[store] }) };
}

function isLong(seconds: number | null): boolean {
  return seconds !== null && seconds > COMBINED_SECONDS_MAX;
}

function changedOptions(mix: Mix): (keyof Mix)[] {
  return (Object.keys(DEFAULT_MIX) as (keyof Mix)[]).filter((name) => mix[name] !== DEFAULT_MIX[name]);
}

function directRun(seed: number, mix: Mix): RunOptions {
  const { nodes, load } = mix;
  const seconds = mix.seconds ?? SECONDS;
  const allowed = ingredientsOf(seed, mix);
  if (allowed !== null) return { seed, seconds, load, ingredients: allowed, ...fixedCluster(seed, mix) };
  const drill = drillOf(seed, mix);
  const store = storeOf(seed, mix);
  return {
    seed,
    seconds,
    load: load === 'all' && drill === null && seed % HOT_KEYS.of === HOT_KEYS.seed ? 'popular' : load,
    ...(nodes === null ? {} : { nodes }),
    ...(drill === null ? {} : { drill }),
    ...(store === null ? {} : { store: STORES[store] }),
  };
}

/** Returns the command that runs `seed` again. It lists only the options that differ from the defaults. */
export function replayCommand(seed: number, mix: Mix): string {
  const changed = changedOptions(mix);
  return [`npm run simulate -- --replay ${seed}`, ...changed.map((name) => `--${name} ${mix[name]}`)].join(' ');
}

/** Returns the conditions, such as full memory, from which the seed's run picks a subset, or null if it adds none. */
function ingredientsOf(seed: number, { combine, drill, load, seconds }: Mix): readonly Ingredient[] | null {
  if (combine === 'none') return null;
  const isDrill = drill !== 'some' && drill !== 'none';
  if (combine === 'some') {
    const fits = !isDrill && load === 'all' && !isLong(seconds);
    return fits && COMBINED_DIGITS.includes(seed % 10) ? ingredients : null;
  }
  if (isDrill) throw usage(`--combine ${combine} cannot be used with --drill ${drill}; leave one of them out`);
  if (combine === 'all') return ingredients;
  return combine.split(',').map((name) => {
    const ingredient = ingredients.find((one) => one === name);
    if (ingredient !== undefined) return ingredient;
    throw usage(`--combine must be some, all, none or a list of ${ingredients.join(', ')}; got '${name}'`);
  });
}

/** Returns the kind of durable store for the seed's run, or null for none. */
function storeOf(seed: number, mix: Mix): StoreName | null {
  const { store, load } = mix;
  const drill = drillOf(seed, mix);
  if (store === 'none') return null;
  if (store !== 'some' && store !== 'all') return store;
  const isDefault = drill === null ? load === 'all' && (seed + 1) % SEEDS_PER_DRILL === 0 : drill === 'outage';
  return store === 'all' || isDefault ? (NAMED_STORES[seed % NAMED_STORES.length] as StoreName) : null;
}

function drillOf(seed: number, { drill, nodes, load }: Mix): DrillKind | null {
  const fits = (kind: DrillKind): boolean => nodes === null || nodes >= DRILLS[kind].nodesMin;
  if (drill === 'none') return null;
  if (drill !== 'some') {
    if (fits(drill)) return drill;
    throw usage(`--drill ${drill} needs --nodes ${DRILLS[drill].nodesMin} or more, not ${nodes}`);
  }
  if (load !== 'all' || seed % SEEDS_PER_DRILL !== 0) return null;
  const kind = DEFAULT_DRILLS[(seed / SEEDS_PER_DRILL) % DEFAULT_DRILLS.length] as DrillKind;
  return fits(kind) ? kind : null;
}
