/** Plans the chaos scenario for the example service: chooses from a seed which fault to inject in each round. */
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
  /** How long the fault lasts. Rolling restarts and deployments have no fixed duration, and ignore this value. */
  readonly outageMs: number;
  /** The index of the node to kill in a `kill-node` fault, or of the first node in a rolling restart. */
  readonly node: number;
  /** Whether a network outage delays the traffic (`hold`), or discards it and resets the connections (`drop`). */
  readonly cut: 'hold' | 'drop';
  /** If set, one service instance is started or stopped `afterMs` after the outage begins. */
  readonly service?: { readonly action: 'starts' | 'stops'; readonly isLeader: boolean; readonly afterMs: number };
}

export interface PlanOptions {
  readonly rounds: number;
  readonly faults: readonly Fault[];
  readonly longestOutage: number;
}

export const NODES = 3;
const SHORTEST_MS = 1000;

/** The sequence of faults that a plan repeats. Each half of the list contains every kind of fault. */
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
 * Returns the rounds, one fault each, in random order. The faults `stop-all` and `kill-all` each run with both the
 * longest and the shortest outage. All other outages last at most half of the longest, to keep the run short.
 */
export function planRounds({ rounds, faults, longestOutage }: PlanOptions, random: Prng): Round[] {
  const cycle = CYCLE.filter(([fault]) => faults.includes(fault));
  const longestMs = longestOutage * 1000;
  const halfMs = Math.max(SHORTEST_MS, longestMs / 2);
  const fixedMs: Partial<Record<Fault, number[]>> = {
    'stop-all': [longestMs, SHORTEST_MS],
    'kill-all': [longestMs, SHORTEST_MS],
    // With the default options, the leading service instance is cut off for longer than its lease, so its peer takes
    // over.
    'black-hole-leader': [halfMs],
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

/** Returns true if the fault restarts nodes or service instances one by one, and so has no fixed duration. */
export function isRolling(fault: Fault): boolean {
  return fault === 'rolling-restart' || fault === 'deployment';
}

export function describeRound({ fault, outageMs, service }: Round): string {
  const length = isRolling(fault) ? '' : ` for ${(outageMs / 1000).toFixed(1)} s`;
  return `${fault}${length}${service === undefined ? '' : `, a service ${service.action}`}`;
}
