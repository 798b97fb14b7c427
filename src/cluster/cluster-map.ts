/**
 * The types of the cluster map, the Raft-replicated record of the cluster's members and of the members that host each
 * partition.
 *
 * A map is immutable; reducer.ts computes the next map from a command. Members are referred to by *slot*, their index
 * in `members`. The slot of a removed member can be reused by another node.
 */

import type { EvictionPolicy } from '../base/eviction-policy.ts';
import type { StoreMerge } from '../base/merge-delay.ts';
import type { HistoryRules, Policy } from '../base/policies.ts';
import type { MapStore } from './map-store.ts';
import type { MapPurge } from './purges.ts';

/**
 * A 48-bit node ID, stored in the state directory. A node without a state directory generates a new ID at every start.
 */
export type NodeId = number;

/** The slot value that means "no member". */
export const NO_MEMBER = 0xffff;

export type MemberHealth = 'up' | 'down' | 'leaving';

/** The reasons for which a member is sick, from the mildest to the most severe (H28). */
export const SICK_REASONS = ['latency', 'leases', 'flapping', 'disk'] as const;
export type SickReason = (typeof SICK_REASONS)[number];

export interface Sickness {
  readonly reason: SickReason;
  /** The member's round-trip time when the commander found the reason. For stalls, it is that of a stall. */
  readonly roundTripMs: number;
  /** The Unix time of the commander's decision, in milliseconds. */
  readonly sinceMs: number;
}

/** These policies decide how the commander treats a member whose only fault is its latency. */
export const SLOW_NODE_POLICIES = ['warn', 'set-aside', 'ignore'] as const;
export type SlowNodePolicy = (typeof SLOW_NODE_POLICIES)[number];

export interface MapMember {
  readonly slot: number;
  readonly id: NodeId;
  /**
   * The ID of the member's current process run, as 16 hexadecimal digits. Messages from any other incarnation are
   * ignored (R3).
   */
  readonly incarnation: string;
  /**
   * The member's previous incarnation, or '' if there was none. It is recorded so that a delayed join command cannot
   * reinstate it.
   */
  readonly former: string;
  readonly address: string;
  /** The member's availability zone, or '' if none is configured. */
  readonly zone: string;
  /** A witness votes and hosts no keys. A standby member hosts none until it has the cluster's store (standby.ts). */
  readonly role: 'data' | 'witness' | 'standby';
  /** The cluster map version in which this incarnation joined. A lower value means a longer uptime. */
  readonly joinedAt: number;
  readonly health: MemberHealth;
  /**
   * The Unix times of the member's recent failures, in milliseconds. After three failures within five minutes, the
   * member is avoided as a primary for five minutes.
   */
  readonly failuresMs: readonly number[];
  /** The newest protocol version that this incarnation supports. Always 1 while the cluster version is 1. */
  readonly protocolVersion: number;
  /**
   * The member's accumulated downtime in milliseconds as of `healthSinceMs`, the Unix time of its last health change
   * (absence.ts). Both are 0 below cluster version 3.
   */
  readonly absentMs: number;
  readonly healthSinceMs: number;
  /**
   * Null unless an operator is removing the member. During a removal, the slot of the member that should preferably
   * take over its replicas, or NO_MEMBER for no preference.
   */
  readonly drainTo: number | null;
  /** Present while this incarnation is set aside (H29). Since cluster version 7. */
  readonly aside?: Sickness;
  /** Present instead of `aside` while the member is slow, but must not be set aside for that. */
  readonly warning?: Sickness;
}

/** Describes a lost partition, that is, a partition with no remaining replica that holds all committed entries (R9). */
export interface LostPartition {
  /** The time at which the partition was lost, in Unix milliseconds. */
  readonly sinceMs: number;
  /** The addresses of the last members that held the partition. */
  readonly keepers: readonly string[];
  /**
   * How long to wait after the loss before the partition may be restarted. A previous replica that is cut off from the
   * cluster can keep serving for this long.
   */
  readonly waitMs: number;
}

export interface MapPartition {
  /**
   * The cluster map version in which this partition last changed. Commands include it as a compare-and-set condition.
   */
  readonly version: number;
  /** The partition's epoch, which increases whenever a primary is appointed. */
  readonly epoch: number;
  /**
   * The epoch in which the partition was created or last restarted after a loss. Log entries from earlier epochs are
   * not part of its history (R9).
   */
  readonly firstEpoch: number;
  /** The slot of the primary, or NO_MEMBER if no replica can currently be primary. */
  readonly primary: number;
  /** The slots of the in-sync set, including the primary. */
  readonly isr: readonly number[];
  /**
   * The slots of replicas that left the in-sync set when it was too small to commit. They still hold every committed
   * entry, so they can become primary (R8).
   */
  readonly eligible: readonly number[];
  /** The slots of the members assigned to host the partition, with the preferred primary first. */
  readonly target: readonly number[];
  /** Null unless every replica that held the partition's data is gone. */
  readonly lost: LostPartition | null;
  /**
   * The Unix time in milliseconds before which no lock is granted, because the partition was restarted after a loss
   * (R9). 0 means no delay.
   */
  readonly locksFromMs: number;
  /**
   * The minimum size of the in-sync set for commits (R8). Read it through `minOf`, because it is 0 while the cluster
   * version is 1.
   */
  readonly min: number;
}

/** An upper bound on the lease duration of a partition's locks (L15). */
export interface LeaseBound {
  /**
   * No lock's lease plus lock-delay exceeds this value, unless the value is `maxLeaseMs`. 0 means that the partition
   * has no locks.
   */
  readonly leaseMs: number;
  /**
   * The value of `leaseMs` when the partition was last loaded from the store or restarted empty. New locks wait until
   * leases of this length have expired. 0 once that wait has ended.
   */
  readonly formerLeaseMs: number;
  /** The version of the cluster map in which this bound last changed. */
  readonly version: number;
}

/**
 * This policy applies to a partition that has lost all its replicas: `stop` waits for an operator, and `empty` restarts
 * it without data.
 */
export type LossPolicy = 'stop' | 'empty';

/**
 * How primaries are distributed among members that host the same partitions. `together` puts them all on one member,
 * which needs fewer messages. `spread` divides them evenly, which uses more CPU cores.
 */
export type PrimaryChoice = 'together' | 'spread';

/** The default for the `primaries` setting. */
export const DEFAULT_PRIMARIES: PrimaryChoice = 'together';

export interface MapSettings {
  readonly clusterId: string;
  readonly clusterName: string;
  readonly foundedAtSeconds: number;
  /**
   * A protocol version that every member supports. New commands, log entries and reducer rules are used only once the
   * cluster version has reached the version that introduced them. It never decreases, and older nodes cannot join.
   */
  readonly clusterVersion: number;
  readonly partitions: number;
  readonly replicas: number;
  /**
   * The configured minimum size of the in-sync set for commits. 0 means that it is derived from the number of members
   * (`wantedMin`).
   */
  readonly min: number;
  /**
   * The maximum session lease. It is also the longest time that lock grants are suspended after a data loss, while
   * previous holders may still assume that they hold their locks.
   */
  readonly maxLeaseMs: number;
  /**
   * This policy applies to a partition that has lost all its replicas. `auto`, the default, derives it from the
   * membership and the store (`lossPolicyOf`).
   */
  readonly onLoss: LossPolicy | 'auto';
  /** How primaries are distributed among the members. Always `spread` below cluster version 3. */
  readonly primaries: PrimaryChoice;
  /**
   * How long a member may be down before its replicas are reassigned, in milliseconds. 0 selects the default
   * (healing.ts).
   */
  readonly replaceAfterMs: number;
  /**
   * If true, TTLs keep running while a partition waits to be loaded from the store (`ttl-downtime=count`, S18). If
   * absent, they are paused, which is the initial setting of clusters that were bootstrapped before version 5.
   */
  readonly countsDowntime?: true;
  /** Whether keys with a TTL are evicted near the memory limit (C33). Absent until it is set, which means `none`. */
  readonly eviction?: EvictionPolicy;
  /** The `store-merge` setting (S38), which is omitted if it is 0. Since cluster version 6, and `size` since 7. */
  readonly storeMergeMs?: StoreMerge;
  /** The `slow-nodes` setting. It is absent in a cluster that was bootstrapped before version 7, which means `warn`. */
  readonly slowNodes?: SlowNodePolicy;
  /** Set permanently before the first message from a numbered Redis database (X21). Since cluster version 7. */
  readonly usesRelay?: true;
  /**
   * Set if the cluster was bootstrapped at version 10 or later. Its default `min` is then 2 with two data members (R8),
   * and it starts with its default store (S39).
   */
  readonly isBornDurable?: true;
}

/** The result of applying a command to the cluster map. */
export interface Applied {
  /** The resulting map. It is the same object as the input if nothing changed. */
  readonly clusterMap: ClusterMap;
  /** The reason why the command was rejected, or null if it was applied or had nothing to change. */
  readonly refused: string | null;
}

export interface ClusterMap {
  /** A counter that increases with every change to the map. */
  readonly version: number;
  readonly settings: MapSettings;
  /** The members, indexed by slot. A free slot is null. */
  readonly members: readonly (MapMember | null)[];
  readonly partitions: readonly MapPartition[];
  /**
   * The map version in which a change of members or settings made a new replica placement necessary, or 0 if the
   * placement is up to date.
   */
  readonly unplacedSince: number;
  /**
   * The state of the durable store. Absent until every data member has been started with the same kind of store (S25).
   */
  readonly store?: MapStore;
  /**
   * The upper bound on lock leases for each partition, from cluster version 5 on. If absent, the bounds are unknown
   * (lease-bounds.ts).
   */
  readonly leases?: readonly LeaseBound[];
  /** The policies of key prefixes, sorted by the prefix's bytes. Absent if there is none. Since cluster version 9. */
  readonly policies?: readonly Policy[];
  /**
   * For each history whose keys were also recorded before its last change, the time since which they have been, and the
   * lowest count and TTL since then. Sorted like `policies`, and absent if there is none. Since cluster version 10.
   */
  readonly earlierHistories?: readonly HistoryRules[];
  /**
   * The map version of the latest request to erase deleted values from the nodes' files, and the random tokens by which
   * the clients of recent requests recognize theirs (S41). Since cluster version 10.
   */
  readonly erasure?: { readonly version: number; readonly tokens: readonly number[] };
  /** The purges of histories, sorted by name. None covers another (Q16). Since cluster version 10. */
  readonly purges?: readonly MapPurge[];
  /** The IDs of the nodes that operators removed most recently, oldest first. These nodes cannot rejoin (H12). */
  readonly removed: readonly NodeId[];
}

/** Returns the IDs of the partitions whose entry is not shared between two versions of the cluster map. */
export function changedPartitions(before: ClusterMap | null, { partitions }: ClusterMap): number[] {
  const old = before?.partitions ?? [];
  const ids: number[] = [];
  if (old === partitions) return ids;
  for (let id = 0; id < partitions.length; id += 1) if (partitions[id] !== old[id]) ids.push(id);
  return ids;
}

/** The number of partitions for which the limits on concurrent copies and hand-overs are chosen. */
const PARTITIONS_UNSCALED = 256;

/**
 * Scales a limit on the partitions that change at the same time. More partitions are smaller, so the same fraction of
 * them may move, and the number of steps does not grow with them (H26).
 */
export function scaledLimit({ partitions }: ClusterMap, limit: number): number {
  return limit * Math.ceil(partitions.length / PARTITIONS_UNSCALED);
}
