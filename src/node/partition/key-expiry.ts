/**
 * Keys that are due at the primary (R23): their expiry is appended like any write, and only its commit removes them. Many may be
 * under way at once, so that they go as fast as they come, whatever a round to the backups takes.
 */
import { writeU16, writeU32 } from '../../base/bytes.ts';
import { FixedQueue } from '../../base/fixed-queue.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { EXPIRE_KEY, EXPIRE_KEY_LENGTH } from '../../replication/entry-layout.ts';
import type { Primary } from '../../replication/primary.ts';

/** Expiries under way of one partition, besides those that requests wait for. */
export const UNDER_WAY_MAX = 1024;
/** Keys may be long: the log has room for others still. */
const BYTES_AT_ONCE_MAX: number = 64 * 1024;

/** Used by one call at a time. */
const due: Int32Array = new Int32Array(UNDER_WAY_MAX);

export class KeyExpiry {
  readonly #keys: KeyTable;
  readonly #primary: Primary;
  /** Slots whose expiry is appended and not yet applied, with its position. */
  readonly #pending: Map<number, number> = new Map();
  /** The same slots in the order of their positions. */
  readonly #slots: FixedQueue<number> = new FixedQueue();
  #body: Uint8Array = new Uint8Array(EXPIRE_KEY);

  constructor(keys: KeyTable, primary: Primary) {
    this.#keys = keys;
    this.#primary = primary;
  }

  /** Entries appended and not yet applied. */
  get underWay(): number {
    return this.#pending.size;
  }

  /** Position of the expiry of `slot` that is under way, or −1. */
  pending(slot: number): number {
    return this.#pending.get(slot) ?? -1;
  }

  /** Whether there are keys due at `dueMs`, and room for a good part of those that may be under way. */
  hasMore(dueMs: number): boolean {
    return this.#pending.size <= UNDER_WAY_MAX / 2 && this.#keys.earliestDeadlineMs() <= dueMs;
  }

  /** Appends the expiries of keys due at `dueMs`, the earliest first, at most `most`; gives how many. */
  appendDue(dueMs: number, nowMs: number, most: number): number {
    if (!this.hasMore(dueMs)) return 0;
    const count = this.#keys.dueSlots(dueMs, due, this.#pending.size + most);
    let appended = 0;
    let bytes = 0;
    for (let index = 0; index < count && appended < most && bytes < BYTES_AT_ONCE_MAX; index += 1) {
      const slot = due[index] as number;
      if (this.#primary.exhausted) break;
      if (this.#pending.has(slot)) continue;
      this.append(slot, nowMs);
      appended += 1;
      bytes += this.#keys.keyLength(slot);
    }
    return appended;
  }

  /** Appends the expiry of `slot`, which is due and not under way. */
  append(slot: number, nowMs: number): number {
    const keys = this.#keys;
    const keyLength = keys.keyLength(slot);
    const length = EXPIRE_KEY + keyLength;
    if (length > this.#body.length) this.#body = new Uint8Array(length);
    const body = this.#body;
    writeU32(body, 0, keys.epoch(slot));
    writeU32(body, 4, keys.operation(slot));
    writeU16(body, EXPIRE_KEY_LENGTH, keyLength);
    keys.copyKey(slot, body, EXPIRE_KEY);
    const position = this.#primary.append(EntryKind.expireKey, nowMs, body, 0, length);
    this.#pending.set(slot, position);
    this.#slots.push(slot);
    return position;
  }

  /** The entry at `position` was applied: the oldest that is under way, or one of a former epoch. */
  applied(position: number): void {
    const slot = this.#slots.peek();
    if (slot === null || this.#pending.get(slot) !== position) return;
    this.#slots.shift();
    this.#pending.delete(slot);
  }
}
