/**
 * Tracks which keys of a key table have changed and at which log position, so that only those keys need to be written
 * to the durable store (S3). It records the slots of written keys and the names of removed keys, but no values. A key
 * that is written many times has a single record. Positions count applied log entries, so the state at position p
 * includes every change recorded at p or earlier.
 */
import { copyBytes, hashBytes, readU16, readU48, writeU16, writeU48 } from '../base/bytes.ts';
import { ChangedHashes } from './changed-hashes.ts';

/** The offset of the key in a removal record, whose layout is: position u48 | key length u16 | key. */
export const REMOVAL_KEY = 8;
const REMOVAL_KEY_LENGTH = 6;
const SPARE_BYTES = 4096;
const INITIAL_CAPACITY = 64;
export const NO_REMOVALS: Uint8Array = new Uint8Array(0);

/** Describes a table's recent changes without its slots, so that another replica's tracker can continue from them. */
export interface ChangeSummary {
  /** Every key that changed after this log position is listed. */
  readonly knownSince: number;
  readonly lastChange: number;
  /** The `hashBytes` of each changed key. `positions` has the log position of the change at the same index. */
  readonly hashes: number[];
  readonly positions: number[];
}

/** The part of `KeyTable` that provides the key in a slot. */
interface SlotKeys {
  next(slot: number, end: number): number;
  keyChunk(slot: number): Uint8Array;
  keyOffset(slot: number): number;
  keyLength(slot: number): number;
}

export class ChangeTracker {
  /** The log position that is recorded for subsequent changes. */
  position: number;
  /** All changes after this log position are fully recorded, so an incremental write to the store can start here. */
  since: number;
  /** The log position of the most recent change. */
  lastChange: number;
  #slots: Int32Array = new Int32Array(0);
  #positions: Float64Array = new Float64Array(0);
  #count = 0;
  /** For each slot, its index in `#slots` and `#positions` plus 1, or 0 if no change is recorded for it. */
  #indexBySlot: Int32Array = new Int32Array(0);
  /**
   * The removal records, oldest first, in `[#removalsStart, #removalsEnd)`. Records are never overwritten, because a
   * batch for the durable store may still be reading them while new ones are appended.
   */
  #removals: Uint8Array = new Uint8Array(0);
  #removalsStart = 0;
  #removalsEnd = 0;
  /**
   * The log position after which `isChangedAfter` is precise. It can be lower than `since`, because
   * `forgetRemovedNames` advances only `since`, and `inherit` lowers only this position.
   */
  #knownSince: number;
  /** Writes up to this log position were inherited, so they are recorded by hash instead of by slot. */
  #inheritedUntil = 0;
  readonly #hashes: ChangedHashes | null;

  /** If `indexesRemovals` is false, removed keys are not indexed and every absent key counts as changed. */
  constructor(position: number, indexesRemovals: boolean) {
    this.#knownSince = position;
    this.#hashes = indexesRemovals ? new ChangedHashes() : null;
    this.position = position;
    this.since = position;
    this.lastChange = position;
  }

  /** Returns an empty change tracker with the same options, for a table that replaces this one at `position`. */
  restartedAt(position: number): ChangeTracker {
    return new ChangeTracker(position, this.#hashes !== null);
  }

  /** Lists the keys of `table` that changed after log position `position`, as far as this tracker knows them. */
  summarize(position: number, table: SlotKeys): ChangeSummary {
    const { lastChange } = this;
    const hashes: number[] = [];
    const positions: number[] = [];
    if (this.#hashes === null) return { knownSince: lastChange, lastChange, hashes, positions };
    const knownSince = Math.max(this.#knownSince, Math.min(position, lastChange));
    this.#hashes.listAfter(knownSince, hashes, positions);
    for (let index = 0; index < this.#count; index += 1) {
      const changed = this.#positions[index] as number;
      const slot = this.#slots[index] as number;
      // The key of a slot that has been freed since is among the removed keys.
      if (changed <= knownSince || table.next(slot, slot + 1) !== slot) continue;
      const start = table.keyOffset(slot);
      hashes.push(hashBytes(table.keyChunk(slot), start, start + table.keyLength(slot)));
      positions.push(changed);
    }
    return { knownSince, lastChange, hashes, positions };
  }

  /**
   * Takes over what another replica knew about the changes before this tracker's start (S37). The tracker must still be
   * empty. `since` does not change, because hashes are not enough to write those changes to the store.
   */
  inherit({ knownSince, lastChange, hashes, positions }: ChangeSummary): void {
    this.lastChange = lastChange;
    this.#inheritedUntil = lastChange;
    this.#knownSince = this.#hashes === null ? lastChange : knownSince;
    this.#hashes?.reset(hashes, positions);
  }

  get bytes(): number {
    const written = this.#indexBySlot.byteLength + this.#slots.byteLength + this.#positions.byteLength;
    return written + this.#removals.length + (this.#hashes?.bytes ?? 0);
  }

  /** The part of `bytes` that `forget` can release. */
  get notedBytes(): number {
    return this.#count * 12 + this.#removalsEnd - this.#removalsStart;
  }

  /** Records a write to the key in `slot`. `capacity` is the key table's current number of slots. */
  written(slot: number, capacity: number): void {
    this.lastChange = this.position;
    if (slot >= this.#indexBySlot.length) this.#indexBySlot = copyInto(new Int32Array(capacity), this.#indexBySlot);
    if (this.#indexBySlot[slot] === 0) {
      if (this.#count === this.#slots.length) this.#resize();
      this.#slots[this.#count] = slot;
      this.#count += 1;
      this.#indexBySlot[slot] = this.#count;
    }
    this.#positions[(this.#indexBySlot[slot] as number) - 1] = this.position;
  }

  #resize(): void {
    const length = Math.max(INITIAL_CAPACITY, this.#count * 2);
    this.#slots = copyInto(new Int32Array(length), this.#slots.subarray(0, this.#count));
    this.#positions = copyInto(new Float64Array(length), this.#positions.subarray(0, this.#count));
  }

  removed(key: Uint8Array, start: number, end: number): void {
    this.lastChange = this.position;
    const needed = REMOVAL_KEY + end - start;
    if (this.#removalsEnd + needed > this.#removals.length) this.#moveRemovals(needed + SPARE_BYTES);
    const at = this.#removalsEnd;
    writeU48(this.#removals, at, this.position);
    writeU16(this.#removals, at + REMOVAL_KEY_LENGTH, end - start);
    copyBytes(key, start, end, this.#removals, at + REMOVAL_KEY);
    this.#removalsEnd = at + needed;
    this.#hashes?.add(key, start, end, this.position);
  }

  #moveRemovals(spareBytes: number): void {
    const kept = this.#removals.subarray(this.#removalsStart, this.#removalsEnd);
    this.#removals = copyInto(new Uint8Array(kept.length * 2 + spareBytes), kept);
    this.#removalsStart = 0;
    this.#removalsEnd = kept.length;
  }

  /** Returns true if the key in `slot` may have been written after log position `position`. Ignores inherited writes. */
  isWrittenAfter(position: number, slot: number): boolean {
    const index = slot < this.#indexBySlot.length ? (this.#indexBySlot[slot] as number) : 0;
    return position < (index === 0 ? this.#knownSince : (this.#positions[index - 1] as number));
  }

  /**
   * Returns true if the key `key[start, end)` may have been written or removed after log position `position`. `slot` is
   * the key's slot, or −1 if the key does not exist.
   */
  isChangedAfter(position: number, slot: number, key: Uint8Array, start: number, end: number): boolean {
    if (slot >= 0 && this.isWrittenAfter(position, slot)) return true;
    if (slot >= 0 && position >= this.#inheritedUntil) return false;
    if (position < this.#knownSince || this.#hashes === null) return true;
    return position < this.#hashes.positionOf(key, start, end);
  }

  /** Returns the slots written after log position `position`, in ascending order. Some may have been freed since. */
  slotsAfter(position: number): Int32Array {
    const slots = new Int32Array(this.#count);
    let count = 0;
    for (let index = 0; index < this.#count; index += 1) {
      if ((this.#positions[index] as number) > position) slots[count++] = this.#slots[index] as number;
    }
    return slots.subarray(0, count).sort();
  }

  /**
   * Copies the slots written after log position `position` to `target`, in no particular order, and returns their
   * number. Returns −1 if they do not fit. Some may have been freed since.
   */
  copySlotsAfter(position: number, target: Int32Array): number {
    let count = 0;
    for (let index = 0; index < this.#count; index += 1) {
      if ((this.#positions[index] as number) <= position) continue;
      if (count === target.length) return -1;
      target[count++] = this.#slots[index] as number;
    }
    return count;
  }

  /**
   * Returns the records of the keys removed after log position `position`. Use `removalEnd` to iterate over them. Some
   * of the keys may have been written again since.
   */
  removalsAfter(position: number): Uint8Array {
    const start = this.#firstRemovalAfter(position);
    return start === this.#removalsEnd ? NO_REMOVALS : this.#removals.subarray(start, this.#removalsEnd);
  }

  #firstRemovalAfter(position: number): number {
    let at = this.#removalsStart;
    while (at < this.#removalsEnd && readU48(this.#removals, at) <= position) at = removalEnd(this.#removals, at);
    return at;
  }

  /** Discards the recorded changes up to and including log position `position`. */
  forget(position: number): void {
    const since = Math.min(position, this.lastChange);
    if (since <= this.#knownSince) return;
    this.#knownSince = since;
    this.#hashes?.forget(since);
    this.forgetRemovedNames(since);
    const before = this.#count;
    this.#count = 0;
    for (let index = 0; index < before; index += 1) {
      const slot = this.#slots[index] as number;
      const changed = this.#positions[index] as number;
      this.#indexBySlot[slot] = changed > since ? this.#count + 1 : 0;
      if (changed <= since) continue;
      this.#slots[this.#count] = slot;
      this.#positions[this.#count] = changed;
      this.#count += 1;
    }
    if (this.#slots.length > 4 * (this.#count + INITIAL_CAPACITY)) this.#resize();
  }

  /**
   * Discards only the names of the keys removed up to log position `position`. The results of `isChangedAfter`
   * do not change.
   */
  forgetRemovedNames(position: number): void {
    const since = Math.min(position, this.lastChange);
    if (since <= this.since) return;
    this.since = since;
    this.#removalsStart = this.#firstRemovalAfter(since);
    if (this.#removalsStart * 2 > this.#removalsEnd + SPARE_BYTES) this.#moveRemovals(0);
  }
}

/** Returns the end offset of the removal record that starts at offset `at`. This is also the end of its key. */
export function removalEnd(removals: Uint8Array, at: number): number {
  return at + REMOVAL_KEY + readU16(removals, at + REMOVAL_KEY_LENGTH);
}

function copyInto<T extends Int32Array | Float64Array | Uint8Array>(larger: T, from: T): T {
  larger.set(from);
  return larger;
}
