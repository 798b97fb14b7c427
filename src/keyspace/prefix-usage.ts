/**
 * Counts the memory that the keys of one table use under each quota, and lists the evictable ones (Q2, Q4). The counts
 * are derived from the table, so they are in no log, snapshot or store.
 */
import { IntColumn } from '../base/column.ts';
import { ownerNameAt } from '../base/history-keys.ts';
import { quotaCostOf } from '../base/policies.ts';
import type { PrefixMatcher } from '../base/prefix-matcher.ts';
import type { KeyTable } from './key-table.ts';

const COMPLETE: number = 2 ** 30;

/** Returns the index of the quota against which the key `key[start, end)` counts, or -1 if there is none. */
export function quotaOf(prefixes: PrefixMatcher, key: Uint8Array, start: number, end: number): number {
  return prefixes.match(key, ownerNameAt(key, start, end), end);
}

/** The bytes of all keys and of the evictable keys, by the index of their quota. */
export interface UsageSums {
  readonly used: Float64Array;
  readonly evictable: Float64Array;
}

export class PrefixUsage implements UsageSums {
  readonly prefixes: PrefixMatcher;
  readonly used: Float64Array;
  readonly evictable: Float64Array;
  /** The number of evictable keys of each quota. */
  readonly evictableCounts: Int32Array;
  readonly #keys: KeyTable;
  readonly #totals: UsageSums;
  /** The slots of each quota's evictable keys, in no order and without gaps. */
  readonly #lists: (IntColumn | undefined)[] = [];
  /** The index of each evictable slot in its list. */
  readonly #indexes: IntColumn = new IntColumn();
  /** The keys in this slot and in later ones are not counted yet. */
  #cursor: number;

  /** Attaches new counts to `keys`. They are also added to `totals`, and are too low until `isComplete`. */
  constructor(keys: KeyTable, prefixes: PrefixMatcher, totals: UsageSums) {
    const { length } = prefixes.names;
    this.prefixes = prefixes;
    this.used = new Float64Array(length);
    this.evictable = new Float64Array(length);
    this.evictableCounts = new Int32Array(length);
    this.#keys = keys;
    this.#totals = totals;
    this.#cursor = keys.size === 0 ? COMPLETE : 0;
    keys.usage = this;
  }

  get isComplete(): boolean {
    return this.#cursor === COMPLETE;
  }

  /** The memory of the lists. */
  get bytes(): number {
    let { bytes } = this.#indexes;
    for (const list of this.#lists) bytes += list?.bytes ?? 0;
    return bytes;
  }

  /** Counts the keys in up to `steps` further slots. Returns the number of slots that it has examined. */
  build(steps: number): number {
    if (this.isComplete) return 0;
    const keys = this.#keys;
    const from = this.#cursor;
    const to = Math.min(from + steps, keys.capacity);
    this.#cursor = to === keys.capacity ? COMPLETE : to;
    for (let slot = keys.next(from, to); slot >= 0; slot = keys.next(slot + 1, to)) this.count(slot, 1);
    return Math.max(0, to - from);
  }

  /** Adds the key in `slot` after it has changed, or subtracts it before. */
  count(slot: number, sign: 1 | -1): void {
    if (slot >= this.#cursor) return;
    const keys = this.#keys;
    const start = keys.keyOffset(slot);
    const length = keys.keyLength(slot);
    const quota = quotaOf(this.prefixes, keys.keyChunk(slot), start, start + length);
    if (quota < 0) return;
    const bytes = sign * quotaCostOf(length + keys.valueLength(slot));
    addAt(this.used, quota, bytes);
    addAt(this.#totals.used, quota, bytes);
    if (!keys.isEvictable(slot)) return;
    addAt(this.evictable, quota, bytes);
    addAt(this.#totals.evictable, quota, bytes);
    this.#updateList(quota, slot, sign);
  }

  #updateList(quota: number, slot: number, sign: 1 | -1): void {
    this.#lists[quota] ??= new IntColumn();
    const list = this.#lists[quota];
    const count = this.evictableCounts[quota] as number;
    this.evictableCounts[quota] = count + sign;
    const moved = sign > 0 ? slot : list.at(count - 1);
    const index = sign > 0 ? count : this.#indexes.at(slot);
    list.set(index, moved);
    this.#indexes.set(moved, index);
  }

  /** Returns the slot of one of a quota's evictable keys, which `random` selects. The quota must have such a key. */
  evictableSlot(quota: number, random: number): number {
    return (this.#lists[quota] as IntColumn).at(random % (this.evictableCounts[quota] as number));
  }

  /** Stops counting, and subtracts the table's keys from the totals. A second call has no effect. */
  detach(): void {
    if (this.#keys.usage !== this) return;
    this.#keys.usage = null;
    for (let quota = 0; quota < this.used.length; quota += 1) {
      addAt(this.#totals.used, quota, -(this.used[quota] as number));
      addAt(this.#totals.evictable, quota, -(this.evictable[quota] as number));
    }
  }
}

export function addAt(sums: Float64Array, index: number, amount: number): void {
  sums[index] = (sums[index] as number) + amount;
}
