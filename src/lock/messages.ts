/**
 * The reports of contended locks that primaries send to the commander for deadlock detection (L10). A lock is reported
 * only if one of its waiters holds another lock, because it cannot be part of a cycle otherwise.
 */
import type { OwnerFilter } from '../base/owner-filter.ts';

/** A granted lock request that blocks at least one waiter and whose owner is known. */
export interface ReportedGrant {
  /** The grant's fencing token, together with `operation`. */
  readonly epoch: number;
  readonly operation: number;
  readonly mode: number;
  /**
   * The owner's session ID, as 32 hex digits. `flow` identifies a sequential task within the client. Sessions whose IDs
   * share a prefix belong to the same client and share their flow IDs.
   */
  readonly session: string;
  readonly flow: number;
}

/** A waiting lock request. The session's attachment and the sequence number identify it uniquely. */
export interface ReportedWait {
  /** The revision of the log entry that attached the waiter's session to the partition, together with `operation`. */
  readonly epoch: number;
  readonly operation: number;
  readonly sequence: number;
  /** The requested lock mode. */
  readonly mode: number;
  /**
   * For a conversion that has priority over the queue, the fencing token of the grant being converted. Null for a
   * request in the ordinary queue.
   */
  readonly converts: { readonly epoch: number; readonly operation: number } | null;
  /** The owner's session ID. If `flow` is 0, the wait is reported only because other waits are queued after it. */
  readonly session: string;
  readonly flow: number;
  /** The session's name, for display. */
  readonly name: string;
  readonly waitsMs: number;
}

export interface ReportedLock {
  readonly partition: number;
  /** The lock's key, for display. It may be truncated, and the original bytes may not be valid UTF-8. */
  readonly key: string;
  readonly grants: readonly ReportedGrant[];
  /** The waits in the order in which they will be granted: conversions first, then the queue. */
  readonly waits: readonly ReportedWait[];
}

/** One page of the lock report that a node sends for deadlock detection (L16). */
export interface ReportPage {
  readonly isLast: boolean;
  /** True if the node skipped a partition with waiting requests because it could not confirm that it is the primary. */
  readonly isPartial: boolean;
  /** True if the first lock on this page continues the last lock of the previous page with more grants and waits. */
  readonly continuesLock: boolean;
  /** The owners that hold a contended lock. Set only on the last page of a report that was asked to list them. */
  readonly holders: OwnerFilter | null;
  readonly locks: readonly ReportedLock[];
}
