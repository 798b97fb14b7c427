/**
 * A write batch for the durable store. It yields the rows of several partitions page by page while they keep changing
 * (S1). A difference reads a point-in-time snapshot. A comparison reads the live table and ends with a difference.
 */
import { NumberSet } from '../../base/number-set.ts';
import type { Batch, BatchPart, Page, Watermark } from '../../durable/store-port.ts';
import { RowWriter } from '../../durable/stored-rows.ts';
import { type ChangeTracker, REMOVAL_KEY, type Removals, removalEnd } from '../../keyspace/change-tracker.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { emitSlot, type Slots, SnapshotState, TableSnapshot } from '../../keyspace/table-snapshot.ts';
import type { StoredDifference } from '../../state/snapshot/base-copy.ts';
import { LiveWalk } from './live-walk.ts';

/** A difference is copied immediately if it fits these limits, because that costs less than a snapshot. */
const SMALL_SLOTS: Int32Array = new Int32Array(256);
const SMALL_BYTES = 16 * 1024;

interface PartCursor {
  readonly partition: number;
  readonly snapshot: TableSnapshot;
  /** The chunks of removal records that have not been read completely, and the offset in the first. */
  readonly removals: Uint8Array[];
  removalAt: number;
}

interface ComparisonCursor {
  readonly partition: number;
  readonly walk: LiveWalk;
  readonly currentMark: () => Watermark | null;
}

export class TableBatch implements Batch {
  readonly parts: BatchPart[] = [];
  readonly mayJournal: boolean;
  readonly deferMs: number;
  /**
   * True if the batch was aborted because there was no memory to track the keys that changed while it was being
   * read.
   */
  isOutOfMemory = false;
  /** Called when a comparison has captured all changes up to `part.to`, and no longer needs their notes. */
  onCompared: ((part: BatchPart) => void) | null = null;
  /** The parts that have not been copied yet. They follow all the parts that were copied immediately. */
  readonly #cursors: (PartCursor | ComparisonCursor)[] = [];
  readonly #rows: RowWriter = new RowWriter();
  readonly #reserve: (bytes: number) => boolean;
  #cursorIndex = 0;

  constructor(reserve: (bytes: number) => boolean, mayJournal = false, deferMs = 0) {
    this.deferMs = deferMs;
    this.mayJournal = mayJournal;
    this.#reserve = reserve;
  }

  /**
   * Adds a partition to the batch with all its keys. `currentMark` returns the watermark of the table's current state,
   * or null to abort the batch.
   */
  addAll(part: BatchPart, keys: KeyTable, currentMark: () => Watermark | null): void {
    this.parts.push(part);
    this.#cursors.push({ partition: part.partition, walk: new LiveWalk(keys), currentMark });
  }

  /** Adds a partition to the batch with the keys that changed after the log position `position`. */
  add(part: BatchPart, keys: KeyTable, position: number): void {
    const notes = keys.notes as ChangeTracker;
    const removals = notes.removalsAfter(position);
    this.parts.push(part);
    if (this.#cursors.length === 0 && !this.#rows.isFull) {
      this.#rows.partition = part.partition;
      if (this.#copyIfSmall(keys, removals, notes.copySlotsAfter(position, SMALL_SLOTS))) return;
    }
    this.#cursors.push(this.#cursorOf(part, keys, notes.selectAfter(position), removals));
  }

  #cursorOf({ partition, to }: BatchPart, keys: KeyTable, slots: Slots, removals: Removals): PartCursor {
    const snapshot = new TableSnapshot(keys, to.epoch, to.operation, this.#reserve, slots).withoutEphemeral();
    return { partition, snapshot, removals: [...removals], removalAt: 0 };
  }

  /** Adds a partition to the batch with the keys in `known` and the keys that changed after it (S36). */
  addKnown(part: BatchPart, keys: KeyTable, known: StoredDifference): void {
    const notes = keys.notes as ChangeTracker;
    const slots = unionOf(known.slots, notes.selectAfter(known.position));
    const removals = known.removals.concat(notes.removalsAfter(known.position));
    this.parts.push(part);
    this.#cursors.push(this.#cursorOf(part, keys, slots, removals));
  }

  /** Copies the removals and the first `count` of `SMALL_SLOTS` to the page. Returns false if they are too large. */
  #copyIfSmall(keys: KeyTable, removals: Removals, count: number): boolean {
    if (count < 0) return false;
    keys.prefetch(SMALL_SLOTS, 0, count);
    let bytes = 0;
    for (const chunk of removals) bytes += chunk.length;
    let used = 0;
    for (let index = 0; index < count; index += 1) {
      const slot = SMALL_SLOTS[index] as number;
      if (keys.next(slot, slot + 1) < 0 || keys.isEphemeral(slot)) continue;
      bytes += keys.keyLength(slot) + keys.valueLength(slot);
      SMALL_SLOTS[used++] = slot;
    }
    if (bytes > SMALL_BYTES) return false;
    for (const chunk of removals)
      for (let at = 0; at < chunk.length; at = removalEnd(chunk, at))
        this.#rows.removal(chunk, at + REMOVAL_KEY, removalEnd(chunk, at));
    for (let index = 0; index < used; index += 1) emitSlot(keys, SMALL_SLOTS[index] as number, this.#rows);
    return true;
  }

  next(): Page | null {
    for (; this.#cursorIndex < this.#cursors.length && !this.#rows.isFull; this.#cursorIndex += 1) {
      const cursor = this.#cursors[this.#cursorIndex] as PartCursor | ComparisonCursor;
      this.#rows.partition = cursor.partition;
      if ('walk' in cursor) {
        const { walk } = cursor;
        const to = cursor.currentMark();
        this.isOutOfMemory = to !== null && walk.notes.since > walk.since;
        if (to === null || this.isOutOfMemory) return null;
        if (!walk.page(this.#rows)) break;
        const compared = this.#startDifference(cursor, to);
        if (compared === null) continue;
        return { rows: this.#rows.take(), isLast: false, compared };
      }
      const state = this.#read(cursor);
      if (state === SnapshotState.open) break;
      this.isOutOfMemory = state === SnapshotState.noRoom;
      if (state !== SnapshotState.done) return null;
    }
    return { rows: this.#rows.take(), isLast: this.#cursorIndex === this.#cursors.length };
  }

  /**
   * Continues a finished walk with the keys that changed during it. Returns the part with the new watermark `to`, or
   * null if no key has changed since the batch started.
   */
  #startDifference({ partition, walk }: ComparisonCursor, to: Watermark): BatchPart | null {
    const { keys, notes, since } = walk;
    const index = this.parts.findIndex((part) => part.partition === partition);
    const started = this.parts[index] as BatchPart;
    if (notes.lastChange <= started.to.position) return null;
    const part = { ...started, to };
    this.parts[index] = part;
    this.#cursors[this.#cursorIndex] = this.#cursorOf(part, keys, notes.selectAfter(since), notes.removalsAfter(since));
    this.onCompared?.(part);
    return part;
  }

  #read(cursor: PartCursor): number {
    const { removals, snapshot } = cursor;
    for (let chunk = removals[0]; chunk !== undefined; chunk = removals[0]) {
      while (cursor.removalAt < chunk.length) {
        const at = cursor.removalAt;
        cursor.removalAt = removalEnd(chunk, at);
        if (!this.#rows.removal(chunk, at + REMOVAL_KEY, cursor.removalAt)) return SnapshotState.open;
      }
      removals.shift();
      cursor.removalAt = 0;
    }
    return snapshot.page(this.#rows);
  }

  close(): void {
    for (const cursor of this.#cursors) if ('snapshot' in cursor) cursor.snapshot.close();
  }
}

function unionOf(one: Int32Array, other: Slots): Slots {
  if (!(other instanceof Int32Array)) {
    const listed = new NumberSet();
    for (const slot of one) listed.add(slot);
    return { has: (slot) => listed.has(slot) || other.has(slot), close: () => other.close() };
  }
  const slots = new Int32Array(one.length + other.length);
  slots.set(one);
  slots.set(other, one.length);
  return slots.sort().filter((slot, index) => slot !== slots[index - 1]);
}
