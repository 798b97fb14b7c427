/** Defines the faults that a chaos run can inject, and generates a random sequence of them from a seed. */
import type { Prng } from '../../src/base/prng.ts';

export const faultKinds = [
  'kill of a primary',
  'kill of the commander',
  'kill of any node',
  'loss of a machine',
  'pause',
  'one-way partition',
  'full partition',
  'clients cut off',
  'delay',
  'clog',
  'reset',
] as const;
export type FaultKind = (typeof faultKinds)[number];

/** The kind of node that a fault targets. The `commander` is the cluster's Raft leader. */
export type Aim = 'primary' | 'commander' | 'any';

export interface Fault {
  readonly kind: FaultKind;
  readonly aim: Aim;
  /** The duration of the fault. After a kill, the node stays down for this long. */
  readonly lastsMs: number;
  /**
   * The meaning depends on the kind of fault. If a node is killed, true means that it restarts without its state
   * directory. If a machine is lost permanently, true means that the first node to replace it is lost too.
   */
  readonly forgets: boolean;
  /**
   * The meaning depends on the kind of fault. In a network partition, true means that bytes are dropped instead of
   * delayed. If a machine is lost permanently, true means that its node is removed from the cluster immediately.
   */
  readonly loses: boolean;
  /** Whether a one-way partition blocks the traffic to the node instead of the traffic from it. */
  readonly inwards: boolean;
  /** In a network partition, the fraction of the other nodes from which the targeted node is cut off. */
  readonly share: number;
}

export interface FaultCounts {
  readonly kills: number;
  /** The number of machines that are lost permanently and replaced. */
  readonly losses?: number;
  readonly pauses: number;
  readonly partitions: number;
  /** The number of minor network faults of each kind: added latency, limited bandwidth and connection resets. */
  readonly nuisances: number;
}

/** The ranges of fault durations. Some faults end before leases expire or a failure is detected, and others after. */
const PAUSE_MS = { min: 700, max: 5000 } as const;
const CUT_MS = { min: 500, max: 4000 } as const;
const AWAY_MS = { min: 300, max: 3000 } as const;
const NUISANCE_MS = { min: 1000, max: 3000 } as const;

/** The fractions of node kills that hit the Raft leader, that hit a random node, and that wipe the node's state. */
const COMMANDER_SHARE = 0.35;
const ANY_SHARE = 0.1;
const FORGET_SHARE = 0.3;

/** Returns all faults of a run, in random order. */
export function planFaults({ kills, losses = 0, pauses, partitions, nuisances }: FaultCounts, random: Prng): Fault[] {
  const faults = [
    ...times(kills, () => kill(random)),
    ...times(pauses, () => fault(random, 'pause', PAUSE_MS)),
    ...times(partitions, (index) => partition(index, random)),
    ...times(nuisances, () => fault(random, 'delay', NUISANCE_MS)),
    ...times(nuisances, () => fault(random, 'clog', NUISANCE_MS)),
    ...times(nuisances, () => fault(random, 'reset', { min: 0, max: 0 })),
    ...times(losses, () => fault(random, 'loss of a machine', AWAY_MS)),
  ];
  return shuffled(faults, random);
}

function kill(random: Prng): Fault {
  const draw = random.float();
  if (draw < COMMANDER_SHARE) return { ...fault(random, 'kill of the commander', AWAY_MS), aim: 'commander' };
  if (draw < COMMANDER_SHARE + ANY_SHARE) return { ...fault(random, 'kill of any node', AWAY_MS), aim: 'any' };
  return { ...fault(random, 'kill of a primary', AWAY_MS), aim: 'primary' };
}

function partition(index: number, random: Prng): Fault {
  // This fault disconnects the clients from one node. That node must be a primary, or the clients would not notice.
  if (index % 5 === 4) return { ...fault(random, 'clients cut off', CUT_MS), aim: 'primary' };
  return fault(random, index % 2 === 0 ? 'full partition' : 'one-way partition', CUT_MS);
}

function fault(random: Prng, kind: FaultKind, { min, max }: { readonly min: number; readonly max: number }): Fault {
  const aim = random.float();
  return {
    kind,
    aim: aim < 0.4 ? 'primary' : aim < 0.75 ? 'commander' : 'any',
    lastsMs: Math.round(min + random.float() * (max - min)),
    forgets: random.float() < FORGET_SHARE,
    loses: random.float() < 0.5,
    inwards: random.float() < 0.5,
    share: random.float() < 0.5 ? 1 : random.float(),
  };
}

export function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

/** Returns a shuffled copy, using the Fisher-Yates algorithm. */
export function shuffled<T>(items: readonly T[], random: Prng): T[] {
  const result = [...items];
  for (let at = result.length - 1; at > 0; at -= 1) {
    const other = random.below(at + 1);
    [result[at], result[other]] = [result[other] as T, result[at] as T];
  }
  return result;
}

/** Returns randomly chosen hosts: the fraction `share` of them, but at least one. */
export function randomShare(hosts: readonly string[], share: number, random: Prng): string[] {
  return shuffled(hosts, random).slice(0, Math.max(1, Math.round(hosts.length * share)));
}
