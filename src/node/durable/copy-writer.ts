/** Brings the copies in this node's store forward: which are due (S10), by a difference or by a comparison (S3), and which go (S19). */
import { compareRevisions, NO_REVISION, type Revision, revisionText } from '../../base/revision.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { electorateOf } from '../../cluster/electorate.ts';
import type { StoredPartition } from '../../cluster/map-store.ts';
import { type BatchPart, type Mark, type RefusedRow, StoreError } from '../../durable/store-port.ts';
import { areOfOneCluster } from '../../protocol/cluster-id.ts';
import type { NodeContext } from '../context.ts';
import { BatchPlanner } from './batch-planner.ts';
import { type DurablePartition, keyText } from './durable-partition.ts';
import { notedBytesOf, notesBudgetBytes } from './notes-budget.ts';
import type { StoreSession } from './store-session.ts';
import { TableBatch } from './table-batch.ts';

/** Looked at every tick, so that a batch begins within 500 ms. */
const PRIMARY_DELAY_MS = 400;
const BACKUP_DELAY_MS = 5000;
/** About forty keys. A partition's turn lasts for two ticks. */
const BUSY_NOTES_BYTES = 500;
const TURN_MS = 200;
/** Entries that change no key move the mark after this time, so that all copies come to the same one. */
const MARK_DELAY_MS = { behind: 5000, through: 1000 } as const;
/** S18: the mark of a partition with TTLs is rewritten this often even without new entries, so that its times stay recent. */
const CLOCK_MARK_MS = { running: 10_000, stopping: 1000 } as const;
const REFUSED_AGAIN_MS = 3_600_000;
/** A store that has failed for this long is in an outage, which may last for any time (S4). */
const OUTAGE_MS = 3000;
/** Of the rows that are refused in one batch. */
const LOGGED_ROWS_MAX = 10;

export class CopyWriter {
  batches = 0;
  readonly #context: NodeContext;
  readonly #session: StoreSession;
  /** By partition: its last entry here when this node survived a forced recovery. */
  readonly #recoveredAt: Map<number, Revision> = new Map();
  readonly #notesBudget: number;
  readonly #planner: BatchPlanner;
  /** The partitions for which this node has committed a batch since it started. */
  readonly #written: Set<number> = new Set();
  /** The partitions whose last batch ran out of memory although it had no other part. */
  readonly #outgrown: Set<number> = new Set();
  #isWriting = false;

  constructor(context: NodeContext, session: StoreSession) {
    this.#context = context;
    this.#session = session;
    this.#notesBudget = notesBudgetBytes(context.settings.memoryBytesMax);
    this.#planner = new BatchPlanner(this.#notesBudget, context.settings.comparedKeysMax);
  }

  /** False during an outage of the store, unless a batch is in flight that may end it. */
  get isProgressing(): boolean {
    const { failure, failingSinceMs } = this.#session;
    return this.#isWriting || failure === null || this.#context.nowMs - failingSinceMs < OUTAGE_MS;
  }

  get #clusterMap(): ClusterMap {
    return this.#context.clusterMap as ClusterMap;
  }

  /** S2. A replica that is still being filled begins no copy. */
  isWriterOf(partition: DurablePartition): boolean {
    if (partition.kept.applied === 0) return false;
    if (this.#session.store.kind === 'shared') return partition.primary !== null;
    return electorateOf(partition.entry).includes(this.#context.members.self) || !this.needsComparison(partition);
  }

  /** The mark of the copy, if that is a state of the partition's present history and can be believed. */
  markOf({ id, entry, refused }: DurablePartition): Mark | null {
    const session = this.#session;
    const mark = session.markOf(id);
    if (mark === null || session.damage !== null || session.suspect.has(id)) return null;
    const isKnown = session.hasClaimed(id, entry.epoch) && mark.refused === refused.length;
    return isKnown && this.#isOfHistory(mark, entry) ? mark : null;
  }

  #isOfHistory({ cluster, epoch }: Mark, entry: MapPartition): boolean {
    return cluster === this.#clusterMap.settings.clusterId && epoch >= entry.firstEpoch && epoch <= entry.epoch;
  }

  /** S3: a difference cannot bring the copy forward. */
  needsComparison(partition: DurablePartition): boolean {
    const mark = this.markOf(partition);
    if (mark === null || mark.position < partition.notes.since) return true;
    return mark.refused > 0 && this.#context.nowMs - partition.comparedAtMs >= REFUSED_AGAIN_MS;
  }

  /** This node has a change to store, or it is stopping and has yet to check that its file is still there. */
  owes(partition: DurablePartition): boolean {
    if (!this.isWriterOf(partition)) return false;
    return this.#session.needsLastRead || (this.markOf(partition)?.position ?? -1) < partition.notes.lastChange;
  }

  /** The mark is behind the replica, if only by entries that changed no key. */
  isBehind(partition: DurablePartition): boolean {
    return this.isWriterOf(partition) && (this.markOf(partition)?.position ?? -1) < partition.kept.applied;
  }

  /** The copy has not been up to date since this node started. */
  awaitsFirstComparison(partition: DurablePartition): boolean {
    return !this.#written.has(partition.id) && this.isWriterOf(partition) && this.needsComparison(partition);
  }

  /** S20. */
  lagMs(partition: DurablePartition): number {
    if (!this.owes(partition)) return 0;
    return partition.times.ageMs(this.markOf(partition)?.position ?? 0, this.#context.nowMs);
  }

  /** Returns the partitions of the next batch, which the caller must start now; none if nothing is due. */
  due(partitions: readonly DurablePartition[]): DurablePartition[] {
    const comparisons: DurablePartition[] = [];
    const current: DurablePartition[] = [];
    for (const partition of partitions)
      if (this.#mayWrite(partition)) (this.needsComparison(partition) ? comparisons : current).push(partition);
    // S4: changes do not wait for their delay if that could make the notes overflow.
    const isUrgent = comparisons.length > 0 || notedBytesOf(current) > this.#notesBudget / 2;
    const differences = current.filter((partition) => {
      const mark = this.markOf(partition) as Mark;
      return (isUrgent && mark.position < partition.notes.lastChange) || this.#isDue(partition, mark);
    });
    return this.#planner.next(differences, comparisons);
  }

  /** S3: a copy never goes back; the replica applies as far as its mark first. */
  #mayWrite(partition: DurablePartition): boolean {
    const { id, entry, kept, settled } = partition;
    if (!this.isWriterOf(partition) || !this.#session.hasClaimed(id, entry.epoch)) return false;
    const mark = this.#session.markOf(id);
    if (mark === null || !this.#isOfHistory(mark, entry)) return kept.applied >= settled;
    if (!this.#session.suspect.has(id)) return kept.applied >= mark.position;
    // Its mark may be made up, or another primary may have mended the copy since.
    return kept.applied >= Math.max(settled, Math.min(mark.position, kept.log.next));
  }

  #isDue(partition: DurablePartition, mark: Mark): boolean {
    const { kept, notes, primary } = partition;
    const { nowMs, stopping } = this.#context;
    if (mark.position === kept.applied) return this.#hasOldClock(partition);
    if (mark.epoch < kept.state.appliedEpoch || stopping || this.#hasLeavingReplica(partition)) return true;
    const mode = this.#clusterMap.store?.mode ?? 'behind';
    // S5: the notes of the next primary may start after the mark, and it would have to compare the copy.
    if (primary !== null && primary.closedFor !== null) return true;
    if (notes.lastChange <= mark.position) return nowMs - partition.writtenAtMs >= MARK_DELAY_MS[mode];
    if (mode === 'through') return true;
    const delayMs = this.#delayMs(partition);
    const ageMs = partition.times.ageMs(mark.position, nowMs);
    if (ageMs >= delayMs) return true;
    // Busy partitions take turns, evenly over the delay: all at once would take the processor from requests for long.
    const sinceTurnMs = (nowMs + (partition.id * delayMs) / this.#context.partitionCount) % delayMs;
    return (
      notes.notedBytes >= BUSY_NOTES_BYTES && sinceTurnMs < Math.min(ageMs, nowMs - partition.writtenAtMs, TURN_MS)
    );
  }

  #hasOldClock({ kept, writtenAtMs }: DurablePartition): boolean {
    if (kept.state.keys.earliestDeadlineMs() === Number.POSITIVE_INFINITY) return false;
    const { nowMs, stopping } = this.#context;
    if (stopping) return nowMs - writtenAtMs >= CLOCK_MARK_MS.stopping;
    // All idle partitions become due at the same moment and share one transaction.
    return writtenAtMs < nowMs - (nowMs % CLOCK_MARK_MS.running);
  }

  /** S30: a replica that is stopping waits until its writes are stored. */
  #hasLeavingReplica({ entry }: DurablePartition): boolean {
    const { members } = this.#clusterMap;
    return entry.target.some((slot) => members[slot]?.health === 'leaving');
  }

  /** A backup takes its time only while the primary's copy is up to date. */
  #delayMs({ primary, entry, stored }: DurablePartition): number {
    const primaryId = this.#clusterMap.members[entry.primary]?.id ?? -1;
    return primary === null && stored.durable.includes(primaryId) ? BACKUP_DELAY_MS : PRIMARY_DELAY_MS;
  }

  /** @throws StoreError */
  async write(partitions: readonly DurablePartition[]): Promise<void> {
    const { memory, log } = this.#context;
    // S4: memory beyond the reserve counts against --max-memory, so writes are rejected until the batch has caught up.
    const isOutgrown = partitions.some(({ id }) => this.#outgrown.has(id));
    const reserve = isOutgrown ? Number.POSITIVE_INFINITY : memory.limits.storeReserve;
    const batch = new TableBatch((bytes) => memory.reserveForCopy(bytes, reserve));
    const stillRefused = partitions.map((partition) => this.#add(batch, partition));
    this.#isWriting = true;
    const result = await this.#session.write(batch).finally(() => {
      batch.close();
      this.#isWriting = false;
      for (const partition of partitions) partition.comparingAt = null;
    });
    if (batch.lacksRoom) {
      this.#planner.onOutOfMemory(partitions.length);
      if (partitions.length === 1) this.#outgrown.add((partitions[0] as DurablePartition).id);
      throw new StoreError('passing', 'no memory for the keys that changed during a batch; raise --max-memory');
    }
    this.#planner.onCommitted();
    this.#session.succeeded();
    this.batches += 1;
    for (const [index, partition] of partitions.entries()) {
      if (result.leftOut.includes(partition.id)) continue;
      this.#written.add(partition.id);
      this.#outgrown.delete(partition.id);
      const refused = result.refused.filter((row) => row.partition === partition.id);
      if (refused.length + partition.refused.length > 0)
        partition.refused = [...(stillRefused[index] ?? []), ...refused];
    }
    for (const row of result.refused.slice(0, LOGGED_ROWS_MAX)) {
      const fields = {
        key: keyText(row.key),
        revision: revisionText(row),
        reason: row.reason,
        rows: result.refused.length,
      };
      log.write('error', 'store refuses a row: the key is in memory only', fields);
    }
  }

  /** Gives the refused rows that the batch does not try again (S13). */
  #add(batch: TableBatch, partition: DurablePartition): RefusedRow[] {
    const { id, entry, kept, notes } = partition;
    const { keys, appliedEpoch: epoch, appliedOperation: operation } = kept.state;
    const from = this.#session.markOf(id);
    const position = from?.position ?? 0;
    const isWhole = this.needsComparison(partition);
    const refused = partition.refused.filter(({ key }) => {
      const slot = keys.find(key, 0, key.length);
      return !isWhole && slot >= 0 && !notes.isWrittenAfter(position, slot);
    });
    const to: Mark = {
      cluster: this.#clusterMap.settings.clusterId,
      epoch,
      operation,
      position: kept.applied,
      ...partition.markTimes(),
      keys: keys.size,
      refused: refused.length,
    };
    const part: BatchPart = {
      partition: id,
      writerEpoch: entry.epoch,
      from,
      to,
      isWhole,
      rescueAbove: this.#rescueAbove(id),
    };
    batch.add(part, keys, position);
    partition.writtenAtMs = this.#context.nowMs;
    if (isWhole) {
      partition.comparedAtMs = this.#context.nowMs;
      partition.comparingAt = to.position;
    }
    return refused;
  }

  /** The cluster has just been recovered by force, and goes on with what these replicas held under the cluster map `before`. */
  recovered(partitions: readonly DurablePartition[], before: ClusterMap): void {
    for (const { id, kept } of partitions) {
      const { epoch } = before.partitions[id] as MapPartition;
      this.#recoveredAt.set(id, kept.replica.epochs.lastNotAbove(epoch, Number.POSITIVE_INFINITY, kept.log.next));
    }
  }

  /** S19: a copy of another history may have rows that the present one never had. */
  #rescueAbove(partition: number): Revision | null {
    const mark = this.#session.markOf(partition);
    if (mark === null || mark.keys === 0) return null;
    const { epoch, operation } = this.#takenOver(partition, mark);
    return compareRevisions(mark, { epoch, operation }) > 0 ? { epoch, operation } : null;
  }

  /** How much of the history that `mark` belongs to the present one is known to have. */
  #takenOver(partition: number, mark: Mark): Revision {
    const { partitions, settings, store } = this.#clusterMap;
    if (mark.epoch >= (partitions[partition] as MapPartition).firstEpoch) {
      if (mark.cluster === settings.clusterId) return mark;
      if (areOfOneCluster(mark.cluster, settings.clusterId)) return this.#recoveredAt.get(partition) ?? NO_REVISION;
    }
    const forks = store?.partitions[partition]?.forks.filter(({ firstEpoch }) => firstEpoch > mark.epoch) ?? [];
    return forks.sort(compareRevisions)[0] ?? NO_REVISION;
  }

  /** S19: the job that drops a local copy which is needed no more; null: there is none. */
  dropping(): (() => Promise<void>) | null {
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
