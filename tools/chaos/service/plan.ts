/** Chooses the rounds of the service scenario from a seed. */
import type { Prng } from '../../../src/base/prng.ts';

export const FAULTS = [
  'kill-node',
  'rolling-restart',
  'stop-all',
  'kill-all',
  'store-outage',
  'black-hole-all',
  'black-hole-clients',
  'black-hole-leader',
  'deployment',
] as const;
export type Fault = (typeof FAULTS)[number];

export interface Round {
  readonly fault: Fault;
  /** How long the fault lasts. A rolling restart or deployment ignores it, and continues as soon as each step is done. */
  readonly outageMs: number;
  /** The node that `kill-node` kills, or with which a rolling restart starts. */
  readonly node: number;
  /** Whether a black hole delivers the bytes when it ends, or loses them and resets their connections. */
  readonly cut: 'hold' | 'drop';
  /** One copy of the service starts or stops `afterMs` into the outage. */
  readonly service?: { readonly action: 'starts' | 'stops'; readonly isLeader: boolean; readonly afterMs: number };
}

export interface PlanOptions {
  readonly rounds: number;
  readonly faults: readonly Fault[];
  readonly longestOutage: number;
}

export const NODES = 3;
const SHORTEST_MS = 1000;

/** The plan repeats these rounds. Each half contains every fault. */
const CYCLE: readonly (readonly [Fault, ('starts' | 'stops')?])[] = [
  ['kill-node'],
  ['rolling-restart'],
  ['stop-all'],
  ['kill-all'],
  ['black-hole-leader'],
  ['store-outage'],
  ['deployment'],
  ['kill-all', 'starts'],
  ['stop-all', 'stops'],
  ['black-hole-all'],
  ['black-hole-clients', 'stops'],
  ['kill-node'],
  ['rolling-restart'],
  ['stop-all'],
  ['kill-all'],
  ['black-hole-leader'],
  ['store-outage'],
  ['deployment'],
  ['stop-all', 'starts'],
  ['kill-all', 'stops'],
  ['black-hole-all', 'starts'],
  ['black-hole-clients'],
];

/**
 * Returns the rounds in a random order. The first two plain stops and kills of all nodes have the longest and the
 * shortest outage. The other outages last up to half of the longest, and most are short, which bounds the run's length.
 */
export function planRounds({ rounds, faults, longestOutage }: PlanOptions, random: Prng): Round[] {
  const cycle = CYCLE.filter(([fault]) => faults.includes(fault));
  const longestMs = longestOutage * 1000;
  const halfMs = Math.max(SHORTEST_MS, longestMs / 2);
  const fixedMs: Partial<Record<Fault, number[]>> = {
    'stop-all': [longestMs, SHORTEST_MS],
    'kill-all': [longestMs, SHORTEST_MS],
    'black-hole-leader': [halfMs], // By default, this outlasts the lease, so that the other copy takes over.
  };
  const planned = Array.from({ length: rounds }, (_, index): Round => {
    const [fault, action] = cycle[index % cycle.length] as (typeof CYCLE)[number];
    const drawnMs = Math.round(SHORTEST_MS * (halfMs / SHORTEST_MS) ** random.float());
    const outageMs = (action === undefined ? fixedMs[fault]?.shift() : undefined) ?? drawnMs;
    const round = { fault, outageMs, node: random.below(NODES), cut: random.below(2) ? 'hold' : 'drop' } as const;
    if (action === undefined) return round;
    return { ...round, service: { action, isLeader: random.below(2) === 0, afterMs: random.below(outageMs) } };
  });
  return planned
    .map((round) => ({ round, order: random.float() }))
    .sort((one, other) => one.order - other.order)
    .map(({ round }) => round);
}

/** Returns true if the fault restarts nodes or copies of the service in turn, and so has no length of its own. */
export function isRolling(fault: Fault): boolean {
  return fault === 'rolling-restart' || fault === 'deployment';
}

export function describeRound({ fault, outageMs, service }: Round): string {
  const length = isRolling(fault) ? '' : ` for ${(outageMs / 1000).toFixed(1)} s`;
  return `${fault}${length}${service === undefined ? '' : `, a service ${service.action}`}`;
}
