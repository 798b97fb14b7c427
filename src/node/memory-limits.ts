/**
 * The thresholds that follow from --max-memory. The option limits what clients write. Everything that a full node needs in
 * order to stay usable and to recover has a bounded reserve above it (H9).
 */

const MIB = 1024 * 1024;

/** A process needs at least this multiple of its limit in order to use the reserves. */
export const PROCESS_BYTES_PER_LIMIT = 1.5;

export interface MemoryLimits {
  /** Status and log warn from here on. */
  readonly warning: number;
  /** Copies of popular keys stop here, so that they never cause a write to be rejected. */
  readonly spare: number;
  /** A node takes over additional partitions up to here, so that its own partitions still accept writes. */
  readonly takeover: number;
  /** From here on the node tells its primaries to reject writes. */
  readonly full: number;
  /** --max-memory itself. */
  readonly writes: number;
  /** Existing keys can be given a TTL up to here. */
  readonly deadlines: number;
  /** A node receives its own share of the partitions up to here. */
  readonly recovery: number;
  /**
   * The same for data that cannot be served otherwise, or that comes from a full primary. It differs from `recovery` only for
   * limits below 256 MiB, which a burst of writes can overshoot by more than a quarter.
   */
  readonly emergency: number;
  /** Locks and sessions may use this much each, however much the keys use. */
  readonly lockReserve: number;
  readonly sessionReserve: number;
  /** The same for export pages and for the old values that snapshots, exports and digests retain while keys change. */
  readonly copyReserve: number;
  /** The same for batches of the store. It is larger than `copyReserve`, so that exports cannot block the store. */
  readonly storeReserve: number;
}

/** Returns the thresholds in bytes for a --max-memory of `maxBytes`. All are infinite for 0, which means no limit. */
export function memoryLimitsOf(maxBytes: number): MemoryLimits {
  const limit = maxBytes === 0 ? Number.POSITIVE_INFINITY : maxBytes;
  const copyReserve = Math.max(limit / 8, Math.min(32 * MIB, limit / 2));
  return {
    warning: limit * 0.85,
    spare: limit * 0.9,
    takeover: limit * 0.95,
    full: limit * 0.99,
    writes: limit,
    deadlines: limit * 1.05,
    recovery: limit * 1.25,
    emergency: limit + Math.max(limit / 4, Math.min(64 * MIB, limit * 4)),
    lockReserve: limit * 0.05,
    sessionReserve: limit * 0.1,
    copyReserve,
    storeReserve: copyReserve + limit / 16,
  };
}
