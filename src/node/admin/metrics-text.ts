/** Builds the response to `/metrics`. Only the members, the quotas and a few locks, schedules and collections have their own series. */

import { COLLECTION_BYTES_MAX } from '../../base/packed.ts';
import { printable } from '../../base/printable.ts';
import { SCHEDULE_INDEX_PREFIX } from '../../base/protected-keys.ts';
import { imbalanceOf } from '../../cluster/imbalance.ts';
import { type Code, codes } from '../../errors.ts';
import type { QuotaFacts } from '../../protocol/node-facts.ts';
import { METRIC_KINDS } from '../../protocol/operation-row.ts';
import type { User } from '../access/user.ts';
import { BUCKETS_MS } from '../connection/request-stats.ts';
import { maySeeAllNames } from '../connection/user-stats.ts';
import type { Node } from '../node.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { clusterSummary } from './cluster-facts.ts';
import { findNearlyFullCollections } from './collection-sizes.ts';
import { isInHandOver } from './readiness.ts';

const DISK_GAUGES = [
  ['keyval_disk_free_bytes', 'Free space on the disk of the state directory or the SQLite store.', 'freeBytes'],
  ['keyval_disk_size_bytes', 'Size of the disk of the state directory or the SQLite store.', 'totalBytes'],
  ['keyval_disk_low', '1 if the disk is running out of space or inodes, or a quota is used up.', 'isLow'],
] as const;

const QUOTA_SERIES = [
  ['keyval_quota_limit_bytes', 'gauge', 'The memory quota of a prefix.', 'quotaBytes'],
  ['keyval_quota_used_bytes', 'gauge', 'What counts against a quota on this node.', 'usedBytes'],
  ['keyval_quota_unevictable_bytes', 'gauge', 'The use of a quota that eviction cannot free.', 'unevictableBytes'],
  ['keyval_quota_evicted_keys_total', 'counter', 'Keys that this node has evicted for a quota.', 'evictedKeys'],
  ['keyval_quota_rejected_writes_total', 'counter', 'Writes that this node has rejected at a quota.', 'rejectedWrites'],
] as const;
const OTHER_QUOTAS = '(other)';

/** The error codes that have their own series. All other codes are counted as `other`. */
const CODES: readonly Code[] = [
  'KV_NO_QUORUM',
  'KV_AMBIGUOUS',
  'KV_DEADLINE',
  'KV_OVERLOADED',
  'KV_OUT_OF_MEMORY',
  'KV_LOCK_BUSY',
  'KV_FENCED',
  'KV_NO_SESSION',
  'KV_FORBIDDEN',
];

const SCHEDULE_STATES = ['failed', 'overdue', 'paused'] as const;
/** The number of schedules that are named for each state. */
const SCHEDULES_NAMED_MAX = 20;
const OTHER_SCHEDULES = '(other)';

/** The result of a listing of the cluster's schedules, with the names of those in each state. */
export interface ScheduleNames extends Record<(typeof SCHEDULE_STATES)[number], readonly string[]> {
  readonly total: number;
  readonly truncated: boolean;
}

/** Returns the metrics with the names that `user` may see. `schedules` is null if their state is unknown. */
export function metricsText(node: Node, user: User | null = null, schedules: ScheduleNames | null = null): string {
  const out = new Exposition();
  node.context.touch();
  writeProcessMetrics(out, node);
  writeRequestMetrics(out, node, user);
  writeKeyAndLockMetrics(out, node);
  writeLockAgeMetrics(out, node, user);
  writeCollectionMetrics(out, node, user);
  writeQuotaMetrics(out, node.dataPlane.policies.quotas?.facts() ?? [], user);
  writeScheduleMetrics(out, schedules, user);
  writeCoordinationMetrics(out, node);
  writeReplicationMetrics(out, node);
  writeClusterMetrics(out, node);
  writeStoreMetrics(out, node);
  writeHotKeyMetrics(out, node);
  writeGossipMetrics(out, node);
  return out.text;
}

/** Sums `of` over the partitions for which the node is primary. */
function sum({ context }: Node, of: (partition: PartitionPrimary) => number | boolean): number {
  return context.primaries.reduce((total, partition) => total + (partition === null ? 0 : Number(of(partition))), 0);
}

function writeProcessMetrics(out: Exposition, node: Node): void {
  const { memory, nowMs, ports, settings, startedAtMs } = node.context;
  const { cpuMicros, residentBytes } = ports.processFacts();
  out.gauge('keyval_build_info', 'The keyval version of this node, in the version label.', [
    'version',
    { [settings.version]: 1 },
  ]);
  out.gauge('keyval_ready', 'Whether the node is ready to serve requests, as reported by /readyz.', node.isServing);
  out.gauge('keyval_uptime_seconds', 'Time since the node started.', (nowMs - startedAtMs) / 1000);
  out.counter('process_cpu_seconds_total', 'Total user and system CPU time.', cpuMicros / 1e6);
  out.gauge('process_resident_memory_bytes', 'Resident set size of the process.', residentBytes);
  out.gauge('keyval_memory_used_bytes', 'Memory that counts against --max-memory.', memory.usedBytes);
  out.gauge(
    'keyval_memory_unevictable_bytes',
    'The used memory that eviction cannot free, which is all of it while eviction is off.',
    memory.pinnedBytes ?? memory.usedBytes,
  );
  out.gauge(
    'keyval_memory_limit_bytes',
    'The value of --max-memory, or 0 if there is no limit.',
    settings.memoryBytesMax,
  );
  out.gauge(
    'keyval_memory_full',
    'Whether the node has reached --max-memory or the capacity of its arena, so that writes are rejected.',
    memory.full,
  );
  out.gauge(
    'keyval_memory_arena_ratio',
    'The share of the fixed capacity for keys and small values that is used and that eviction cannot free.',
    memory.unevictableArenaBytes / memory.arenaLimits.writes,
  );
  out.gauge(
    'keyval_memory_fragmented_bytes',
    'Memory lost to fragmentation in the keyspace. It does not count against --max-memory.',
    memory.fragmentedBytes,
  );
  out.gauge(
    'keyval_memory_withheld_bytes',
    'The part of --max-memory that is not available because the process has almost reached its size.',
    memory.withheldBytes,
  );
  out.gauge(
    'keyval_partitions_without_memory',
    'Partitions that are assigned to this node but do not fit in its memory.',
    node.memoryReport.countWithoutMemory(true),
  );
  out.gauge('keyval_clients', 'Clients connected over the binary protocol.', node.connections.clients);
  out.gauge('keyval_connection_memory_bytes', 'Memory used by connection buffers.', node.connections.memoryBytes);
  out.gauge(
    'keyval_tls_certificate_expiry_timestamp_seconds',
    'Unix time at which the current TLS certificate expires, or 0 without TLS.',
    (ports.certificate?.expiresAtMs ?? 0) / 1000,
  );
  out.gauge(
    'keyval_tls_ca_expiry_timestamp_seconds',
    'Unix time at which the first CA in the chain of the TLS certificate expires, or 0 if there is none.',
    (ports.certificate?.authority?.expiresAtMs ?? 0) / 1000,
  );
  out.gauge(
    'keyval_tls_certificate_expires_soon',
    'Whether the TLS certificate is due for renewal, as keyval status reports.',
    ports.certificate?.expiresSoon ?? false,
  );
  out.gauge(
    'keyval_tls_ca_expires_soon',
    'Whether a CA in the chain of the TLS certificate is due for renewal, as keyval status reports.',
    ports.certificate?.authority?.expiresSoon ?? false,
  );
  out.gauge(
    'keyval_tls_expiring_client_certificates',
    'Certificates of current and recent clients that are due for renewal. The log of this node names them.',
    ports.certificate?.expiringClients?.count ?? 0,
  );
  out.gauge(
    'keyval_state_directory_missing',
    'Whether the state directory was deleted or replaced while the node was running.',
    ports.isStateDirectoryMissing?.() ?? false,
  );
  const disks = ports.diskFacts?.() ?? [];
  for (const [name, help, field] of DISK_GAUGES)
    out.gauge(name, help, ['use', Object.fromEntries(disks.map((disk) => [disk.use, Number(disk[field])]))]);
}

function writeRequestMetrics(out: Exposition, { requestStats: stats, refusedLogins }: Node, user: User | null): void {
  const requests = METRIC_KINDS.map((kind, index) => [kind, stats.requests[index]]);
  out.counter('keyval_requests_total', 'Requests that clients sent to this node, retries included.', [
    'kind',
    Object.fromEntries(requests),
  ]);
  const observed = stats.buckets.map((counts, index) => [
    METRIC_KINDS[index],
    { counts, sum: (stats.sumsMs[index] as number) / 1000 },
  ]);
  const help =
    'Time from reading a request to sending its reply. A lock request is timed until it is granted or queued.';
  out.histogram(
    'keyval_request_duration_seconds',
    help,
    BUCKETS_MS.map((ms) => ms / 1000),
    'kind',
    Object.fromEntries(observed),
  );
  const named = Object.fromEntries(CODES.map((code) => [code, stats.errors[codes[code].wire] as number]));
  const other = stats.errors.reduce(
    (total, count, wire) => total + (CODES.some((code) => codes[code].wire === wire) ? 0 : count),
    0,
  );
  out.counter('keyval_request_errors_total', 'Requests that failed, by error code.', ['code', { ...named, other }]);
  out.counter(
    'keyval_http_errors_total',
    'Well-formed HTTP requests that were rejected or failed, excluding health probes.',
    ['status', Object.fromEntries(stats.httpErrors)],
  );
  out.counter(
    'keyval_user_requests_total',
    'Native, Redis and HTTP requests by user.',
    stats.users.series('requests', user),
  );
  out.counter('keyval_user_errors_total', 'Native, Redis and HTTP errors by user.', stats.users.series('errors', user));
  const { redis } = stats;
  out.gauge('keyval_redis_connections', 'Open connections of Redis clients.', redis.connections);
  out.counter('keyval_redis_commands_total', 'Commands received from Redis clients.', redis.commands);
  out.counter(
    'keyval_redis_rejections_total',
    'Redis commands and blocks rejected with TOOLARGE or CROSSSLOT.',
    redis.rejections,
  );
  out.counter(
    'keyval_redis_delayed_commands_total',
    'Redis commands that waited for at least 16 successive requests with other hash tags.',
    redis.delayedCommands,
  );
  out.counter('keyval_redis_errors_total', 'Error replies to Redis clients, by their first word.', [
    'code',
    Object.fromEntries(redis.errors),
  ]);
  out.counter(
    'keyval_logins_refused_total',
    'Rejected logins over the binary protocol, TLS, HTTP or the Redis protocol.',
    refusedLogins,
  );
}

function writeKeyAndLockMetrics(out: Exposition, node: Node): void {
  const { deadlocks, losses } = node.dataPlane;
  out.gauge(
    'keyval_keys',
    'Keys in the partitions for which this node is primary.',
    sum(node, ({ state }) => state.keys.size),
  );
  out.counter(
    'keyval_evicted_keys_total',
    'Keys that this node has evicted as a primary to free memory.',
    node.dataPlane.evictor.evictedKeys,
  );
  out.gauge(
    'keyval_lru_idle_seconds',
    'With eviction=lru, the time since the last use of the next key that this node would evict as a primary.',
    node.dataPlane.evictor.uses.oldestIdleMs / 1000,
  );
  out.gauge(
    'keyval_locks_held',
    'Locks held in the partitions for which this node is primary.',
    sum(node, ({ state }) => state.locks.size),
  );
  out.gauge(
    'keyval_lock_waiters',
    'Requests waiting for a lock in the partitions for which this node is primary.',
    sum(node, ({ state }) => state.locks.waiting),
  );
  out.gauge(
    'keyval_sessions',
    'Client sessions, counted once for each partition that they are attached to.',
    sum(node, ({ state }) => state.attachments.size),
  );
  out.counter('keyval_locks_expired_total', 'Locks that were lost because their lease expired.', losses.total);
  out.counter('keyval_deadlocks_total', 'Lock waits that were aborted to resolve a deadlock.', deadlocks.ended);
  out.counter(
    'keyval_deadlock_searches_incomplete_total',
    'Deadlock searches that may have missed a deadlock.',
    deadlocks.gaps.total,
  );
}

function writeLockAgeMetrics(out: Exposition, node: Node, user: User | null): void {
  const { holdMs, waitMs, stuck } = node.dataPlane.lockAges.read(user);
  const scope = 'on this primary, without leaders, registrations and the owners of distributed items.';
  out.gauge('keyval_lock_longest_hold_seconds', `The longest current hold of a lock ${scope}`, holdMs / 1000);
  out.gauge('keyval_lock_longest_wait_seconds', `The longest current wait for a lock ${scope}`, waitMs / 1000);
  // Hidden and shortened keys can be equal, but a series must be unique.
  const oldest = new Map(stuck.toReversed().map(({ key = '(hidden)', heldMs }) => [key, heldMs]));
  out.gauges(
    'keyval_lock_stuck_seconds',
    'The hold times of up to five locks that have blocked waiters for a minute or have been held for an hour.',
    [...oldest].map(([key, heldMs]) => [{ key }, heldMs / 1000]),
  );
}

function writeCollectionMetrics(out: Exposition, { context }: Node, user: User | null): void {
  const { count, largest } = findNearlyFullCollections(context, user);
  const subject = 'Redis collections on this primary that are above three quarters of their size limit';
  out.gauge('keyval_redis_collections_nearly_full', `${subject}.`, count);
  // Hidden and shortened keys can be equal, but a series must be unique.
  const sizes = new Map(largest.toReversed().map(({ key = '(hidden)', bytes }) => [key, bytes]));
  out.gauges(
    'keyval_redis_collection_size_ratio',
    `The share of the limit that is used by each of the five largest ${subject}.`,
    [...sizes].map(([key, bytes]) => [{ key }, bytes / COLLECTION_BYTES_MAX]),
  );
}

function writeQuotaMetrics(out: Exposition, quotas: readonly QuotaFacts[], user: User | null): void {
  if (quotas.length === 0) return;
  const isNamed = (prefix: string): boolean =>
    user === null || maySeeAllNames(user) || user.may('read', Buffer.from(prefix));
  const groups = Map.groupBy(quotas, ({ prefix }) => (isNamed(prefix) ? printable(prefix, 'exact') : OTHER_QUOTAS));
  const share = ({ unevictableBytes, quotaBytes }: QuotaFacts): number => unevictableBytes / quotaBytes;
  for (const [name, type, help, field] of QUOTA_SERIES) {
    // A sum of the hidden quotas' gauges would hide a full one from the alerts, so the fullest stands for them all.
    const combine = (group: readonly QuotaFacts[]): number =>
      type === 'counter'
        ? group.reduce((total, quota) => total + quota[field], 0)
        : group.reduce((fullest, quota) => (share(quota) > share(fullest) ? quota : fullest))[field];
    out.labelled(
      name,
      type,
      help,
      [...groups].map(([prefix, group]) => [{ prefix }, combine(group)]),
    );
  }
}

function writeScheduleMetrics(out: Exposition, found: ScheduleNames | null, user: User | null): void {
  out.gauge(
    'keyval_schedules_checked',
    'Whether this node has recently read all schedules. Only the commander reads them.',
    found?.truncated === false,
  );
  const unknown = 'or NaN if this node has not read them.';
  out.gauge('keyval_schedules', `Schedules of the cluster, ${unknown}`, found?.total ?? NaN);
  for (const state of SCHEDULE_STATES)
    out.gauge(
      `keyval_schedules_${state}`,
      `The cluster's ${state} schedules, ${unknown}`,
      found?.[state].length ?? NaN,
    );
  out.gauges(
    'keyval_schedule_state',
    `1 for up to ${SCHEDULES_NAMED_MAX} schedules in each of the states failed, overdue and paused. ${OTHER_SCHEDULES} counts the rest, and those that the user may not see.`,
    SCHEDULE_STATES.flatMap((state) =>
      [...countByLabel(found?.[state] ?? [], user)].map(([schedule, count]) => [{ state, schedule }, count] as const),
    ),
  );
}

/**
 * Returns the number of schedules for each label. The first schedules whose index entry `user` may read get their own
 * labels, so a scraper needs no access to values. The rest count as `OTHER_SCHEDULES`.
 */
function countByLabel(names: readonly string[], user: User | null): Map<string, number> {
  const counts = new Map<string, number>();
  for (const name of names) {
    if (counts.size === SCHEDULES_NAMED_MAX) break;
    const isVisible = user === null || user.may('read', Buffer.from(SCHEDULE_INDEX_PREFIX + name));
    if (isVisible && name !== OTHER_SCHEDULES) counts.set(printable(name, 'exact'), 1);
  }
  return counts.size < names.length ? counts.set(OTHER_SCHEDULES, names.length - counts.size) : counts;
}

function writeCoordinationMetrics(out: Exposition, node: Node): void {
  const { transactions, feedBudget } = node.context;
  const { size, replies } = node.dataPlane.polls;
  out.counter('keyval_transactions_total', 'Transactions that this node applied as primary, by outcome.', [
    'outcome',
    { committed: transactions.committed, rejected: transactions.rejected },
  ]);
  out.counter(
    'keyval_cross_tag_requests_total',
    'Requests that span hash tags and could fail or be split with more partitions.',
    ['kind', transactions.crossTag],
  );
  out.gauge(
    'keyval_ephemeral_keys',
    'Ephemeral keys in the partitions for which this node is primary.',
    sum(node, ({ state }) => state.keys.ephemeralCount),
  );
  out.gauge('keyval_watch_polls', 'Polls of watches that are waiting for a change on this node.', size);
  out.gauge(
    'keyval_watch_feeds',
    'Watched keys and prefixes, counted once for each partition for which this node is primary.',
    sum(node, ({ state }) => state.feeds.size),
  );
  out.gauge('keyval_watch_buffer_bytes', 'Memory that buffers recent changes for watches.', feedBudget.bytes);
  out.gauge(
    'keyval_watch_buffer_limit_bytes',
    'The size at which the oldest buffered changes are evicted.',
    feedBudget.bytesMax,
  );
  out.counter(
    'keyval_watch_batches_total',
    'Batches sent to watches. A batch holds the changes of one revision.',
    replies.batches,
  );
  out.counter('keyval_watch_resets_total', 'Times that a watch had to list the keys of a partition again, by reason.', [
    'reason',
    { lagged: replies.resets.lagged, 'data-loss': replies.resets.dataLoss },
  ]);
}

function writeReplicationMetrics(out: Exposition, node: Node): void {
  const { context, dataPlane } = node;
  const roles = { primary: sum(node, () => 1), backup: context.backups.filter((one) => one !== null).length };
  out.gauge('keyval_partitions', 'Partitions hosted by this node, by role.', ['role', roles]);
  out.gauge(
    'keyval_partitions_unwritable',
    'Partitions for which this node is primary but cannot accept writes.',
    sum(node, ({ id, writable, replica }) => !(writable || isInHandOver(context, id)) || Boolean(replica.gate?.stall)),
  );
  out.gauge(
    'keyval_partitions_without_lease',
    'Partitions for which this node is primary but has no valid read lease.',
    sum(node, ({ lease }) => !lease.holds),
  );
  out.counter(
    'keyval_lease_waits_total',
    'Reads that waited for the other replicas because the primary had no read lease.',
    dataPlane.strictReads.leaseWaits,
  );
  out.gauge(
    'keyval_replication_pending_entries',
    'Replication log entries that are not committed yet.',
    sum(node, ({ log, applied }) => log.next - applied),
  );
  out.gauge(
    'keyval_replication_log_bytes',
    'Size of the replication log entries retained for followers.',
    sum(node, ({ log }) => log.usedBytes),
  );
  out.counter('keyval_snapshots_total', 'Partition snapshots sent to or received from other nodes.', [
    'direction',
    { sent: dataPlane.catchUp.sent, received: dataPlane.catchUp.receiver.installed },
  ]);
  out.counter(
    'keyval_epochs_begun_total',
    'Times that this node became primary of a partition.',
    dataPlane.epochsBegun,
  );
  out.counter(
    'keyval_hand_overs_total',
    'Planned transfers of a partition from this node to another primary.',
    dataPlane.handOvers.done,
  );
  out.gauge(
    'keyval_peers_up',
    'Other nodes from which this node is receiving heartbeats.',
    context.peers.filter(({ healthy }) => healthy).length,
  );
  out.gauges(
    'keyval_peer_round_trip_seconds',
    'The typical round-trip time of the heartbeats to each other node that is up.',
    context.peers.flatMap(({ name, roundTripMs }) =>
      roundTripMs === null ? [] : [[{ peer: name }, roundTripMs / 1000]],
    ),
  );
}

/** Writes the cluster-wide metrics from this node's cluster map. The counts are 0 until the node has a cluster map. */
function writeClusterMetrics(out: Exposition, { context }: Node): void {
  const { clusterMap, control } = context;
  const { status } = control;
  const summary = clusterMap === null ? null : clusterSummary(clusterMap, status);
  const { up = 0, down = 0, leaving = 0 } = summary?.members ?? {};
  const { ok = 0, incomplete = 0, belowMin = 0, withoutPrimary = 0, lost = 0, copying = 0 } = summary?.partitions ?? {};
  out.gauge('keyval_is_commander', 'Whether this node is the commander (the Raft leader).', control.isCommander);
  out.gauge(
    'keyval_has_commander',
    'Whether this node knows the current commander (the Raft leader).',
    status.leader !== '',
  );
  out.counter(
    'keyval_commander_changes_total',
    'Changes of the commander that this node has seen.',
    status.leaderChanges,
  );
  out.gauge(
    'keyval_cluster_protocol_version',
    'The protocol version in use, which every member supports.',
    summary?.clusterVersion ?? 0,
  );
  out.gauge('keyval_cluster_members', 'Members of the cluster, by health.', ['health', { up, down, leaving }]);
  out.gauges(
    'keyval_cluster_sick_member_round_trip_seconds',
    'The round-trip time of each sick member when the commander set it aside or warned about it.',
    (summary?.sick ?? []).map(({ address, reason, isAside, roundTripMs }) => [
      { member: address, reason, action: isAside ? 'set-aside' : 'warn' },
      roundTripMs / 1000,
    ]),
  );
  out.gauge(
    'keyval_cluster_partitions_missing_zone',
    'Partitions that are assigned to fewer zones than they could be.',
    (clusterMap && imbalanceOf(clusterMap)?.missingZones) ?? 0,
  );
  const states = { ok, incomplete, 'below-min': belowMin, 'no-primary': withoutPrimary, lost };
  out.gauge(
    'keyval_cluster_partitions',
    'Partitions of the cluster, by state. An incomplete partition has fewer replicas than configured.',
    ['state', states],
  );
  out.gauge('keyval_cluster_fills', 'New replicas that are still catching up with their primary.', copying);
  out.gauge(
    'keyval_cluster_spare_nodes',
    'Nodes that can fail at the same time while every partition stays available.',
    summary?.goesOnWithout ?? 0,
  );
}

function writeGossipMetrics(out: Exposition, { gossip }: Node): void {
  const { members = 0, keys = 0, bytes = 0, bytesSent = 0, refused = 0 } = gossip?.facts() ?? {};
  out.gauge(
    'keyval_gossip_members',
    'Members that gossip on this node considers alive, or 0 if gossip is off.',
    members,
  );
  out.gauge('keyval_gossip_keys', 'Keys in the gossiped map.', keys);
  out.gauge('keyval_gossip_map_bytes', 'Size of the gossiped map; writes fail at 64 MiB.', bytes);
  out.counter('keyval_gossip_sent_bytes_total', 'Bytes of gossip sent to other nodes.', bytesSent);
  out.counter('keyval_gossip_refused_total', 'Gossip datagrams and connections that were rejected.', refused);
}

function writeStoreMetrics(out: Exposition, { dataPlane }: Node): void {
  const {
    mode = 'off',
    lagMs = 0,
    backupLagMs = 0,
    batches = 0,
    loading = 0,
    refusedRows = 0,
    failure = null,
  } = dataPlane.durability.status() ?? {};
  out.gauge('keyval_store_in_use', 'Whether this node writes to a durable store.', mode !== 'off');
  out.gauge(
    'keyval_store_failing',
    'Whether the durable store is failing. Run keyval status for the cause.',
    failure !== null,
  );
  out.gauge('keyval_store_lag_seconds', 'Age of the oldest change that has not been written to the durable store.', [
    'role',
    { primary: lagMs / 1000, backup: backupLagMs / 1000 },
  ]);
  out.counter('keyval_store_batches_total', 'Transactions written to the durable store.', batches);
  out.gauge(
    'keyval_store_loading_partitions',
    'Partitions that this node still has to load from the durable store.',
    loading,
  );
  out.gauge(
    'keyval_store_refused_rows',
    'Keys that exist only in memory because the database rejects their rows.',
    refusedRows,
  );
}

function writeHotKeyMetrics(out: Exposition, node: Node): void {
  const { mostRead, lender, borrower, bytes } = node.dataPlane.hotKeys;
  const hot = mostRead.filter(({ reads }) => reads > node.context.settings.hotReads);
  out.gauge(
    'keyval_hot_keys',
    'Keys for which this node, as primary, serves more than --hot-reads reads per second.',
    hot.length,
  );
  out.counter(
    'keyval_copies_lent_total',
    'Cached copies of keys sent to other nodes and clients, including renewals.',
    ['to', lender.lent],
  );
  out.counter(
    'keyval_copy_updates_total',
    'Updated values pushed to nodes and clients that cache a key.',
    lender.newValues.sent,
  );
  out.gauge('keyval_copies_held', 'Hot keys of other primaries that this node caches.', borrower.borrowed.size);
  out.counter(
    'keyval_copy_reads_total',
    'Reads that this node served from its cached copies of hot keys.',
    borrower.served,
  );
  out.gauge(
    'keyval_copy_memory_bytes',
    'Memory used for cached copies of hot keys and for tracking their holders.',
    bytes,
  );
}

/** The value of a single series, or the values of several series that differ in one label. */
type Values = number | boolean | readonly [label: string, byValue: Readonly<Record<string, number>>];

type LabelledSeries = readonly (readonly [labels: Record<string, string>, value: number])[];

export interface Observed {
  /** The non-cumulative count of each histogram bucket, followed by the count above the last bound. */
  readonly counts: Iterable<number>;
  readonly sum: number;
}

/**
 * Writes metrics in the Prometheus text format, version 0.0.4. Only the label values of `labelled` can come from user
 * input, so nothing else is escaped.
 */
class Exposition {
  text = '';

  gauge(name: string, help: string, values: Values): void {
    this.#family(name, 'gauge', help, values);
  }

  gauges(name: string, help: string, series: LabelledSeries): void {
    this.labelled(name, 'gauge', help, series);
  }

  /** Writes a metric with one series for each set of labels. Their values must have no control characters. */
  labelled(name: string, type: 'gauge' | 'counter', help: string, series: LabelledSeries): void {
    this.#head(name, type, help);
    for (const [labels, value] of series) {
      const pairs = Object.entries(labels).map(([label, text]) => `${label}=${JSON.stringify(text)}`);
      this.text += `${name}{${pairs.join()}} ${value}\n`;
    }
  }

  counter(name: string, help: string, values: Values): void {
    this.#family(name, 'counter', help, values);
  }

  histogram(
    name: string,
    help: string,
    bounds: readonly number[],
    label: string,
    byValue: Readonly<Record<string, Observed>>,
  ): void {
    this.#head(name, 'histogram', help);
    for (const [value, { counts, sum }] of Object.entries(byValue)) {
      const labelled = `${label}="${value}"`;
      let total = 0;
      for (const [bucket, count] of [...counts].entries()) {
        total += count;
        this.text += `${name}_bucket{${labelled},le="${bounds[bucket] ?? '+Inf'}"} ${total}\n`;
      }
      this.text += `${name}_sum{${labelled}} ${sum}\n${name}_count{${labelled}} ${total}\n`;
    }
  }

  #family(name: string, type: string, help: string, values: Values): void {
    this.#head(name, type, help);
    if (typeof values !== 'object') this.text += `${name} ${Number(values)}\n`;
    else
      for (const [value, number] of Object.entries(values[1]))
        this.text += `${name}{${values[0]}="${value}"} ${number}\n`;
  }

  #head(name: string, type: string, help: string): void {
    this.text += `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
  }
}
