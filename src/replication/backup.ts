/**
 * The backup role of a partition replica, which appends the current primary's entries in order. A backup rejects
 * entries from a primary whose epoch is older than the newest it has seen (R2), and acknowledges only a contiguous
 * prefix of the log (R6). If its log diverges from the primary's, it truncates the log, but never below the commit
 * point (R15).
 */
import { readU32, readU48 } from '../base/bytes.ts';
import { compareRevisions, NO_REVISION, type Revision } from '../base/revision.ts';
import { EntryKind } from './entry-kind.ts';
import type { Replica } from './replica.ts';
import { ENTRY_HEAD_BYTES } from './replication-log.ts';

export const AcceptStatus = {
  /** The entry was appended, or was already in the log. */
  held: 0,
  /** The preceding entry is missing. The primary must resend from the entry after `lacking`. */
  mismatch: 1,
  /** The sender's epoch has been superseded (R2). */
  stale: 2,
} as const;

export class Backup {
  readonly replica: Replica;
  /**
   * After a `mismatch`, the last entry of this log that may match the primary's log. The lowest value is retained until
   * an entry is accepted, because later entries of the same batch would yield a value that is too high.
   */
  lacking: Revision = NO_REVISION;
  #isLacking = false;
  /** The total number of entries truncated because they diverged from the primary's log (R15). */
  truncated = 0;

  constructor(replica: Replica) {
    this.replica = replica;
  }

  /**
   * Processes a log entry received from the primary and returns an `AcceptStatus`. `source[start, end)` is the entry,
   * starting with its kind. `configuration` is the sender's epoch in the cluster map, and `nowMs` is monotonic time.
   */
  accept(
    configuration: number,
    epoch: number,
    operation: number,
    source: Uint8Array,
    start: number,
    end: number,
    nowMs: number,
  ): number {
    const { replica } = this;
    const { log, epochs } = replica;
    if (configuration < replica.promised) return AcceptStatus.stale;
    if (epoch === epochs.lastEpoch && operation === epochs.lastOperation(log.next) + 1) {
      log.appendRaw(epoch, operation, source, start, end);
      replica.observeTime(readU48(source, start + 1), nowMs);
      this.#isLacking = false;
      return AcceptStatus.held;
    }
    return this.#acceptOutOfSequence(epoch, operation, source, start, end, nowMs);
  }

  /**
   * Handles an entry that is not simply the next one in the current epoch: a duplicate, a gap, a conflict or the first
   * entry of a new epoch.
   */
  #acceptOutOfSequence(
    epoch: number,
    operation: number,
    source: Uint8Array,
    start: number,
    end: number,
    nowMs: number,
  ): number {
    const { replica } = this;
    const { log, epochs } = replica;
    if (epochs.isForgotten(epoch) || epochs.after(epoch, operation, log.next) >= 0) return AcceptStatus.held;
    const isBarrier = source[start] === EntryKind.barrier;
    const previousEpoch = isBarrier ? readU32(source, start + ENTRY_HEAD_BYTES) : epoch;
    const previousOperation = isBarrier ? readU32(source, start + ENTRY_HEAD_BYTES + 4) : operation - 1;
    const after = epochs.after(previousEpoch, previousOperation, log.next);
    if (after < 0) {
      const common = epochs.lastNotAbove(previousEpoch, previousOperation, log.next);
      if (!this.#isLacking || compareRevisions(this.lacking, common) > 0) this.lacking = common;
      this.#isLacking = true;
      return AcceptStatus.mismatch;
    }
    this.#isLacking = false;
    if (after < log.next) this.#truncate(after);
    const position = log.appendRaw(epoch, operation, source, start, end);
    if (isBarrier) epochs.add(epoch, position);
    // The entry starts an epoch or replaces truncated entries, so earlier clock readings came from another primary
    // (R23).
    replica.resetTime(readU48(source, start + 1), nowMs);
    return AcceptStatus.held;
  }

  #truncate(position: number): void {
    this.truncated += this.replica.log.next - position;
    this.replica.truncate(position);
  }

  /** Returns true if the revision directly follows the last entry of the log, in the same epoch. */
  isNext(epoch: number, operation: number): boolean {
    const { epochs, log } = this.replica;
    return epoch === epochs.lastEpoch && operation === epochs.lastOperation(log.next) + 1;
  }

  /**
   * Returns the log position at which the entry at `source[start]` would be appended. Returns -1 if the log already
   * contains the entry or lacks its predecessor.
   */
  appendPositionOf(epoch: number, operation: number, source: Uint8Array, start: number): number {
    const { log, epochs } = this.replica;
    if (this.isNext(epoch, operation)) return log.next;
    if (epochs.isForgotten(epoch) || epochs.after(epoch, operation, log.next) >= 0) return -1;
    if (source[start] !== EntryKind.barrier) return epochs.after(epoch, operation - 1, log.next);
    const body = start + ENTRY_HEAD_BYTES;
    return epochs.after(readU32(source, body), readU32(source, body + 4), log.next);
  }

  /**
   * Returns true if appending at `place`, the result of `appendPositionOf`, would truncate committed entries. A
   * correct primary never causes this, so the caller uses it to validate received entries before accepting them.
   */
  wouldTruncateCommitted(place: number): boolean {
    return place >= 0 && place < this.replica.commit;
  }

  /**
   * Advances the commit point to revision (epoch, operation), as reported by the primary. Operation 0 means that
   * nothing in this epoch is committed yet and is ignored. Returns true if the commit point advanced.
   */
  committed(epoch: number, operation: number): boolean {
    const { replica } = this;
    const { log, epochs } = replica;
    if (epoch !== epochs.lastEpoch || operation < 1) return false;
    const behind = epochs.lastOperation(log.next) - operation;
    const known = behind > 0 ? log.next - behind : log.next;
    if (known <= replica.commit) return false;
    replica.commit = known;
    return true;
  }
}
