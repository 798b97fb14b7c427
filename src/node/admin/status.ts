/** Builds the JSON document with which a node replies to a status request (STAT). */

import { hexOf } from '../../base/bytes.ts';
import type { CertificateFacts, CounterFacts } from '../../protocol/node-facts.ts';
import { METRIC_KINDS, type OperationRow } from '../../protocol/operation-row.ts';
import { ALL_KEYS, type User } from '../access/user.ts';
import { BUCKETS_MS, type RequestStats } from '../connection/request-stats.ts';
import { hotFacts } from '../hot-keys/hot-keys.ts';
import { type LockWaitStats, WAIT_BUCKETS_MS } from '../locks/lock-waits.ts';
import type { Node } from '../node.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { findNearlyFullCollections } from './collection-sizes.ts';
import { isInHandOver, partitionWithoutPrimary, waitsForLostBackup } from './readiness.ts';

/** Returns the node's status. If `user` is given, key names are included only if that user may read them. */
export function nodeStatus(node: Node, user: User | null = null): Record<string, unknown> {
  const { context, connections } = node;
  const { settings, ports, control } = context;
  const primaries = context.primaries.filter((partition) => partition !== null);
  const takeOvers = [...context.elected].filter((id) => isInHandOver(context, id));
  const backups = context.backups.filter((partition) => partition !== null);
  const { certificate } = ports;
  const usage = ports.processFacts();
  const store = node.dataPlane.durability.status();
  const { isJoining } = node.dataPlane.durability;
  const { pendingDefault } = node.dataPlane.durability.selection;
  const disks = ports.diskFacts?.() ?? [];
  const gossip = node.gossip?.facts();
  const hot = hotFacts(node.dataPlane.hotKeys, user);
  const stuckLocks = node.dataPlane.lockAges.read(user).stuck;
  const nearlyFullCollections = findNearlyFullCollections(context, user).largest;
  const quotas = node.dataPlane.policies.quotas
    ?.facts()
    .filter(({ prefix }) => user?.may('read', Buffer.from(prefix)) ?? true);
  const mismatches = context.agreement.mismatches();
  const clones = context.clones.facts();
  const placement = node.placementFacts();
  const { connectionsMax, connectionsFit = Number.POSITIVE_INFINITY } = settings;
  return {
    cluster: settings.cluster,
    address: settings.address,
    id: control.nodeId.toString(16).padStart(12, '0'),
    incarnation: hexOf(context.incarnation),
    version: settings.version,
    protocol: settings.own.protocolVersion,
    uptimeMs: Math.round(context.touch() - context.startedAtMs),
    pid: usage.pid,
    cpuMicros: usage.cpuMicros,
    memory: memoryStatus(node, usage.residentBytes),
    keptIn: store === null || store.mode === 'off' ? 'memory' : 'store',
    ...(store === null
      ? {}
      : { store: user === null || user.may('read', ALL_KEYS) ? store : { ...store, refusedKeys: [] } }),
    ...(isJoining && { isJoining }),
    ...(pendingDefault !== null && !isJoining && { notDurableBecause: pendingDefault }),
    ...(hot.length === 0 ? {} : { hot }),
    ...(stuckLocks.length === 0 ? {} : { stuckLocks }),
    ...(quotas?.length && { quotas }),
    ...(mismatches.length === 0 ? {} : { mismatches }),
    ...(disks.length === 0 ? {} : { disks }),
    ...(ports.isStateDirectoryMissing?.() && { isStateDirectoryMissing: true }),
    ...(clones.length === 0 ? {} : { clones }),
    ...(placement && { placement }),
    ...(gossip && { gossip }),
    ...(certificate && { certificate: certificateStatus(certificate) }),
    ...(connectionsFit < connectionsMax && {
      lowFileLimit: { connections: connectionsFit, maxConnections: connectionsMax },
    }),
    ...(node.requestStats.redis.hasLargeCollection(node.context.nowMs) && { hasLargeCollection: true }),
    ...(node.requestStats.redis.isSlowedByOrder(node.context.nowMs) && { isSlowedByRedisOrder: true }),
    ...(nearlyFullCollections.length === 0 ? {} : { nearlyFullCollections }),
    ...(node.requestStats.redis.rejections > 0 && { redisRejections: node.requestStats.redis.rejections }),
    counters: node.counters(),
    workers: ports.workers.stats,
    ...dataCounts(node, primaries, takeOvers),
    clients: connections.clients,
    connections: connections.clientConnections,
    connectionBytes: connections.memoryBytes,
    mapVersion: context.clusterMap?.version ?? 0,
    partitions: {
      total: context.partitionCount,
      primary: primaries.length + takeOvers.length,
      backup: backups.length,
      serving: primaries.filter((partition) => acceptsWrites(node, partition)).length + takeOvers.length,
    },
    obstacle: firstBlockingReason(node, primaries),
    members: context.table.members.filter((address) => address !== ''),
    peers: context.peers.map((peer) => ({
      address: peer.name,
      state: peer.state,
      reason: peer.reason === '' ? null : peer.reason,
    })),
  };
}

function certificateStatus({
  expiresAtMs,
  expiresSoon,
  authority,
  expiringClients,
}: CertificateFacts): CertificateFacts {
  return { expiresAtMs, expiresSoon, ...(authority && { authority }), ...(expiringClients && { expiringClients }) };
}

function memoryStatus({ context, memoryReport, dataPlane }: Node, residentBytes: number): object {
  return {
    usedBytes: context.memory.usedBytes,
    maxBytes: context.settings.memoryBytesMax,
    residentBytes,
    state: memoryReport.state,
    rejectedRequests: memoryReport.rejectedRequests,
    eviction: context.clusterMap?.settings.eviction ?? 'none',
    evictedKeys: dataPlane.evictor.evictedKeys,
    ...(context.memory.pinnedBytes !== null && { unevictableBytes: Math.round(context.memory.pinnedBytes) }),
    partitionsWithoutMemory: memoryReport.countWithoutMemory(true),
    ...(context.memory.isLimitedByArena && {
      arenaShare: context.memory.arenaBytes / context.memory.arenaLimits.writes,
    }),
  };
}

function dataCounts(
  { context, dataPlane }: Node,
  primaries: readonly PartitionPrimary[],
  takeOvers: readonly number[],
): object {
  const owned = [...primaries, ...takeOvers.flatMap((id) => context.replicas[id] ?? [])];
  return {
    keys: sum(owned, ({ state }) => state.keys.size),
    heldKeys: sum(context.replicas, (replica) => replica?.state.keys.size ?? 0),
    ephemeralKeys: sum(owned, ({ state }) => state.keys.ephemeralCount),
    watches: {
      polls: dataPlane.polls.size,
      feeds: sum(primaries, ({ state }) => state.feeds.size),
      bufferBytes: context.feedBudget.bytes,
    },
    locks: sum(owned, ({ state }) => state.locks.size),
    waiters: sum(owned, ({ state }) => state.locks.waiting),
    deadlocks: dataPlane.deadlocks.ended,
    sessions: sum(owned, ({ state }) => state.attachments.size),
  };
}

function acceptsWrites({ context, memoryReport }: Node, partition: PartitionPrimary): boolean {
  const isClosed = !partition.writable && !isInHandOver(context, partition.id);
  const isBlocked = isClosed || waitsForLostBackup(context, partition.id) || partition.replica.gate?.stall;
  return !isBlocked && memoryReport.writeObstacle(partition) === null;
}

function firstBlockingReason(node: Node, primaries: readonly PartitionPrimary[]): string | null {
  return (
    primaries.find(({ id, writable }) => !writable && !isInHandOver(node.context, id))?.blockingReason() ??
    primaries.flatMap(({ replica }) => replica.gate?.stall ?? [])[0] ??
    node.obstacles('status')[0] ??
    partitionWithoutPrimary(node.context.clusterMap, node.dataPlane.durability) ??
    primaries.flatMap((partition) => node.memoryReport.writeObstacle(partition) ?? [])[0] ??
    null
  );
}

function sum<T>(items: readonly T[], of: (item: T) => number): number {
  return items.reduce((total, item) => total + of(item), 0);
}

/** Summarizes a node's request and lock wait statistics for its status reply. */
export function counterFacts({ requests, errors, buckets }: RequestStats, lockWaits: LockWaitStats): CounterFacts {
  const ofKind = (kind: OperationRow['metric']): number => requests[METRIC_KINDS.indexOf(kind)] as number;
  const latencies = Array.from({ length: BUCKETS_MS.length + 1 }, (_, bucket) =>
    buckets.reduce((sum, counts) => sum + (counts[bucket] as number), 0),
  );
  return {
    reads: ofKind('read'),
    writes: ofKind('write'),
    lockRequests: ofKind('lock'),
    errors: errors.reduce((sum, count) => sum + count, 0),
    latency: { boundsMs: BUCKETS_MS, counts: latencies },
    lockWaits: { boundsMs: WAIT_BUCKETS_MS, counts: [...lockWaits.buckets] },
  };
}
