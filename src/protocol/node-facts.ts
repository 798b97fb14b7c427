/**
 * The types in a node's status reply (STAT, STAD) that both the node and the client use. They are sent as JSON, and
 * later versions may add fields.
 */

/** The median, 99th percentile and maximum of a set of durations, in milliseconds. */
export interface SpreadMs {
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** The commander's report on replicas that are moving, temporary or unevenly placed. */
export interface PlacementFacts {
  /** True if the assignments span all zones and are even. Replicas may still be moving to their assigned nodes. */
  readonly isBalanced: boolean;
  /** The number of partitions whose replicas or primary role are moving to other nodes. */
  readonly moving: number;
  /** The number of partitions that have a temporary replica in place of an absent node. */
  readonly withStandIns: number;
  /** The addresses of the nodes that hold more than their share until a move ends or another node returns. */
  readonly overloaded: readonly string[];
  /** Present if the placement is not balanced, and the cluster cannot improve it. */
  readonly obstacle?: {
    /** With `members`, the `nodes` are down or unreliable. With `memory`, they cannot hold further replicas. */
    readonly reason: 'members' | 'memory';
    /** The addresses of the nodes that prevent the rebalancing. */
    readonly nodes: readonly string[];
    /** The number of partitions that span fewer zones than they could. */
    readonly missingZones: number;
  };
}

/** Statistics of a node's worker threads since the node started. */
export interface WorkerFacts {
  /** The number of worker threads that are running. */
  readonly threads: number;
  /** The maximum number of worker threads. */
  readonly threadsMax: number;
  /** The number of tasks that worker threads have finished, including failed tasks. */
  readonly tasks: number;
  /** The number of tasks that failed on a worker thread. */
  readonly failed: number;
  /** The number of tasks that ran on the main thread, because they were small or no worker threads were available. */
  readonly inline: number;
  /** The number of tasks that are waiting for a worker thread. */
  readonly queued: number;
  /** The number of tasks that were rejected because the queue was full. */
  readonly refused: number;
  /** How long tasks waited for a worker thread. */
  readonly queueMs: SpreadMs;
  /** How long tasks ran on a worker thread. */
  readonly runMs: SpreadMs;
}

/**
 * A node's memory pressure. It is `high` from 85 % of --max-memory and `full` from 99 %, at which point writes to the
 * node's partitions are rejected.
 */
export type MemoryState = 'ok' | 'high' | 'full';

/** The memory usage of a node. */
export interface MemoryFacts {
  /** The memory that counts against --max-memory. */
  readonly usedBytes: number;
  /** The value of --max-memory, or 0 if there is no limit. */
  readonly maxBytes: number;
  /** The resident set size of the node's process. */
  readonly residentBytes: number;
  /** How close the node is to its memory limit. */
  readonly state: MemoryState;
  /** The number of requests that the node has rejected with KV_OUT_OF_MEMORY since it started. */
  readonly rejectedRequests: number;
  /** The cluster's `eviction` setting: `none`, `lru` or `ttl`. */
  readonly eviction: string;
  /** The number of keys that the node has evicted as a primary since it started. */
  readonly evictedKeys: number;
  /** With eviction, the part of the used memory that evicting keys cannot free. */
  readonly unevictableBytes?: number;
  /** The number of partitions that are assigned to the node but do not fit in its memory. */
  readonly partitionsWithoutMemory: number;
  /**
   * The used share of the node's fixed capacity for keys and small values. It is present only if it is at least a half
   * and above the used share of --max-memory, and `state` then refers to it.
   */
  readonly arenaShare?: number;
}

/** The use of a prefix's quota on one node. */
export interface QuotaFacts {
  /** The prefix of the policy. */
  readonly prefix: string;
  /** The most memory that the keys with the prefix may use. */
  readonly quotaBytes: number;
  /** How the quota evicts, by its own policy or the cluster's setting. It is absent if the quota does not evict. */
  readonly eviction?: 'lru' | 'ttl';
  /** The memory that counts against the quota. A key counts its name, its value and 64 bytes. */
  readonly usedBytes: number;
  /** The part of `usedBytes` that evicting keys cannot free, which is all of it while eviction is off. */
  readonly unevictableBytes: number;
  /** The number of keys that the node has evicted for this quota since it started. */
  readonly evictedKeys: number;
  /** The number of writes that the node has rejected for this quota with KV_OUT_OF_MEMORY since it started. */
  readonly rejectedWrites: number;
  /** Present if the node has rejected a write for this quota within the last minute. */
  readonly hasRecentRejection?: boolean;
}

/** The status of a node's gossip service. */
export interface GossipFacts {
  /** True if the node gossips over UDP, and false if it uses only TCP. */
  readonly udp: boolean;
  /** The number of members that the node considers alive or suspect, including itself. */
  readonly members: number;
  /** The number of keys in the gossiped map. */
  readonly keys: number;
  /** The size of the gossiped map. */
  readonly bytes: number;
  /** The number of gossip datagrams that the node has sent. */
  readonly datagramsSent: number;
  /** The number of bytes of gossip that the node has sent. */
  readonly bytesSent: number;
  /** The number of datagrams and connections that were rejected as malformed, replayed or from another cluster. */
  readonly refused: number;
  /** The number of state exchanges with other members. */
  readonly exchanges: number;
  /** The number of times that the node suspected a member of having failed. */
  readonly suspicions: number;
}

/** The status of one connection to a node. */
export interface ConnectionFacts {
  /** The connection's id, which is unique within the node. */
  readonly id: number;
  /** The remote address. */
  readonly from: string;
  /** The name that the remote peer gave itself. For HTTP, it is the start of the User-Agent header. */
  readonly name: string;
  /** The kind of remote peer. `stranger` means that it has not logged in yet. */
  readonly role: 'client' | 'node' | 'stranger';
  /** How long the connection has been open. */
  readonly ageMs: number;
  /** The number of frames, Redis commands or HTTP requests received on the connection. */
  readonly framesIn: number;
  /** The number of bytes received on the connection. */
  readonly bytesIn: number;
  /** The size of the replies that are still waiting to be sent. */
  readonly unsentBytes: number;
  /** The memory that the connection uses for buffers, incomplete frames, unsent replies and chunked values. */
  readonly memoryBytes: number;
  /**
   * True if the node has paused reading from the connection, because of backpressure or to give other connections their
   * share.
   */
  readonly paused: boolean;
  /** True if the connection uses TLS. */
  readonly tls: boolean;
  /** The protocol of the connection. */
  readonly protocol: 'native' | 'redis' | 'http';
  /** The user that has logged in, or that sent the latest HTTP request. Absent if there is none, as with the secret. */
  readonly user?: string;
  /** The rate at which `framesIn` rose in the last one to two seconds. */
  readonly framesPerSecond: number;
}

/** What the server of a protocol reports about one of its connections. */
export type ConnectionDescription = Omit<ConnectionFacts, 'id' | 'framesIn' | 'framesPerSecond'> & {
  readonly id?: number;
};

/** An element of a node's reply. The reply is an array, so its first element counts the omitted connections. */
export type ListedConnection = ConnectionFacts & { readonly omitted?: number };

/** How far a node has got with reading the partitions that it needs from its store. */
export interface ReadProgress {
  readonly keysRead: number;
  /** The number of keys to read in total, including `keysRead`. */
  readonly keys: number;
  readonly partitionsRead: number;
  /** The number of partitions to read in total, including `partitionsRead`. */
  readonly partitions: number;
}

/** The status of a node's durable store. */
export interface StoreFacts {
  /**
   * The value of `--store` without its password, or `none` if the cluster has a durable store and this node does not.
   */
  readonly name: string;
  /**
   * The write mode: `behind` (write-behind), `through` (write-through), or `off` if the cluster is not using the store.
   */
  readonly mode: 'behind' | 'through' | 'off';
  /** The age of the oldest change that has not been persisted, over the partitions for which the node is primary. */
  readonly lagMs: number;
  /** The age of the oldest change that has not been persisted, over the partitions for which the node is a backup. */
  readonly backupLagMs: number;
  /** The number of batches written to the store since the node started. */
  readonly batches: number;
  /** The number of partitions that the node still has to load from the store. */
  readonly loading: number;
  /** The progress of reading keys from the store. Absent if the node has nothing to read. */
  readonly reading?: ReadProgress;
  /** The number of keys that exist only in memory because the database rejects their rows. */
  readonly refusedRows: number;
  /** The first few of the keys whose rows the database rejects. */
  readonly refusedKeys: readonly string[];
  /** A description of the store's current failure, or null if it is healthy. */
  readonly failure: string | null;
  /** Present while the node continues with its previous store. It says what the cluster's switch is waiting for. */
  readonly pendingSwitch?: string;
  /** Present if the node recommends `store-merge=size`, because SQLite has recently written far more than changed. */
  readonly excessWrites?: ExcessWrites;
}

/** The disk writes of a SQLite store during one minute. */
export interface ExcessWrites {
  readonly bytesPerSecond: number;
  /** The bytes written for each byte of changed rows. */
  readonly factor: number;
}

/** An option that must agree on all nodes, but differs between the reporting node and another one. */
export interface OptionMismatch {
  /** The name of the option, such as `--store-mode`. */
  readonly option: string;
  /** The address of the other node. */
  readonly peer: string;
  /** The value on the reporting node. Absent for an option that names a secret, the users or a database. */
  readonly ours?: string;
  /** The value on the other node. Absent whenever `ours` is. */
  readonly theirs?: string;
  /** The possible consequence of the difference. */
  readonly effect: string;
  /** The action that resolves the difference. */
  readonly fix: string;
}

/** The status of one hot key on one node. */
export interface HotKeyFacts {
  /** The key, formatted for display: truncated if it is long, and without control characters. */
  readonly key: string;
  /** The exact key in base64, if `key` may differ from it. It is absent for a key above 1,024 bytes. */
  readonly key64?: string;
  /** Whether this node is the key's primary or holds a cached copy. */
  readonly role: 'primary' | 'copy';
  /**
   * The number of reads of the key that this node served in the last second. A primary estimates the number, and
   * reports 0 below a tenth of --hot-reads.
   */
  readonly readsPerSecond: number;
  /** The number of other nodes that hold a cached copy of the key from this node. */
  readonly nodes: number;
  /** The number of clients whose near caches hold a copy of the key from this node. */
  readonly clients: number;
}

/** A histogram of durations. */
export interface HistogramFacts {
  /** The inclusive upper bound of each bucket, in milliseconds. */
  readonly boundsMs: readonly number[];
  /** The number of durations in each bucket, followed by the number above the last bound. */
  readonly counts: readonly number[];
}

/** A node's counters since it started. Status queries, scans and lease renewals do not count as requests. */
export interface CounterFacts {
  /** The number of read requests that clients sent to the node. */
  readonly reads: number;
  /** The number of write requests that clients sent to the node. */
  readonly writes: number;
  /** The number of requests to acquire a lock that clients sent to the node. */
  readonly lockRequests: number;
  /** The number of error replies to requests of any kind. */
  readonly errors: number;
  /** The time from reading a request to sending its reply. A lock request is timed until it is granted or queued. */
  readonly latency: HistogramFacts;
  /** How long lock requests were queued at this primary until they were granted, timed out or were cancelled. */
  readonly lockWaits: HistogramFacts;
}

/** The free space on a disk that a node writes to. */
export interface DiskFacts {
  /** Whether this is the disk of the state directory or of the SQLite store. Both can be the same disk. */
  readonly use: 'state' | 'store';
  /** The space that an ordinary user can still write. */
  readonly freeBytes: number;
  /** The used space plus `freeBytes`, or 0 for a full disk whose size is unknown. */
  readonly totalBytes: number;
  /** The number of files that can still be created, or null if there is no limit. */
  readonly freeInodes: number | null;
  /** True if space or inodes are running out, or a quota is used up. */
  readonly isLow: boolean;
  /** Set if the file system is tmpfs, which holds its files in memory. */
  readonly isInMemory?: true;
}

/** A node that was started from a copy of a member's state directory. */
export interface CloneFacts {
  /** The clone's advertised address. */
  readonly address: string;
  /** The address of the member whose identity it has. */
  readonly original: string;
}

/** An open-file limit (`ulimit -n`) that allows fewer connections than --max-connections. */
export interface FileLimitFacts {
  /** The number of client connections that fit within the limit. */
  readonly connections: number;
  /** The value of --max-connections. */
  readonly maxConnections: number;
}

/** The expiry of a node's TLS certificate. */
export interface CertificateFacts {
  /** The Unix time in milliseconds at which the certificate expires. */
  readonly expiresAtMs: number;
  /** True if the certificate is due for renewal, or has expired. */
  readonly expiresSoon: boolean;
  /**
   * The CA of the certificate's chain that expires first, preferring one that is due for renewal. Absent if the node
   * knows no issuer of its certificate.
   */
  readonly authority?:
    | {
        /** The distinguished name of the CA. */
        readonly subject: string;
        /** The Unix time in milliseconds at which the CA expires. */
        readonly expiresAtMs: number;
        /** True if the CA is due for renewal, usually 30 days before it expires, or has expired. */
        readonly expiresSoon: boolean;
      }
    | undefined;
  /** The certificates of the node's clients that are due for renewal, if any. Only the node's log names them. */
  readonly expiringClients?:
    | {
        /** The number of distinct subjects. */
        readonly count: number;
        /** The Unix time in milliseconds at which the first certificate expires. */
        readonly expiresAtMs: number;
      }
    | undefined;
}

/**
 * A lock that has blocked waiters for a minute, or has been held for an hour. Its key and holder are present only if
 * the caller may list the lock.
 */
export interface StuckLockFacts {
  /** How long the holder has had the lock, in milliseconds. */
  readonly heldMs: number;
  /** How long requests have waited, including their retries, in milliseconds. */
  readonly waitedMs: number;
  /** The key, formatted for display. */
  readonly key?: string;
  /** The first 1,024 bytes of the key, in base64. */
  readonly key64?: string;
  /** The name of the holder's client. */
  readonly holder?: string;
}

/** A Redis collection above three quarters of its size limit. Only users who may read its key get that key. */
export interface CollectionFacts {
  /** The size of the collection. Additions fail at 1 MiB. */
  readonly bytes: number;
  /** The key, including the prefix of its database, formatted for display. */
  readonly key?: string;
  /** The first 1,024 bytes of the key, in base64. */
  readonly key64?: string;
}
