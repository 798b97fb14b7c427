/** The responses to `GET /status` and `GET /partitions`. */
import type { MemberFacts, PartitionFacts } from '../protocol/cluster-facts.ts';
import type { CounterFacts, MemoryState, StoreFacts } from '../protocol/node-facts.ts';

export type Severity = 'critical' | 'warning' | 'info';

/** The stable code of each warning, with its severity. */
export const WARNING_SEVERITIES = {
  'not-joined': 'critical',
  'no-majority': 'critical',
  'partitions-lost': 'critical',
  'partitions-unavailable': 'critical',
  'writes-rejected': 'critical',
  'memory-full': 'critical',
  'store-failing': 'critical',
  'no-commander': 'warning',
  'node-down': 'warning',
  'node-slow': 'warning',
  'under-replicated': 'warning',
  'memory-high': 'warning',
  'memory-lacking': 'warning',
  'memory-blocks-upgrade': 'warning',
  'store-lag': 'warning',
  'store-rejects-rows': 'warning',
  'store-unused': 'warning',
  'option-mismatch': 'warning',
  'certificate-expiring': 'warning',
  'critical-zone': 'info',
  'memory-rejections': 'info',
  'upgrade-in-progress': 'info',
  'no-store': 'info',
} as const;

export type WarningCode = keyof typeof WARNING_SEVERITIES;

export interface WarningDocument {
  readonly code: WarningCode;
  readonly severity: Severity;
  /** The address of the node that the warning is about, or null if it is about the cluster. */
  readonly node: string | null;
  /** Describes the problem. */
  readonly message: string;
  /** Tells the operator how to fix the problem. Commands and options appear in backticks. */
  readonly action: string;
}

/** What a node reports about itself. It contains no key names, so every user may see it. */
export interface NodeReport {
  readonly version: string;
  /** Changes when the node restarts, which also resets `counters`. */
  readonly incarnation: string;
  readonly uptimeMs: number;
  readonly memory: {
    readonly usedBytes: number;
    readonly maxBytes: number;
    readonly state: MemoryState | null;
    /** The cluster's `eviction` setting. */
    readonly eviction: string;
  };
  readonly store: Pick<StoreFacts, 'mode' | 'lagMs' | 'failure'> | null;
  /** All keys that the node holds, as a primary or a backup. Null on a node of an older release that has backups. */
  readonly heldKeys: number | null;
  /** The keys, locks and waiters in the partitions of which the node is the primary. */
  readonly keys: number;
  readonly locks: number;
  readonly waiters: number;
  /** Null on a node of an older release, as is `counters`. */
  readonly clients: number | null;
  readonly counters: CounterFacts | null;
}

export interface NodeDocument extends Pick<MemberFacts, 'address' | 'zone' | 'role' | 'isCommander' | 'isVoter'> {
  /** `unreachable` means that the cluster map lists the node as up, but the serving node receives no heartbeats. */
  readonly state: MemberFacts['health'] | 'unreachable' | 'joining';
  /** `inSync` includes the partitions of which the node is the primary. */
  readonly partitions: { readonly primary: number; readonly inSync: number; readonly catchingUp: number };
  /** Null if the node did not reply in time. */
  readonly report: NodeReport | null;
}

export interface HealthDocument {
  readonly level: 'healthy' | 'degraded' | 'critical' | 'starting';
  /** A short explanation for operators. */
  readonly summary: string;
  /** How many more nodes can fail while the cluster stays available. Null if the cluster map may be outdated. */
  readonly canLoseAndStayAvailable: number | null;
  /** How many more nodes can fail without the loss of a key. Null if the cluster map may be outdated. */
  readonly canLoseWithoutDataLoss: number | null;
}

export interface PartitionCounts {
  readonly total: number;
  readonly writable: number;
  readonly underReplicated: number;
  readonly unavailable: number;
  readonly lost: number;
}

export interface StatusDocument {
  /** The name of the cluster. */
  readonly cluster: string;
  /** The address of the node that built this document. */
  readonly servedBy: string;
  readonly mapVersion: number;
  /** True if the serving node has no commander, so that its cluster map may not reflect recent failures. */
  readonly isMapOutdated: boolean;
  readonly health: HealthDocument;
  /** Null until the serving node has joined a cluster. */
  readonly partitions: PartitionCounts | null;
  /** The number of nodes whose state is `up` or `joining`. */
  readonly nodesUp: number;
  readonly nodes: readonly NodeDocument[];
  /** The most severe warnings come first. */
  readonly warnings: readonly WarningDocument[];
}

export interface PartitionDocument extends PartitionFacts {
  /** The nodes that are up and should host the partition, but are not in sync yet. */
  readonly catchingUp: readonly string[];
  /** The nodes that should host the partition, but are neither in sync nor catching up. */
  readonly missing: readonly string[];
}

export interface PartitionsDocument extends Pick<StatusDocument, 'mapVersion' | 'isMapOutdated'> {
  /** The number of partitions that match the request, on all pages. */
  readonly total: number;
  readonly partitions: readonly PartitionDocument[];
}
