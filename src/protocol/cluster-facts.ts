/**
 * The types of cluster administration requests (CLUS) and their replies (CLUD). They are sent as JSON, and later
 * versions may add fields.
 *
 * A client sends `transfer` to the partition's primary. A node rejects `reform` while it has a link to another member.
 * Because the node may be cut off, a client must also send `isTrial: false` only if no other member replies to
 * `status`, including members that an earlier forced recovery separated from this cluster.
 *
 * `keyval cluster recover` sends `reform`.
 */
import type { EncodedPolicyChange, HistoryRules, Policy } from '../base/policies.ts';
import type { Purge } from '../base/purges.ts';
import type { VersionHold } from '../base/version-hold.ts';

export type { VersionHold };

export type ClusterRequest =
  | { readonly command: 'status' }
  | { readonly command: 'members' }
  /**
   * Lists partitions, starting at number `from`, as many as fit in one reply. `of` selects the partitions hosted by the
   * node at that address, and `lost` selects those that have lost all replicas.
   */
  | {
      readonly command: 'partitions';
      readonly from: number;
      readonly of?: string;
      readonly lost?: boolean;
      /** The most partitions to return. */
      readonly limit?: number;
    }
  /** Transfers a partition to another primary. If `to` is omitted, the node chooses the new primary. */
  | { readonly command: 'transfer'; readonly partition: number; readonly to?: string }
  /** Changes cluster-wide settings. The client repeats the request until the reply reports `isDone`. */
  | ({ readonly command: 'settings' } & SettingsChange)
  /** Lists the policies that the user may see, and the purges that overlap the name `purgesOf` if it may read that. */
  | { readonly command: 'policies'; readonly purgesOf?: string }
  /** Records a purge before its deletes. The client repeats the request until the reply reports `isDone`. */
  | ({ readonly command: 'purge' } & Purge)
  /**
   * Changes the policy of a prefix. The client repeats the request until the reply reports `isDone`. With `isTrial`, the
   * node only validates the change and reports whether it has applied it. The node decides `isExempt` if it is absent.
   */
  | ({ readonly command: 'policy'; readonly prefix: string; readonly isTrial?: boolean } & EncodedPolicyChange)
  /** Removes a member or cancels its removal. The client repeats the request until the reply reports `isDone`. */
  | ({ readonly command: 'remove' } & RemovalChange)
  /**
   * Loads the partitions that have no primary from the durable store. The client repeats the request until the cluster
   * has recorded it.
   */
  | { readonly command: 'load'; readonly acceptsLoss: boolean }
  /** Raises the epoch of every partition before a restore. Repeated until the reply says that it is done. */
  | ({ readonly command: 'raise-epochs' } & EpochsChange)
  /**
   * Reports how far the node has erased deleted values from its files. With a random `token`, it also requests a new
   * erasure on all nodes, and the client repeats it until the reply has `requested`.
   */
  | { readonly command: 'erase'; readonly token?: number }
  /**
   * Forces a recovery by making the receiving node the only Raft voter. With `isTrial`, the node only describes the
   * consequences and changes nothing.
   */
  | { readonly command: 'reform'; readonly isTrial: boolean };

/** The reply to `erase`. An erasure is identified by the version of the cluster map that recorded it. */
export interface ErasureAnswer {
  /** The latest erasure in the node's cluster map. It is absent until the map has the request's token, if any. */
  readonly requested?: number;
  /** The latest erasure that the node has completed, which includes all earlier ones, or 0. */
  readonly erased: number;
  /** What keeps the node from erasing, or null if nothing does. */
  readonly obstacle: string | null;
  /** The files that the erasure has left, although they may contain values. */
  readonly files: readonly string[];
}

/** The reply to a request for the policies. */
export interface PoliciesAnswer {
  /** The version of the cluster map from which the policies were read. */
  readonly bookVersion: number;
  readonly policies: readonly Policy[];
  /** The weakest rules under which the keys of a history were recorded before its last change, if there are any. */
  readonly earlierHistories?: readonly HistoryRules[];
  /** The purges that the request has selected with `purgesOf`. */
  readonly purges?: readonly Purge[];
  /** Present if the node has no commander, so that its cluster map may be outdated. */
  readonly stale?: true;
}

/** A request to raise the epoch of every partition. */
export interface EpochsChange {
  /** The value that the epoch of every partition must exceed. */
  readonly above: number;
  /** If true, the epochs must also exceed the current Unix time, in seconds, of the node that receives the request. */
  readonly isAboveClock: boolean;
  /** If true, the node only reports whether it has applied the change. */
  readonly isTrial?: boolean;
}

/** The reply to a request to raise the partitions' epochs. */
export interface EpochsAnswer {
  /**
   * True if the node's cluster map shows at least `epoch` for every partition. False if the change is only proposed so
   * far.
   */
  readonly isDone: boolean;
  /** The epoch that every partition is being raised to. */
  readonly epoch: number;
}

/**
 * A change to the cluster-wide settings. Omitted fields are left unchanged, and `auto` restores a setting's default.
 */
export interface SettingsChange {
  /** The number of replicas of each key. A cluster with fewer data members has one replica on each. */
  readonly replicas?: number;
  /** The minimum number of in-sync replicas that a partition needs to accept writes. */
  readonly min?: number | 'auto';
  /**
   * The policy for a partition that has lost all replicas: stay unavailable, restart empty, or load from the durable
   * store.
   */
  readonly onLoss?: 'stop' | 'empty' | 'load' | 'auto';
  /**
   * The placement of primaries. `together` uses one primary for all partitions that are hosted by the same nodes, and
   * `spread` balances primaries evenly across the nodes.
   */
  readonly primaries?: 'together' | 'spread';
  /** How long a member may be down, in milliseconds, before its replicas are moved to other members. */
  readonly replaceAfterMs?: number | 'auto';
  /**
   * Whether TTLs keep running (`count`) or are paused while the cluster is down and its keys exist only in the store.
   */
  readonly ttlDowntime?: 'count' | 'pause';
  /**
   * Which keys with a TTL a node evicts near its memory limit: the least recently used ones (`lru`, which is recommended
   * for caches), or those closest to expiry (`ttl`). The default is `none`.
   */
  readonly eviction?: 'none' | 'lru' | 'ttl';
  /**
   * How long a SQLite store under heavy load may log changes before it merges them into its tables: 0, or from 1 second
   * to 5 minutes. A longer delay is cheaper, but programs that read the tables with SQL see older data. With
   * `size`, a log is merged only when it is large, which writes least.
   */
  readonly storeMergeMs?: number | 'size';
  /**
   * This policy applies to a node whose only fault is its latency. New clusters set the node aside, and upgraded ones
   * warn. Use `ignore` if a replica is far away on purpose.
   */
  readonly slowNodes?: 'set-aside' | 'warn' | 'ignore';
}

/** A request to remove a member from the cluster. The member's replicas are first moved to other members. */
export interface RemovalChange {
  /** The address of the member to remove. */
  readonly address: string;
  /**
   * The member's incarnation at the time of the first request. A repeated request needs it because the member may have
   * been removed or restarted since.
   */
  readonly incarnation?: string;
  /** The address of the member that should take over the removed member's replicas. */
  readonly to?: string;
  /** If true, the member is permanently down and is removed immediately, without waiting for its replicas to move. */
  readonly isLost?: boolean;
  /** If true, the member is removed even if it has the only replica of a partition, whose data is then lost. */
  readonly mayLose?: boolean;
  /** If true, cancels a removal that is in progress. */
  readonly stays?: boolean;
}

/** The cluster membership and Raft state of the node that replied. */
export interface NodeInCluster {
  /** The node's advertised address. */
  readonly address: string;
  /**
   * The node's membership state. It is `founding` while no cluster has been bootstrapped yet, and `joining` while a
   * cluster exists but has not admitted the node.
   */
  readonly state: 'founding' | 'joining' | 'member' | 'failed';
  /** A description of what the node is waiting for, or '' if it is not waiting. */
  readonly waitsFor: string;
  /** The node's Raft role. */
  readonly role: string;
  /** The node's current Raft term. */
  readonly term: number;
  /** The index of the last entry in the node's Raft log. */
  readonly lastIndex: number;
  /** The term of the last entry in the node's Raft log. */
  readonly lastTerm: number;
  /** The node's Raft commit index. */
  readonly commit: number;
  /** The address of the commander (the Raft leader), or '' if the node knows of none. */
  readonly commander: string;
  /** The version of the cluster map that the node has applied. */
  readonly bookVersion: number;
  /** The path of the node's state directory, or '' if it has none. */
  readonly directory: string;
  /** The newest protocol version that the node supports. */
  readonly protocolVersion: number;
}

/**
 * The health of a partition. An `incomplete` partition accepts writes but has fewer replicas than configured. A
 * `below-min` partition has too few in-sync replicas to accept writes. A `lost` partition has no replicas left.
 */
export type PartitionState = 'ok' | 'incomplete' | 'below-min' | 'no-primary' | 'lost';

/** The health and settings of a cluster, according to one node's cluster map. */
export interface ClusterSummary {
  /** The cluster's unique id, generated when it was bootstrapped. */
  readonly id: string;
  /** The cluster's configured name. */
  readonly name: string;
  /** The Unix time in milliseconds at which the cluster was bootstrapped. */
  readonly foundedAtMs: number;
  /** The version of the cluster map that this summary describes. */
  readonly bookVersion: number;
  /** The addresses of the Raft voters. A change to the cluster map needs a majority of them. */
  readonly voters: readonly string[];
  /** The number of members in total, by health, and with the witness role. */
  readonly members: {
    readonly total: number;
    readonly up: number;
    readonly down: number;
    readonly leaving: number;
    readonly witnesses: number;
  };
  /** The number of partitions in each `PartitionState`. Every partition is counted in exactly one state. */
  readonly partitions: {
    readonly total: number;
    readonly ok: number;
    readonly incomplete: number;
    readonly belowMin: number;
    readonly withoutPrimary: number;
    readonly lost: number;
    /** The number of new replicas that are still catching up. */
    readonly copying: number;
  };
  /** The cluster-wide settings that are in effect. */
  readonly settings: {
    /** The configured number of replicas of each key. */
    readonly replicas: number;
    /** The minimum number of in-sync replicas that a partition needs to accept writes. */
    readonly min: number;
    /** The longest session lease that a client may request. */
    readonly maxLeaseMs: number;
    /** The policy for a partition that has lost all replicas: `stop`, `empty` or `load`. */
    readonly onLoss: string;
    /** The placement of primaries: `together` or `spread`. */
    readonly primaries: string;
    /** How long a member may be down, in milliseconds, before its replicas are moved. */
    readonly replaceAfterMs: number;
    /** `count` or `pause`. */
    readonly ttlDowntime: string;
    /** `none`, `lru` or `ttl`. */
    readonly eviction: string;
    /** The `store-merge` setting in milliseconds, or 2³² − 1 with `mergesBySize`. */
    readonly storeMergeMs: number;
    /** Present with `store-merge=size`. */
    readonly mergesBySize?: true;
    /** The `slow-nodes` setting: `set-aside`, `warn` or `ignore`. */
    readonly slowNodes: string;
    /** The settings that an operator has set explicitly, out of `min`, `on-loss` and `replace-after`. */
    readonly asked: readonly string[];
  };
  /** The protocol version in use, which every member supports. */
  readonly clusterVersion: number;
  /** The members that were started with `--hold-version`. The field is omitted if there are none. */
  readonly holds?: readonly VersionHold[];
  /** The number of arbitrary nodes that can fail without the loss of any committed write. */
  readonly canLose: number;
  /** The number of nodes that can fail at the same time while every partition remains writable after failover. */
  readonly goesOnWithout: number;
  /**
   * The zones whose failure would leave Raft without a majority. The list is empty unless the cluster spans several
   * zones.
   */
  readonly criticalZones: readonly string[];
  /** The members that the commander has found to be sick. The field is omitted if there are none. */
  readonly sick?: readonly SickMember[];
}

/** A member that is running, but much slower or less reliable than the others. */
export interface SickMember {
  /** The member's advertised address. */
  readonly address: string;
  /** The fault: the member replies late, its read leases keep lapsing, its links keep failing, or its disk hangs. */
  readonly reason: 'latency' | 'leases' | 'flapping' | 'disk';
  /** True if the member is set aside, and false if the cluster only warns about it. */
  readonly isAside: boolean;
  /** True if writes wait for the member. That applies to one that is set aside only while a partition needs it. */
  readonly isInSync: boolean;
  /**
   * Why writes wait for a member that is set aside. Without it, a partition would have fewer than `min` in-sync
   * replicas, could not complete a move, or would lack a second replica or zone.
   */
  readonly neededFor?: 'min' | 'move' | 'replica' | 'zone';
  /** The member's round-trip time when the commander found the reason, or the duration of one of its stalls. */
  readonly roundTripMs: number;
  /** The Unix time in milliseconds of the commander's decision. */
  readonly sinceMs: number;
}

/** The reply to a request for the cluster's status. */
export interface StatusAnswer {
  /** The state of the node that replied. */
  readonly node: NodeInCluster;
  /** The summary of the cluster, or null if the node does not belong to a cluster yet. */
  readonly cluster: ClusterSummary | null;
}

/** The status of one cluster member. */
export interface MemberFacts {
  /** The member's index in the cluster map. */
  readonly slot: number;
  /** The member's advertised address. */
  readonly address: string;
  /** The member's availability zone, or '' if it has none. */
  readonly zone: string;
  /**
   * The member's role. Only `data` members host partitions. A `witness` only votes in Raft, and a `standby` lacks the
   * cluster's durable store.
   */
  readonly role: 'data' | 'witness' | 'standby';
  /** The member's health according to the cluster map. `leaving` means that it is shutting down gracefully. */
  readonly health: 'up' | 'down' | 'leaving';
  /** The id of the member's current process run, which changes with every restart. */
  readonly incarnation: string;
  /** True if the member is the commander (the Raft leader). */
  readonly isCommander: boolean;
  /** True if the member votes in Raft. */
  readonly isVoter: boolean;
  /** The number of partitions for which the member is the primary. */
  readonly primaries: number;
  /** The number of partitions for which the member is in sync, including those for which it is the primary. */
  readonly replicas: number;
  /** The number of partitions that are assigned to the member and that it is still catching up on. */
  readonly learning: number;
  /** The version of the cluster map in which the member joined. A lower version means an older member. */
  readonly joinedAt: number;
  /**
   * The number of partitions that must still move to other members before this member's removal completes, or null if
   * it is not being removed.
   */
  readonly leavesWith: number | null;
  /** The reason for which the member is set aside, if it is. */
  readonly asideFor?: SickMember['reason'];
}

/** The reply to a request for the list of members. */
export interface MembersAnswer {
  /** The version of the cluster map that the list was read from. */
  readonly bookVersion: number;
  /** The members in the order in which they joined, oldest first. */
  readonly members: readonly MemberFacts[];
}

/** The status of one partition. */
export interface PartitionFacts {
  /** The partition's number. */
  readonly partition: number;
  /** The partition's health. */
  readonly state: PartitionState;
  /** The version of the partition's entry in the cluster map. */
  readonly version: number;
  /** The partition's epoch, which increases with each new primary. */
  readonly epoch: number;
  /** The address of the primary, or null if the partition currently has none. */
  readonly primary: string | null;
  /** The addresses of the in-sync replicas, which must acknowledge every write. */
  readonly inSync: readonly string[];
  /** The addresses of replicas that left the in-sync set but still have every committed write. */
  readonly eligible: readonly string[];
  /**
   * The addresses of the members that should host the partition, with the preferred primary first. Temporary replicas
   * are not included.
   */
  readonly target: readonly string[];
  /**
   * The Unix time in milliseconds at which the last replica was lost, and the addresses of the members that last hosted
   * the partition. Null if the partition is not lost.
   */
  readonly lost: { readonly sinceMs: number; readonly keepers: readonly string[] } | null;
}

/** One page of the list of partitions. */
export interface PartitionsAnswer {
  /** The version of the cluster map that the page was read from. */
  readonly bookVersion: number;
  /** The partitions on this page, in ascending order. */
  readonly partitions: readonly PartitionFacts[];
  /** The `from` value that requests the next page, or null if this is the last page. */
  readonly next: number | null;
  /** Present if the node has no commander, so that its cluster map does not reflect recent failures. */
  readonly stale?: true;
}

/** The reply to a request to transfer a partition to another primary. */
export interface TransferAnswer {
  /** The number of the partition that is being transferred. */
  readonly partition: number;
  /**
   * The address of the current primary. The transfer has only started, and is complete when the cluster map shows `to`
   * as the primary.
   */
  readonly from: string;
  /** The address of the new primary. */
  readonly to: string;
}

/** The reply to a settings change or a member removal. */
export interface SettingsAnswer {
  /**
   * True if the cluster map contains the change. False if it is only proposed so far; repeat the request to check
   * again.
   */
  readonly isDone: boolean;
  /** Repeats the `ttlDowntime` of the request. Clients of release 0.5.0 require this and the next three fields. */
  readonly ttlDowntime?: string;
  /** Repeats the `eviction` of the request. */
  readonly eviction?: string;
  /** Repeats the `storeMergeMs` of the request. */
  readonly storeMergeMs?: number | 'size';
  /** Repeats the `slowNodes` of the request. */
  readonly slowNodes?: string;
}

/** An alias of `RecoveryAnswer`, retained for compatibility. */
export type ReformAnswer = RecoveryAnswer;

/** The reply to a request for a forced recovery. */
export interface RecoveryAnswer {
  /** The consequences of the forced recovery, one sentence each. */
  readonly steps: readonly string[];
  /** The reason why the recovery cannot start now, or null if it can. */
  readonly obstacle: string | null;
  /** True if the recovery has started. */
  readonly isBegun: boolean;
}
