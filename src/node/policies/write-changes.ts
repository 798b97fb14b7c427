/** Describes how a validated write would change each of its keys, in the same form for every kind of write. */
import { readU32, readU48 } from '../../base/bytes.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { AtomicKind, AtomicReader, INCREMENT_AMOUNT, TTL_BYTES } from '../../protocol/atomic-codec.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { WriteKind } from '../../protocol/operations.ts';
import type { rowsIn } from '../../protocol/put-rows-codec.ts';
import { changesKey, type KeyCursor } from '../../protocol/request-keys.ts';
import { BUCKET_BYTES_MAX } from '../../protocol/token-bucket.ts';
import * as write from '../../protocol/write.ts';
import { DECIMAL_BYTES_MAX, writeDecimal } from '../../state/operations/decimal.ts';
import { readI64, sumOf } from '../../state/operations/increment.ts';
import { EndsAbsence } from '../../state/operations/save-version.ts';

/** The length of a value that does not exist. */
export const ABSENT = -1;

export const Effect = {
  store: 0,
  storeEphemeral: 1,
  /** Creates a missing key, and otherwise leaves the length of its value about the same. */
  create: 2,
  increment: 3,
  remove: 4,
  /** Changes the key's TTL, or otherwise needs no memory. */
  touch: 5,
} as const;

const CONDITIONS: number = write.WriteFlag.ifRevision | write.WriteFlag.fenced;
const digits: Uint8Array = new Uint8Array(DECIMAL_BYTES_MAX);

/** A cursor over the keys that a write may change. It must not be interleaved with other cursors over the write. */
export class WriteChanges {
  keyStart = 0;
  keyEnd = 0;
  effect: number = Effect.touch;
  /** The `EndsAbsence` case in which the write could leave the key with a value that has no TTL. */
  endsAbsence: number = EndsAbsence.never;
  /** True for a put or delete of one key that has no condition, and therefore certainly replaces the key's value. */
  isCertain = false;
  /** The length of the new value, or the offset of the amount of an increment. */
  #argument = 0;
  #bytes: Uint8Array = digits;
  #start = 0;
  #kind = 0;
  #keys: KeyCursor | null = null;
  #isBeforeOnlyKey = false;

  /** Starts at the write in `bytes[start, end)`, for which `writesKey` must be true. */
  reset(row: OperationRow, bytes: Uint8Array, start: number, end: number): this {
    this.#bytes = bytes;
    this.#start = start;
    this.#kind = row.entryKind as number;
    this.isCertain = this.#replacesOneKey && !write.hasFlag(bytes, start, CONDITIONS);
    this.keyStart = start + write.WRITE_KEY;
    this.keyEnd = write.keyEndOf(bytes, start);
    this.#keys = row.keys === null ? null : row.keys.keysIn(bytes, this.keyEnd, end);
    this.#isBeforeOnlyKey = row.keys === null && this.#readOnlyKey(row, start, end);
    return this;
  }

  /** Moves to the next key. Returns false if there is none. */
  next(): boolean {
    const key = this.#keys;
    if (key === null) {
      const hasKey = this.#isBeforeOnlyKey;
      this.#isBeforeOnlyKey = false;
      return hasKey;
    }
    do if (!key.next()) return false;
    while (!changesKey(key));
    this.keyStart = key.keyStart;
    this.keyEnd = key.keyEnd;
    if (key instanceof AtomicReader) return this.#readOperation(key);
    if (this.#kind === WriteKind.reservation)
      return this.#set(key.neverGrows ? Effect.touch : Effect.create, key.valueBytes);
    const { isRead: isIfAbsent, valueBytes, ttlMs } = key as ReturnType<typeof rowsIn>;
    return this.#set(isIfAbsent ? Effect.create : Effect.store, valueBytes, ttlMs, EndsAbsence.always);
  }

  /** Returns whether the write replaces the existing key in `slot`, provided that no write in flight changes it first. */
  replacesCommitted(keys: KeyTable, slot: number): boolean {
    const bytes = this.#bytes;
    const start = this.#start;
    if (this.isCertain) return true;
    return (
      this.#replacesOneKey &&
      !write.hasFlag(bytes, start, write.WriteFlag.fenced) &&
      readU32(bytes, start + write.WRITE_EPOCH) === keys.epoch(slot) >>> 0 &&
      readU32(bytes, start + write.WRITE_OPERATION) === keys.operation(slot) >>> 0
    );
  }

  get #replacesOneKey(): boolean {
    return this.#kind === WriteKind.put || this.#kind === WriteKind.remove;
  }

  /** Returns the length of the value after the write, or `ABSENT`. `slot` is that of the key now, or -1. */
  newLength(keys: KeyTable, slot: number): number {
    const { effect } = this;
    if (effect === Effect.remove) return ABSENT;
    if (effect === Effect.increment) {
      const sum = sumOf(keys, slot, readI64(this.#bytes, this.#argument));
      return sum === null ? keys.valueLength(slot) : writeDecimal(digits, sum);
    }
    if (slot >= 0 && (effect === Effect.create || effect === Effect.touch)) return keys.valueLength(slot);
    return effect === Effect.touch ? ABSENT : this.#argument;
  }

  #readOnlyKey(row: OperationRow, start: number, end: number): boolean {
    const bytes = this.#bytes;
    const span = readU48(bytes, start + write.WRITE_SPAN);
    switch (this.#kind) {
      case WriteKind.remove:
        return this.#set(Effect.remove, 0);
      case WriteKind.timeToLive:
        return span !== write.TTL_UNCHANGED && this.#set(Effect.touch, 0, span, EndsAbsence.ifExpiring);
      case WriteKind.increment:
        return this.#set(Effect.increment, this.keyEnd, span, EndsAbsence.ifMissing);
      case WriteKind.rate:
        return this.#set(Effect.create, BUCKET_BYTES_MAX);
      default: {
        const isUploaded = write.hasFlag(bytes, start, write.WriteFlag.uploaded);
        const length = isUploaded ? readU32(bytes, this.keyEnd + 4) : write.payloadExcess(row, bytes, start, end);
        return this.#set(Effect.store, length, span, EndsAbsence.always);
      }
    }
  }

  #readOperation(operation: AtomicReader): true {
    switch (operation.kind) {
      case AtomicKind.remove:
        return this.#set(Effect.remove, 0);
      case AtomicKind.expire:
        return this.#set(Effect.touch, 0, operation.ttlMs, EndsAbsence.ifExpiring);
      case AtomicKind.increment:
        return this.#set(Effect.increment, operation.keyEnd + INCREMENT_AMOUNT, operation.ttlMs, EndsAbsence.ifMissing);
      case AtomicKind.putEphemeral:
        return this.#set(Effect.storeEphemeral, operation.valueBytes);
      case AtomicKind.put:
        return this.#set(Effect.store, operation.valueBytes - TTL_BYTES, operation.ttlMs, EndsAbsence.always);
      case AtomicKind.putKeepingTtl:
        return this.#set(Effect.store, operation.valueBytes, 0, EndsAbsence.ifMissing);
      default: {
        const endsAbsence = operation.keepsTtl ? EndsAbsence.never : EndsAbsence.ifExpiring;
        return this.#set(Effect.store, operation.valueBytes, operation.ttlMs, endsAbsence);
      }
    }
  }

  /** `endsAbsence` applies only if the write sets no TTL. */
  #set(effect: number, argument: number, ttlMs = 0, endsAbsence: number = EndsAbsence.never): true {
    this.endsAbsence = ttlMs === 0 ? endsAbsence : EndsAbsence.never;
    this.effect = effect;
    this.#argument = argument;
    return true;
  }
}
