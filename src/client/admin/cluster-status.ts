/** Implements the client's `ping`, `status` and `connections` methods, which query each node about itself. */
import { KeyvalError, usage } from '../../errors.ts';
import { StatusOf } from '../../protocol/client-codec.ts';
import { isCompleteDisplayText } from '../../protocol/deadlock-cycle.ts';
import type {
  CertificateFacts,
  CloneFacts,
  CollectionFacts,
  ConnectionFacts,
  CounterFacts,
  DiskFacts,
  FileLimitFacts,
  GossipFacts,
  HotKeyFacts,
  ListedConnection,
  MemoryFacts,
  OptionMismatch,
  PlacementFacts,
  QuotaFacts,
  StoreFacts,
  StuckLockFacts,
  WorkerFacts,
} from '../../protocol/node-facts.ts';
import { PING, STAT } from '../../protocol/opcode.ts';
import { delay } from '../../waiting.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { type Bounds, NO_PARTITION, nodesOf, requestBody } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';

/** How long, and at which interval, the nodes are queried again while their reports do not fit together. */
const REQUERY_MS_MAX = 500;
const REQUERY_PAUSE_MS = 20;

/** The result of pinging one node. */
export interface PingResult {
  /** The address of the node. */
  readonly node: string;
  /** The round-trip time, in milliseconds. */
  readonly roundTripMs: number;
}

/**
 * The status that a node reports. The counts of keys, locks, waiters and sessions cover only the partitions of which it
 * is the primary.
 */
export interface NodeFacts {
  /** The address that the node advertises, as `host:port`. */
  readonly address: string;
  /** The ID of the node, in hexadecimal. */
  readonly id: string;
  /** The ID of this run of the node. It changes on every restart. */
  readonly incarnation: string;
  /** The keyval version that the node runs. */
  readonly version: string;
  /** The newest protocol version that the node supports. */
  readonly protocol: number;
  /** The process ID of the node. */
  readonly pid: number;
  /** The time since the node started, in milliseconds. */
  readonly uptimeMs: number;
  /** The user and system CPU time used since the start, in microseconds. */
  readonly cpuMicros: number;
  /** The node's memory usage and limit. */
  readonly memory: MemoryFacts;
  /** `store` if the node persists its keys in the cluster's durable store, and `memory` if it does not. */
  readonly keptIn: 'memory' | 'store';
  /** The status of the durable store. Absent if the node has no store. */
  readonly store?: StoreFacts;
  /** Why the cluster does not use the node's default store or the default mode `through` yet, and what to do. */
  readonly notDurableBecause?: string;
  /** Up to 100 of the node's hot (frequently read) keys. Absent if there are none. */
  readonly hot?: readonly HotKeyFacts[];
  /** Up to five of the node's stuck locks. Absent if there are none. */
  readonly stuckLocks?: readonly StuckLockFacts[];
  /** The options in which this node differs from other nodes, although they must agree. Absent if there are none. */
  readonly mismatches?: readonly OptionMismatch[];
  /** The status of the gossip protocol. Absent if gossip is off or the node has not joined a cluster yet. */
  readonly gossip?: GossipFacts;
  /** Counters of requests and lock waits since the node started. */
  readonly counters: CounterFacts;
  /** The expiry of the node's TLS certificate. Absent without TLS. */
  readonly certificate?: CertificateFacts;
  /** Present if the node's open-file limit is too low. */
  readonly lowFileLimit?: FileLimitFacts;
  /** The number of Redis commands that the node has rejected for their hash tags or size. Absent if there are none. */
  readonly redisRejections?: number;
  /** Present if the node has written a Redis collection above half of its size limit in the last hour. */
  readonly hasLargeCollection?: boolean;
  /** True if many Redis commands have waited for others with different hash tags within the last hour. */
  readonly isSlowedByRedisOrder?: boolean;
  /**
   * The five largest Redis collections above three quarters of their size limit, of which this node is the primary.
   * Absent if there are none.
   */
  readonly nearlyFullCollections?: readonly CollectionFacts[];
  /** The use of the quotas whose prefixes the user may read. Absent if there are none. */
  readonly quotas?: readonly QuotaFacts[];
  /** The free space on the node's disks, except those where it is unknown. Absent if that leaves none. */
  readonly disks?: readonly DiskFacts[];
  /** Present if the node's state directory was deleted or replaced. */
  readonly isStateDirectoryMissing?: boolean;
  /** The clones that the node has rejected in the last hour, or the node itself if it is one. It is absent if empty. */
  readonly clones?: readonly CloneFacts[];
  /** Present on the commander while replicas are moving, temporary or unevenly placed. */
  readonly placement?: PlacementFacts;
  /** The status of the node's worker threads. */
  readonly workers: WorkerFacts;
  /** The number of keys in the partitions of which this node is the primary. */
  readonly keys: number;
  /** The number of keys in this node's memory, as a primary or as a backup. */
  readonly heldKeys: number;
  /** How many of `keys` are ephemeral. */
  readonly ephemeralKeys: number;
  /** The node's load from watches. */
  readonly watches: {
    /** The number of polls that are waiting for a change. A watch has at most one on each node. */
    readonly polls: number;
    /** The number of watched keys and prefixes, counted once for each partition of which this node is the primary. */
    readonly feeds: number;
    /** The memory that buffers recent changes, as a primary or as a backup, in bytes. */
    readonly bufferBytes: number;
  };
  /** The number of held locks in the partitions of which this node is the primary. */
  readonly locks: number;
  /** The number of queued lock requests in the partitions of which this node is the primary. */
  readonly waiters: number;
  /** The number of client sessions in the partitions of which this node is the primary. */
  readonly sessions: number;
  /** The number of connected clients. */
  readonly clients: number;
  /** The number of client connections. A client that holds locks has a second connection for its renewal thread. */
  readonly connections: number;
  /** The memory used by all connections for buffers and in-flight requests and replies, in bytes. */
  readonly connectionBytes: number;
  /** Present until the cluster has admitted the node. */
  readonly isJoining?: boolean;
  /** @internal The version of the cluster map from which the node has its roles. */
  readonly mapVersion?: number;
  /** The node's partition counts. */
  readonly partitions: {
    /** The number of partitions in the cluster. */
    readonly total: number;
    /** The number of partitions of which this node is the primary. */
    readonly primary: number;
    /** The number of partitions of which this node is a backup. */
    readonly backup: number;
    /** The number of partitions of which this node is the primary and that accept writes, also during a planned hand-over. */
    readonly serving: number;
  };
  /** The reason why one of the node's partitions currently rejects writes, or null if all accept writes. */
  readonly obstacle: string | null;
  /** The state of the node's connection to each other node, with the reason if that connection is down. */
  readonly peers: readonly { readonly address: string; readonly state: string; readonly reason: string | null }[];
}

/**
 * The status of the node at `endpoint`: its own report if `state` is `up`, or the error of the query if `state` is
 * `down`.
 */
export type NodeStatus =
  | ({ readonly endpoint: string; readonly state: 'up' } & NodeFacts)
  | {
      readonly endpoint: string;
      readonly state: 'down';
      readonly error: { readonly code: string; readonly message: string };
    };

/** The result of `Client.status`. */
export interface ClusterStatus {
  /** The name of the cluster. */
  readonly cluster: string;
  /** The status of each node. */
  readonly nodes: readonly NodeStatus[];
}

/** One node's entry in the result of `Client.connections`. */
export interface NodeConnections {
  /** The address of the node. */
  readonly endpoint: string;
  /**
   * Up to 100 of the busiest and largest connections, sorted by memory with the largest first. Empty if the node did
   * not reply.
   */
  readonly connections: readonly ConnectionFacts[];
  /** The number of further connections. Absent if there are none. */
  readonly omitted?: number;
  /** The reason why the node did not reply, or null if it replied. */
  readonly error: { readonly code: string; readonly message: string } | null;
}

const utf8 = new TextDecoder();
const NOTHING: Uint8Array = new Uint8Array(0);

/** Sends a status query (STAT) and parses the JSON reply. It fails immediately if the node is known to be down. */
async function queryNode<T>(dispatcher: Dispatcher, link: NodeLink, body: Uint8Array, bounds: Bounds): Promise<T> {
  if (!link.up && link.lastError !== null) throw link.lastError;
  const reply = await requestBody(dispatcher, { opcode: STAT, body, partition: NO_PARTITION, link, ...bounds });
  return JSON.parse(utf8.decode(reply)) as T;
}

/**
 * Measures the round-trip time to every node, or only to `endpoint`. It rejects if any of them does not reply in time.
 * @throws KeyvalError KV_USAGE if `endpoint` is not a cluster member.
 */
export function pingNodes(dispatcher: Dispatcher, bounds: Bounds, endpoint?: string): Promise<PingResult[]> {
  const links = nodesOf(dispatcher).filter((link) => endpoint === undefined || link.endpoint === endpoint);
  if (links.length === 0) throw usage(`${endpoint} is not a member of the cluster`);
  const { clock } = dispatcher.ports;
  return Promise.all(
    links.map(async (link) => {
      const sent = clock.monotonicMs();
      await requestBody(dispatcher, { opcode: PING, body: NOTHING, partition: NO_PARTITION, link, ...bounds });
      return { node: link.endpoint, roundTripMs: clock.monotonicMs() - sent };
    }),
  );
}

export async function clusterStatus(dispatcher: Dispatcher, cluster: string, bounds: Bounds): Promise<ClusterStatus> {
  const query = (): Promise<NodeStatus[]> =>
    Promise.all(nodesOf(dispatcher).map((link) => nodeStatus(dispatcher, link, bounds)));
  return { cluster, nodes: await queryUntilConsistent(dispatcher.ports, query, bounds.deadlineMs) };
}

/**
 * @internal Returns the nodes' reports from `query`. A partition is in no report or in two if it changes its primary
 * between them, so the query is repeated while that may be the case, for a limited time.
 */
export async function queryUntilConsistent<T extends NodeStatus>(
  { clock, timers }: Pick<Dispatcher['ports'], 'clock' | 'timers'>,
  query: () => Promise<T[]>,
  deadlineMs: number = Infinity,
): Promise<T[]> {
  const untilMs = clock.monotonicMs() + Math.min(REQUERY_MS_MAX, (deadlineMs - clock.monotonicMs()) / 4);
  for (; ; await delay(timers, REQUERY_PAUSE_MS)) {
    const nodes = await query();
    const members = nodes.flatMap((node: NodeStatus) => (node.state === 'up' && !node.isJoining ? node : []));
    if (new Set(members.flatMap(({ mapVersion }) => mapVersion ?? [])).size <= 1) return nodes;
    const primaries = members.reduce((sum, { partitions }) => sum + partitions.primary, 0);
    if (primaries === members[0]?.partitions.total || clock.monotonicMs() >= untilMs) return nodes;
  }
}

/** Queries one node. A node that does not reply within `bounds` is returned as `down`. */
export async function nodeStatus(dispatcher: Dispatcher, link: NodeLink, bounds: Bounds): Promise<NodeStatus> {
  const { endpoint } = link;
  try {
    return { endpoint, state: 'up', ...(await queryNode<NodeFacts>(dispatcher, link, NOTHING, bounds)) };
  } catch (error) {
    return { endpoint, state: 'down', error: failureOf(error) };
  }
}

export function nodeConnections(dispatcher: Dispatcher, bounds: Bounds): Promise<NodeConnections[]> {
  return Promise.all(nodesOf(dispatcher).map((link) => connectionsOf(dispatcher, link, bounds)));
}

async function connectionsOf(dispatcher: Dispatcher, link: NodeLink, bounds: Bounds): Promise<NodeConnections> {
  const { endpoint } = link;
  try {
    const body = new Uint8Array([StatusOf.connections]);
    const listed = await queryNode<ListedConnection[]>(dispatcher, link, body, bounds);
    const omitted = listed[0]?.omitted;
    const connections = listed.map(({ omitted: _, ...facts }) => facts);
    return { endpoint, connections, ...(omitted !== undefined && { omitted }), error: null };
  } catch (error) {
    return { endpoint, connections: [], error: failureOf(error) };
  }
}

/**
 * Converts the error of a status query to its code and message. KV_ABORTED and KV_FORBIDDEN are rethrown, because they
 * do not indicate that the node is down.
 */
function failureOf(error: unknown): { code: string; message: string } {
  if (error instanceof KeyvalError && (error.code === 'KV_ABORTED' || error.code === 'KV_FORBIDDEN')) throw error;
  const code = error instanceof KeyvalError ? error.code : 'KV_INTERNAL';
  return { code, message: error instanceof Error ? error.message : String(error) };
}

export type HotRow = HotKeyFacts & { readonly node: string };

/**
 * Returns one group per hot key, with a row for each node that reports it. Keys are sorted by total read rate, highest
 * first, and each key's primary is listed before the nodes that cache it.
 */
export function hotGroups({ nodes }: Pick<ClusterStatus, 'nodes'>): HotRow[][] {
  const rows = nodes.flatMap((node) =>
    node.state === 'up' ? (node.hot ?? []).map((info) => ({ ...info, node: node.endpoint })) : [],
  );
  rows.sort((one, other) => Number(one.role === 'copy') - Number(other.role === 'copy'));
  const groups = Map.groupBy(rows, ({ key, key64 = '' }) => `${key64} ${key}`);
  return [...groups.values()].sort((one, other) => totalReads(other) - totalReads(one));
}

export function totalReads(group: readonly HotRow[]): number {
  return group.reduce((sum, row) => sum + row.readsPerSecond, 0);
}

/** Returns the bytes of a hot key, or null if the node has reported only an altered form of it. */
export function exactKeyOf({ key, key64 }: HotKeyFacts): Buffer | null {
  if (key64 !== undefined) return Buffer.from(key64, 'base64');
  return isCompleteDisplayText(key) ? Buffer.from(key) : null;
}
