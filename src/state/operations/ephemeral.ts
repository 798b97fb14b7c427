/** Ties an ephemeral key to the exclusive lock on the same key (C19), and protects it from other writes (C20). */

import { bytesEqual } from '../../base/bytes.ts';
import { AtomicKind, AtomicReader } from '../../protocol/atomic-codec.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOfEntry, WriteKind } from '../../protocol/operations.ts';
import { changesKey, type KeyList } from '../../protocol/request-keys.ts';
import { TTL_UNCHANGED } from '../../protocol/write.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import { KeyChange } from './key-listeners.ts';
import { rejectIfConflict } from './key-writes.ts';

const lockKey: Uint8Array = new Uint8Array(KEY_BYTES_MAX);
const cursor = new AtomicReader();
const soleKey = { start: 0, end: 0 };

/**
 * A transaction is *self-contained* if it names at most one key, and does not make it persistent. If that key is
 * ephemeral or absent, the transaction reveals nothing about any other key (C21).
 *
 * Returns the offsets of that key for the operations in `bytes[start, end)`, or null if they are not self-contained. The
 * offsets are equal if no key is named, and valid until the next call.
 */
export function selfContainedKey(
  bytes: Uint8Array,
  start: number,
  end: number,
): { readonly start: number; readonly end: number } | null {
  soleKey.start = 0;
  soleKey.end = 0;
  for (const operation = cursor.reset(bytes, start, end); operation.next();) {
    const { kind, keyStart, keyEnd } = operation;
    if (kind === AtomicKind.publish) continue;
    if (operation.isWrite && kind !== AtomicKind.putEphemeral && kind !== AtomicKind.remove) return null;
    const length = soleKey.end - soleKey.start;
    if (length === 0) {
      soleKey.start = keyStart;
      soleKey.end = keyEnd;
    } else if (keyEnd - keyStart !== length || !bytesEqual(bytes, soleKey.start, bytes, keyStart, length)) return null;
  }
  return soleKey;
}

/**
 * Returns whether the transaction's writes and removals of ephemeral keys count as changes for the store. They do
 * unless it is self-contained, because such a key would otherwise reveal the transaction's other keys too early (S11).
 */
export function hasDependentChanges({ keys, entry }: PartitionState): boolean {
  return keys.notes !== null && selfContainedKey(entry.data, entry.keyEnd, entry.end) === null;
}

/** Returns whether the current entry is fenced by an exclusive lock on the key `bytes[start, end)`. */
export function isFencedByOwnLock(state: PartitionState, bytes: Uint8Array, start: number, end: number): boolean {
  const slot = state.locks.find(bytes, start, end);
  const index = state.fenceLocks.indexOf(slot);
  return index >= 0 && index < state.fenceCount && state.locks.isHeldExclusively(slot);
}

/** Deletes the ephemeral key of the lock in `lockSlot`, if it has one. Call it when the exclusive grant ends. */
export function removeEphemeral({ keys, locks, keyListeners }: PartitionState, lockSlot: number): void {
  const length = locks.keyLength(lockSlot);
  locks.copyKey(lockSlot, lockKey, 0);
  const slot = keys.find(lockKey, 0, length);
  if (slot < 0 || !keys.isEphemeral(slot)) return;
  keys.remove(slot);
  keyListeners.notify(KeyChange.released, lockKey, 0, length);
}

/**
 * Returns true, and records the rejection as the outcome, if the current entry would change an ephemeral key in a way
 * that is not allowed. A release always comes from a holder.
 */
export function rejectIfEphemeral(state: PartitionState, kind: number): boolean {
  const { keys } = operationOfEntry(kind) as OperationRow;
  const status = keys === null ? rejectionOfKey(state, kind) : rejectionOfKeys(state, keys);
  if (status === null) return false;
  // A failed condition takes precedence, as it does when the primary rejects a write without a log entry.
  const { data, keyStart, keyEnd } = state.entry;
  if (!rejectIfConflict(state, state.keys.find(data, keyStart, keyEnd))) state.setOutcome(status, 0, 0);
  return true;
}

function rejectionOfKey(state: PartitionState, kind: number): number | null {
  const { data, keyStart, keyEnd, span } = state.entry;
  if (kind === WriteKind.acquire || kind === WriteKind.release || kind === WriteKind.read) return null;
  if (kind === WriteKind.timeToLive && span === TTL_UNCHANGED) return null;
  if (!isEphemeral(state, keyStart, keyEnd)) return null;
  if (!isFencedByOwnLock(state, data, keyStart, keyEnd)) return RecordStatus.notHolder;
  return kind === WriteKind.remove ? null : RecordStatus.isEphemeral;
}

function rejectionOfKeys(state: PartitionState, keys: KeyList): number | null {
  const { data, keyEnd: payload, end } = state.entry;
  for (const key = keys.keysIn(data, payload, end); key.next();) {
    if (key.checksEphemeral || !changesKey(key) || !isEphemeral(state, key.keyStart, key.keyEnd)) continue;
    return isFencedByOwnLock(state, data, key.keyStart, key.keyEnd) ? RecordStatus.isEphemeral : RecordStatus.notHolder;
  }
  return null;
}

function isEphemeral({ keys, entry }: PartitionState, keyStart: number, keyEnd: number): boolean {
  const slot = keys.find(entry.data, keyStart, keyEnd);
  return slot >= 0 && keys.isEphemeral(slot);
}
