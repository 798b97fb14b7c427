/**
 * Chooses the conditions ("ingredients") that a combined simulation run mixes, such as full memory, store outages and
 * membership changes. Each seed selects a subset, which determines the cluster settings, the extra faults (plan.ts) and
 * the extra load.
 */
import type { Prng } from '../../../src/base/prng.ts';
import { STORE_KINDS, type StoreChoice } from '../../../src/cluster/map-store.ts';
import { type ClusterSettings, chance, type LoadSettings, pick } from '../../../src/testing/cluster/swarm.ts';

export const ingredients = ['memory', 'outages', 'stops', 'members', 'restores', 'duplicates', 'idle'] as const;
export type Ingredient = (typeof ingredients)[number];

/** The probability that a seed has each of the allowed ingredients. */
const INGREDIENT_SHARE = 0.45;
const STORE_SHARE = 0.85;
const MEBIBYTE: number = 1024 * 1024;
/**
 * A small batch limit and slow rows imitate a large store, so that comparisons take several batches and a noticeable
 * time.
 */
const COMPARED_KEYS_MAX = 30;
const COMPARED_ROW_MS: readonly number[] = [5, 15, 20];
const BYTES_PER_MS_MIN = 10_000;
/** The ordinary clients work this many times slower, which offsets the CPU time of the extra load. */
const SLOWER = 2;

/** Returns at least one of `allowed`. An ingredient's draw does not depend on which others are allowed. */
export function chooseIngredients(random: Prng, allowed: readonly Ingredient[]): ReadonlySet<Ingredient> {
  const chosen = allowed.filter((name) => chance(random.fork(name), INGREDIENT_SHARE));
  return new Set(chosen.length > 0 ? chosen : [pick(random, allowed)]);
}

/** Returns the store of a combined run, or null if it has none. */
export function chooseStore(random: Prng, chosen: ReadonlySet<Ingredient>): StoreChoice | null {
  if (!chance(random, STORE_SHARE) && !chosen.has('outages')) return null;
  return { kind: pick(random, STORE_KINDS), mode: pick(random, ['behind', 'behind', 'through']) };
}

/** Adapts the settings that the seed has drawn for an ordinary run. */
export function combinedSettings(
  random: Prng,
  chosen: ReadonlySet<Ingredient>,
  drawn: ClusterSettings,
  fixedNodes: number | undefined,
): ClusterSettings {
  const { clusterMap, network, expect } = drawn;
  const nodes = fixedNodes ?? pick(random, chosen.has('idle') ? [2, 3, 3, 3] : [1, 1, 2, 3, 3, 3, 3, 4]);
  const isLimited = chosen.has('memory') || chosen.has('outages');
  const bytesPerMs = Math.max(network.quality.bytesPerMs, BYTES_PER_MS_MIN);
  return {
    ...drawn,
    ...(chosen.has('outages') && {
      comparedKeysMax: COMPARED_KEYS_MAX,
      comparedRowMs: pick(random.fork('rows'), COMPARED_ROW_MS),
    }),
    nodes,
    partitions: pick(random, chosen.has('outages') ? [4, 8] : [2, 4]),
    replicas: pick(random, chosen.has('members') ? [1, 2, 3, 3] : [1, 2, 3, 3, 3, 3, 3, 3]),
    memoryBytesMax: isLimited ? pick(random, [3, 4]) * MEBIBYTE : 0,
    isUpgraded: false,
    isCareful: false,
    expect: expect === 0 || nodes === 1 ? 0 : nodes,
    clusterMap: { ...clusterMap, own: { ...clusterMap.own, min: null, onLoss: 'empty' }, onLoss: 'empty' },
    network: { ...network, quality: { ...network.quality, bytesPerMs } },
  };
}

export function combinedLoad(drawn: LoadSettings): LoadSettings {
  return { ...drawn, thinkMs: drawn.thinkMs * SLOWER, largeBytes: Math.min(drawn.largeBytes, 70_000) };
}
