/**
 * Which keys of a table have changed, and at which position of the log (S3): slots of written keys, names of removed ones, no
 * values. A key that is written a thousand times has one note. Positions count applied entries: a state at position p has every
 * change noted with p or less.
 */
import { copyBytes, readU16, readU48, writeU16, writeU48 } from '../base/bytes.ts';
import { RemovedKeys } from './removed-keys.ts';

/** A removal: position u48 | key length u16 | key. */
export const REMOVAL_KEY = 8;
const REMOVAL_KEY_LENGTH = 6;
const SPARE_BYTES = 4096;
const NOTES_AT_FIRST = 64;

export class ChangeNotes {
  /** Of the changes to come. */
  position: number;
  /** Every change after this position is noted in full, so a difference can start here. */
  since: number;
  /** No key has changed after this position. */
  lastChange: number;
  #slots: Int32Array = new Int32Array(0);
  #positions: Float64Array = new Float64Array(0);
  #count = 0;
  /** By slot: its place in the two above, plus 1; 0: it has no note. */
  #places: Int32Array = new Int32Array(0);
  /** Oldest first, in `[#removalsStart, #removalsEnd)`. Never written over: a batch reads them while more come. */
  #removals: Uint8Array = new Uint8Array(0);
  #removalsStart = 0;
  #removalsEnd = 0;
  /** Whether a given key has changed is known after this position. It is below `since` after `forgetNames`. */
  #knownSince: number;
  readonly #removedKeys: RemovedKeys | null;

  /** Without `indexesRemovals`, `isRemovedAfter` is true for every key. */
  constructor(position: number, indexesRemovals: boolean) {
    this.#knownSince = position;
    this.#removedKeys = indexesRemovals ? new RemovedKeys() : null;
    this.position = position;
    this.since = position;
    this.lastChange = position;
  }

  /** Returns empty notes of the same kind, for a table that replaces this one at `position`. */
  restartedAt(position: number): ChangeNotes {
    return new ChangeNotes(position, this.#removedKeys !== null);
  }

  get bytes(): number {
    const written = this.#places.byteLength + this.#slots.byteLength + this.#positions.byteLength;
    return written + this.#removals.length + (this.#removedKeys?.bytes ?? 0);
  }

  /** The part of it that `forget` can end. */
  get notedBytes(): number {
    return this.#count * 12 + this.#removalsEnd - this.#removalsStart;
  }

  /** `capacity`: every slot of the table is below it. */
  written(slot: number, capacity: number): void {
    this.lastChange = this.position;
    if (slot >= this.#places.length) this.#places = filled(new Int32Array(capacity), this.#places);
    if (this.#places[slot] === 0) {
      if (this.#count === this.#slots.length) this.#resize();
      this.#slots[this.#count] = slot;
      this.#count += 1;
      this.#places[slot] = this.#count;
    }
    this.#positions[(this.#places[slot] as number) - 1] = this.position;
  }

  #resize(): void {
    const length = Math.max(NOTES_AT_FIRST, this.#count * 2);
    this.#slots = filled(new Int32Array(length), this.#slots.subarray(0, this.#count));
    this.#positions = filled(new Float64Array(length), this.#positions.subarray(0, this.#count));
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
    this.#removedKeys?.add(key, start, end, this.position);
  }

  #moveRemovals(spareBytes: number): void {
    const kept = this.#removals.subarray(this.#removalsStart, this.#removalsEnd);
    this.#removals = filled(new Uint8Array(kept.length * 2 + spareBytes), kept);
    this.#removalsStart = 0;
    this.#removalsEnd = kept.length;
  }

  /** Whether the key in `slot` may have changed after `position`. */
  isWrittenAfter(position: number, slot: number): boolean {
    const place = slot < this.#places.length ? (this.#places[slot] as number) : 0;
    return position < (place === 0 ? this.#knownSince : (this.#positions[place - 1] as number));
  }

  /** Whether a key that is not there may have been removed after `position`. */
  isRemovedAfter(position: number, key: Uint8Array, start: number, end: number): boolean {
    if (position < this.#knownSince || this.#removedKeys === null) return true;
    return position < this.#removedKeys.positionOf(key, start, end);
  }

  /** Slots written after `position`, ascending; some may be free by now. */
  slotsAfter(position: number): Int32Array {
    const slots = new Int32Array(this.#count);
    let count = 0;
    for (let place = 0; place < this.#count; place += 1) {
      if ((this.#positions[place] as number) > position) slots[count++] = this.#slots[place] as number;
    }
    return slots.subarray(0, count).sort();
  }

  /** Removals after `position`, to be walked with `removalEnd`; some of the keys may be there again. */
  removalsAfter(position: number): Uint8Array {
    return this.#removals.subarray(this.#firstRemovalAfter(position), this.#removalsEnd);
  }

  #firstRemovalAfter(position: number): number {
    let at = this.#removalsStart;
    while (at < this.#removalsEnd && readU48(this.#removals, at) <= position) at = removalEnd(this.#removals, at);
    return at;
  }

  /** Drops the notes up to `position`. */
  forget(position: number): void {
    const since = Math.min(position, this.lastChange);
    if (since <= this.#knownSince) return;
    this.#knownSince = since;
    this.#removedKeys?.forget(since);
    this.forgetNames(since);
    const before = this.#count;
    this.#count = 0;
    for (let place = 0; place < before; place += 1) {
      const slot = this.#slots[place] as number;
      const changed = this.#positions[place] as number;
      this.#places[slot] = changed > since ? this.#count + 1 : 0;
      if (changed <= since) continue;
      this.#slots[this.#count] = slot;
      this.#positions[this.#count] = changed;
      this.#count += 1;
    }
    if (this.#slots.length > 4 * (this.#count + NOTES_AT_FIRST)) this.#resize();
  }

  /** Drops only the names of the keys removed up to `position`. `isWrittenAfter` and `isRemovedAfter` return the same as before. */
  forgetNames(position: number): void {
    const since = Math.min(position, this.lastChange);
    if (since <= this.since) return;
    this.since = since;
    this.#removalsStart = this.#firstRemovalAfter(since);
    if (this.#removalsStart * 2 > this.#removalsEnd + SPARE_BYTES) this.#moveRemovals(0);
  }
}

/** Where the removal that begins at `at` ends, and its key with it. */
export function removalEnd(removals: Uint8Array, at: number): number {
  return at + REMOVAL_KEY + readU16(removals, at + REMOVAL_KEY_LENGTH);
}

function filled<T extends Int32Array | Float64Array | Uint8Array>(larger: T, from: T): T {
  larger.set(from);
  return larger;
}
