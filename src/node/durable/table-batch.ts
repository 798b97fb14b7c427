/** S1: a batch of the states that some partitions have now, handed out page by page while they go on changing. */
import type { Batch, BatchPart, Page } from '../../durable/store-port.ts';
import { RowWriter } from '../../durable/stored-rows.ts';
import { REMOVAL_KEY, removalEnd } from '../../keyspace/change-notes.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { SnapshotState, TableSnapshot } from '../../keyspace/table-snapshot.ts';

const NO_REMOVALS: Uint8Array = new Uint8Array(0);

interface Reading {
  readonly snapshot: TableSnapshot;
  readonly removals: Uint8Array;
  removalAt: number;
}

export class TableBatch implements Batch {
  readonly parts: BatchPart[] = [];
  /** It was given up because what changed meanwhile did not fit into memory. */
  lacksRoom = false;
  readonly #readings: Reading[] = [];
  readonly #rows: RowWriter = new RowWriter();
  readonly #reserve: (bytes: number) => boolean;
  #at = 0;

  constructor(reserve: (bytes: number) => boolean) {
    this.#reserve = reserve;
  }

  /** Unless the part is whole: the keys that have changed after `position`. */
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
    this.#readings.push({ snapshot, removals: notes?.removalsAfter(position) ?? NO_REMOVALS, removalAt: 0 });
  }

  next(): Page | null {
    for (; this.#at < this.parts.length && !this.#rows.isFull; this.#at += 1) {
      this.#rows.partition = (this.parts[this.#at] as BatchPart).partition;
      const state = this.#read(this.#readings[this.#at] as Reading);
      if (state === SnapshotState.open) break;
      this.lacksRoom = state === SnapshotState.noRoom;
      if (state !== SnapshotState.done) return null;
    }
    return { rows: this.#rows.take(), isLast: this.#at === this.parts.length };
  }

  #read(reading: Reading): number {
    const { removals, snapshot } = reading;
    while (reading.removalAt < removals.length) {
      const at = reading.removalAt;
      reading.removalAt = removalEnd(removals, at);
      if (!this.#rows.removal(removals, at + REMOVAL_KEY, reading.removalAt)) return SnapshotState.open;
    }
    return snapshot.page(this.#rows);
  }

  close(): void {
    for (const { snapshot } of this.#readings) snapshot.close();
  }
}
