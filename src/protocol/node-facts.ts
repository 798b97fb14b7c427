/** Parts of what a node says of itself (STAT, STAD) that both sides name: JSON on the wire; fields may be added. */

/** Milliseconds: middle, 99th percentile, maximum. */
export interface SpreadMs {
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** What the worker threads of a node have done since its start. */
export interface WorkerFacts {
  /** Threads that run now, and at most. */
  readonly threads: number;
  readonly threadsMax: number;
  /** Tasks that a thread has ended, and those of them that failed. */
  readonly tasks: number;
  readonly failed: number;
  /** Tasks done on the main thread, because they are small or there are no threads. */
  readonly inline: number;
  /** Tasks that wait for a thread, and those refused because too many did. */
  readonly queued: number;
  readonly refused: number;
  /** How long tasks waited for a thread, and how long they ran in it. */
  readonly queueMs: SpreadMs;
  readonly runMs: SpreadMs;
}

/** `high`: at least 85 % of --max-memory is in use. `full`: at least 99 %, and writes to the node's partitions are rejected. */
export type MemoryState = 'ok' | 'high' | 'full';

/** The memory of a node. Nodes of older releases send only the first three fields. */
export interface MemoryFacts {
  readonly usedBytes: number;
  /** --max-memory; 0 means no limit. */
  readonly maxBytes: number;
  readonly residentBytes: number;
  readonly state?: MemoryState;
  /** Requests that the node has answered with KV_OUT_OF_MEMORY since it started. */
  readonly rejectedRequests?: number;
  /** Partitions that the node is assigned and that do not fit. */
  readonly partitionsWithoutMemory?: number;
}

/** A node's part in the gossip. */
export interface GossipFacts {
  /** False: it gossips over TCP alone. */
  readonly udp: boolean;
  /** Those that it takes for alive, itself included. */
  readonly members: number;
  readonly keys: number;
  readonly bytes: number;
  readonly datagramsSent: number;
  readonly bytesSent: number;
  /** Datagrams and connections: garbage, replays, other clusters. */
  readonly refused: number;
  readonly exchanges: number;
  readonly suspicions: number;
}

/** One connection of a node. */
export interface ConnectionFacts {
  readonly id: number;
  /** Address of the other side. */
  readonly from: string;
  readonly name: string;
  /** A `stranger` has not logged in yet. */
  readonly role: 'client' | 'node' | 'stranger';
  readonly ageMs: number;
  readonly framesIn: number;
  readonly bytesIn: number;
  /** Replies not yet taken by the other side. */
  readonly unsentBytes: number;
  /** Memory held for it: buffers, frames not yet whole, replies, values in pieces. */
  readonly memoryBytes: number;
  /** It is not read at present: replies pile up, or it waits for its turn. */
  readonly paused: boolean;
  /** It is encrypted. Older nodes do not say. */
  readonly tls?: boolean;
}

/** A node's durable store. */
export interface StoreFacts {
  /** As `--store` names it, without a password; `none`: the cluster has a store, and this node has not. */
  readonly name: string;
  /** off: the cluster does not use it, or not yet. */
  readonly mode: 'behind' | 'through' | 'off';
  /** Age of the oldest change that is not stored: of the partitions that the node is primary of, and of those that it follows. */
  readonly lagMs: number;
  readonly backupLagMs: number;
  /** Written since the node started. */
  readonly batches: number;
  /** Partitions that it has still to load. */
  readonly loading: number;
  /** Keys that are in memory only because the database refuses their rows, and the first few of them. */
  readonly refusedRows: number;
  readonly refusedKeys: readonly string[];
  /** What is wrong; null: nothing. */
  readonly failure: string | null;
}

/** A popular key at one node. */
export interface HotKeyFacts {
  /** For people: cut when it is long, and without control characters. */
  readonly key: string;
  readonly role: 'primary' | 'copy';
  /** What this node served in the last second. The primary estimates it, and says 0 below a tenth of --hot-reads. */
  readonly readsPerSecond: number;
  /** Other nodes and near caches that this node has lent it to. */
  readonly nodes: number;
  readonly clients: number;
}
