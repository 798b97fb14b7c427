/** INFO describes this node. It omits the fields of Redis that keyval does not measure. */
import { hexOf } from '../../base/bytes.ts';
import { DATABASE_PREFIXES } from '../../base/redis-databases.ts';
import { partitionOf } from '../../gateway/local-reads.ts';
import { ALL_KEYS } from '../../node/access/user.ts';
import { SAMPLES_MAX, sampleKeys } from '../../node/admin/key-counts.ts';
import type { NodeContext } from '../../node/context.ts';
import { version } from '../../version.ts';
import type { Connection } from '../connection.ts';
import { bytesOf } from '../execution/native-keys.ts';
import { type Reply, verbatim } from '../reply.ts';
import { optionOf } from './arguments.ts';
import type { Args } from './command.ts';

/** The version of Redis whose commands and replies the gateway follows. Clients choose features by it. */
export const REDIS_VERSION = '7.2.0';
const PREFIXES: readonly Buffer[] = DATABASE_PREFIXES.map(bytesOf);

type Fields = Record<string, string | number>;

const sum = (numbers: readonly number[]): number => numbers.reduce((total, number) => total + number, 0);

export function evictionPolicyOf({ clusterMap }: NodeContext): string {
  const eviction = clusterMap?.settings.eviction;
  return eviction === 'lru' || eviction === 'ttl' ? `volatile-${eviction}` : 'noeviction';
}

/** Returns the TTL of each of a partition's keys, with 0 for a key that has none. */
function ttlsOf({ replicas, primaries, nowMs }: NodeContext, partition: number, slots: readonly number[]): number[] {
  const replica = replicas[partition];
  if (!replica) return [];
  const logTimeMs = primaries[partition]?.logTimeMs() ?? replica.core.logTimeAt(nowMs);
  return slots
    .map((slot) => replica.state.keys.deadlineMs(slot))
    .map((dueMs) => dueMs && Math.max(1, dueMs - logTimeMs));
}

/** Estimates the keys and TTLs of each database that the user may read, from this node's replicas. */
function keyspaceOf({ gateway: { node }, user }: Connection): Fields {
  const { context } = node;
  const tables = context.replicas.map((replica) => replica?.state.keys);
  const numbered = PREFIXES.slice(1).map((prefix) => {
    const partition = partitionOf(node, prefix);
    const { count, slots } = tables[partition] ? sampleKeys(tables[partition], prefix) : { count: 0, slots: [] };
    return { prefix, partition, count, ttls: ttlsOf(context, partition, slots) };
  });
  const sizes = tables.flatMap((keys) => keys?.size ?? []);
  const others = sum(sizes) - sum(numbered.map(({ count }) => count));
  const otherTtls = tables.flatMap((keys, partition) => {
    if (keys === undefined || others <= 0) return [];
    const databases = numbered.filter((database) => database.partition === partition);
    const isOther = (slot: number): boolean =>
      !databases.some(({ prefix }) => keys.keyStartsWith(slot, prefix, 0, prefix.length));
    const { slots } = sampleKeys(keys, ALL_KEYS, Math.ceil(SAMPLES_MAX * Math.min(1, keys.size / others)));
    return ttlsOf(context, partition, slots.filter(isOther));
  });
  const first = {
    prefix: ALL_KEYS,
    count: Math.round((others * context.partitionCount) / sizes.length),
    ttls: otherTtls,
  };
  const fields: Fields = {};
  for (const [database, { prefix, count, ttls }] of [first, ...numbered].entries()) {
    const expiring = ttls.filter((ms) => ms > 0).length;
    const [expires, meanMs] = expiring === 0 ? [0, 0] : [(count * expiring) / ttls.length, sum(ttls) / expiring];
    if (count > 0 && user.may('read', prefix))
      fields[`db${database}`] = `keys=${count},expires=${Math.round(expires)},avg_ttl=${Math.round(meanMs)}`;
  }
  return fields;
}

/** Returns a function for each section of INFO, so that a frequent health check computes only the one it requests. */
function sectionsOf(connection: Connection): Record<string, () => Fields> {
  const { gateway } = connection;
  const { node, connections, stats, broker } = gateway;
  const { context } = node;
  const { pid, cpuMicros, systemMicros = 0, residentBytes } = context.ports.processFacts();
  const uptimeSeconds = Math.floor((context.nowMs - context.startedAtMs) / 1000);
  return {
    Server: () => ({
      redis_version: REDIS_VERSION,
      redis_mode: 'standalone',
      keyval_version: version,
      process_id: pid,
      run_id: hexOf(context.incarnation),
      tcp_port: context.settings.address.replace(/.*:/, ''),
      uptime_in_seconds: uptimeSeconds,
      uptime_in_days: Math.floor(uptimeSeconds / 86_400),
    }),
    Clients: () => ({
      connected_clients: connections.size,
      maxclients: node.connections.redisConnectionsMax,
      blocked_clients: [...connections].filter(({ lockWaitCount }) => lockWaitCount > 0).length,
    }),
    Memory: () => ({
      used_memory: context.memory.usedBytes,
      used_memory_rss: residentBytes,
      maxmemory: context.settings.memoryBytesMax,
      maxmemory_policy: evictionPolicyOf(context),
    }),
    Persistence: () => ({ loading: 0, aof_enabled: 0 }),
    Stats: () => ({
      total_connections_received: gateway.acceptedCount,
      total_commands_processed: stats.commands,
      total_net_input_bytes: stats.receivedBytes,
      total_net_output_bytes: stats.sentBytes,
      rejected_connections: stats.rejectedConnections,
      evicted_keys: node.dataPlane.evictor.evictedKeys,
      pubsub_channels: broker.countOf('channel'),
      pubsub_patterns: broker.countOf('pattern'),
      total_error_replies: sum([...stats.errors.values()]),
    }),
    Replication: () => ({ role: 'master', connected_slaves: 0 }),
    CPU: () => ({ used_cpu_sys: systemMicros / 1e6, used_cpu_user: (cpuMicros - systemMicros) / 1e6 }),
    Errorstats: () =>
      Object.fromEntries([...stats.errors].map(([code, count]) => [`errorstat_${code}`, `count=${count}`])),
    Cluster: () => ({ cluster_enabled: 0 }),
    Keyspace: () => keyspaceOf(connection),
  };
}

export function info(connection: Connection, args: Args): Reply {
  const wanted = new Set(args.slice(1).map(optionOf));
  const isAll = wanted.size === 0 || ['all', 'default', 'everything'].some((name) => wanted.has(name));
  const texts = Object.entries(sectionsOf(connection))
    .filter(([name]) => isAll || wanted.has(name.toLowerCase()))
    .map(([name, fieldsOf]) => [`# ${name}`, ...Object.entries(fieldsOf()).map((field) => field.join(':')), '']);
  return verbatim(texts.flat().join('\r\n'));
}
