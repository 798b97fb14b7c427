/**
 * Derives a node's memory thresholds from --max-memory. The option limits what clients can write. Everything that a
 * full node needs in order to stay usable and to recover has a bounded reserve above that limit (H9).
 */

const MIB = 1024 * 1024;

/** The least memory that a process needs beyond its limit: Node.js, its threads and the reserves of a small limit. */
const OVERHEAD_BYTES_MIN = 256 * MIB;
const LIMIT_BYTES_MIN = 16 * MIB;

/**
 * Returns the resident size within which a node with a --max-memory of `limitBytes` stays, including all reserves (H9).
 * This is the formula of the manual.
 */
export function processBytesFor(limitBytes: number): number {
  return limitBytes + Math.max(limitBytes, OVERHEAD_BYTES_MIN);
}

/**
 * Returns the default --max-memory for each of `nodes` nodes that share a machine: the largest limit whose process fits
 * into the node's share. It is the inverse of `processBytesFor`.
 */
export function defaultMemoryLimit(machineBytes: number, nodes = 1): number {
  const share = machineBytes / nodes;
  return Math.floor(Math.max(LIMIT_BYTES_MIN, Math.min(share / 2, share - OVERHEAD_BYTES_MIN)));
}

export interface MemoryLimits {
  /** Above this usage, the node's status and log show a warning. */
  readonly warning: number;
  /** With eviction, keys are evicted above this usage. It is below `spare`, so that hot keys are still copied. */
  readonly eviction: number;
  /** With eviction, this replaces `spare` and `takeover` for the replicas that must not cause an eviction. */
  readonly unevicted: number;
  /** Copies of hot keys are created only below this usage, so that they never cause a write to be rejected. */
  readonly spare: number;
  /**
   * The node accepts partitions beyond its normal share only below this usage, so that its own partitions still accept
   * writes.
   */
  readonly takeover: number;
  /** At this usage, the node reports that it is full, and the primaries that replicate to it reject writes. */
  readonly full: number;
  /** The limit for client writes, which equals --max-memory. */
  readonly writes: number;
  /** A TTL can be set on an existing key up to this usage. */
  readonly deadlines: number;
  /** Above this usage, a backup that receives a snapshot discards the state that the snapshot replaces (R21). */
  readonly twoStates: number;
  /** With eviction, uploads of large values are accepted up to this usage while eviction catches up. */
  readonly uploads: number;
  /** The node accepts snapshots for its normal share of the partitions up to this usage. */
  readonly recovery: number;
  /**
   * Replaces `recovery` for snapshots of partitions that cannot be served otherwise, or that come from a full primary.
   * It is higher than `recovery` only for limits below 256 MiB, which a burst of writes can overshoot by more than a
   * quarter.
   */
  readonly emergency: number;
  /** The memory that locks and sessions may each use, even if the keys have reached the limit. */
  readonly lockReserve: number;
  readonly sessionReserve: number;
  /** The same for ephemeral keys. Large ones have their own reserve, so that a few of them cannot block elections. */
  readonly smallEphemeralReserve: number;
  readonly largeEphemeralReserve: number;
  /** The memory that the feeds of watches and subscriptions may use, even if the keys have reached the limit. */
  readonly feedReserve: number;
  /**
   * The reserve for export pages, and for the old values that snapshots, exports and digests retain while keys change.
   */
  readonly copyReserve: number;
  /**
   * The reserve for batches that are written to the durable store. It is larger than `copyReserve`, so that exports
   * cannot block persistence.
   */
  readonly storeReserve: number;
  /**
   * The reserve for data that waits for a slow receiver: unsent replies and events, overwritten values that are still
   * being read, HTTP bodies, and the log and large values that a lagging follower needs.
   */
  readonly buffers: number;
}

/**
 * The thresholds for the arena, whose capacity is fixed whatever --max-memory is. Those that `MemoryLimits` also has
 * mean the same here.
 */
export interface ArenaLimits
  extends Pick<MemoryLimits, 'warning' | 'eviction' | 'unevicted' | 'spare' | 'takeover' | 'full'> {
  readonly writes: number;
  /** Replaces every threshold that `MemoryLimits` has above `writes`. */
  readonly recovery: number;
  /** Locks, sessions and ephemeral keys may use their reserves up to this usage. */
  readonly reserves: number;
  /** The free space inside chunks that does not count as used. Any more does, because only one size class can use it. */
  readonly fragmentation: number;
}

/** Returns the thresholds in bytes for an arena. Of its 32 GiB, client writes may fill 28. */
export function arenaLimitsOf(capacityBytes: number): ArenaLimits {
  const part = capacityBytes / 32;
  const { warning, eviction, unevicted, spare, takeover, full, writes } = memoryLimitsOf(28 * part);
  const above = { recovery: 29.5 * part, reserves: 30.5 * part, fragmentation: part };
  return { warning, eviction, unevicted, spare, takeover, full, writes, ...above };
}

/**
 * Returns the thresholds in bytes for a --max-memory of `maxBytes`. They are infinite for 0, which means no limit. The
 * reserves for data in the arena are at most those of a limit of `arenaBytes`, because the full node may be a backup.
 */
export function memoryLimitsOf(maxBytes: number, arenaBytes: number = Number.POSITIVE_INFINITY): MemoryLimits {
  const limit = maxBytes === 0 ? Number.POSITIVE_INFINITY : maxBytes;
  const inArena = Math.min(limit, arenaBytes);
  const copyReserve = Math.max(limit / 8, Math.min(32 * MIB, limit / 2));
  return {
    warning: limit * 0.85,
    eviction: limit * 0.88,
    unevicted: limit * 0.87,
    spare: limit * 0.9,
    takeover: limit * 0.95,
    full: limit * 0.99,
    writes: limit,
    deadlines: limit * 1.05,
    twoStates: limit * 1.1,
    uploads: limit * 1.2,
    recovery: limit * 1.25,
    emergency: limit + Math.max(limit / 4, Math.min(64 * MIB, limit * 4)),
    lockReserve: inArena * 0.05,
    sessionReserve: inArena * 0.1,
    smallEphemeralReserve: inArena * 0.05,
    largeEphemeralReserve: inArena * 0.02,
    feedReserve: limit * 0.05,
    copyReserve,
    storeReserve: copyReserve + limit / 16,
    buffers: Math.max(limit / 4, 32 * MIB),
  };
}
