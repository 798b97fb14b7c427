/** The responses to the health probes, `GET /whoami`, `GET /status` and `GET /partitions`. */
import type { QUOTA_SHAPES } from './quota-json.ts';
import type { DocumentOf } from './schema.ts';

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
  'node-set-aside': 'warning',
  'node-late': 'warning',
  'under-replicated': 'warning',
  'zone-missing': 'warning',
  'memory-high': 'warning',
  'memory-lacking': 'warning',
  'disk-low': 'warning',
  'store-lag': 'warning',
  'store-rejects-rows': 'warning',
  'store-unused': 'warning',
  'option-mismatch': 'warning',
  'certificate-expiring': 'warning',
  'ca-expiring': 'warning',
  'node-cloned': 'warning',
  'hold-too-low': 'warning',
  'state-directory-missing': 'critical',
  'lock-stuck': 'info',
  'client-certificate-expiring': 'info',
  rebalancing: 'info',
  unbalanced: 'info',
  'critical-zone': 'info',
  'file-limit-low': 'info',
  'memory-rejections': 'info',
  'quota-nearly-full': 'info',
  'redis-rejections': 'info',
  'redis-collection-large': 'info',
  'redis-collection-nearly-full': 'info',
  'store-excess-writes': 'info',
  'upgrade-in-progress': 'info',
  'version-held': 'info',
  'no-store': 'info',
} as const;

export type WarningCode = keyof typeof WARNING_SEVERITIES;

export const STATUS_SHAPES = {
  Health: { status: ['ok', 'no'], 'reasons?': 'text[]' },
  user: {
    /** The user's name, or null for the superuser. */
    name: 'text | null',
    /** The key prefixes for which the user has each permission. The empty prefix matches all keys. */
    permissions: { read: 'text[]', write: 'text[]', lock: 'text[]', admin: 'text[]' },
    /** True if the user has more prefixes than are listed. */
    truncated: 'flag',
  },
  Whoami: {
    /** Null if the request had no credentials and the node requires some. */
    user: 'user | null',
    /** False if the node has neither a secret nor users. */
    acceptsLogins: 'flag',
    /** Why `user` is null. */
    'reason?': 'text',
  },
  severity: ['critical', 'warning', 'info'],
  warning: {
    code: 'warningCode',
    severity: 'severity',
    /** The address of the node that the warning is about, or null if it is about the cluster. */
    node: 'text | null',
    /** Describes the problem. */
    message: 'text',
    /** Tells the operator how to fix the problem. Commands and options appear in backticks. */
    action: 'text',
  },
  memoryState: ['ok', 'high', 'full'],
  store: { mode: ['behind', 'through', 'off'], lagMs: 'number', failure: 'text | null' },
  histogram: { boundsMs: 'number[]', counts: 'count[]' },
  counters: {
    reads: 'count',
    writes: 'count',
    lockRequests: 'count',
    errors: 'count',
    latency: 'histogram',
    lockWaits: 'histogram',
  },
  /** What a node reports about itself. It contains no key names, so every user may see it. */
  report: {
    version: 'text',
    /** Changes when the node restarts, which also resets `counters`. */
    incarnation: 'text',
    uptimeMs: 'count',
    memory: { usedBytes: 'number', maxBytes: 'number', state: 'memoryState | null', eviction: 'evictionPolicy' },
    store: 'store | null',
    /** All keys that the node holds, as a primary or a backup. */
    heldKeys: 'count',
    /** The keys, locks and waiters in the partitions of which the node is the primary. */
    keys: 'count',
    locks: 'count',
    waiters: 'count',
    clients: 'count',
    counters: 'counters',
  },
  /** Why and since when a node is set aside. `SickMember` in protocol/cluster-facts.ts explains the fields. */
  aside: { reason: ['latency', 'leases', 'flapping', 'disk'], roundTripMs: 'number', sinceMs: 'number' },
  node: {
    address: 'text',
    zone: 'text',
    role: ['data', 'witness', 'standby'],
    /** `unreachable` means that the cluster map lists the node as up, but the serving node receives no heartbeats. */
    state: ['up', 'down', 'leaving', 'unreachable', 'joining'],
    /** The node's sickness, or null unless it is set aside. */
    aside: 'aside | null',
    /** The typical round-trip time from the serving node. Null for that node, and if it has no current measurement. */
    roundTripMs: 'number | null',
    isCommander: 'flag',
    isVoter: 'flag',
    /** `inSync` includes the partitions of which the node is the primary. */
    partitions: { primary: 'count', inSync: 'count', catchingUp: 'count' },
    /** Null if the node did not reply in time. */
    report: 'report | null',
  },
  clusterHealth: {
    level: ['healthy', 'degraded', 'critical', 'starting'],
    /** A short explanation for operators. */
    summary: 'text',
    /** How many more nodes can fail while the cluster stays available. Null if the cluster map may be outdated. */
    canLoseAndStayAvailable: 'count | null',
    /** How many more nodes can fail without the loss of a key. Null if the cluster map may be outdated. */
    canLoseWithoutDataLoss: 'count | null',
  },
  partitionCounts: { total: 'count', writable: 'count', underReplicated: 'count', unavailable: 'count', lost: 'count' },
  Status: {
    /** The name of the cluster. */
    cluster: 'text',
    /** The address of the node that built this document. */
    servedBy: 'text',
    mapVersion: 'count',
    /** True if the serving node has no commander, so that its cluster map may not reflect recent failures. */
    isMapOutdated: 'flag',
    health: 'clusterHealth',
    /** Null until the serving node has joined a cluster. */
    partitions: 'partitionCounts | null',
    /** The number of nodes whose state is `up` or `joining`. */
    nodesUp: 'count',
    nodes: 'node[]',
    /** The quotas of the prefixes that the caller may read. Absent if there are none. */
    'quotas?': 'Quota[]',
    /** The most severe warnings come first. */
    warnings: 'warning[]',
  },
  /** `PartitionFacts` in protocol/cluster-facts.ts explains the fields that have no comment here. */
  partition: {
    partition: 'count',
    state: ['ok', 'incomplete', 'below-min', 'no-primary', 'lost'],
    version: 'count',
    epoch: 'count',
    primary: 'text | null',
    inSync: 'text[]',
    eligible: 'text[]',
    target: 'text[]',
    /** The nodes that are up and should host the partition, but are not in sync yet. */
    catchingUp: 'text[]',
    /** The nodes that should host the partition, but are neither in sync nor catching up. */
    missing: 'text[]',
    lost: 'loss | null',
  },
  loss: { sinceMs: 'number', keepers: 'text[]' },
  /** `total` is the number of partitions that match the request, on all pages. */
  Partitions: { mapVersion: 'count', isMapOutdated: 'flag', total: 'count', partitions: 'partition[]' },
} as const;

type Shapes = typeof STATUS_SHAPES & typeof QUOTA_SHAPES & { warningCode: WarningCode[]; evictionPolicy: string[] };
export type StatusJson<Name extends keyof Shapes> = DocumentOf<Shapes, Name>;
export type Severity = StatusJson<'severity'>;
export type WarningDocument = StatusJson<'warning'>;
export type NodeReport = StatusJson<'report'>;
export type NodeDocument = StatusJson<'node'>;
export type HealthDocument = StatusJson<'clusterHealth'>;
export type PartitionCounts = StatusJson<'partitionCounts'>;
export type StatusDocument = StatusJson<'Status'>;
export type PartitionDocument = StatusJson<'partition'>;
export type PartitionsDocument = StatusJson<'Partitions'>;
export type UserDocument = StatusJson<'user'>;
export type WhoamiDocument = StatusJson<'Whoami'>;
