/**
 * Keeps the partitions in this node's durable store up to date. It decides when a partition is due to be written (S10),
 * whether writing its changed keys is enough or all keys must be compared with the stored rows (S3), and when a stored
 * copy can be deleted (S19).
 */

import { smallestOf } from '../../base/arrays.ts';
import { deferMsOf } from '../../base/merge-delay.ts';
import { origins } from '../../base/origins.ts';
import { compareRevisions, NO_REVISION, type Revision, revisionText } from '../../base/revision.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { electorateOf } from '../../cluster/electorate.ts';
import type { StoredPartition } from '../../cluster/map-store.ts';
import {
  type BatchPart,
  type BatchResult,
  type RejectedRow,
  StoreError,
  type Watermark,
} from '../../durable/store-port.ts';
import { haveSameOrigin } from '../../protocol/cluster-id.ts';
import { displayKey } from '../../protocol/deadlock-cycle.ts';
import type { StoredDifference } from '../../state/snapshot/base-copy.ts';
import type { NodeContext } from '../context.ts';
import { BatchPlanner } from './batch-planner.ts';
import { isSameCopy } from './copy-preloader.ts';
import type { DurablePartition } from './durable-partition.ts';
import { notedBytesOf, notesBudgetBytes } from './notes-budget.ts';
import type { StoreSession } from './store-session.ts';
import { TableBatch } from './table-batch.ts';

/**
 * How long a primary lets changes accumulate in write-behind mode. The delay is checked on every tick, so a batch
 * starts within 500 ms of a change.
 */
const PRIMARY_DELAY_MS = 400;
const BACKUP_DELAY_MS = 5000;
/**
 * A partition counts as busy once its record of changed keys has this size, which is about forty keys. Busy partitions
 * are written in staggered time slots of `TIME_SLOT_MS`, or two ticks.
 */
const BUSY_NOTES_BYTES = 500;
const TIME_SLOT_MS = 200;
/** The size of the change note for one written key. */
const NOTE_BYTES = 12;
/** With `store-merge=size`, partitions share batches while the node's unstored rows have less than about this size. */
const GROUPED_BYTES_MAX: number = 4 * 1024 * 1024;
/**
 * The delay, per store mode, after which the stored watermark is advanced over log entries that changed no key. This
 * makes all stored copies of a partition converge on the same watermark.
 */
const MARK_DELAY_MS = { behind: 5000, through: 1000 } as const;
/**
 * The watermark of a partition with TTLs is rewritten this often even without new log entries, so that its timestamps
 * stay recent (S18).
 */
const CLOCK_MARK_MS = { running: 10_000, stopping: 1000 } as const;
const RETRY_REJECTED_MS = 3_600_000;
/** After failing for this long, the store is considered to be in an outage of unknown length (S4). */
const OUTAGE_MS = 3000;
/** The maximum number of rows rejected by the database that are logged per batch. */
const LOGGED_ROWS_MAX = 10;

export class CopyWriter {
  batches = 0;
  /** True if the last call of `planBatch` found a comparison, or more differences than fit into one batch. */
  hasBacklog = false;
  readonly #context: NodeContext;
  readonly #session: StoreSession;
  /** Maps a partition to the revision of its last log entry on this node at the time of a forced recovery. */
  readonly #recoveredAt: Map<number, Revision> = new Map();
  readonly #notesBudget: number;
  readonly #planner: BatchPlanner;
  /** The partitions for which this node has committed a batch since it started. */
  readonly #written: Set<number> = new Set();
  /** The partitions whose last batch ran out of memory even though it contained no other partition. */
  readonly #oversized: Set<number> = new Set();
  #isWriting = false;
  #backupDelayMs: number = BACKUP_DELAY_MS;
  /** When the next batch is due under the cluster map `#plannedFor`, which is null unless batches are grouped. */
  #nextDueMs = 0;
  #plannedFor: ClusterMap | null = null;

  constructor(context: NodeContext, session: StoreSession) {
    this.#context = context;
    this.#session = session;
    this.#notesBudget = notesBudgetBytes(context.settings.memoryBytesMax);
    this.#planner = new BatchPlanner(this.#notesBudget, context.settings.comparedKeysMax);
  }

  /** False if the store is in an outage and no batch is in flight that might end the outage. */
  get isProgressing(): boolean {
    const { failure, failingSinceMs } = this.#session;
    return this.#isWriting || failure === null || this.#context.nowMs - failingSinceMs < OUTAGE_MS;
  }

  /** Makes backups write as early as primaries, so that little is unstored when write-through mode starts (S40). */
  skipBackupDelay(isSkipped: boolean): void {
    this.#backupDelayMs = isSkipped ? PRIMARY_DELAY_MS : BACKUP_DELAY_MS;
  }

  isOversized({ id }: DurablePartition): boolean {
    return this.#oversized.has(id);
  }

  get #clusterMap(): ClusterMap {
    return this.#context.clusterMap as ClusterMap;
  }

  /**
   * Returns true if this node writes the partition to its store (S2). Only the primary writes to a shared store. Every
   * replica writes to its local store, except that a replica that is still catching up does not start a full
   * comparison.
   */
  isWriterOf(partition: DurablePartition): boolean {
    if (partition.replica.applied === origins.logPosition) return false;
    if (this.#session.store.kind === 'shared') return partition.primary !== null;
    return electorateOf(partition.entry).includes(this.#context.members.self) || !this.needsComparison(partition);
  }

  /**
   * Returns the watermark of the partition's stored copy. Returns null if the copy cannot be trusted or does not belong
   * to the partition's current log history, or if this node does not know which of its rows were rejected (S13).
   */
  markOf({ id, entry, refused }: DurablePartition): Watermark | null {
    const mark = this.#trustedMarkOf(id, entry);
    return this.#session.hasClaimed(id, entry.epoch) && mark?.refused === refused.length ? mark : null;
  }

  #trustedMarkOf(id: number, entry: MapPartition): Watermark | null {
    const session = this.#session;
    const mark = session.markOf(id);
    if (mark === null || session.damage !== null || session.suspect.has(id)) return null;
    return this.#isInCurrentHistory(mark, entry) ? mark : null;
  }

  #isInCurrentHistory({ cluster, epoch }: Watermark, entry: MapPartition): boolean {
    return cluster === this.#clusterMap.settings.clusterId && epoch >= entry.firstEpoch && epoch <= entry.epoch;
  }

  /**
   * Returns true if writing only the changed keys cannot bring the stored copy up to date, so that all keys must be
   * compared with the stored rows (S3).
   */
  needsComparison(partition: DurablePartition): boolean {
    const mark = this.markOf(partition);
    if (mark === null || mark.position < partition.notes.since) return true;
    return mark.refused > 0 && this.#context.nowMs - partition.comparedAtMs >= RETRY_REJECTED_MS;
  }

  /**
   * Returns true if this node has changes of the partition that it still has to store. Also true while a stopping node
   * has yet to check that its SQLite file still exists.
   */
  hasPendingWrite(partition: DurablePartition): boolean {
    if (!this.isWriterOf(partition)) return false;
    return this.#session.needsLastRead || (this.markOf(partition)?.position ?? -1) < partition.notes.lastChange;
  }

  /**
   * Returns true if the stored watermark lags behind the replica's applied position, even if the missing log entries
   * changed no key.
   */
  isBehind(partition: DurablePartition): boolean {
    return this.isWriterOf(partition) && (this.markOf(partition)?.position ?? -1) < partition.replica.applied;
  }

  /**
   * Returns true if the partition's stored copy needs a full comparison and has not been written since this node
   * started.
   */
  awaitsFirstComparison(partition: DurablePartition): boolean {
    return !this.#written.has(partition.id) && this.isWriterOf(partition) && this.needsComparison(partition);
  }

  /**
   * Returns the age of the partition's oldest change that this node has not stored yet, or 0 if there is none (S20).
   */
  lagMs(partition: DurablePartition): number {
    return this.hasPendingWrite(partition) ? this.unstoredMs(partition) : 0;
  }

  /** Returns the age of the partition's oldest change that this node's store lacks, whichever node has to write it. */
  unstoredMs(partition: DurablePartition): number {
    return partition.times.ageMs(this.#storedPosition(partition), this.#context.nowMs);
  }

  /**
   * Returns the log position up to which this node's store has the partition's changes. A node that has not claimed a
   * shared copy does not know its watermark, and relies on the position that the primaries have reported (S5).
   */
  #storedPosition({ id, entry, settled }: DurablePartition): number {
    if (!this.#session.hasClaimed(id, entry.epoch)) return settled;
    return this.#trustedMarkOf(id, entry)?.position ?? 0;
  }

  /**
   * Returns the partitions for the next batch, or an empty array if none is due. The caller must start the batch
   * immediately.
   */
  planBatch(partitions: readonly DurablePartition[]): DurablePartition[] {
    const comparisons: DurablePartition[] = [];
    const current: DurablePartition[] = [];
    for (const partition of partitions)
      if (this.#mayWrite(partition)) (this.needsComparison(partition) ? comparisons : current).push(partition);
    // Skip the write-behind delay if waiting could push the record of changed keys over its memory budget (S4).
    const isUrgent = comparisons.length > 0 || notedBytesOf(current) > this.#notesBudget / 2;
    const mergesBySize = this.#session.store.kind === 'local' && this.#clusterMap.settings.storeMergeMs === 'size';
    const isGrouped = mergesBySize && changedBytesOf(current) < GROUPED_BYTES_MAX;
    const isDue = (partition: DurablePartition): boolean => {
      const mark = this.markOf(partition) as Watermark;
      return (isUrgent && mark.position < partition.notes.lastChange) || this.#isDue(partition, mark, !isGrouped);
    };
    let differences = current.filter(isDue);
    if (isGrouped && differences.length > 0)
      differences = current.filter((partition) => this.#isDueSoon(partition) || isDue(partition));
    this.hasBacklog = comparisons.length > 0 || !this.#planner.allows(differences.length);
    const isSteady = isGrouped && current.length === partitions.length && differences.length === 0;
    this.#plannedFor = isSteady ? this.#clusterMap : null;
    if (isSteady) {
      const waitsMs = current.map((partition) => this.#delayMs(partition) - this.unstoredMs(partition));
      this.#nextDueMs = this.#context.nowMs + smallestOf(waitsMs);
    }
    return this.#planner.next(differences, comparisons);
  }

  /**
   * Returns true if batches are grouped, and no change can be due yet in write-behind mode (S10). `plannedAtMs` is the
   * time of the last tick that looked for a job.
   */
  canWait(partitions: readonly DurablePartition[], plannedAtMs: number): boolean {
    const { nowMs, stopping } = this.#context;
    if (this.#plannedFor !== this.#clusterMap || stopping || this.#session.failure !== null) return false;
    if (nowMs >= Math.min(this.#nextDueMs, plannedAtMs + PRIMARY_DELAY_MS)) return false;
    const isAnyLeaving = this.#clusterMap.members.some((member) => member?.health === 'leaving');
    return !isAnyLeaving && notedBytesOf(partitions) <= this.#notesBudget / 2;
  }

  /**
   * The fast alternative to `planBatch` in write-through mode. It checks only the partitions that have changed since
   * its last call, and returns those that must be written. Returns null if one batch of differences is not enough.
   */
  planChanges(partitions: readonly DurablePartition[]): DurablePartition[] | null {
    const due: DurablePartition[] = [];
    let isSimple = true;
    for (let index = 0; index < partitions.length; index += 1) {
      const partition = partitions[index] as DurablePartition;
      const { lastChange } = partition.notes;
      if (lastChange === partition.plannedChange) continue;
      partition.plannedChange = lastChange;
      if (!this.isWriterOf(partition)) continue;
      if (this.needsComparison(partition)) isSimple = false;
      else if ((this.#session.markOf(partition.id) as Watermark).position < lastChange) due.push(partition);
    }
    return isSimple && this.#planner.allows(due.length) ? due : null;
  }

  /**
   * Returns true if this node may write the partition now. A stored copy must never move backwards, so the replica
   * first has to apply its log up to the stored watermark (S3).
   */
  #mayWrite(partition: DurablePartition): boolean {
    const { id, entry, replica, settled } = partition;
    if (!this.isWriterOf(partition) || !this.#session.hasClaimed(id, entry.epoch)) return false;
    const mark = this.#session.markOf(id);
    if (mark === null || !this.#isInCurrentHistory(mark, entry)) return replica.applied >= settled;
    if (!this.#session.suspect.has(id)) return replica.applied >= mark.position;
    // The watermark of a suspect copy may be bogus, or another primary may have repaired the copy in the meantime.
    return replica.applied >= Math.max(settled, Math.min(mark.position, replica.log.next));
  }

  /** Returns true if the partition's changes would otherwise need a batch of their own within the primary's delay. */
  #isDueSoon(partition: DurablePartition): boolean {
    return this.unstoredMs(partition) > this.#delayMs(partition) - PRIMARY_DELAY_MS;
  }

  #isDue(partition: DurablePartition, mark: Watermark, isStaggered: boolean): boolean {
    const { replica, notes, primary } = partition;
    const { nowMs, stopping } = this.#context;
    if (mark.position === replica.applied) return this.#needsClockRefresh(partition);
    if (mark.epoch < replica.state.appliedEpoch || stopping || this.#hasLeavingReplica(partition)) return true;
    const mode = this.#clusterMap.store?.mode ?? 'behind';
    // Write immediately before a hand-over. Otherwise the next primary's record of changed keys might start after the
    // stored watermark, which would force a full comparison (S5).
    if (primary !== null && primary.closedFor !== null) return true;
    if (notes.lastChange <= mark.position) return nowMs - partition.writtenAtMs >= MARK_DELAY_MS[mode];
    if (mode === 'through') return true;
    const delayMs = this.#delayMs(partition);
    const ageMs = partition.times.ageMs(mark.position, nowMs);
    if (ageMs >= delayMs) return true;
    if (!isStaggered) return false;
    // Spread busy partitions evenly over the delay. Writing them all together would take the CPU away from requests for
    // too long.
    const sinceSlotMs = (nowMs + (partition.id * delayMs) / this.#context.partitionCount) % delayMs;
    return (
      notes.notedBytes >= BUSY_NOTES_BYTES && sinceSlotMs < Math.min(ageMs, nowMs - partition.writtenAtMs, TIME_SLOT_MS)
    );
  }

  #needsClockRefresh({ replica, writtenAtMs }: DurablePartition): boolean {
    if (replica.state.keys.earliestDeadlineMs() === Number.POSITIVE_INFINITY) return false;
    const { nowMs, stopping } = this.#context;
    if (stopping) return nowMs - writtenAtMs >= CLOCK_MARK_MS.stopping;
    // All idle partitions become due at the same moment and share one transaction.
    return writtenAtMs < nowMs - (nowMs % CLOCK_MARK_MS.running);
  }

  /**
   * Returns true if one of the partition's replicas is shutting down. That node waits until its writes are stored, so
   * batches should start without delay (S30).
   */
  #hasLeavingReplica({ entry }: DurablePartition): boolean {
    const { members } = this.#clusterMap;
    return entry.target.some((slot) => members[slot]?.health === 'leaving');
  }

  /**
   * Returns how long changes may wait before they are stored. A backup uses the longer delay only while the primary's
   * own stored copy is up to date.
   */
  #delayMs({ primary, entry, stored }: DurablePartition): number {
    const primaryId = this.#clusterMap.members[entry.primary]?.id ?? -1;
    return primary === null && stored.durable.includes(primaryId) ? this.#backupDelayMs : PRIMARY_DELAY_MS;
  }

  /**
   * Writes the given partitions to the store in one batch.
   * @throws StoreError if the store fails or the batch runs out of memory.
   */
  async write(partitions: readonly DurablePartition[]): Promise<void> {
    const { memory, log } = this.#context;
    // A partition that ran out of memory on its own may exceed the store's memory reserve. The excess counts against
    // --max-memory, so client writes may be rejected until the batch finishes (S4).
    const isOversized = this.#oversized.size > 0 && partitions.some(({ id }) => this.#oversized.has(id));
    const reserve = isOversized ? Number.POSITIVE_INFINITY : memory.limits.storeReserve;
    const { store, settings } = this.#clusterMap;
    const mayJournal = store?.mode === 'through';
    const deferMs = deferMsOf(settings.storeMergeMs);
    const batch = new TableBatch((bytes) => memory.reserveForCopy(bytes, reserve), mayJournal, deferMs);
    const stillRefused = partitions.map((partition) => this.#add(batch, partition));
    batch.onCompared = ({ partition, to }): void => {
      (partitions.find(({ id }) => id === partition) as DurablePartition).comparingAt = to.position;
    };
    this.#isWriting = true;
    let result: BatchResult;
    try {
      result = await this.#session.write(batch);
    } finally {
      batch.close();
      this.#isWriting = false;
      for (const partition of partitions) partition.comparingAt = null;
    }
    if (batch.isOutOfMemory) {
      this.#planner.onOutOfMemory(partitions.length);
      if (partitions.length === 1) this.#oversized.add((partitions[0] as DurablePartition).id);
      throw new StoreError(
        'transient',
        'not enough memory to retain the keys that changed while a batch was being stored; raise --max-memory',
      );
    }
    this.#planner.onCommitted();
    this.#session.onSuccess();
    this.batches += 1;
    for (let index = 0; index < partitions.length; index += 1) {
      const partition = partitions[index] as DurablePartition;
      if (result.leftOut.includes(partition.id)) continue;
      this.#written.add(partition.id);
      partition.replica.state.storedDifference = null;
      this.#oversized.delete(partition.id);
      if (result.refused.length + partition.refused.length === 0) continue;
      const refused = result.refused.filter((row) => row.partition === partition.id);
      if (refused.length + partition.refused.length > 0)
        partition.refused = [...(stillRefused[index] ?? []), ...refused];
    }
    for (const row of result.refused.slice(0, LOGGED_ROWS_MAX)) {
      const fields = {
        key: displayKey(row.key),
        revision: revisionText(row),
        reason: row.reason,
        rows: result.refused.length,
      };
      log.write('error', 'store refuses a row: the key is in memory only', fields);
    }
  }

  /**
   * Adds a partition to the batch. Returns the rows that the database rejected earlier and that this batch does not
   * retry (S13).
   */
  #add(batch: TableBatch, partition: DurablePartition): RejectedRow[] {
    const { id, entry, replica, notes } = partition;
    const { keys } = replica.state;
    const from = this.#session.markOf(id);
    const position = from?.position ?? 0;
    const known = this.#knownDifference(partition);
    const isWhole = known === null && this.needsComparison(partition);
    const refused = partition.refused.filter(({ key }) => {
      const slot = keys.find(key, 0, key.length);
      return !isWhole && slot >= 0 && !keys.isEphemeral(slot) && !notes.isWrittenAfter(position, slot);
    });
    const to = this.#currentMark(partition, refused.length);
    const part: BatchPart = {
      partition: id,
      writerEpoch: entry.epoch,
      from,
      to,
      isWhole,
      rescueAbove: isWhole ? this.#rescueAbove(id) : null,
    };
    if (isWhole) batch.addAll(part, keys, () => (partition.notes === notes ? this.#laterMark(partition, part) : null));
    else if (known === null) batch.add(part, keys, position);
    else batch.addKnown(part, keys, known);
    partition.writtenAtMs = this.#context.nowMs;
    if (isWhole) {
      partition.comparedAtMs = this.#context.nowMs;
      partition.comparingAt = to.position;
    }
    return refused;
  }

  #currentMark(partition: DurablePartition, refused: number): Watermark {
    const { state, applied: position } = partition.replica;
    const { keys, appliedEpoch: epoch, appliedOperation: operation } = state;
    const { logMs, unixMs } = partition.markTimes();
    const cluster = this.#clusterMap.settings.clusterId;
    return { cluster, epoch, operation, position, logMs, unixMs, keys: keys.persistentSize, refused };
  }

  /**
   * Returns the current watermark for the comparison that started as `part`, or null if it must not store this state.
   * The state must be committed (S31) and of the same history, and the claim of a shared copy must cover it (S6).
   */
  #laterMark(partition: DurablePartition, part: BatchPart): Watermark | null {
    this.#context.touch();
    const mark = this.#currentMark(partition, 0);
    if (mark.position > partition.replica.core.commit || mark.cluster !== part.to.cluster) return null;
    return this.#session.store.kind === 'local' || mark.epoch <= part.writerEpoch ? mark : null;
  }

  /**
   * Returns the keys that a differential snapshot changed in the stored copy, if writing them and the later changes can
   * replace a comparison. Only a comparison repairs an untrusted copy and saves rows to a backup file (S19, S36).
   */
  #knownDifference({ id, replica, notes }: DurablePartition): StoredDifference | null {
    const session = this.#session;
    const known = replica.state.storedDifference;
    if (known === null || session.suspect.has(id) || notes.since > known.position) return null;
    return isSameCopy(known.mark, session.markOf(id)) && this.#rescueAbove(id) === null ? known : null;
  }

  /**
   * Records the last revision that each local replica held when the cluster was recovered by force. `before` is the
   * cluster map from before the recovery.
   */
  onRecovered(partitions: readonly DurablePartition[], before: ClusterMap): void {
    for (const { id, replica } of partitions) {
      const { epoch } = before.partitions[id] as MapPartition;
      this.#recoveredAt.set(id, replica.core.epochs.lastNotAbove(epoch, Number.POSITIVE_INFINITY, replica.log.next));
    }
  }

  /**
   * Returns the revision above which stored rows must be saved to a backup file before they are replaced, or null if
   * there are no such rows. A copy from before a load or a recovery may hold writes that the partition no longer has
   * (S19).
   */
  #rescueAbove(partition: number): Revision | null {
    const mark = this.#session.markOf(partition);
    if (mark === null || mark.keys === 0) return null;
    const { epoch, operation } = this.#includedRevision(partition, mark);
    return compareRevisions(mark, { epoch, operation }) > 0 ? { epoch, operation } : null;
  }

  /**
   * Returns the revision up to which the partition's current history is known to include the writes of the stored copy
   * with the watermark `mark`.
   */
  #includedRevision(partition: number, mark: Watermark): Revision {
    const { partitions, settings, store } = this.#clusterMap;
    if (mark.epoch >= (partitions[partition] as MapPartition).firstEpoch) {
      if (mark.cluster === settings.clusterId) return mark;
      if (haveSameOrigin(mark.cluster, settings.clusterId)) return this.#recoveredAt.get(partition) ?? NO_REVISION;
    }
    const forks = store?.partitions[partition]?.forks.filter(({ firstEpoch }) => firstEpoch > mark.epoch) ?? [];
    return forks.sort(compareRevisions)[0] ?? NO_REVISION;
  }

  /**
   * Returns a job that deletes a partition from the local store once this node no longer hosts it and other members
   * have stored it, or null if there is no such partition (S19).
   */
  nextDropJob(): (() => Promise<void>) | null {
    const { store, copies } = this.#session;
    const { control, replicas } = this.#context;
    if (store.kind !== 'local') return null;
    for (const { partition, mark } of copies.values()) {
      if (mark === null || replicas[partition] !== null || this.#context.elected.has(partition)) continue;
      const { primary, firstEpoch } = this.#clusterMap.partitions[partition] as MapPartition;
      const stored = this.#clusterMap.store?.partitions[partition] as StoredPartition;
      const { durable, floor } = stored;
      const isPassed = floor.epoch >= firstEpoch && floor.operation > 0 && compareRevisions(floor, mark) >= 0;
      if (primary === NO_MEMBER || !isPassed || durable.length === 0 || durable.includes(control.nodeId)) continue;
      return () => this.#session.drop(store, partition, this.#rescueAbove(partition));
    }
    return null;
  }
}

/** Estimates the size of the changed rows from the average size of each partition's keys. */
function changedBytesOf(partitions: readonly DurablePartition[]): number {
  let bytes = 0;
  for (const { notes, replica } of partitions) {
    const { keys } = replica.state;
    bytes += (notes.notedBytes / NOTE_BYTES) * (keys.bytes / Math.max(1, keys.size));
  }
  return bytes;
}
