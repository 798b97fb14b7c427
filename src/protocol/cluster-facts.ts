/** Questions of operators about the cluster and their answers (CLUS, CLUD): JSON on the wire; fields may be added. */

export type ClusterRequest =
  | { readonly command: 'status' }
  | { readonly command: 'members' }
  /** From partition `from` on, as many as one answer holds; `of`: only those that the node at this address keeps. */
  | {
      readonly command: 'partitions';
      readonly from: number;
      readonly of?: string;
      readonly lost?: boolean;
      /** The most partitions to return. Nodes before version 5 ignore it. */
      readonly limit?: number;
    }
  /** Moves the primary; without `to` the node chooses. */
  | { readonly command: 'transfer'; readonly partition: number; readonly to?: string }
  /** Changes what the cluster has agreed on; `auto`: as the membership has it. Asked again until it is so. */
  | ({ readonly command: 'settings' } & SettingsChange)
  /** Removes a member, or takes that back. Asked again until it is so. */
  | ({ readonly command: 'remove' } & RemovalChange)
  /** Has the partitions without a primary loaded from the store. Asked again until the cluster has taken note of it. */
  | { readonly command: 'load'; readonly acceptsLoss: boolean }
  /** Raises the epoch of every partition before a restore. Repeated until the reply says that it is done. */
  | ({ readonly command: 'raise-epochs' } & EpochsChange)
  /** Makes the node that is asked the only voter. On trial: says what that would mean, and does nothing. */
  | { readonly command: 'reform'; readonly isTrial: boolean };

export interface EpochsChange {
  /** Every partition is to have a higher epoch than this. */
  readonly above: number;
  /** The epochs are also to exceed the current Unix second on the node that receives the request. */
  readonly isAboveClock: boolean;
}

export interface EpochsAnswer {
  /** This node's cluster map shows `epoch` or a higher one for every partition. Otherwise the node has proposed it. */
  readonly isDone: boolean;
  readonly epoch: number;
}

/** What is not named stays. */
export interface SettingsChange {
  /** Copies of each key, as far as there are members to keep them. */
  readonly replicas?: number;
  /** Least copies that must hold a write. */
  readonly min?: number | 'auto';
  /** What becomes of partitions whose every copy is gone. */
  readonly onLoss?: 'stop' | 'empty' | 'load' | 'auto';
  /** One primary for all that the same nodes keep, or as many for each node. */
  readonly primaries?: 'together' | 'spread';
  /** Milliseconds that a member may be away before others take over what it kept. */
  readonly replaceAfterMs?: number | 'auto';
  /** Whether TTLs keep running (`count`) or are paused while the cluster is down and its keys exist only in the store. */
  readonly ttlDowntime?: 'count' | 'pause';
}

/** A member that is to go: what it keeps goes to others first. */
export interface RemovalChange {
  readonly address: string;
  /** Its incarnation when this was asked first: it may be gone by now, or back. */
  readonly incarnation?: string;
  /** Address of the member that is to take over what it keeps. */
  readonly to?: string;
  /** It is down for good: it goes at once. */
  readonly isLost?: boolean;
  /** Also where it alone holds something: that is lost then. */
  readonly mayLose?: boolean;
  /** It is to stay after all. */
  readonly stays?: boolean;
}

/** What the answering node is in the cluster. */
export interface NodeInCluster {
  readonly address: string;
  /** bootstrap: there is no cluster yet. joining: it has not taken this node in yet. */
  readonly state: 'founding' | 'joining' | 'member' | 'failed';
  /** What it waits for; '' nothing. */
  readonly waitsFor: string;
  /** Its part in Raft. */
  readonly role: string;
  readonly term: number;
  /** Its log: the last entry and that entry's term, committed up to. */
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly commit: number;
  /** Address of the commander as it knows it; '' none. */
  readonly commander: string;
  readonly bookVersion: number;
  /** Its state directory; '' none. */
  readonly directory: string;
  /** Newest that it speaks. A node of version 1 does not say it. */
  readonly protocolVersion?: number;
}

/** lost: every copy is gone. incomplete: it takes writes, with fewer copies than wanted. */
export type PartitionState = 'ok' | 'incomplete' | 'below-min' | 'no-primary' | 'lost';

export interface ClusterSummary {
  readonly id: string;
  readonly name: string;
  readonly foundedAtMs: number;
  readonly bookVersion: number;
  /** Addresses of those whose majority keeps the cluster map. */
  readonly voters: readonly string[];
  readonly members: {
    readonly total: number;
    readonly up: number;
    readonly down: number;
    readonly leaving: number;
    readonly witnesses: number;
  };
  /** Each partition counts once. */
  readonly partitions: {
    readonly total: number;
    readonly ok: number;
    readonly incomplete: number;
    readonly belowMin: number;
    readonly withoutPrimary: number;
    readonly lost: number;
    /** Copies that are being made at present. Older nodes do not say it. */
    readonly copying?: number;
  };
  readonly settings: {
    readonly replicas: number;
    readonly min: number;
    readonly maxLeaseMs: number;
    readonly onLoss: string;
    /** Version 1 does not say it: `spread`. */
    readonly primaries?: string;
    /** Older nodes do not say it. */
    readonly replaceAfterMs?: number;
    /** `count` or `pause`. Nodes older than version 5 omit it, and pause TTLs. */
    readonly ttlDowntime?: string;
    /** What somebody has asked for, rather than what follows from the membership: `min`, `on-loss`. */
    readonly asked?: readonly string[];
  };
  /** A protocol version that every member speaks. Version 1 does not say it. */
  readonly clusterVersion?: number;
  /** So many nodes, whichever they are, can go without anything committed being lost. */
  readonly canLose: number;
  /** So many can go at once and every partition takes writes again. */
  readonly goesOnWithout: number;
  /** Of several zones those without which the voters have no majority. Older nodes do not say it. */
  readonly criticalZones?: readonly string[];
}

export interface StatusAnswer {
  readonly node: NodeInCluster;
  /** Null: the node knows of no cluster. */
  readonly cluster: ClusterSummary | null;
}

export interface MemberFacts {
  readonly slot: number;
  readonly address: string;
  /** '' none. */
  readonly zone: string;
  /** A standby member hosts no partitions, because it does not have the cluster's store. */
  readonly role: 'data' | 'witness' | 'standby';
  readonly health: 'up' | 'down' | 'leaving';
  readonly incarnation: string;
  readonly isCommander: boolean;
  readonly isVoter: boolean;
  /** Partitions it is primary of, is in sync with, and is to catch up with. */
  readonly primaries: number;
  readonly replicas: number;
  readonly learning: number;
  /** Version of the cluster map in which it came: the smaller, the longer it lives. */
  readonly joinedAt: number;
  /** An operator removes it: so many partitions have still to go to others; null: it stays. Older nodes do not say it. */
  readonly leavesWith?: number | null;
}

export interface MembersAnswer {
  readonly bookVersion: number;
  /** The longest-lived first. */
  readonly members: readonly MemberFacts[];
}

export interface PartitionFacts {
  readonly partition: number;
  readonly state: PartitionState;
  readonly version: number;
  readonly epoch: number;
  /** Addresses; null: no primary at present. */
  readonly primary: string | null;
  readonly inSync: readonly string[];
  readonly eligible: readonly string[];
  readonly target: readonly string[];
  /** Since when every copy is gone, and who kept them last; null: not so. */
  readonly lost: { readonly sinceMs: number; readonly keepers: readonly string[] } | null;
}

export interface PartitionsAnswer {
  readonly bookVersion: number;
  readonly partitions: readonly PartitionFacts[];
  /** Where to go on; null: that was all. */
  readonly next: number | null;
  /** Present if the node has no commander, so that its cluster map does not reflect recent failures. */
  readonly stale?: true;
}

export interface TransferAnswer {
  readonly partition: number;
  /** Addresses. The hand-over has begun; it is over when the cluster map names the other primary. */
  readonly from: string;
  readonly to: string;
}

/** For settings and removals alike. */
export interface SettingsAnswer {
  /** The cluster map says so; otherwise it is proposed, and shows when it is asked for again. */
  readonly isDone: boolean;
  /** Repeats the `ttlDowntime` of the request. A node older than version 5 ignores that field and omits this one. */
  readonly ttlDowntime?: string;
}

/** The former name of `RecoveryAnswer`. */
export type ReformAnswer = RecoveryAnswer;

export interface RecoveryAnswer {
  /** What it means, a sentence each. */
  readonly steps: readonly string[];
  /** Why it could not begin now; null: nothing stands in its way. */
  readonly obstacle: string | null;
  readonly isBegun: boolean;
}
