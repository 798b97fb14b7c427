/**
 * Applies the plain writes of one key, and has the steps that other apply functions share with them. A slot of -1 means
 * that the key does not exist.
 */
import { TTL_UNCHANGED, WriteFlag } from '../../protocol/write.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import { KeyChange } from './key-listeners.ts';

/**
 * Returns true, and records the conflict as the outcome, if the entry requires a revision that the key in `slot` does
 * not have.
 */
export function rejectIfConflict(state: PartitionState, slot: number): boolean {
  const { entry, keys } = state;
  if (!entry.hasFlag(WriteFlag.ifRevision)) return false;
  const epoch = slot < 0 ? 0 : keys.epoch(slot);
  const operation = slot < 0 ? 0 : keys.operation(slot);
  if (epoch === entry.namedEpoch && operation === entry.namedOperation) return false;
  state.setOutcome(RecordStatus.refused, epoch, operation);
  return true;
}

/** Records a success with revision 0, which tells the client that the key did not exist. */
export function succeedWithoutKey(state: PartitionState): void {
  state.applied();
  state.epoch = 0;
  state.operation = 0;
}

/** Returns the log time at which the entry's TTL ends, or 0 if the entry has no TTL. */
export function deadlineOf({ span, timeMs }: PartitionState['entry']): number {
  return span === 0 ? 0 : timeMs + span;
}

/** Writes the entry's inline or uploaded value to its key. */
export function writeValue(state: PartitionState): void {
  const { data, keyStart, keyEnd, end, epoch, operation } = state.entry;
  const large = state.takeUpload();
  const deadline = deadlineOf(state.entry);
  if (large === null) state.keys.put(data, keyStart, keyEnd, data, keyEnd, end, epoch, operation, deadline);
  else state.keys.putLarge(data, keyStart, keyEnd, large, epoch, operation, deadline);
  state.keyListeners.notify(KeyChange.written, data, keyStart, keyEnd);
}

/** Applies PUTK and CASK, which write a value, optionally only if the key has a given revision. */
export function applyPut(state: PartitionState): void {
  const { entry } = state;
  // An unconditional put skips this lookup.
  if (
    entry.hasFlag(WriteFlag.ifRevision) &&
    rejectIfConflict(state, state.keys.access(entry.data, entry.keyStart, entry.keyEnd))
  ) {
    state.takeUpload(); // A rejected write must still free its uploaded value.
    return;
  }
  writeValue(state);
  state.applied();
}

/** Applies DELK, which deletes a key, optionally only if it has a given revision. */
export function applyRemove(state: PartitionState): void {
  const { data, keyStart, keyEnd } = state.entry;
  const slot = state.keys.find(data, keyStart, keyEnd);
  if (rejectIfConflict(state, slot)) return;
  if (slot < 0) return succeedWithoutKey(state);
  state.keys.remove(slot);
  state.keyListeners.notify(KeyChange.removed, data, keyStart, keyEnd);
  state.applied();
}

/** Applies TTLK, which sets or clears a key's TTL. The key keeps its revision, because its value does not change. */
export function applyTimeToLive(state: PartitionState): void {
  const { entry, keys } = state;
  const { data, keyStart, keyEnd } = entry;
  const slot = keys.access(data, keyStart, keyEnd);
  if (rejectIfConflict(state, slot)) return;
  if (slot < 0) return succeedWithoutKey(state);
  if (entry.span !== TTL_UNCHANGED) {
    keys.setDeadline(slot, deadlineOf(entry));
    state.keyListeners.notify(KeyChange.ttl, data, keyStart, keyEnd);
  }
  state.applied();
  state.epoch = keys.epoch(slot);
  state.operation = keys.operation(slot);
}
