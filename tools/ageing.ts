/** The limits of keyval's counters and clocks, below which the simulator and the chaos tool start them. */
import type { origins } from '../src/base/origins.ts';
import { OPERATIONS_PER_EPOCH_MAX } from '../src/replication/primary.ts';

export type Counter = keyof typeof origins;
export type Origins = Partial<Record<Counter, number>>;
export type Limits = Readonly<Record<string, number>>;

interface Ageing {
  /** The values at which the counter changes its sign, wraps around or outgrows a field, by name. */
  readonly limits: Limits;
  /** About how far the counter advances in a few seconds of a run. */
  readonly step: number;
}

const SIGNED = { '2^31': 2 ** 31 };
const BOTH = { ...SIGNED, '2^32': 2 ** 32 };

export const COUNTERS: Readonly<Record<Counter, Ageing>> = {
  logPosition: { limits: BOTH, step: 10 },
  builtKib: { limits: BOTH, step: 1 },
  usedOperations: { limits: { limit: OPERATIONS_PER_EPOCH_MAX }, step: 20 },
  sequence: { limits: BOTH, step: 2 },
  messageId: { limits: BOTH, step: 10 },
  flow: { limits: { '2^30': 2 ** 30, ...SIGNED }, step: 2 },
  lockDeadline: { limits: SIGNED, step: 1 },
  confirmationRound: { limits: BOTH, step: 2 },
  deadlockRound: { limits: SIGNED, step: 1 },
  snapshot: { limits: BOTH, step: 1 },
  loan: { limits: { '2^30': 2 ** 30 }, step: 2 },
  // No cluster reaches 2^32 map versions, which the wire format cannot express.
  mapVersion: { limits: SIGNED, step: 2 },
  raftIndex: { limits: BOTH, step: 3 },
  raftTerm: { limits: BOTH, step: 1 },
};

/** Returns the origin from which `counter` reaches `limit` after this many of its steps. */
export function originBelow(counter: Counter, limit: number, steps: number): number {
  const origin = limit - steps * COUNTERS[counter].step;
  return counter === 'sequence' || counter === 'builtKib' ? origin | 0 : origin;
}

/**
 * The limits of a monotonic clock, in milliseconds. The LRU order counts in centiseconds, heartbeats in microseconds.
 */
export const UPTIMES_MS: Limits = {
  '2^31ms': 2 ** 31,
  '2^32ms': 2 ** 32,
  '2^31cs': 2 ** 31 * 10,
  '2^32cs': 2 ** 32 * 10,
  '2^48us': Math.ceil(2 ** 48 / 1000),
};

/** The limits of a wall clock, from which epochs and the partitions' clocks start, in Unix milliseconds. */
export const DATES_MS: Limits = {
  '2^31s': 2 ** 31 * 1000,
  // The low 32 bits of a time wrap around, or change their sign.
  '2^41ms': 2 ** 41,
  '2^41+2^31ms': 2 ** 41 + 2 ** 31,
  // The last year in which epochs follow the clock.
  '2097': Date.UTC(2097),
};
