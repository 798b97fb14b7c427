/**
 * Handles the durable store during a graceful shutdown: it waits for pending writes, saves unstored writes to a rescue
 * file, and records what the node held (S30, S31, S33). After a restart it reports this information to the commander.
 */

import { hexOf } from '../../base/bytes.ts';
import { counted } from '../../base/counted.ts';
import { compareRevisions } from '../../base/revision.ts';
import { type ClusterMap, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { isAdopting } from '../../cluster/map-store.ts';
import { EPOCH_MAX } from '../../cluster/record-fields.ts';
import type { LogEnd, StopReport } from '../../cluster/stop-reports.ts';
import { StoreError } from '../../durable/store-port.ts';
import { KeyvalError } from '../../errors.ts';
import type { NodeContext } from '../context.ts';
import type { Replicator } from '../replication/replicator.ts';
import type { Durability } from './durability.ts';
import type { DurablePartition } from './durable-partition.ts';
import { FinalFlush } from './final-flush.ts';
import type { FinalCommitRow, Send } from './messages.ts';
import type { OwnStore } from './own-store.ts';
import { type WrittenRescue, writeRescueFile } from './rescue-writer.ts';
import type { StoreSelection } from './store-selection.ts';

/**
 * A log position after every possible write. It is reported for an unreadable rescue file, so that no stored copy
 * appears to include that file's writes.
 */
const AFTER_EVERY_WRITE: LogEnd = { epoch: EPOCH_MAX, operation: 0, firstEpoch: EPOCH_MAX, lastChange: 0 };

/** A stopping node calls `flush.wait`, `seal` and `finish`, in this order. */
export class OrderlyStop {
  readonly flush: FinalFlush;
  /** True once the node has closed its connections. Its replicas may then apply entries that are not committed. */
  isFinishing = false;
  readonly #context: NodeContext;
  readonly #selection: StoreSelection;
  readonly #host: Durability;
  readonly #replicator: Replicator;
  readonly #send: Send;

  constructor(context: NodeContext, selection: StoreSelection, host: Durability, replicator: Replicator, send: Send) {
    this.#context = context;
    this.#selection = selection;
    this.#host = host;
    this.#replicator = replicator;
    this.#send = send;
    this.flush = new FinalFlush(context, selection, () => host.durablePartitions);
  }

  get #own(): OwnStore | null {
    return this.#selection.current;
  }

  /**
   * Stops all commits on this node and sends the final commit positions to the followers, so that they need not save
   * entries that were never acknowledged. The control plane must have stopped, and the links to other nodes must still
   * be open.
   */
  seal(): void {
    for (const store of this.#selection.stores) store.isStopped = true;
    const rows = new Map<number, FinalCommitRow[]>();
    for (const { id, primary } of this.#host.durablePartitions) {
      if (primary === null) continue;
      primary.primary.frozen = true;
      if (!primary.primary.serving) continue;
      this.#replicator.sendCommitPoint(primary);
      for (const { member } of primary.primary.followers) {
        if (!rows.has(member)) rows.set(member, []);
        rows.get(member)?.push([id, primary.epoch, primary.primary.commit]);
      }
    }
    this.#replicator.closeBatches();
    for (const [slot, some] of rows) this.#send(slot, { kind: 'final-commits', rows: some });
  }

  /**
   * Saves unstored writes to a rescue file and records the shutdown in the progress file. All connections must be
   * closed.
   *
   * Returns null if the store has every write that this node is responsible for, and otherwise the error to exit with.
   */
  async finish(): Promise<KeyvalError | null> {
    const context = this.#context;
    this.isFinishing = true;
    const unstored = this.flush.unstored();
    const status = this.#host.status();
    const held = this.#host.durablePartitions.flatMap((partition) =>
      partition.replica.core.isEmpty ? [] : [[partition.id, this.#logEndOf(partition)] as const],
    );
    this.#own?.noteProgress();
    const saved = unstored.length === 0 ? null : await this.#save(unstored);
    const rescue = typeof saved === 'string' ? null : saved;
    // A process that never joined knows nothing, so the record of its predecessor remains valid.
    if (context.members.self !== NO_MEMBER || held.length > 0)
      this.#own?.progress.recordStop({ incarnation: hexOf(context.incarnation), held, rescue });
    if (saved === null) return null;

    const rescueFile = rescue && (context.ports.rescueFolder?.pathOf(rescue.name) ?? null);
    const cause = status?.failure ?? 'no primary stored them in time';
    const outcome =
      rescueFile === null
        ? `No rescue file was written: ${saved}. The writes are lost unless another replica has them`
        : `They are saved in ${rescueFile}. Keep this file and start the node again: it is applied automatically if it is needed`;
    const message = `writes to ${unstored.length} of ${counted(context.partitionCount, 'partition')} are not in the store (${cause}). ${outcome}`;
    const fields = { partitions: unstored.length, ...status, rescueFile, message };
    context.log.write('error', 'stopped before everything was stored', fields);
    return new KeyvalError('KV_STORE', message);
  }

  #logEndOf(partition: DurablePartition): LogEnd {
    const { firstEpoch, replica } = partition;
    const lastChange = this.flush.lastWrite(partition);
    return { ...replica.core.epochs.lastBefore(Math.max(replica.applied, lastChange)), firstEpoch, lastChange };
  }

  /**
   * Writes a rescue file for the given partitions. Returns its description, or an error message if it could not be
   * written.
   */
  async #save(partitions: readonly DurablePartition[]): Promise<WrittenRescue | string> {
    const folder = this.#context.ports.rescueFolder;
    if (folder === undefined) return 'this node has no store';
    try {
      return await writeRescueFile(this.#context, folder, this.flush, partitions);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return error.message;
    }
  }

  /**
   * Returns reports for the commander on what this node held at its last shutdown and what its rescue files contain.
   * Returns null if no report is needed or the files are still being listed.
   */
  reports({ members, partitions, store }: ClusterMap): StopReport[] | null {
    const own = this.#own;
    if (store === undefined || partitions.every(({ primary }) => primary !== NO_MEMBER)) return null;
    if (own === null) return [];
    const { rescues } = own;
    if (rescues?.state === 'listing') return null;
    const record = own.progress.stopRecord;
    const recorded = new Map(record?.held);
    const isOfPrevious = record?.incarnation === members[this.#context.members.self]?.former;
    // If a rescue file's header is unreadable, the shutdown record still shows which partitions the file contained.
    const unreadable = rescues?.unreadable.get(record?.rescue?.name ?? '');
    const inUnreadable = new Set(unreadable === undefined ? [] : record?.rescue?.partitions);
    // A cluster that adopts another cluster's store has no shutdown record, so an unreadable file may contain newer
    // writes to any partition.
    const [unknownFile] = rescues?.unreadable.values() ?? [];
    return store.partitions.flatMap((stored, partition): StopReport[] => {
      if (unknownFile !== undefined && isAdopting(stored))
        return [{ partition, held: null, rescued: AFTER_EVERY_WRITE, problem: unknownFile }];
      const end = recorded.get(partition) ?? null;
      const held = isOfPrevious ? end : null;
      const [section] = rescues?.sectionsOf(partition) ?? [];
      if (end !== null && inUnreadable.has(partition) && (!section || compareRevisions(end, section.mark) > 0))
        return [{ partition, held, rescued: end, problem: unreadable ?? null }];
      if (section === undefined) return held === null ? [] : [{ partition, held, rescued: null, problem: null }];
      const { mark, firstEpoch, lastChange } = section;
      const rescued = { epoch: mark.epoch, operation: mark.operation, firstEpoch, lastChange };
      return [{ partition, held, rescued, problem: rescues?.problemOf(section) ?? null }];
    });
  }
}
