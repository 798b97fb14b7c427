/**
 * The in-memory keys of one partition. Each key has a slot, a small integer that stays the same while the key exists,
 * through which its value, revision and expiry deadline are accessed. The table holds only committed state. The caller
 * evaluates write conditions and commits expiries (R16, R23).
 *
 * A key, its revision and its value share one block of an arena that all tables of the node use (key-index.ts,
 * entry.ts). A value too large for a block is stored in a separate, immutable array, so a connection can finish sending
 * it after the key has been overwritten or removed. All other data read from a slot is valid only until the table next
 * changes.
 *
 * A hash table finds a key, and a B+tree (key-order.ts) lists the keys in byte order. Only adding and removing a key
 * touch the tree.
 *
 * Methods allocate only when an array or the arena grows, or when a large value is stored. All arrays are divided
 * into pages or segments, so no method copies or visits all keys.
 */

import type { Arena } from '../base/arena.ts';
import { copyBytes, endsWith, rangeStartsWith } from '../base/bytes.ts';
import { indexBytesNeeded, KeyIndex } from '../base/key-index.ts';
import { NumberSet } from '../base/number-set.ts';
import { ELECTION_PREFIX, KEEP_SUFFIX } from '../base/protected-keys.ts';
import { SlotMap } from '../base/slot-map.ts';
import type { ChangeTracker } from './change-tracker.ts';
import {
  ENTRY_HEADER_BYTES,
  readEpoch,
  readOperation,
  readValueLength,
  valueFitsBlock,
  writeEntryHeader,
} from './entry.ts';
import { Expiration, type VictimsByDeadline } from './expiration.ts';
import { type KeyCursor, KeyOrder, ORDER_BYTES_PER_KEY_MAX } from './key-order.ts';
import type { PrefixUsage } from './prefix-usage.ts';

const NONE = -1;
const KEEP_BYTES: Uint8Array = new TextEncoder().encode(KEEP_SUFFIX);
const ELECTION_BYTES: Uint8Array = new TextEncoder().encode(ELECTION_PREFIX);

/** An observer that the key table notifies before an entry changes. Snapshots use it for copy-on-write. */
export interface ChangeWatcher {
  /** The memory that the watcher holds, in bytes. It counts towards the table's memory usage. */
  readonly bytes: number;
  /** Called before the entry in `slot` is overwritten or removed. */
  beforeChange(slot: number): void;
  /** Called before the deadline of the entry in `slot` changes. The entry's revision stays the same. */
  beforeDeadline(slot: number): void;
  /** Called when the entire table is cleared. */
  cleared(): void;
}

/** An observer that the key table notifies of each use of an evictable key, for `eviction=lru` (C37). */
export interface UseTracker {
  /** The memory that the tracker holds, in bytes. It counts towards the table's memory usage. */
  readonly bytes: number;
  /** Called when the evictable key in `slot` is read or written. */
  use(slot: number): void;
  /** Called when the key in `slot` stops being evictable, and before it is rewritten. */
  forget(slot: number): void;
}

/** The JavaScript engine's overhead for a large value: the ArrayBuffer, its view and the map entry. */
const LARGE_VALUE_OVERHEAD_BYTES = 256;

/** An upper bound on the memory for one deadline: its column, its trees and the order of use, just after they grew. */
const DEADLINE_BYTES_MAX = 40;

/**
 * The value that takes the place of a deadline for an ephemeral key (C19), in `put` and in the entries of a snapshot. No
 * real deadline is this late.
 */
export const EPHEMERAL: number = Number.MAX_SAFE_INTEGER;

export class KeyTable {
  /** Records changed keys for the durable store. Null if the cluster has no durable store. */
  notes: ChangeTracker | null = null;
  /** Records the uses of keys. Null unless the cluster or a quota has `eviction=lru`. `clear` resets it to null. */
  uses: UseTracker | null = null;
  /** Counts the keys under each quota. Null unless the cluster has a quota. `clear` resets it to null. */
  usage: PrefixUsage | null = null;
  /** The number of ephemeral keys. */
  ephemeralCount = 0;
  /** The memory that removing all evictable keys would free, at least. */
  evictableBytes = 0;
  /** The part of `evictableBytes` that is not in large values. */
  evictableBlockBytes = 0;
  evictableCount = 0;
  #ephemeralSlots: NumberSet = new NumberSet();
  readonly #index: KeyIndex;
  readonly #order: KeyOrder;
  readonly #expiration: Expiration;
  /** The values that do not fit into an arena block, by slot. */
  readonly #largeValues: SlotMap<Uint8Array>;
  #largeBytes: number;
  /** Null if there are no watchers, so that a write normally costs only one null check. */
  #watchers: ChangeWatcher[] | null;

  constructor(arena: Arena) {
    this.#index = new KeyIndex(arena);
    this.#order = new KeyOrder(arena, this.#index);
    this.#expiration = new Expiration();
    this.#largeValues = new SlotMap();
    this.#largeBytes = 0;
    this.#watchers = null;
  }

  /** The number of keys. */
  get size(): number {
    return this.#index.size;
  }

  /** The number of keys that are not ephemeral. Only these are stored and exported (C21). */
  get persistentSize(): number {
    return this.#index.size - this.ephemeralCount;
  }

  ephemeralSlots(): Int32Array {
    return this.#ephemeralSlots.toArray();
  }

  /** Every slot number is less than this. */
  get capacity(): number {
    return this.#index.capacity;
  }

  /**
   * The table's total memory usage in bytes: arena blocks, large values, both indexes, deadlines, change tracking and
   * data retained by snapshots.
   */
  get bytes(): number {
    const indexBytes = this.#index.bytes + this.#order.bytes + this.#ephemeralSlots.bytes;
    const trackerBytes = (this.notes?.bytes ?? 0) + (this.uses?.bytes ?? 0) + (this.usage?.bytes ?? 0);
    return indexBytes + this.#largeBytes + this.#expiration.bytes + this.watchedBytes + trackerBytes;
  }

  /** The memory that a new key currently adds beyond `bytesNeeded`, because the hash table is growing. */
  get growthBytesPerKey(): number {
    return this.#index.growthBytesPerKey;
  }

  /** The part of `bytes` that the ordered index uses. */
  get orderBytes(): number {
    return this.#order.bytes;
  }

  /** The table's only cursor, which iterates over the keys in byte order. */
  get ordered(): KeyCursor {
    return this.#order;
  }

  /** The part of `bytes` that snapshots of the table retain. */
  get watchedBytes(): number {
    return this.#watchers === null ? 0 : this.#watchers.reduce((sum, watcher) => sum + watcher.bytes, 0);
  }

  /** Registers a watcher that is notified before each change. */
  watch(watcher: ChangeWatcher): void {
    this.#watchers = [...(this.#watchers ?? []), watcher];
  }

  unwatch(watcher: ChangeWatcher): void {
    const others = (this.#watchers ?? []).filter((other) => other !== watcher);
    this.#watchers = others.length === 0 ? null : others;
  }

  #notifyWatchers(watchers: readonly ChangeWatcher[], slot: number): void {
    for (const watcher of watchers) watcher.beforeChange(slot);
  }

  /** Sizes the hash table for `count` keys in advance, which saves rehashing while a known number of keys is loaded. */
  reserve(count: number): void {
    this.#index.reserve(count);
  }

  /** Returns the slot of the key `key[start, end)`, or -1 if the key does not exist. */
  find(key: Uint8Array, start: number, end: number): number {
    return this.#index.find(key, start, end);
  }

  /** Like `find`, for a client's request that names the key, which counts as a use of the key (C37). */
  access(key: Uint8Array, start: number, end: number): number {
    const slot = this.#index.find(key, start, end);
    if (this.uses !== null && slot !== NONE && this.isEvictable(slot)) this.uses.use(slot);
    return slot;
  }

  /**
   * Sets a key of 1 to 65,535 bytes to a copy of `value[valueStart, valueEnd)`. The source value must not be stored in
   * this table's arena.
   * @param deadlineMs The log time at which the key expires, 0 for no expiry, or `EPHEMERAL`.
   * @returns the key's slot, which is unchanged if the key already existed.
   */
  put(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    epoch: number,
    operation: number,
    deadlineMs: number,
  ): number {
    const valueLength = valueEnd - valueStart;
    if (!valueFitsBlock(keyEnd - keyStart, valueLength)) {
      const copy = new Uint8Array(valueLength);
      copyBytes(value, valueStart, valueEnd, copy, 0);
      return this.putLarge(key, keyStart, keyEnd, copy, epoch, operation, deadlineMs);
    }
    const slot = this.#findOrInsert(key, keyStart, keyEnd, ENTRY_HEADER_BYTES + valueLength);
    const chunk = this.#index.chunk(slot);
    const header = this.#index.payloadOffset(slot);
    writeEntryHeader(chunk, header, epoch, operation, valueLength);
    copyBytes(value, valueStart, valueEnd, chunk, header + ENTRY_HEADER_BYTES);
    this.#onWritten(slot, deadlineMs);
    return slot;
  }

  /**
   * Sets a key like `put`, but takes ownership of the array `value` instead of copying it. The caller must not modify
   * the array afterwards. A value that fits into an arena block is still copied.
   */
  putLarge(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    epoch: number,
    operation: number,
    deadlineMs: number,
  ): number {
    if (valueFitsBlock(keyEnd - keyStart, value.length)) {
      return this.put(key, keyStart, keyEnd, value, 0, value.length, epoch, operation, deadlineMs);
    }
    const slot = this.#findOrInsert(key, keyStart, keyEnd, ENTRY_HEADER_BYTES);
    writeEntryHeader(this.#index.chunk(slot), this.#index.payloadOffset(slot), epoch, operation, value.length);
    this.#largeValues.set(slot, value);
    this.#largeBytes += largeValueBytes(value.length);
    this.#onWritten(slot, deadlineMs);
    return slot;
  }

  /** Sets the expiry deadline of the existing key in `slot`. A deadline of 0 removes the expiry. */
  setDeadline(slot: number, deadlineMs: number): void {
    if (this.#watchers !== null) for (const watcher of this.#watchers) watcher.beforeDeadline(slot);
    this.#uncount(slot);
    this.#setDeadline(slot, deadlineMs);
    this.notes?.written(slot);
  }

  /** Removes the existing key in `slot`. The slot may later be reused for another key. */
  remove(slot: number): void {
    if (this.#watchers !== null) this.#notifyWatchers(this.#watchers, slot);
    this.#uncount(slot);
    this.#dropLargeValue(slot);
    this.#expiration.set(slot, 0);
    if (this.isEphemeral(slot)) this.#setEphemeral(slot, false);
    else this.notes?.removed(this.keyChunk(slot), this.keyOffset(slot), this.keyOffset(slot) + this.keyLength(slot));
    this.#order.remove(slot);
    this.#index.remove(slot);
  }

  /** Removes all keys and returns their blocks to the arena. */
  clear(): void {
    for (const watcher of this.#watchers ?? []) watcher.cleared();
    this.#order.clear();
    this.#index.clear();
    this.#expiration.clear();
    this.#ephemeralSlots = new NumberSet();
    this.ephemeralCount = 0;
    this.evictableBytes = 0;
    this.evictableBlockBytes = 0;
    this.evictableCount = 0;
    this.uses = null;
    this.usage?.detach();
    this.#largeValues.clear();
    this.#largeBytes = 0;
  }

  /**
   * Returns the first occupied slot at or after `slot` and before `end`, or -1 if there is none. An iteration with this
   * method visits every key that exists throughout it exactly once.
   */
  next(slot: number, end?: number): number {
    return this.#index.next(slot, end);
  }

  /** Makes reading the entries in `slots[from, to)` faster. Some of the slots may be free. */
  prefetch(slots: Int32Array, from: number, to: number): void {
    this.#index.prefetch(slots, from, to);
  }

  keyLength(slot: number): number {
    return this.#index.keyLength(slot);
  }

  /** Returns the array that contains the key, which starts at `keyOffset(slot)`. */
  keyChunk(slot: number): Uint8Array {
    return this.#index.keyChunk(slot);
  }

  keyOffset(slot: number): number {
    return this.#index.keyOffset(slot);
  }

  copyKey(slot: number, target: Uint8Array, at: number): void {
    this.#index.copyKey(slot, target, at);
  }

  keyStartsWith(slot: number, prefix: Uint8Array, start: number, end: number): boolean {
    return this.#index.keyStartsWith(slot, prefix, start, end);
  }

  valueLength(slot: number): number {
    return readValueLength(this.#index.chunk(slot), this.#index.payloadOffset(slot));
  }

  copyValue(slot: number, target: Uint8Array, at: number): void {
    const chunk = this.#index.chunk(slot);
    const header = this.#index.payloadOffset(slot);
    const length = readValueLength(chunk, header);
    if (valueFitsBlock(this.#index.keyLength(slot), length)) {
      const start = header + ENTRY_HEADER_BYTES;
      copyBytes(chunk, start, start + length, target, at);
    } else {
      copyBytes(this.#largeValues.get(slot) as Uint8Array, 0, length, target, at);
    }
  }

  /** Calls `visit` with each value that does not fit into an arena block, and its slot. */
  forEachLarge(visit: (value: Uint8Array, slot: number) => void): void {
    this.#largeValues.forEach(visit);
  }

  /** Returns true if `slot` still holds this large value. The slot may have been freed. */
  holdsLarge(slot: number, value: Uint8Array): boolean {
    return this.#largeValues.get(slot) === value;
  }

  /**
   * Returns the immutable array of a large value, or null if the value is small enough to be stored in an arena block.
   */
  largeValue(slot: number): Uint8Array | null {
    return this.#isLarge(slot) ? (this.#largeValues.get(slot) as Uint8Array) : null;
  }

  /** Returns the array that contains the value, which starts at `valueOffset(slot)`. */
  valueChunk(slot: number): Uint8Array {
    return this.largeValue(slot) ?? this.#index.chunk(slot);
  }

  valueOffset(slot: number): number {
    return this.#isLarge(slot) ? 0 : this.#blockValueOffset(slot);
  }

  /** Returns the epoch part of the value's revision, an unsigned 32-bit integer. */
  epoch(slot: number): number {
    return readEpoch(this.#index.chunk(slot), this.#index.payloadOffset(slot));
  }

  /** Returns the operation number of the value's revision, an unsigned 32-bit integer. */
  operation(slot: number): number {
    return readOperation(this.#index.chunk(slot), this.#index.payloadOffset(slot));
  }

  /** Returns the log time at which the key expires, or 0 if it has no expiry. */
  deadlineMs(slot: number): number {
    return this.#expiration.deadlineMs(slot);
  }

  isEphemeral(slot: number): boolean {
    return this.ephemeralCount > 0 && this.#ephemeralSlots.has(slot);
  }

  /** Returns `EPHEMERAL` for an ephemeral key, and the result of `deadlineMs` for any other. */
  lifetime(slot: number): number {
    return this.isEphemeral(slot) ? EPHEMERAL : this.deadlineMs(slot);
  }

  /**
   * Returns the slot of the key that expired first, or -1 if no key has expired by `nowMs`. Does not remove the key.
   */
  dueSlot(nowMs: number): number {
    return this.#expiration.dueSlot(nowMs);
  }

  /**
   * Fills `slots` with the slots of up to `most` expired keys, earliest first, and returns their number. Does not
   * remove the keys.
   */
  dueSlots(nowMs: number, slots: Int32Array, most: number = slots.length): number {
    return this.#expiration.dueSlots(nowMs, slots, most);
  }

  /** Returns the earliest expiry time of any key, or Infinity if no key has one. */
  earliestDeadlineMs(): number {
    return this.#expiration.earliestDeadlineMs();
  }

  /** Returns whether the key has a TTL and its name does not protect it (C33). An ephemeral key has no TTL. */
  isEvictable(slot: number): boolean {
    return this.#expiration.isEvictable(slot);
  }

  /** The table's only iterator over its evictable keys by deadline. */
  get victims(): VictimsByDeadline {
    return this.#expiration;
  }

  /** Returns the memory that removing the key in `slot`, which has a TTL, would free at least. */
  bytesOf(slot: number): number {
    const largeBytes = this.#isLarge(slot) ? largeValueBytes(this.valueLength(slot)) : 0;
    return this.#index.bytesOf(slot) + largeBytes;
  }

  /** Moves the key in `slot`, if there is one, out of a sparsely used arena chunk. Returns the bytes moved. */
  compact(slot: number): number {
    return this.#index.compact(slot);
  }

  /**
   * Finds or inserts the key, sizes its block for `payloadBytes` and returns its slot. Frees any previous large value.
   */
  #findOrInsert(key: Uint8Array, start: number, end: number, payloadBytes: number): number {
    const hash = this.#index.hashOf(key, start, end);
    const slot = this.#index.findHashed(key, start, end, hash);
    if (slot === NONE) return this.#insert(key, start, end, hash, payloadBytes);
    if (this.#watchers !== null) this.#notifyWatchers(this.#watchers, slot);
    this.#uncount(slot);
    this.#dropLargeValue(slot);
    this.#index.resizePayload(slot, payloadBytes);
    return slot;
  }

  #insert(key: Uint8Array, start: number, end: number, hash: number, payloadBytes: number): number {
    const slot = this.#index.insertHashed(key, start, end, hash, payloadBytes);
    this.#order.insert(slot, key, start, end);
    return slot;
  }

  #onWritten(slot: number, deadlineMs: number): void {
    const isEphemeral = deadlineMs === EPHEMERAL;
    if (isEphemeral || this.isEphemeral(slot)) this.#setEphemeral(slot, isEphemeral);
    this.#setDeadline(slot, isEphemeral ? 0 : deadlineMs);
    if (!isEphemeral) this.notes?.written(slot);
  }

  /** Sets the deadline of a key that is counted neither in `usage` nor in `evictableBytes`, and counts it there. */
  #setDeadline(slot: number, deadlineMs: number): void {
    const isProtected = deadlineMs !== 0 && this.#isProtected(slot);
    this.#expiration.set(slot, deadlineMs, isProtected);
    this.usage?.count(slot, 1);
    if (deadlineMs === 0 || isProtected) return;
    this.#countEvictable(slot, 1);
    this.uses?.use(slot);
  }

  #uncount(slot: number): void {
    this.usage?.count(slot, -1);
    if (!this.#expiration.isEvictable(slot)) return;
    this.#countEvictable(slot, -1);
    this.uses?.forget(slot);
  }

  #countEvictable(slot: number, sign: 1 | -1): void {
    const blockBytes = this.#index.bytesOf(slot);
    this.evictableBytes += sign * (this.#isLarge(slot) ? this.bytesOf(slot) : blockBytes);
    this.evictableBlockBytes += sign * blockBytes;
    this.evictableCount += sign;
  }

  #isProtected(slot: number): boolean {
    const chunk = this.keyChunk(slot);
    const start = this.keyOffset(slot);
    const end = start + this.keyLength(slot);
    return rangeStartsWith(chunk, start, end, ELECTION_BYTES) || endsWith(chunk, start, end, KEEP_BYTES);
  }

  #setEphemeral(slot: number, isEphemeral: boolean): void {
    if (isEphemeral) this.#ephemeralSlots.add(slot);
    else this.#ephemeralSlots.delete(slot);
    this.ephemeralCount = this.#ephemeralSlots.size;
  }

  #isLarge(slot: number): boolean {
    return this.#largeBytes > 0 && !valueFitsBlock(this.#index.keyLength(slot), this.valueLength(slot));
  }

  #dropLargeValue(slot: number): void {
    if (!this.#isLarge(slot)) return;
    this.#largeBytes -= largeValueBytes(this.valueLength(slot));
    this.#largeValues.delete(slot);
  }

  #blockValueOffset(slot: number): number {
    return this.#index.payloadOffset(slot) + ENTRY_HEADER_BYTES;
  }
}

/** Returns an amortized upper bound on the memory that a new key of this size adds to a table, including a deadline. */
export function bytesNeeded(keyLength: number, valueLength: number): number {
  const fits = valueFitsBlock(keyLength, valueLength);
  const payloadBytes = ENTRY_HEADER_BYTES + (fits ? valueLength : 0);
  const indexBytes = indexBytesNeeded(keyLength, payloadBytes) + ORDER_BYTES_PER_KEY_MAX;
  return indexBytes + DEADLINE_BYTES_MAX + (fits ? 0 : largeValueBytes(valueLength));
}

function largeValueBytes(length: number): number {
  return length + LARGE_VALUE_OVERHEAD_BYTES;
}
