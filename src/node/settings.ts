/** Defines the validated settings with which a node starts, and their defaults. */
import type { JoinSource } from '../base/join-source.ts';
import type { LossPolicy } from '../cluster/cluster-map.ts';
import type { OwnOptions } from '../cluster/failure-detector.ts';
import { LEASE_MS_MAX, PROTOCOL_VERSION } from '../protocol/limits.ts';

/**
 * The policy for a partition whose replicas are all lost: wait for an operator (`stop`) or restart it without keys
 * (`empty`).
 */
export type OnLoss = LossPolicy;

/**
 * How a primary ensures that a read is current: by confirming its epoch with the other replicas (`strict`) or by
 * relying on its lease (`lease`).
 */
export type Reads = 'strict' | 'lease';

export interface RotationSettings {
  /** A second secret that the node accepts for logins. The node itself always logs in with `secret`. */
  readonly acceptSecret?: Uint8Array;
  /** The key from which the session ID prefixes of users are derived. Default: `secret`. */
  readonly sessionKey?: Uint8Array;
}

export interface HotSettings {
  /** The number of reads per second above which a key is hot, or 0 to disable the detection of hot keys. */
  readonly hotReads: number;
  /** The maximum age of a cached copy of a key, or 0 to disable copies. */
  readonly hotCopyMs: number;
  /** The prefixes of the keys whose writes are added to the audit trail. */
  readonly auditPrefixes?: readonly string[];
}

export interface NodeSettings extends HotSettings, RotationSettings {
  readonly cluster: string;
  /** This node's advertised address, as `host:port`. */
  readonly address: string;
  /**
   * The sorted addresses of the nodes that bootstrap the cluster, including this node. Empty if this node has no
   * `--peers` to bootstrap with.
   */
  readonly members: readonly string[];
  /**
   * The number of discovered nodes that bootstrap a cluster together when `members` is empty. If it is absent or 0, the
   * node only joins an existing cluster.
   */
  readonly expect?: number;
  /** The sources for discovering other nodes (`--join`). If absent, there is no discovery. */
  readonly joins?: readonly JoinSource[];
  readonly partitions: number;
  readonly replicas: number;
  readonly secret: Uint8Array | null;
  /** The memory limit in bytes, or 0 for no limit. */
  readonly memoryBytesMax: number;
  /** Replaces the arena's capacity of 32 GiB, so that tests can fill it. */
  readonly arenaBytes?: number | undefined;
  readonly connectionsMax: number;
  /**
   * The number of client connections that fit within the open-file limit (`ulimit -n`). If absent, there is no such
   * limit.
   */
  readonly connectionsFit?: number;
  /**
   * The minimum number of in-sync replicas that a partition needs to accept writes. It is capped by the number of data
   * nodes (R8).
   */
  readonly minInSync: number;
  /**
   * True if the cluster has never run before. It is then bootstrapped even without a state directory, and grants locks
   * without waiting for old leases to expire.
   */
  readonly isNew: boolean;
  readonly onLoss: OnLoss;
  readonly reads: Reads;
  /**
   * Whether writes are acknowledged before they are persisted (`behind`) or after (`through`). If it is absent, the
   * node wants `through` as soon as the cluster version allows it (S39).
   */
  readonly storeMode?: 'behind' | 'through';
  /** True if the node's store is the SQLite file in its state directory, because it has no `--store` (S39). */
  readonly isDefaultStore?: boolean;
  /**
   * The maximum number of keys per batch when a partition is compared with its copy in the durable store (S4). The
   * simulator lowers it, because its partitions are small.
   */
  readonly comparedKeysMax?: number;
  /** The node's failure domain, which is used to spread replicas and Raft voters. Empty if no zone is set. */
  readonly zone: string;
  /** True if the node votes in Raft but holds no keys. */
  readonly isWitness: boolean;
  /**
   * The longest lease that a session may have. It also bounds how long a partition that has lost its lock state must
   * wait before it grants locks again.
   */
  readonly maxLeaseMs: number;
  /** The interval between deadlock searches, or 0 to disable them (L10). Only the commander's value takes effect. */
  readonly deadlockPeriodMs: number;
  /**
   * The minimum time that a lock request must have waited before deadlock detection considers it. Only the commander's
   * value takes effect.
   */
  readonly deadlockAfterMs: number;
  /** This node's protocol version, and the cluster-wide settings that were explicitly specified when it was started. */
  readonly own: OwnOptions;
  /** The package version, which is shown in the node's status. */
  readonly version: string;
}

export const DEFAULT_REPLICAS = 3;
export const DEFAULT_CONNECTIONS_MAX = 10_000;
export const DEFAULT_CLUSTER = 'keyval';
export const DEFAULT_MIN_IN_SYNC = 2;
export const DEFAULT_DEADLOCK_PERIOD_MS = 1000;
export const MAX_LEASE_MS_MIN = 1000;
export const MAX_LEASE_MS_MAX: number = LEASE_MS_MAX;

const PARTITIONS_MIN = 32;
const PARTITIONS_PER_NODE = 8;

/**
 * Returns the default number of partitions for a cluster of `nodes` nodes.
 *
 * Each partition adds some overhead and the number can never change. The default is therefore just large enough to make
 * each node the primary of several partitions, which balances the load.
 */
export function defaultPartitionCount(nodes: number): number {
  let partitions = PARTITIONS_MIN;
  while (partitions < nodes * PARTITIONS_PER_NODE) partitions *= 2;
  return partitions;
}

/** Default settings for a new cluster, for tests and tools that construct a `Node` directly. */
export const defaultSettings: Pick<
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
  | keyof HotSettings
  | 'own'
> = {
  hotReads: 1000,
  hotCopyMs: 1000,
  minInSync: DEFAULT_MIN_IN_SYNC,
  isNew: true,
  onLoss: 'stop',
  reads: 'lease',
  zone: '',
  isWitness: false,
  maxLeaseMs: LEASE_MS_MAX,
  deadlockPeriodMs: DEFAULT_DEADLOCK_PERIOD_MS,
  deadlockAfterMs: 500,
  own: { protocolVersion: PROTOCOL_VERSION, min: null, onLoss: null },
};
