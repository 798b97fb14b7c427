/**
 * A write batch for the durable store that takes point-in-time snapshots of several partitions' key tables. It yields
 * their rows page by page while the partitions keep changing (S1).
 */
import type { Batch, BatchPart, Page } from '../../durable/store-port.ts';
import { RowWriter } from '../../durable/stored-rows.ts';
import { REMOVAL_KEY, removalEnd } from '../../keyspace/change-tracker.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { SnapshotState, TableSnapshot } from '../../keyspace/table-snapshot.ts';

const NO_REMOVALS: Uint8Array = new Uint8Array(0);

interface PartCursor {
  readonly snapshot: TableSnapshot;
  readonly removals: Uint8Array;
  removalAt: number;
}

export class TableBatch implements Batch {
  readonly parts: BatchPart[] = [];
  readonly mayJournal: boolean;
  /**
   * True if the batch was aborted because there was no memory to preserve the keys that changed while it was being
   * read.
   */
  isOutOfMemory = false;
  readonly #cursors: PartCursor[] = [];
  readonly #rows: RowWriter = new RowWriter();
  readonly #reserve: (bytes: number) => boolean;
  #partIndex = 0;

  constructor(reserve: (bytes: number) => boolean, mayJournal = false) {
    this.mayJournal = mayJournal;
    this.#reserve = reserve;
  }

  /**
   * Adds a partition to the batch: all its keys if `part.isWhole` is true, and otherwise only the keys that changed
   * after the log position `position`.
   */
  add(part: BatchPart, keys: KeyTable, position: number): void {
    const notes = part.isWhole ? null : keys.notes;
    const snapshot = new TableSnapshot(
      keys,
      part.to.epoch,
      part.to.operation,
      this.#reserve,
      notes?.slotsAfter(position),
    );
    this.parts.push(part);
    this.#cursors.push({ snapshot, removals: notes?.removalsAfter(position) ?? NO_REMOVALS, removalAt: 0 });
  }

  next(): Page | null {
    for (; this.#partIndex < this.parts.length && !this.#rows.isFull; this.#partIndex += 1) {
      this.#rows.partition = (this.parts[this.#partIndex] as BatchPart).partition;
      const state = this.#read(this.#cursors[this.#partIndex] as PartCursor);
      if (state === SnapshotState.open) break;
      this.isOutOfMemory = state === SnapshotState.noRoom;
      if (state !== SnapshotState.done) return null;
    }
    return { rows: this.#rows.take(), isLast: this.#partIndex === this.parts.length };
  }

  #read(cursor: PartCursor): number {
    const { removals, snapshot } = cursor;
    while (cursor.removalAt < removals.length) {
      const at = cursor.removalAt;
      cursor.removalAt = removalEnd(removals, at);
      if (!this.#rows.removal(removals, at + REMOVAL_KEY, cursor.removalAt)) return SnapshotState.open;
    }
    return snapshot.page(this.#rows);
  }

  close(): void {
    for (const { snapshot } of this.#cursors) snapshot.close();
  }
}
