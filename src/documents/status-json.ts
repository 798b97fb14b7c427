/** The responses to the health probes, `GET /whoami`, `GET /status` and `GET /partitions`. */
import * as v from 'valibot';
import { EVICTION_POLICIES } from '../base/eviction-policy.ts';
import { QUOTA_SCHEMAS } from './quota-json.ts';
import { count, type DocumentOf, flag, number, text } from './schema.ts';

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
  'redis-order-slow': 'info',
  'redis-collection-large': 'info',
  'redis-collection-nearly-full': 'info',
  'store-excess-writes': 'info',
  'upgrade-in-progress': 'info',
  'version-held': 'info',
  'no-store': 'info',
  'not-durable-yet': 'info',
  'store-not-loaded': 'info',
  'both-nodes-needed': 'info',
  'min-low': 'info',
} as const;

export type WarningCode = keyof typeof WARNING_SEVERITIES;

const user = v.object({
  /** The user's name, or null for the superuser. */
  name: v.nullable(text),
  /** The key prefixes for which the user has each permission. The empty prefix matches all keys. */
  permissions: v.object({ read: v.array(text), write: v.array(text), lock: v.array(text), admin: v.array(text) }),
  /** True if the user has more prefixes than are listed. */
  truncated: flag,
});
const severity = v.picklist(['critical', 'warning', 'info']);
const warning = v.object({
  code: v.picklist(Object.keys(WARNING_SEVERITIES) as WarningCode[]),
  severity,
  /** The address of the node that the warning is about, or null if it is about the cluster. */
  node: v.nullable(text),
  /** Describes the problem. */
  message: text,
  /** Tells the operator how to fix the problem. Commands and options appear in backticks. */
  action: text,
});
const memoryState = v.picklist(['ok', 'high', 'full']);
const store = v.object({ mode: v.picklist(['behind', 'through', 'off']), lagMs: number, failure: v.nullable(text) });
const histogram = v.object({ boundsMs: v.array(number), counts: v.array(count) });
const counters = v.object({
  reads: count,
  writes: count,
  lockRequests: count,
  errors: count,
  latency: histogram,
  lockWaits: histogram,
});
/** What a node reports about itself. It contains no key names, so every user may see it. */
const report = v.object({
  version: text,
  /** Changes when the node restarts, which also resets `counters`. */
  incarnation: text,
  uptimeMs: count,
  memory: v.object({
    usedBytes: number,
    maxBytes: number,
    state: v.nullable(memoryState),
    eviction: v.picklist<readonly string[]>(EVICTION_POLICIES),
  }),
  store: v.nullable(store),
  /** All keys that the node holds, as a primary or a backup. */
  heldKeys: count,
  /** The number of partitions of which the node was the primary at the time of its report. */
  primaries: count,
  /** The keys, locks and waiters in those partitions. */
  keys: count,
  locks: count,
  waiters: count,
  clients: count,
  counters,
});
/** Why and since when a node is set aside. `SickMember` in protocol/cluster-facts.ts explains the fields. */
const aside = v.object({
  reason: v.picklist(['latency', 'leases', 'flapping', 'disk']),
  roundTripMs: number,
  sinceMs: number,
});
const node = v.object({
  address: text,
  zone: text,
  role: v.picklist(['data', 'witness', 'standby']),
  /** `unreachable` means that the cluster map lists the node as up, but the serving node receives no heartbeats. */
  state: v.picklist(['up', 'down', 'leaving', 'unreachable', 'joining']),
  /** The node's sickness, or null unless it is set aside. */
  aside: v.nullable(aside),
  /** The typical round-trip time from the serving node. Null for that node, and if it has no current measurement. */
  roundTripMs: v.nullable(number),
  isCommander: flag,
  isVoter: flag,
  /** `inSync` includes the partitions of which the node is the primary. */
  partitions: v.object({ primary: count, inSync: count, catchingUp: count }),
  /** Null if the node did not reply in time. */
  report: v.nullable(report),
});
const clusterHealth = v.object({
  level: v.picklist(['healthy', 'degraded', 'critical', 'starting']),
  /** A short explanation for operators. */
  summary: text,
  /** How many more nodes can fail while the cluster stays available. Null if the cluster map may be outdated. */
  canLoseAndStayAvailable: v.nullable(count),
  /** How many more nodes can fail without the loss of a key. Null if the cluster map may be outdated. */
  canLoseWithoutDataLoss: v.nullable(count),
});
const partitionCounts = v.object({
  total: count,
  writable: count,
  underReplicated: count,
  unavailable: count,
  lost: count,
});
const loss = v.object({ sinceMs: number, keepers: v.array(text) });
/** `PartitionFacts` in protocol/cluster-facts.ts explains the fields that have no comment here. */
const partition = v.object({
  partition: count,
  state: v.picklist(['ok', 'incomplete', 'below-min', 'no-primary', 'lost']),
  version: count,
  epoch: count,
  primary: v.nullable(text),
  inSync: v.array(text),
  eligible: v.array(text),
  target: v.array(text),
  /** The nodes that are up and should host the partition, but are not in sync yet. */
  catchingUp: v.array(text),
  /** The nodes that should host the partition, but are neither in sync nor catching up. */
  missing: v.array(text),
  lost: v.nullable(loss),
});

export const STATUS_SCHEMAS = {
  Health: v.object({ status: v.picklist(['ok', 'no']), reasons: v.exactOptional(v.array(text)) }),
  user,
  Whoami: v.object({
    /** Null if the request had no credentials and the node requires some. */
    user: v.nullable(user),
    /** False if the node has neither a secret nor users. */
    acceptsLogins: flag,
    /** Why `user` is null. */
    reason: v.exactOptional(text),
  }),
  severity,
  warning,
  report,
  node,
  clusterHealth,
  partitionCounts,
  Status: v.object({
    /** The name of the cluster. */
    cluster: text,
    /** The address of the node that built this document. */
    servedBy: text,
    mapVersion: count,
    /** True if the serving node has no commander, so that its cluster map may not reflect recent failures. */
    isMapOutdated: flag,
    health: clusterHealth,
    /** Null until the serving node has joined a cluster. */
    partitions: v.nullable(partitionCounts),
    /** The number of nodes whose state is `up` or `joining`. */
    nodesUp: count,
    /** Ordered by address. */
    nodes: v.array(node),
    /** The quotas of the prefixes that the caller may read. Absent if there are none. */
    quotas: v.exactOptional(v.array(QUOTA_SCHEMAS.Quota)),
    /** The most severe warnings come first. */
    warnings: v.array(warning),
  }),
  partition,
  /** `total` is the number of partitions that match the request, on all pages. */
  Partitions: v.object({ mapVersion: count, isMapOutdated: flag, total: count, partitions: v.array(partition) }),
};

export type StatusJson<Name extends keyof typeof STATUS_SCHEMAS> = DocumentOf<(typeof STATUS_SCHEMAS)[Name]>;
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
