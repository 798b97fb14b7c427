/**
 * Tracks which keys of a key table have changed and at which log position, so that only those keys need to be written
 * to the durable store (S3). It records the slots of written keys and the names of removed keys, but no values. A key
 * that is written many times has a single record. Positions count applied log entries, so the state at position p
 * includes every change recorded at p or earlier.
 *
 * A store never has an ephemeral key, so writing or removing one is not a change (C21).
 */

import { copyInto } from '../base/arrays.ts';
import { copyBytes, hashBytes, readU16, readU48, writeU16, writeU48 } from '../base/bytes.ts';
import { FloatColumn, IntColumn, PAGE_LENGTH, powerOfTwoAbove } from '../base/column.ts';
import { ChangedHashes } from './changed-hashes.ts';
import { ChangedPrefixes } from './changed-prefixes.ts';
import type { KeyRange } from './key-range.ts';
import type { KeyTable } from './key-table.ts';
import type { SlotFilter, Slots } from './table-snapshot.ts';

/** The offset of the key in a removal record, whose layout is: position u48 | key length u16 | key. */
export const REMOVAL_KEY = 8;
const REMOVAL_KEY_LENGTH = 6;
const SPARE_BYTES = 4096;
const SPARE_RECORDS = 64;
/** If the removal records exceed this size, a check of a range summarizes them instead of reading them every time. */
const SEARCHED_BYTES_MAX = 64 * 1024;
/** The size at which new removal records are summarized even without a check. It bounds the work of one step. */
const UNSUMMARIZED_BYTES_MAX = 256 * 1024;
/** A summary or a check of a range reads at most this many changed keys. With more, every key counts as changed. */
const EXAMINED_KEYS_MAX = 32_768;
/**
 * The maximum number of written keys in a summary. It is lower than `EXAMINED_KEYS_MAX`, because each of them must be
 * fetched and hashed.
 */
const SUMMARIZED_WRITES_MAX = 8192;
/** A check of a range also gives up if it would have to find the changed keys among more records than this. */
const SEARCHED_RECORDS_MAX = 2 ** 20;
/** One call of `forget` removes at most this many records, and moves at most the second number into their gaps. */
const SWEPT_RECORDS_MAX = 2 ** 20;
const MOVED_RECORDS_MAX = 32_768;
/** The maximum number of written slots that are listed. More would take too long for one step. */
const LISTED_SLOTS_MAX = 2 ** 17;
/** A full buffer with this many bytes of removal records is sealed instead of doubled. */
const SEALED_BYTES_MIN = 1024 * 1024;
const NO_REMOVALS: Removals = [];

/** Removal records in chunks, oldest first. No chunk is empty. Use `removalEnd` to iterate over a chunk. */
export type Removals = readonly Uint8Array[];

/** Describes a table's recent changes without its slots, so that another replica's tracker can continue from them. */
export interface ChangeSummary {
  /** Every key that changed after this log position is listed. */
  readonly knownSince: number;
  readonly lastChange: number;
  /** The `hashBytes` of each changed key. `positions` has the log position of the change at the same index. */
  readonly hashes: number[];
  readonly positions: number[];
  /** Covers the names of the same keys. */
  readonly prefixes: ChangedPrefixes;
}

/** Trackers set this flag whenever their `lastChange` moves, so that its owner need not poll each of them. */
export interface ChangeFlag {
  isSet: boolean;
}

const listedSlots = new Int32Array(LISTED_SLOTS_MAX);
const examinedSlots = listedSlots.subarray(0, EXAMINED_KEYS_MAX);

export class ChangeTracker {
  /** The log position that is recorded for subsequent changes. */
  position: number;
  /** All changes after this log position are fully recorded, so an incremental write to the store can start here. */
  since: number;
  /** The log position of the most recent change. */
  lastChange: number;
  readonly #slots: IntColumn = new IntColumn();
  readonly #positions: FloatColumn = new FloatColumn();
  #count = 0;
  /** How many of the records `forget` has discarded but not removed yet. Their positions are at most `#knownSince`. */
  #obsolete = 0;
  /** No record before this index is obsolete. */
  #sweptUntil = 0;
  /** The open results of `selectAfter`. No record is removed while there is one. */
  #filters: readonly SlotFilter[] = [];
  /**
   * For each slot, its index in `#slots` and `#positions` (see `#indexOf`). `forget` leaves obsolete indexes behind.
   */
  readonly #indexBySlot: IntColumn = new IntColumn();
  /**
   * The removal records, oldest first, in `[#removalsStart, #removalsEnd)`. Records are never overwritten, because a
   * batch for the durable store may still be reading them while new ones are appended.
   */
  #removals: Uint8Array = new Uint8Array(0);
  #removalsStart = 0;
  #removalsEnd = 0;
  /** The removal records before those in `#removals`. `#prefixes` covers them. */
  #sealed: Removals = NO_REMOVALS;
  #sealedBytes = 0;
  /** The offset up to which `#prefixes` covers the removal records. */
  #summarizedEnd = 0;
  /**
   * The log position after which `isChangedAfter` is precise. It can be lower than `since`, because
   * `forgetRemovedNames` advances only `since`, and `inherit` lowers only this position.
   */
  #knownSince: number;
  /** Writes up to this log position were inherited, so they are recorded by hash instead of by slot. */
  #inheritedUntil = 0;
  #hashes: ChangedHashes | null;
  /** The removals up to this log position are missing from `#hashes` and `#prefixes`. */
  #indexedSince = 0;
  /** Covers the changes after `#knownSince` that have neither a slot nor a removal record, and maybe others. */
  readonly #prefixes: ChangedPrefixes = new ChangedPrefixes();
  readonly #flag: ChangeFlag;

  /** If `indexesRemovals` is false, removed keys are not indexed and every absent key counts as changed. */
  constructor(position: number, indexesRemovals: boolean, flag: ChangeFlag = { isSet: false }) {
    this.#flag = flag;
    flag.isSet = true;
    this.#knownSince = position;
    this.#hashes = indexesRemovals ? new ChangedHashes() : null;
    this.position = position;
    this.since = position;
    this.lastChange = position;
  }

  /** Starts to index the removed keys, if the tracker does not do so already. */
  indexRemovals(): void {
    if (this.#hashes !== null) return;
    this.#hashes = new ChangedHashes();
    this.#indexedSince = this.lastChange;
  }

  /** Returns an empty change tracker with the same options, for a table that replaces this one at `position`. */
  restartedAt(position: number): ChangeTracker {
    return new ChangeTracker(position, this.#hashes !== null, this.#flag);
  }

  /** Lists the keys of `table` that changed after log position `position`, as far as this tracker knows them. */
  summarize(position: number, table: KeyTable): ChangeSummary {
    const { lastChange } = this;
    const hashes: number[] = [];
    const positions: number[] = [];
    const prefixes = new ChangedPrefixes();
    const knownSince = Math.max(this.#knownSince, this.#indexedSince, Math.min(position, lastChange));
    this.#hashes?.listAfter(knownSince, hashes, positions, EXAMINED_KEYS_MAX);
    const count = this.#hashes === null ? -1 : this.copySlotsAfter(knownSince, examinedSlots);
    if (count < 0 || count > SUMMARIZED_WRITES_MAX || count + hashes.length > EXAMINED_KEYS_MAX)
      return { knownSince: lastChange, lastChange, hashes: [], positions: [], prefixes };
    prefixes.addAll(this.#prefixes, knownSince);
    this.#addRemovedNames(prefixes, knownSince, this.#removalsEnd);
    for (const slot of examinedSlots.subarray(0, count)) {
      if (!hasPersistentKey(table, slot)) continue;
      const changed = this.#positionOf(slot);
      const start = table.keyOffset(slot);
      const end = start + table.keyLength(slot);
      hashes.push(hashBytes(table.keyChunk(slot), start, end));
      positions.push(changed);
      prefixes.add(table.keyChunk(slot), start, end, changed);
    }
    return { knownSince, lastChange, hashes, positions, prefixes };
  }

  /** Adds the removals after log position `position` and before the offset `end` that `#prefixes` does not cover. */
  #addRemovedNames(prefixes: ChangedPrefixes, position: number, end: number): void {
    const removals = this.#removals;
    for (let at = this.#firstRemovalAfter(position, this.#summarizedEnd); at < end; at = removalEnd(removals, at))
      prefixes.add(removals, at + REMOVAL_KEY, removalEnd(removals, at), readU48(removals, at));
  }

  /**
   * Takes over what another replica knew about the changes before this tracker's start (S37). The tracker must still be
   * empty. `since` does not change, because hashes are not enough to write those changes to the store.
   */
  inherit({ knownSince, lastChange, hashes, positions, prefixes }: ChangeSummary): void {
    this.lastChange = lastChange;
    this.#flag.isSet = true;
    this.#inheritedUntil = lastChange;
    this.#knownSince = this.#hashes === null || hashes.length > EXAMINED_KEYS_MAX ? lastChange : knownSince;
    if (this.#knownSince === lastChange) return;
    this.#hashes?.reset(hashes, positions);
    this.#prefixes.addAll(prefixes, this.#knownSince);
  }

  get bytes(): number {
    const written = this.#indexBySlot.bytes + this.#slots.bytes + this.#positions.bytes;
    return written + this.#sealedBytes + this.#removals.length + (this.#hashes?.bytes ?? 0) + this.#prefixes.bytes;
  }

  /** The part of `bytes` that `forget` can release. */
  get notedBytes(): number {
    return (this.#count - this.#obsolete) * 12 + this.#sealedBytes + this.#removalsEnd - this.#removalsStart;
  }

  /** Records a write to the key in `slot`. */
  written(slot: number): void {
    this.lastChange = this.position;
    this.#flag.isSet = true;
    let index = this.#indexOf(slot);
    if (index < 0) {
      index = this.#count++;
      this.#slots.set(index, slot);
      this.#indexBySlot.set(slot, index);
    } else if (this.#obsolete > 0 && this.#positions.get(index) <= this.#knownSince) this.#obsolete -= 1;
    this.#positions.set(index, this.position);
  }

  /** Returns the index of the record of `slot`, or −1 if it has none. */
  #indexOf(slot: number): number {
    const index = this.#indexBySlot.get(slot);
    return index < this.#count && this.#slots.at(index) === slot ? index : -1;
  }

  removed(key: Uint8Array, start: number, end: number): void {
    this.lastChange = this.position;
    this.#flag.isSet = true;
    const needed = REMOVAL_KEY + end - start;
    if (this.#removalsEnd + needed > this.#removals.length) this.#moveRemovals(needed + SPARE_BYTES);
    const at = this.#removalsEnd;
    writeU48(this.#removals, at, this.position);
    writeU16(this.#removals, at + REMOVAL_KEY_LENGTH, end - start);
    copyBytes(key, start, end, this.#removals, at + REMOVAL_KEY);
    this.#removalsEnd = at + needed;
    this.#hashes?.add(key, start, end, this.position);
    if (at - this.#summarizedEnd > UNSUMMARIZED_BYTES_MAX) this.#summarizeRemovals(at);
  }

  #moveRemovals(spareBytes: number): void {
    if (this.#removalsEnd - this.#removalsStart >= SEALED_BYTES_MIN) {
      this.#summarizeRemovals(this.#removalsEnd);
      this.#setSealed([...this.#sealed, this.#removals.slice(this.#removalsStart, this.#removalsEnd)]);
      this.#removalsStart = this.#removalsEnd;
    }
    const retained = this.#removals.subarray(this.#removalsStart, this.#removalsEnd);
    this.#removals = copyInto(new Uint8Array(retained.length * 2 + spareBytes), retained);
    this.#summarizedEnd -= this.#removalsStart;
    this.#removalsStart = 0;
    this.#removalsEnd = retained.length;
  }

  #setSealed(sealed: Removals): void {
    this.#sealed = sealed;
    this.#sealedBytes = sealed.reduce((sum, chunk) => sum + chunk.length, 0);
  }

  /** Returns true if the key in `slot` may have been written after log position `position`. Ignores inherited writes. */
  isWrittenAfter(position: number, slot: number): boolean {
    return position < this.#knownSince || position < this.#positionOf(slot);
  }

  #positionOf(slot: number): number {
    const index = this.#indexOf(slot);
    return index < 0 ? 0 : this.#positions.get(index);
  }

  /**
   * Returns true if the key `key[start, end)` may have been written or removed after log position `position`. `slot` is
   * the key's slot, or −1 if the key does not exist or is ephemeral.
   */
  isChangedAfter(position: number, slot: number, key: Uint8Array, start: number, end: number): boolean {
    if (slot >= 0 && this.isWrittenAfter(position, slot)) return true;
    if (slot >= 0 && position >= this.#inheritedUntil) return false;
    return this.#hashes === null || position < this.lastRemovalOf(key, start, end);
  }

  /** Returns a log position after which the key `key[start, end)`, which is absent or ephemeral, has not changed. */
  lastRemovalOf(key: Uint8Array, start: number, end: number): number {
    const indexed = this.#hashes?.positionOf(key, start, end) ?? this.lastChange;
    return Math.max(this.#knownSince, this.#indexedSince, indexed);
  }

  /** Returns true if a key of `table` within `range` may have been written or removed after log position `position`. */
  isRangeChangedAfter(position: number, range: KeyRange, table: KeyTable): boolean {
    if (position < Math.max(this.#knownSince, this.#indexedSince) || this.#hashes === null) return true;
    if (this.#removalsEnd - this.#summarizedEnd > SEARCHED_BYTES_MAX) this.#summarizeRemovals(this.#removalsEnd);
    if (this.#prefixes.overlaps(range, position)) return true;
    const count = this.#count > SEARCHED_RECORDS_MAX ? -1 : this.copySlotsAfter(position, examinedSlots);
    if (count < 0) return true;
    for (let index = 0; index < count; index += 1) {
      const slot = examinedSlots[index] as number;
      if (!hasPersistentKey(table, slot)) continue;
      const start = table.keyOffset(slot);
      if (range.includesKey(table.keyChunk(slot), start, start + table.keyLength(slot))) return true;
    }
    const removals = this.#removals;
    const first = this.#firstRemovalAfter(position, this.#summarizedEnd);
    for (let at = first; at < this.#removalsEnd; at = removalEnd(removals, at))
      if (range.includesKey(removals, at + REMOVAL_KEY, removalEnd(removals, at))) return true;
    return false;
  }

  #summarizeRemovals(end: number): void {
    if (this.#hashes !== null) this.#addRemovedNames(this.#prefixes, this.#knownSince, end);
    this.#summarizedEnd = Math.max(this.#summarizedEnd, end);
  }

  /** Returns the slots written after log position `position`, in ascending order. Some may have been freed since. */
  slotsAfter(position: number): Int32Array {
    const slots = new Int32Array(this.#count);
    return slots.slice(0, this.copySlotsAfter(position, slots)).sort();
  }

  /**
   * Like `slotsAfter`, but returns a filter if there are many slots. `forget` does not affect it until it is closed.
   */
  selectAfter(position: number): Slots {
    const count = this.copySlotsAfter(position, listedSlots);
    if (count >= 0) return listedSlots.slice(0, count).sort();
    const filter: SlotFilter = {
      has: (slot) => this.#positionOf(slot) > position,
      close: () => {
        this.#filters = this.#filters.filter((other) => other !== filter);
      },
    };
    this.#filters = [...this.#filters, filter];
    return filter;
  }

  #countAfter(position: number): number {
    let count = 0;
    for (let first = 0; first < this.#count && position < this.lastChange; first += PAGE_LENGTH)
      count += countAbove(this.#positions.pageOf(first), Math.min(PAGE_LENGTH, this.#count - first), position);
    return count;
  }

  /**
   * Copies the slots written after log position `position` to `target`, in no particular order, and returns their
   * number. Returns −1 if they do not fit. Some may have been freed since.
   */
  copySlotsAfter(position: number, target: Int32Array): number {
    let count = 0;
    for (let first = 0; first < this.#count && count >= 0; first += PAGE_LENGTH)
      count = this.#copyPage(first, position, target, count);
    return count;
  }

  /** Continues `copySlotsAfter`, which has copied `copied` slots, with the page of records that starts at `first`. */
  #copyPage(first: number, position: number, target: Int32Array, copied: number): number {
    const positions = this.#positions.pageOf(first);
    const slots = this.#slots.pageOf(first);
    const after = Math.max(position, this.#knownSince);
    let count = copied;
    for (let index = 0, end = Math.min(PAGE_LENGTH, this.#count - first); index < end; index += 1) {
      if ((positions[index] as number) <= after) continue;
      if (count === target.length) return -1;
      target[count++] = slots[index] as number;
    }
    return count;
  }

  /** Returns the records of the keys removed after log position `position`. Some may have been written again since. */
  removalsAfter(position: number): Removals {
    const sealed = chunksAfter(this.#sealed, position);
    const start = this.#firstRemovalAfter(position);
    return start === this.#removalsEnd ? sealed : [...sealed, this.#removals.subarray(start, this.#removalsEnd)];
  }

  #firstRemovalAfter(position: number, from: number = this.#removalsStart): number {
    let at = position >= this.lastChange ? this.#removalsEnd : from;
    while (at < this.#removalsEnd && readU48(this.#removals, at) <= position) at = removalEnd(this.#removals, at);
    return at;
  }

  /** Discards the changes up to and including log position `position`. Freeing their memory can take further calls. */
  forget(position: number): void {
    const since = Math.min(position, this.lastChange);
    if (since > this.#knownSince) {
      this.#knownSince = since;
      this.#hashes?.forget(since);
      this.#prefixes.forget(since);
      this.forgetRemovedNames(since);
      this.#obsolete = this.#count - this.#countAfter(since);
      this.#sweptUntil = 0;
    }
    if (this.#obsolete > 0 && this.#filters.length === 0) this.#removeObsolete();
  }

  #removeObsolete(): void {
    const remaining = this.#count - this.#obsolete;
    let count = remaining === 0 ? 0 : this.#count;
    const end = Math.max(remaining, count - SWEPT_RECORDS_MAX);
    for (let moved = 0; count > end && moved < MOVED_RECORDS_MAX;) {
      const position = this.#positions.get(--count);
      if (position <= this.#knownSince) continue;
      // The last record that remains fills the first gap, so that as few records as possible move.
      const index = this.#nextObsolete();
      moved += 1;
      this.#slots.replace(index, this.#slots.at(count));
      this.#positions.set(index, position);
      this.#indexBySlot.replace(this.#slots.at(index), index);
    }
    this.#count = count;
    this.#obsolete = count - remaining;
    if (this.#slots.bytes <= 4 * (count + SPARE_RECORDS) * Int32Array.BYTES_PER_ELEMENT) return;
    this.#slots.truncate(powerOfTwoAbove(count + SPARE_RECORDS));
    this.#positions.truncate(powerOfTwoAbove(count + SPARE_RECORDS));
  }

  #nextObsolete(): number {
    while (this.#positions.get(this.#sweptUntil) > this.#knownSince) this.#sweptUntil += 1;
    return this.#sweptUntil;
  }

  /**
   * Discards only the names of the keys removed up to log position `position`. The results of `isChangedAfter`
   * do not change, but `isRangeChangedAfter` may become less precise.
   */
  forgetRemovedNames(position: number): void {
    const since = Math.min(position, this.lastChange);
    if (since <= this.since) return;
    this.since = since;
    if (this.#sealedBytes > 0) this.#setSealed(chunksAfter(this.#sealed, since));
    this.#removalsStart = this.#firstRemovalAfter(since);
    this.#summarizeRemovals(this.#removalsStart);
    if (this.#removalsStart * 2 > this.#removalsEnd + SPARE_BYTES) this.#moveRemovals(0);
  }
}

/** Returns the end offset of the removal record that starts at offset `at`. This is also the end of its key. */
export function removalEnd(removals: Uint8Array, at: number): number {
  return at + REMOVAL_KEY + readU16(removals, at + REMOVAL_KEY_LENGTH);
}

/** Returns the records after log position `position`. It reads and copies at most one chunk. */
function chunksAfter(chunks: Removals, position: number): Removals {
  let index = chunks.length - 1;
  while (index >= 0 && readU48(chunks[index] as Uint8Array, 0) > position) index -= 1;
  if (index < 0) return chunks;
  const chunk = chunks[index] as Uint8Array;
  let at = 0;
  while (at < chunk.length && readU48(chunk, at) <= position) at = removalEnd(chunk, at);
  return at === chunk.length ? chunks.slice(index + 1) : chunks.slice(index).with(0, chunk.slice(at));
}

/** Returns how many of the first `length` of `positions` exceed `limit`. */
function countAbove(positions: Float64Array, length: number, limit: number): number {
  let count = 0;
  for (let index = 0; index < length; index += 1) if ((positions[index] as number) > limit) count += 1;
  return count;
}

/** Returns false if the key that was written to `slot` has been removed since. It then has a removal record. */
function hasPersistentKey(table: KeyTable, slot: number): boolean {
  return table.next(slot, slot + 1) === slot && !table.isEphemeral(slot);
}
