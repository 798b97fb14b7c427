/**
 * The backup role for one partition, whether the replica is in sync or still catching up. It appends the primary's log
 * entries, applies those that are committed, and tracks what to acknowledge.
 */
import { readU48 } from '../../base/bytes.ts';
import { sharedViewOf } from '../../base/shared-view.ts';
import { patchedBytesIn } from '../../protocol/atomic-codec.ts';
import { operationOfEntry, WriteKind, writesKey } from '../../protocol/operations.ts';
import * as codec from '../../protocol/peer-codec.ts';
import { keyEndOf } from '../../protocol/write.ts';
import { AcceptStatus, Backup } from '../../replication/backup.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { ENTRY_REQUEST } from '../../replication/entry-layout.ts';
import { uploadOfEntry } from '../../state/entry-check.ts';
import type { Uploads } from '../connection/uploads.ts';
import type { PartitionReplica } from './partition-replica.ts';

export class PartitionBackup {
  readonly id: number;
  /** The epoch of the primary that this backup follows, according to the cluster map. */
  readonly epoch: number;
  /** The primary's member slot in the cluster map. */
  readonly primaryMember: number;
  readonly replica: PartitionReplica;
  readonly backup: Backup;
  /** The status to acknowledge to the primary at the end of this event-loop turn. */
  ackStatus: number = AcceptStatus.held;
  /** True if an acknowledgement is scheduled for the end of this event-loop turn. */
  dirty = false;
  /**
   * True once the primary has sent a record since the last `announce`, which shows that it knows where this log ends.
   */
  hasReceivedRecord = false;
  /** The monotonic time at which this backup last reported the end of its log to the primary. */
  announcedAtMs: number = Number.NEGATIVE_INFINITY;
  /** True once this node has taken another role for the partition or follows another primary. */
  ended = false;
  /** The entries from this log position on change no key. */
  #keyWritesEnd: number;

  constructor(replica: PartitionReplica, epoch: number, primaryMember: number) {
    this.id = replica.id;
    this.replica = replica;
    this.epoch = epoch;
    this.primaryMember = primaryMember;
    this.#keyWritesEnd = replica.log.next;
    this.backup = new Backup(replica.core);
    replica.core.promise(epoch);
  }

  /** True if the replica has the log up to an entry of the current primary. */
  get isFollowing(): boolean {
    return (
      this.replica.core.epochs.lastEpoch === this.epoch &&
      !(this.hasReceivedRecord && this.ackStatus !== AcceptStatus.held)
    );
  }

  /** Prepares an acknowledgement that reports where this backup's log ends, so that the primary resumes from there. */
  announce(nowMs: number): void {
    this.announcedAtMs = nowMs;
    this.hasReceivedRecord = false;
    this.backup.lacking = this.replica.core.last;
    this.ackStatus = AcceptStatus.mismatch;
  }

  /**
   * Validates the replication record at `at` before it is passed to `record`. Returns false if a correct primary could
   * not have sent it. If a new entry refers to an uploaded large value, the value is moved out of `uploads` so that it
   * cannot be discarded before the entry is applied.
   */
  canTake(bytes: Uint8Array, at: number, uploads: Uploads): boolean {
    const view = sharedViewOf(bytes);
    const epoch = view.getUint32(at + codec.RECORD_EPOCH);
    const operation = view.getInt32(at + codec.RECORD_OPERATION);
    const upload = uploadOfEntry(bytes, at + codec.RECORD_KIND);
    if (upload < 0 && this.backup.isNext(epoch, operation)) return true; // This is the common case.
    this.replica.applyDeferred(); // The checks below depend on how far the log has been trimmed.
    const position = this.backup.appendPositionOf(epoch, operation, bytes, at + codec.RECORD_KIND);
    if (this.backup.wouldTruncateCommitted(position)) return false;
    if (upload < 0 || position < 0) return true;
    if (this.replica.hasValue(upload)) {
      uploads.drop(upload); // The value is a duplicate.
      return true;
    }
    const value = uploads.take(upload);
    if (value === null) return false;
    this.replica.addValue(upload, value);
    return true;
  }

  /**
   * Processes the replication record in `bytes[at, end)`, received at `nowMs`. Returns true if it must be acknowledged.
   */
  record(bytes: Uint8Array, at: number, end: number, nowMs: number): boolean {
    const { backup } = this;
    this.hasReceivedRecord = true;
    const view = sharedViewOf(bytes);
    const epoch = view.getUint32(at + codec.RECORD_EPOCH);
    const isEntry = bytes[at + codec.RECORD_KIND] !== EntryKind.commitOnly;
    const { core } = this.replica;
    if (isEntry) this.#accept(epoch, view.getInt32(at + codec.RECORD_OPERATION), bytes, at, end, nowMs);
    else if (epoch === core.epochs.lastEpoch) core.observeTime(readU48(bytes, at + codec.RECORD_KIND + 1), nowMs);
    if (backup.committed(epoch, view.getInt32(at + codec.RECORD_COMMIT))) this.replica.onCommitted(this.#keyWritesEnd);
    return isEntry;
  }

  #accept(epoch: number, operation: number, bytes: Uint8Array, at: number, end: number, nowMs: number): void {
    const { backup } = this;
    const { truncated } = backup;
    const { log } = this.replica.core;
    const { next } = log;
    this.ackStatus = backup.accept(this.epoch, epoch, operation, bytes, at + codec.RECORD_KIND, end, nowMs);
    const kind = bytes[at + codec.RECORD_KIND] as number;
    // Only a write-through store needs to know which entries change keys.
    const row = this.replica.gate === null ? null : operationOfEntry(kind);
    if (row === null || writesKey(row, bytes, at + codec.RECORD_KIND + ENTRY_REQUEST)) this.#keyWritesEnd = log.next;
    if (log.next > next && kind === WriteKind.atomic)
      log.addBuiltBytes(patchedBytesIn(bytes, keyEndOf(bytes, at + codec.RECORD_KIND + ENTRY_REQUEST), end));
    if (backup.truncated !== truncated) this.replica.dropUnreferenced();
  }
}
