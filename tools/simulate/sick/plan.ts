/** Derives a run with a lasting fault from its seed: the fault, its victim, the cluster and the workload. */
import { Prng } from '../../../src/base/prng.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { type ClusterSettings, chance, type LoadSettings, pick } from '../../../src/testing/cluster/swarm.ts';
import { usage } from '../../options.ts';
import type { RunOptions } from '../scenario/scenario.ts';
import { FLAP_PERIOD_MS, FREEZE_PERIOD_MS, SICKNESSES, type SicknessKind, sicknessKinds } from './sicknesses.ts';

/** The roles of the victim. `both` is a primary that is also the commander. */
export const roles = ['backup', 'primary', 'commander', 'both'] as const;
export type Role = (typeof roles)[number];

/** The options of `npm run simulate` for lasting faults. The seed decides those that are null, `any` or `some`. */
export interface SickMix {
  readonly sick: SicknessKind | 'mixed' | 'apps' | 'all' | 'none';
  readonly size: number | null;
  readonly role: Role | 'any';
  readonly kill: 'some' | 'all' | 'none';
  readonly rate: number | null;
  readonly lasts: number;
}

export interface SickPlan {
  readonly kind: SicknessKind;
  readonly size: number;
  readonly role: Role;
  /** True if a second node is killed after the fault has lasted for the run's `seconds`. */
  readonly hasKill: boolean;
  readonly callsPerSecond: number;
}

/** Consecutive seeds take these kinds in turn. Kinds with more variants appear more often. */
const KINDS = [
  ...sicknessKinds,
  'mixed',
  'delay',
  'loss',
  'hang',
  'mixed',
  'delay',
  'uniform',
  'delay',
  'mixed',
] as const;
const STORES = [null, { kind: 'local', mode: 'behind' }, { kind: 'local', mode: 'through' }] as const;
const SIZE_LIMITS: Partial<Record<SicknessKind, number>> = {
  loss: 100,
  freeze: FREEZE_PERIOD_MS,
  flap: FLAP_PERIOD_MS,
};
const KILL_PROBABILITY = 0.3;
/** The call rates to draw from. Most seeds get the low one, which makes them cheaper. */
const CALLS_PER_SECOND = [40, 40, 40, 40, 40, 40, 40, 200];

/** Returns the run of `seed`. @throws KeyvalError KV_USAGE if the size does not fit the fault */
export function sickRun(seed: number, mix: SickMix): RunOptions {
  // Each choice has its own stream, so that an option changes only the choice that it fixes.
  const random = (name: string): Prng => new Prng(seed).fork(`sick ${name}`);
  const kind =
    KINDS.find((one) => one === mix.sick) ??
    (KINDS[(seed + KINDS.length - 1) % KINDS.length] as (typeof KINDS)[number]);
  const run = { seed, seconds: mix.lasts, nodes: pick(random('nodes'), [3, 5]), store: pick(random('store'), STORES) };
  if (mix.sick === 'apps') return { ...run, nodes: 3, hasSickApps: true };
  if (kind === 'mixed') return { ...run, hasLastingFaults: true };
  const { sizes, roundTripMs } = SICKNESSES[kind];
  const size = mix.size ?? pick(random('size'), sizes);
  const limit = SIZE_LIMITS[kind];
  if (limit !== undefined && size >= limit)
    throw usage(`--size must be below ${limit} for --sick ${kind}, got ${size}`);
  const wantsKill = mix.kill === 'some' ? chance(random('kill'), KILL_PROBABILITY) : mix.kill === 'all';
  const role = mix.role === 'any' ? pick(random('role'), roles) : mix.role;
  const callsPerSecond = mix.rate ?? pick(random('rate'), CALLS_PER_SECOND);
  return {
    ...run,
    kinds: [],
    sick: { kind, size, role, hasKill: wantsKill && roundTripMs !== undefined, callsPerSecond },
  };
}

/** Returns a cluster with default options and few partitions, on a LAN whose TCP gives up as late as Linux does. */
export function sickSettings({ kind }: SickPlan, chosen: ClusterSettings): ClusterSettings {
  return {
    ...chosen,
    partitions: 8,
    replicas: 3,
    memoryBytesMax: 0,
    busyTurn: 4,
    timersLateMs: 2,
    isUpgraded: false,
    isCareful: false,
    expect: 0,
    ...(kind === 'zones' && { zones: ['a', 'b', 'c'] }),
    clusterMap: defaultSettings,
    network: {
      quality: { delayMs: 0.1, jitterMs: 0.3, bytesPerMs: 1_000_000, tears: 0.02 },
      roomBytes: 1024 * 1024,
      giveUpMs: 900_000,
    },
  };
}

/** Returns a light version of the ordinary workload, which runs beside the timed calls for the safety checks. */
export function sickLoad(chosen: LoadSettings): LoadSettings {
  const weights = { ...chosen.weights, large: 0, scan: 0 };
  return { ...chosen, clients: 2, flowsPerClient: 2, thinkMs: 400, largeBytes: 70_000, weights };
}
