/**
 * The cluster map: who belongs to the cluster and who keeps which partition, as committed by Raft. Plain values that are never
 * changed in place; reducer.ts makes the next one from a command. Members are named by *slot*, their place in
 * `members`; a slot that is free again may be given to somebody else.
 */
import type { MapStore } from './map-store.ts';

/** 48 bits, kept in the state directory; a node without one draws it anew for each incarnation. */
export type NodeId = number;

/** In place of a slot: nobody. */
export const NO_MEMBER = 0xffff;

export type MemberHealth = 'up' | 'down' | 'leaving';

export interface MapMember {
  readonly slot: number;
  readonly id: NodeId;
  /** The incarnation that counts, 16 hexadecimal digits: of any other nothing is believed (R3). */
  readonly incarnation: string;
  /** The incarnation before it, '' none: it cannot come back, not even by a command that was under way for long. */
  readonly former: string;
  readonly address: string;
  /** '' none. */
  readonly zone: string;
  /** A witness votes and hosts no keys. A standby member hosts none until it has the cluster's store (standby.ts). */
  readonly role: 'data' | 'witness' | 'standby';
  /** Version of the cluster map in which this incarnation came: the smaller, the longer it has lived. */
  readonly joinedAt: number;
  readonly health: MemberHealth;
  /** When it failed lately, Unix milliseconds: three within five minutes keep primaries away for as long. */
  readonly failuresMs: readonly number[];
  /** Newest protocol version that this incarnation speaks; 1 as long as the cluster version is 1. */
  readonly protocolVersion: number;
  /** For how long it had been away when `health` changed last, at `healthSinceMs`, Unix milliseconds (absence.ts); 0 before version 3. */
  readonly absentMs: number;
  readonly healthSinceMs: number;
  /** An operator removes it: what it keeps goes to that slot where it can, NO_MEMBER: to any other; null: it stays. */
  readonly drainTo: number | null;
}

/** Why a partition has nobody who could go on from what was committed (R9). */
export interface LostPartition {
  /** Unix milliseconds. */
  readonly sinceMs: number;
  /** Addresses of those who kept it last. */
  readonly keepers: readonly string[];
  /** How long after that it may begin anew: so long a former keeper that is cut off may go on serving. */
  readonly waitMs: number;
}

export interface MapPartition {
  /** Of the cluster map, when this entry changed last: every change names the version it is based on. */
  readonly version: number;
  /** Number of the configuration that has, or had, a primary. */
  readonly epoch: number;
  /** Epoch in which the partition began, or began anew: what is older does not belong to it (R9). */
  readonly firstEpoch: number;
  /** NO_MEMBER: nobody can be at present. */
  readonly primary: number;
  /** In-sync set, the primary included. */
  readonly isr: readonly number[];
  /** Taken out of the in-sync set while commits were frozen below `min`: they hold all that is committed (R8). */
  readonly eligible: readonly number[];
  /** Members that are to keep it, the preferred primary first. */
  readonly target: readonly number[];
  /** Null, unless all who held it are gone. */
  readonly lost: LostPartition | null;
  /** No lock is granted before this moment, Unix milliseconds: after a partition began anew (R9). 0: at once. */
  readonly locksFromMs: number;
  /** Least in-sync members that may commit (R8): see `minOf`. 0 as long as the cluster version is 1. */
  readonly min: number;
}

/** L15: how long the leases of a partition's locks can be. */
export interface LeaseBound {
  /** No lock has a longer lease plus lock-delay, unless this is `maxLeaseMs`. 0: there are no locks. */
  readonly leaseMs: number;
  /** The bound at the time of the last load or empty start, which new locks must outlast. 0: that wait has ended. */
  readonly formerLeaseMs: number;
  /** The version of the cluster map in which this bound last changed. */
  readonly version: number;
}

/** What becomes of partitions whose every copy is gone: they wait for an operator, or begin anew. */
export type LossPolicy = 'stop' | 'empty';

/** Whether members that keep partitions together have one primary, or share that work: fewer messages, or more processors. */
export type PrimaryChoice = 'together' | 'spread';

/** Where nobody has asked for anything else. */
export const USUAL_PRIMARIES: PrimaryChoice = 'together';

export interface MapSettings {
  readonly clusterId: string;
  readonly clusterName: string;
  readonly foundedAtSeconds: number;
  /**
   * A protocol version that every member speaks. What all must understand alike, new commands and entries and new rules of
   * the reducer, is used from the version on that brought it. It only rises, and no older node is let in from then on.
   */
  readonly clusterVersion: number;
  readonly partitions: number;
  readonly replicas: number;
  /** Least in-sync members that may commit, as asked for; 0: nobody has, it follows the membership (`wantedMin`). */
  readonly min: number;
  /** Longest lease of a session, and how long no lock is granted where holders of a former incarnation may believe in theirs. */
  readonly maxLeaseMs: number;
  /** `auto`: nobody has said, it follows the membership (`lossPolicyOf`). */
  readonly onLoss: LossPolicy | 'auto';
  /** `spread` before cluster version 3. */
  readonly primaries: PrimaryChoice;
  /** Milliseconds after which the places of an absent member go to others; 0: nobody has said (healing.ts). */
  readonly replaceAfterMs: number;
  /**
   * S18: TTLs keep running while a partition waits to be loaded from the store (`ttl-downtime=count`). If absent, they are paused,
   * as in every cluster that was bootstrapped before version 5 until an operator changes the setting.
   */
  readonly countsDowntime?: true;
}

/** What became of a command. */
export interface Applied {
  /** The very cluster map that was given, if nothing has changed. */
  readonly clusterMap: ClusterMap;
  /** Why the command was refused; null: it was done, or there was nothing left to do. */
  readonly refused: string | null;
}

export interface ClusterMap {
  /** Counts the changes. */
  readonly version: number;
  readonly settings: MapSettings;
  /** By slot; null: free. */
  readonly members: readonly (MapMember | null)[];
  readonly partitions: readonly MapPartition[];
  /**
   * Version in which something changed that places go by, members or settings, and nobody has placed the partitions since; 0:
   * they are placed.
   */
  readonly unplacedSince: number;
  /** The durable store, once every member that keeps keys has offered it (S25). */
  readonly store?: MapStore;
  /** By partition, from cluster version 5 on. If it is absent, the bounds are not known (lease-bounds.ts). */
  readonly leases?: readonly LeaseBound[];
  /** H12: the nodes that operators removed last, the oldest first. None of them joins again. */
  readonly removed: readonly NodeId[];
}
