/** Builds the JSON document with which a node replies to a status request (STAT). */

import { hexOf } from '../../base/bytes.ts';
import type { CounterFacts } from '../../protocol/node-facts.ts';
import { METRIC_KINDS, type OperationRow } from '../../protocol/operation-row.ts';
import { ALL_KEYS, type User } from '../access/user.ts';
import { BUCKETS_MS, type RequestStats } from '../connection/request-stats.ts';
import { hotFacts } from '../hot-keys/hot-keys.ts';
import { type LockWaitStats, WAIT_BUCKETS_MS } from '../locks/lock-waits.ts';
import type { Node } from '../node.ts';
import { partitionWithoutPrimary, waitsForLostBackup } from './readiness.ts';

/** Returns the node's status. If `user` is given, key names are included only if that user may read them. */
export function nodeStatus(node: Node, user: User | null = null): Record<string, unknown> {
  const { context, connections, memoryReport } = node;
  const { settings, ports, control, memory } = context;
  const primaries = context.primaries.filter((partition) => partition !== null);
  const backups = context.backups.filter((partition) => partition !== null);
  const { certificate } = ports;
  const usage = ports.processFacts();
  const { durability } = node.dataPlane;
  const store = durability.status();
  const gossip = node.gossip?.facts();
  const stalled = primaries.flatMap(({ replica }) => replica.gate?.stall ?? []);
  const stuck = primaries.find((partition) => !partition.writable);
  const withoutMemory = primaries.flatMap((partition) => memoryReport.writeObstacle(partition) ?? []);
  const hot = hotFacts(node.dataPlane.hotKeys, user);
  const mismatches = context.agreement.mismatches();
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
    memory: {
      usedBytes: memory.usedBytes,
      maxBytes: settings.memoryBytesMax,
      residentBytes: usage.residentBytes,
      state: memoryReport.state,
      rejectedRequests: memoryReport.rejectedRequests,
      eviction: context.clusterMap?.settings.eviction ?? 'none',
      evictedKeys: node.dataPlane.evictor.evictedKeys,
      partitionsWithoutMemory: node.dataPlane.catchUp.partitionsWithoutMemory,
    },
    keptIn: store === null || store.mode === 'off' ? 'memory' : 'store',
    ...(store === null
      ? {}
      : { store: user === null || user.may('read', ALL_KEYS) ? store : { ...store, refusedKeys: [] } }),
    ...(hot.length === 0 ? {} : { hot }),
    ...(mismatches.length === 0 ? {} : { mismatches }),
    ...(gossip && { gossip }),
    ...(certificate && { certificate: { expiresAtMs: certificate.expiresAtMs, expiresSoon: certificate.expiresSoon } }),
    counters: node.counters(),
    workers: ports.workers.stats,
    keys: sum(primaries, (partition) => partition.state.keys.size),
    heldKeys: sum(context.replicas, (replica) => replica?.state.keys.size ?? 0),
    ephemeralKeys: sum(primaries, (partition) => partition.state.keys.ephemeralCount),
    watches: {
      polls: node.dataPlane.polls.size,
      feeds: sum(primaries, (partition) => partition.state.feeds.size),
      bufferBytes: context.feedBudget.bytes,
    },
    locks: sum(primaries, (partition) => partition.state.locks.size),
    waiters: sum(primaries, (partition) => partition.state.locks.waiting),
    deadlocks: node.dataPlane.deadlocks.ended,
    sessions: sum(primaries, (partition) => partition.state.attachments.size),
    clients: connections.clients,
    connections: connections.clientConnections,
    connectionBytes: connections.memoryBytes,
    partitions: {
      total: context.partitionCount,
      primary: primaries.length,
      backup: backups.length,
      serving: primaries.filter(
        (one) =>
          one.writable &&
          !waitsForLostBackup(context, one.id) &&
          !one.replica.gate?.stall &&
          memoryReport.writeObstacle(one) === null,
      ).length,
    },
    obstacle:
      stuck?.blockingReason() ??
      stalled[0] ??
      node.obstacles()[0] ??
      partitionWithoutPrimary(context.clusterMap, durability) ??
      withoutMemory[0] ??
      null,
    members: context.table.members.filter((address) => address !== ''),
    peers: context.peers.map((peer) => ({
      address: peer.name,
      state: peer.state,
      reason: peer.reason === '' ? null : peer.reason,
    })),
  };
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
