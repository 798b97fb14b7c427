/** What a node is told when it starts, after the command line or the program has been checked. */
import type { JoinSource } from '../base/join-source.ts';
import type { LossPolicy } from '../cluster/cluster-map.ts';
import type { OwnOptions } from '../cluster/silence.ts';
import { LEASE_MS_MAX, PROTOCOL_VERSION } from '../protocol/limits.ts';
import { type HotOptions, usualHotSettings } from './popular/hot-options.ts';

/** What becomes of partitions that nobody holds any more: they wait for an operator, or begin anew and empty. */
export type OnLoss = LossPolicy;

/** How reads are served that do not say it: confirmed by a majority, or under the primary's lease. */
export type Reads = 'strict' | 'lease';

export interface RotationSettings {
  /** A second secret that callers may prove. The node itself always calls with `secret`. */
  readonly acceptSecret?: Uint8Array;
  /** The key from which the owners of users' sessions are derived. Default: `secret`. */
  readonly sessionKey?: Uint8Array;
}

export interface NodeSettings extends Required<HotOptions>, RotationSettings {
  readonly cluster: string;
  /** Own address, as the others know it: `host:port`. */
  readonly address: string;
  /** Addresses of all nodes that are to found the cluster, own included, sorted; none: this one only joins. */
  readonly members: readonly string[];
  /** Without members: how many nodes found a cluster together, whoever they are; absent, or 0: none is founded. */
  readonly expect?: number;
  /** Where else to look for other nodes; absent: nowhere. */
  readonly joins?: readonly JoinSource[];
  readonly partitions: number;
  readonly replicas: number;
  readonly secret: Uint8Array | null;
  /** 0: no limit. */
  readonly memoryBytesMax: number;
  readonly connectionsMax: number;
  /** So many connections of clients the system lets the node have (`ulimit -n`); absent: any number. */
  readonly connectionsFit?: number;
  /** Least in-sync members of a partition that take writes; capped by the number of members that keep keys (R8). */
  readonly minInSync: number;
  /** There was no cluster of this name before: it is founded at once, also without a directory, and grants locks at once. */
  readonly isNew: boolean;
  readonly onLoss: OnLoss;
  readonly reads: Reads;
  /** With a store: whether writes are answered before they are stored, as usual, or after. */
  readonly storeMode?: 'behind' | 'through';
  /** The number of keys that closes a batch of comparisons (S4). The simulator lowers it, because its partitions are small. */
  readonly comparedKeysMax?: number;
  /** Where it stands, for listings; placement does not look at it yet. '' for none. */
  readonly zone: string;
  /** It votes and keeps no keys. */
  readonly isWitness: boolean;
  /** Longest lease of a session; for as long no lock is granted where holders of a former incarnation may believe in theirs. */
  readonly maxLeaseMs: number;
  /** How often deadlocks are looked for (L10), milliseconds; 0: never. Counts at the commander. */
  readonly deadlockPeriodMs: number;
  /** Waits that have not lasted so long are no part of any. Counts at the commander. */
  readonly deadlockAfterMs: number;
  /** What this node speaks, and what was asked for when it was started. */
  readonly own: OwnOptions;
  /** Version of the package, for status. */
  readonly version: string;
}

export const DEFAULT_REPLICAS = 3;
export const DEFAULT_CONNECTIONS_MAX = 10_000;
export const DEFAULT_CLUSTER = 'keyval';
export const DEFAULT_MIN_IN_SYNC = 2;
export const DEFAULT_MAX_LEASE_MS: number = LEASE_MS_MAX;
export const DEFAULT_DEADLOCK_PERIOD_MS = 1000;
export const DEFAULT_DEADLOCK_AFTER_MS = 500;
export const DEADLOCK_MS_MAX = 3_600_000;
export const MAX_LEASE_MS_MIN = 1000;
export const MAX_LEASE_MS_MAX: number = LEASE_MS_MAX;

const PARTITIONS_MIN = 32;
const PARTITIONS_PER_NODE = 8;

/**
 * How many partitions a cluster begins with where nobody says. Each costs every turn something, and they stay as many for
 * life: enough that each node is primary of several, so that all have about as much to do.
 */
export function usualPartitions(nodes: number): number {
  let partitions = PARTITIONS_MIN;
  while (partitions < nodes * PARTITIONS_PER_NODE) partitions *= 2;
  return partitions;
}

/** For programs that put nodes together themselves: a cluster without a past, everything else as nobody says otherwise. */
export const usualSettings: Pick<
  NodeSettings,
  | 'minInSync'
  | 'isNew'
  | 'onLoss'
  | 'reads'
  | 'zone'
  | 'isWitness'
  | 'maxLeaseMs'
  | 'deadlockPeriodMs'
  | 'deadlockAfterMs'
  | keyof HotOptions
  | 'own'
> = {
  ...usualHotSettings,
  minInSync: DEFAULT_MIN_IN_SYNC,
  isNew: true,
  onLoss: 'stop',
  reads: 'lease',
  zone: '',
  isWitness: false,
  maxLeaseMs: DEFAULT_MAX_LEASE_MS,
  deadlockPeriodMs: DEFAULT_DEADLOCK_PERIOD_MS,
  deadlockAfterMs: DEFAULT_DEADLOCK_AFTER_MS,
  own: { protocolVersion: PROTOCOL_VERSION, min: null, onLoss: null },
};
