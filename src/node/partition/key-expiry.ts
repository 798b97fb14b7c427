/**
 * Expires keys on a partition's primary (R23). Each expiry is appended to the log like a write, and the key is removed
 * only when that entry commits. Many expiries can be in flight at once, so their throughput does not depend on
 * replication latency. Evictions are appended and tracked in the same way (C33).
 */

import { writeU16, writeU32 } from '../../base/bytes.ts';
import { FixedQueue } from '../../base/fixed-queue.ts';
import type { Victims } from '../../keyspace/expiration.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { EXPIRE_KEY, EXPIRE_KEY_LENGTH } from '../../replication/entry-layout.ts';
import type { Primary } from '../../replication/primary.ts';
import type { ReplicationLog } from '../../replication/replication-log.ts';
import { EVICT_DEADLINE_BYTES, writeEvictDeadline } from '../../state/operations/evict.ts';

/**
 * The maximum number of uncommitted background expiries per partition. Expiries that a request triggers may exceed it.
 */
export const EXPIRIES_IN_FLIGHT_MAX = 1024;
/** The maximum total size of the keys expired in one batch, so that long keys do not crowd writes out of the log. */
const BATCH_BYTES_MAX: number = 64 * 1024;

/** A scratch array for the slots of expired keys, shared by all partitions. */
const due: Int32Array = new Int32Array(EXPIRIES_IN_FLIGHT_MAX);

export class KeyExpiry {
  readonly #keys: KeyTable;
  readonly #primary: Primary;
  readonly #log: ReplicationLog;
  /** Maps the slot of each key whose expiry is in flight to the log position of that expiry. */
  readonly #pending: Map<number, number> = new Map();
  /** The slots of the keys whose expiry is in flight, in log order. */
  readonly #slots: FixedQueue<number> = new FixedQueue();
  #body: Uint8Array = new Uint8Array(EXPIRE_KEY);
  /** The operation number of the last eviction entry of this epoch, or 0. */
  #lastEviction = 0;

  constructor(keys: KeyTable, primary: Primary, log: ReplicationLog) {
    this.#log = log;
    this.#keys = keys;
    this.#primary = primary;
  }

  /** The number of expiry entries that are appended but not yet applied. */
  get inFlight(): number {
    return this.#pending.size;
  }

  /** Returns the log position of the in-flight expiry for the key in `slot`, or −1 if there is none. */
  pending(slot: number): number {
    return this.#pending.get(slot) ?? -1;
  }

  /** Returns whether any key has expired by `dueMs` and at most half the maximum number of expiries are in flight. */
  hasMore(dueMs: number): boolean {
    return this.#pending.size <= EXPIRIES_IN_FLIGHT_MAX / 2 && this.#keys.earliestDeadlineMs() <= dueMs;
  }

  /**
   * Appends expiry entries for up to `most` keys that have expired by `dueMs`, earliest first. Returns the number
   * appended.
   */
  appendDue(dueMs: number, nowMs: number, limit: number): number {
    if (!this.hasMore(dueMs)) return 0;
    const count = this.#keys.dueSlots(dueMs, due, this.#pending.size + limit);
    let appended = 0;
    let bytes = 0;
    for (let index = 0; index < count && appended < limit && bytes < BATCH_BYTES_MAX; index += 1) {
      const slot = due[index] as number;
      if (this.#primary.exhausted) break;
      if (this.#pending.has(slot)) continue;
      this.append(slot, nowMs);
      appended += 1;
      bytes += this.#keys.keyLength(slot);
    }
    return appended;
  }

  /**
   * Appends eviction entries for the first `victims` that use about `bytes`, and returns their number.
   * `seenOperation` is the last operation that the requesting replica has applied. If it precedes an eviction, the
   * request is ignored, because that eviction may already free the memory (C34).
   */
  appendEvictions(victims: Victims, bytes: number, seenOperation: number, nowMs: number): number {
    if (seenOperation < this.#lastEviction) return 0;
    const keys = this.#keys;
    let appended = 0;
    let keyBytes = 0;
    for (let left = bytes; left > 0 && appended < EXPIRIES_IN_FLIGHT_MAX && keyBytes < BATCH_BYTES_MAX;) {
      const slot = this.#primary.exhausted ? -1 : victims.take();
      if (slot < 0) break;
      left -= keys.bytesOf(slot);
      if (this.#pending.has(slot)) continue;
      this.#lastEviction = this.#log.operation(this.append(slot, nowMs, EntryKind.evictKey)) >>> 0;
      appended += 1;
      keyBytes += keys.keyLength(slot);
    }
    victims.restore();
    return appended;
  }

  /**
   * Appends an expiry or eviction entry for the key in `slot` and returns its log position. No such entry for it may be
   * in flight. For an expiry, the key's TTL must have ended.
   */
  append(slot: number, nowMs: number, kind: number = EntryKind.expireKey): number {
    const keys = this.#keys;
    const keyLength = keys.keyLength(slot);
    const length = EXPIRE_KEY + keyLength + (kind === EntryKind.evictKey ? EVICT_DEADLINE_BYTES : 0);
    if (length > this.#body.length) this.#body = new Uint8Array(length);
    const body = this.#body;
    writeU32(body, 0, keys.epoch(slot));
    writeU32(body, 4, keys.operation(slot));
    writeU16(body, EXPIRE_KEY_LENGTH, keyLength);
    keys.copyKey(slot, body, EXPIRE_KEY);
    if (kind === EntryKind.evictKey) writeEvictDeadline(body, EXPIRE_KEY + keyLength, keys.deadlineMs(slot));
    const position = this.#primary.append(kind, nowMs, body, 0, length);
    this.#pending.set(slot, position);
    this.#slots.push(slot);
    return position;
  }

  /** Records that the expiry entry at `position` was applied. An entry from a previous epoch is ignored. */
  applied(position: number): void {
    const slot = this.#slots.peek();
    if (slot === null || this.#pending.get(slot) !== position) return;
    this.#slots.shift();
    this.#pending.delete(slot);
  }
}
